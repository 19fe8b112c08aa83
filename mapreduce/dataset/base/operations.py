"""The base classes of operations, which transform an iterator over one task's items.

An operation that names its fields also has a columnar implementation for Arrow tables (see
`mapreduce.data.columnar`), which must give the same results as its row-by-row loop.

Stored jobs contain pickled operations, so a renamed class needs a line in
`mapreduce.moved_names`, a field keeps its name, and a new field needs a default.
"""

import enum
from collections.abc import Callable, Iterable, Iterator
from dataclasses import field
from typing import Any, ClassVar, NamedTuple, NoReturn

from mapreduce.api import Context
from mapreduce.columns.exact_columns import UNKNOWN, Columns
from mapreduce.columns.known_types import KnownTypes
from mapreduce.data.columnar.stream import TableStream
from mapreduce.data.columnar.tables import ItemTable
from mapreduce.data.formats import tabular
from mapreduce.data.formats.contract import shown
from mapreduce.data.formats.wanted import ALL, ONLY_NAMES, Wanted
from mapreduce.data.locations import ITEMS, RANGE
from mapreduce.data.outputs.parts import portion_id
from mapreduce.dataset.base.fields import Field
from mapreduce.engine.usercode.awaiting import is_async
from mapreduce.engine.usercode.isolation.program_seeds import FirstSeeds
from mapreduce.engine.usercode.stop_iteration import guarded
from mapreduce.errors import JobError, is_placed, place_of, raised_by
from mapreduce.values.frozen import frozen

Items = Iterator[Any]
Function = Callable[[Any], Any]

MAX_HINTS = 16
"""The number of type hints after which an operation stops recording category orders.

This bounds the hints when a user's function creates new categories for every table.
"""
FOLD_SHARE = 8
"""Tables are gathered up to 1/8 of the task's memory; aggregating takes several times that."""


class OnTables(enum.Enum):
    """Whether an operation can process Arrow tables, and how much it benefits from them."""

    MAKES_ROWS = enum.auto()
    PASSES = enum.auto()
    """Tables are supported but hardly faster, so they are not read for this operation alone."""
    GAINS = enum.auto()
    FOLDS = enum.auto()
    """Tables are faster, and one large table gives less output than many small ones."""

    def only_if(self, condition: object) -> "OnTables":
        return self if condition else OnTables.MAKES_ROWS


class Aliasing(enum.IntEnum):
    """How far an operation's results may share mutable state. Each level includes the previous."""

    NONE = enum.auto()
    REUSED = enum.auto()
    """A result may change when the operation computes the next one."""
    SHARED = enum.auto()
    """Results may share nested objects with each other, or with a still-running generator."""


class TypesAround(NamedTuple):
    """The known column types of an operation's input and output, which grow as it runs."""

    before: KnownTypes
    after: KnownTypes


class Operation:
    """One stateless transformation in the sequence (the *chain*) that a task runs.

    Most operations define `apply` for rows, and `of_table` if they support tables. Those that
    need the known column types, or more than one table at a time, define `run`.
    """

    may_grow: ClassVar[bool] = False
    """True if the operation may produce any number of results per input item."""
    aliasing: ClassVar[Aliasing] = Aliasing.NONE
    holds: ClassVar[bool] = False
    """True if the operation keeps a reference to an item while it reads the next one."""
    reads_files: ClassVar[bool] = False
    """True if this is a task's first operation, which turns records of user files into items."""
    stops_early: ClassVar[bool] = False
    """True if the operation may stop before it has read all of its input."""
    completes_join: ClassVar[bool] = False
    """True if the operation turns a join's internal pairs into the items that the user sees."""
    uses_sql: ClassVar[bool] = False
    has_csv_types: ClassVar[bool] = False
    """True if the operation converts CSV fields, or restores their text."""
    csv_refusal: str = ""
    """For a reading operation, why no types were inferred. Its task must not read a CSV file."""

    @property
    def on_tables(self) -> OnTables:
        return OnTables.MAKES_ROWS

    @property
    def may_change(self) -> bool:
        """Whether items are passed to a user's function, which might mutate them."""
        return False

    @property
    def rejects_records(self) -> bool:
        """Whether the operation is part of reading, and leaves out invalid records."""
        return False

    @property
    def label(self) -> str:
        """The user's call, as shown by `explain` and in step names; "" for internal operations."""
        return ""

    @property
    def depends_on_split(self) -> bool:
        """Whether the results depend on how the input is divided among tasks."""
        return False

    @property
    def reads_ahead(self) -> int:
        """How many items the operation may read before it yields the first item's result."""
        return 0

    def wanted(self, following: Wanted) -> Wanted:
        """Return the input fields needed, given the output fields that later operations need."""
        return ALL

    def columns_after(self, columns: Columns) -> Columns:
        """Return the names and types of the output columns, given those of the input."""
        return UNKNOWN

    def types_after(self, types: KnownTypes, context: Context) -> KnownTypes:
        """Adjust the known types of the results.

        `types` combines the output columns from `columns_after` with the input's type hints.
        """
        return types

    def run(self, items: Items, types: TypesAround, context: Context) -> Items:
        """Apply the operation lazily, to rows or to tables.

        `items` is a `TableStream` only if `on_tables` says that tables are supported.
        """
        if not isinstance(items, TableStream):
            return self.apply(items, context)
        tables = items.gather(FOLD_SHARE) if self.on_tables is OnTables.FOLDS else items
        return tables.map(self.of_table, lambda rows: self.apply(rows, context))

    def apply(self, items: Items, context: Context) -> Items:
        """Apply the operation lazily to individual items."""
        raise NotImplementedError

    def of_table(self, table: Any, /) -> ItemTable:
        """Apply the operation to an `ItemTable`, or to a `KeyRange` in a reduce task.

        Raises `NeedsRows` to fall back to `apply`.
        """
        raise NotImplementedError


