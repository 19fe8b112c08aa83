"""The row loops give the same results with and without the compiled core."""

import itertools
import random
import subprocess
import sys
from collections import defaultdict, namedtuple
from datetime import date
from types import NoneType

import pytest

from mapreduce.data.once import Once
from tests.mapreduce.engine.shuffle.paths import row_loops_in


class Text(str):
    """A str subclass, which is mutable because its instances can have attributes."""


@pytest.fixture(params=["compiled", "python"])
def loops(request):
    return row_loops_in(request.param)


@pytest.mark.parametrize("container", [list, tuple, iter])
def test_classes_of_finds_every_class_and_distinguishes_subclasses(loops, container):
    values = [None, 1, 1, True, 1, "a", Text("a"), 1.0]
    assert loops.classes_of(container(values)) == {NoneType, int, bool, str, Text, float}
    assert loops.classes_of(container([])) == set()


@pytest.mark.parametrize("changeable", [[], {}, ([],), bytearray(), Text("a")], ids=repr)
def test_mutable_value_is_detected_in_any_field(loops, changeable):
    row = {"id": 7, "name": "bo", "born": date(2000, 1, 2), "town": None, "size": 1.8}
    assert loops.has_plain_values(row)
    assert not any(loops.has_plain_values({**row, name: changeable}) for name in row)


def test_alike_columns_matches_fields_by_name_not_position(loops):
    columns = loops.alike_columns([{"a": 1, "b": 2}, {"b": None, "a": 3}], ["b", "a"])
    assert list(columns.items()) == [("b", [2, None]), ("a", [1, 3])]
    assert loops.alike_columns([], ["a"]) == {"a": []}


@pytest.mark.parametrize(
    "other",
    [{"a": 1}, {"a": 1, "c": 2}, {"a": 1, "b": 2, "c": 3}, defaultdict(int, a=1, b=2), "ab", None],
    ids=repr,
)
def test_alike_columns_returns_none_if_rows_differ_in_fields_or_type(loops, other):
    assert loops.alike_columns([{"a": 1, "b": 2}, other], ["a", "b"]) is None


def test_split_fields_returns_none_for_an_absent_field_or_another_type(loops):
    row = {"a": 1, "b": None, "c": "x"}
    kinds = {str}, {int, NoneType}, {int}
    assert loops.split_fields(row, ("c", "b", "a"), kinds, 1) == (("x",), (None, 1))
    assert loops.split_fields(row, ("c", "a", "a"), kinds, 3) == (("x", 1, 1), ())
    assert loops.split_fields(row, ("c", "d", "a"), kinds, 1) is None
    assert loops.split_fields(row, ("c", "a", "b"), kinds, 1) is None
    assert loops.split_fields({**row, "c": Text("x")}, ("c", "b", "a"), kinds, 1) is None


@pytest.mark.parametrize("alphabet", [b"[{", b'[]{}"', bytes(range(256))], ids=len)
def test_opening_brackets_are_counted_in_texts_of_any_length(loops, alphabet):
    for size in [*range(300), 70_000]:
        text = bytes(random.Random(size).choices(alphabet, k=size))
        assert loops.opening_brackets(text) == sum(byte in b"[{" for byte in text)


def test_taken_copies_mutable_keys_and_values_before_they_change(loops):
    def pairs():
        reused = [1]
        for pair in [("a", reused), ("a", (1, reused)), ("a", ((reused,),)), (reused, 1), reused]:
            yield pair
            reused[0] += 1
        pair = ["a", 1]
        yield pair
        pair[1] = 2

    expected = [("a", [1]), ("a", (1, [2])), ("a", (([3],),)), ([4], 1), [6], ["a", 1]]
    assert loops.taken(pairs(), 9) == expected  # the fifth item is no pair, so it is not copied


def test_taken_passes_immutable_pairs_and_other_items_unchanged(loops):
    named = namedtuple("Named", "key value")("a", 1)
    items = [("a", 1), (None, ("b", 2.0)), (date(2000, 1, 2), ()), named, None, (1, 2, 3), "abc"]
    assert list(map(id, loops.taken(iter(items), 9))) == list(map(id, items))


def test_taken_reads_only_the_requested_pairs(loops):
    pairs = enumerate("abc")
    assert loops.taken(pairs, 2) == [(0, "a"), (1, "b")]
    assert list(pairs) == [(2, "c")]


def test_taken_lets_a_returned_iterator_resume_exhausted_values(loops):
    values = Once([("a", 1)])
    head = list(itertools.islice(values, 3))
    assert loops.taken(itertools.chain(head, values), 9) == [("a", 1)]


def test_taken_does_not_catch_errors_of_the_iterator(loops):
    with pytest.raises(ValueError, match="invalid literal"):
        loops.taken(((text, int(text)) for text in "1x"), 9)


def test_class_changer_changes_the_class_and_leaks_no_reference(loops):
    old, new = (type(name, (itertools.chain,), {"__slots__": ()}) for name in ("Old", "New"))
    old.change = loops.class_changer(old, new)
    before = sys.getrefcount(old), sys.getrefcount(new)
    instance = old([1, 2])
    assert instance.change() is instance
    assert type(instance) is new
    assert list(instance) == [1, 2]
    del instance
    assert (sys.getrefcount(old), sys.getrefcount(new)) == before


def test_class_changer_refuses_a_class_with_another_layout(loops):
    old = type("Old", (), {"__slots__": ()})
    larger = type("Larger", (), {"__slots__": ("more",)})
    with pytest.raises(TypeError, match="layout differs"):
        loops.class_changer(old, larger)(old())
    with pytest.raises(TypeError, match="layout differs"):
        loops.class_changer(old, old)(larger())


@pytest.mark.slow
@pytest.mark.spawns
def test_audit_passes_on_the_chosen_events_and_their_errors():
    program = """if True:
        import sys
        from mapreduce.data import row_loops

        def hook(event, arguments):
            if event == "chosen":
                raise SystemExit(arguments[0])

        for event in "other", "chosen":
            row_loops.audit(hook, event)
        sys.audit("chosen", 7)
    """
    assert subprocess.run([sys.executable, "-c", program], check=False).returncode == 7
