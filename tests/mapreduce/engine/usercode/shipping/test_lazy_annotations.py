"""Tasks see the annotations of a script as the script does."""

import sys
import textwrap

import pytest

from tests.mapreduce.executor.programs import program

HEAD = """
import abc, dataclasses, enum, functools, threading, typing
import msgspec, pydantic
if typing.TYPE_CHECKING:
    from decimal import Decimal
unrelated = threading.Lock()
def valid(kind, value): return pydantic.TypeAdapter(kind).validate_python(value)
"""
ALIASES = """
    type Numbers = list[int]
    type Pair[T] = tuple[T, T]
    type Tree = list[Tree]
    type Price = Decimal
    def first(tree: Tree, price: Price | None = None) -> Numbers: return tree[0]
    def look(): return valid(Numbers, ["1"]), valid(Pair[int], ["2", 2]), first([3])
"""
ANNOTATIONS = """
    class Row(typing.TypedDict):
        x: int
    class Point(typing.NamedTuple):
        x: float
    class Shape(abc.ABC):
        sides: int
        @functools.cache
        def area(self, scale: int) -> int: return scale
    class Colour(enum.Enum):
        weight: int
        RED = 1
    class Sale(msgspec.Struct):
        row: Row
    @dataclasses.dataclass
    class Link:
        next: Link | None = None
        price: Decimal | None = None
    class Order(pydantic.BaseModel):
        line: Line
    class Line(pydantic.BaseModel):
        count: int
    Order.model_rebuild()
    class Pool:
        lock = threading.Lock()
    class User:
        pool: Pool
    def double(x: Decimal = 2, *, by=2): return x * by if by else double(x)

    def look():
        class Wider(Row):
            y: int
        return (
            valid(Row, {"x": "1"}), valid(Wider, {"x": "1", "y": "2"}), valid(Point, ["1"]),
            typing.get_type_hints(Shape), Shape().area(2), Colour(1), Link(Link()), double(by=0),
            msgspec.convert({"row": {"x": 1}}, Sale), Order(line={"count": "1"}),
            list(User.__annotations__),
        )
"""
COMPARE = """
results = [in_task(lambda: repr(look()), runner=one) for one in ("local", "inline", "local")]
assert results == [repr(look())] * 3, (results, look())
print(results[0])
"""


@pytest.mark.parametrize(
    ("since", "source", "start"),
    [((3, 12), ALIASES, "([1], (2, 2), 3)"), ((3, 14), ANNOTATIONS, "({'x': 1}, {'x': 1, 'y': 2}")],
    ids=["aliases", "annotations"],
)
def test_type_aliases_and_lazy_annotations_behave_the_same_in_tasks(tmp_path, since, source, start):
    if sys.version_info < since:
        pytest.skip("does not apply: this Python evaluates all at once")
    assert program(tmp_path, HEAD + textwrap.dedent(source) + COMPARE).startswith(start)