class KeepsRows(Operation):
    """An operation that filters, reorders, packs or unpacks rows without changing their fields."""

    @property
    def looks_at(self) -> Wanted:
        """The fields whose values this operation itself reads."""
        return ONLY_NAMES

    def wanted(self, following: Wanted) -> Wanted:
        return following.union(self.looks_at)

    def columns_after(self, columns: Columns) -> Columns:
        return columns


class MakesKeys(Operation):
    """An operation that produces the keys for a shuffle or a join."""

    @property
    def compares(self) -> Wanted:
        """The fields that the keys may come from."""
        return ALL


@frozen
class MayDraw(Operation):
    """An operation whose function may draw random numbers. Its copies share `first_seeds`."""

    first_seeds: FirstSeeds = field(
        default_factory=FirstSeeds, kw_only=True, compare=False, repr=False
    )

    @property
    def functions(self) -> tuple[object, ...]:
        """The operation's functions, among which may be None and `Field`s."""
        raise NotImplementedError


type.__setattr__(MayDraw, "first_seeds", FirstSeeds())  # for the jobs that 0.9.0 has stored


@frozen
class Call(MayDraw):
    """An operation that calls the function that the user has given to `method`."""

    function: Callable[..., Any]
    method: ClassVar[str]

    def __post_init__(self) -> None:
        check_function(self.method, self.function)

    @property
    def functions(self) -> tuple[object, ...]:
        return (self.function,)

    @property
    def label(self) -> str:
        return label_of(self.method, self.function)

    @property
    def may_change(self) -> bool:
        return True


def check_function(method: str, function: object) -> None:
    """Raise `JobError` unless `function` is a callable that is not async."""
    if not callable(function):
        raise JobError(
            f"{method} takes a function, not {shown(function)}: for a field of rows write "
            'lambda row: row["name"]'
        )
    if is_async(function):
        raise JobError(
            f"{method} can't await {place_of(function)}: call the async function in an earlier "
            "`map`, and pass a regular function here"
        )


def label_of(method: str, *arguments: object) -> str:
    """Format a method call for display, without addresses, so it is the same in every run.

    >>> label_of("top", 3, len), label_of("map", lambda x: x), label_of("sort", None)
    ('top(3, len)', 'map(lambda)', 'sort()')
    >>> [label_of("map", lambda x: x) for _ in range(1)]
    ['map(lambda)']
    """
    return f"{method}({', '.join(name_of(arg) for arg in arguments if arg is not None)})"


def name_of(argument: object) -> str:
    """Return how a label shows a function or another argument."""
    if not callable(argument) or isinstance(argument, Field):
        return str(argument)
    function = getattr(argument, "func", argument)  # unwrap a `functools.partial`
    name: str = getattr(function, "__qualname__", type(function).__name__)
    return name.rpartition(">.")[2].strip("<>")  # without `<locals>` or `<listcomp>`


def items_in(results: Any) -> Iterable[Any]:
    """Return the items in a function's result: for a table, its rows rather than its columns."""
    if tabular.is_polars_series(results) and tabular.has_nanoseconds(results):
        return tabular.polars_values(results)
    return tabular.rows_of(results) if tabular.is_table(results) else guarded(results)


def fail(
    function: object, error: Exception, item: Any, context: Context, noun: str = "item"
) -> NoReturn:
    """Re-raise a user function's error, with a note that names the function and its argument."""
    is_file = context.input and not context.input.startswith((ITEMS, RANGE))
    source = f" from {context.input!r}" if is_file and not portion_id(context.input) else ""
    remedy = "" if is_placed(error) else _remedy_for_pandas_code(error, item, noun)
    error = raised_by(function, error, f", at the {noun} {shown_as_read(item, context)}{source}")
    if remedy:
        error.add_note(remedy)
    raise error


def _remedy_for_pandas_code(error: Exception, item: Any, noun: str) -> str:
    """Return advice if a function has taken a row for a Series, or a list for a DataFrame."""
    name = error.name if isinstance(error, AttributeError) and error.obj is item else None
    if type(item) is dict and name is not None and name in item:
        return f"a row is a dict, so write row[{name!r}]"
    is_indexed_by_name = type(error) is TypeError and str(error).endswith("or slices, not str")
    if noun == "batch" and type(item) is list and (name or is_indexed_by_name):
        return 'a batch is a list by default; for a DataFrame, pass format="pandas"'
    return ""


def shown_as_read(item: Any, context: Context) -> str:
    """Format an item for a message, omitting unread fields, which would look like None values."""
    unread = context._engine.input_types.value.unread
    if type(item) is not dict or item.keys().isdisjoint(unread):
        return shown(item)
    read = {name: item[name] for name in item if name not in unread or item[name] is not None}
    return f"{shown(read)} (without unused fields)"


def not_a_pair(method: str, item: Any) -> JobError:
    for_rows = ', or join rows by a field, as in join(other, on="id")' if "join" in method else ""
    return JobError(
        f"{method} needs pairs (key, value), and got the item {shown(item)}: make pairs first, as "
        f'in map(lambda row: (row["id"], row)){for_rows}'
    )
