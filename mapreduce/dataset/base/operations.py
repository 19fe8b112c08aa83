"""Operations on the items of one task. Each takes an iterator and returns one.

An operation that names its fields also has a form for tables (`mapreduce.data.columnar`). Its loop
is the specification of that form.
"""

import enum
from collections.abc import Callable, Collection, Iterator
from dataclasses import dataclass
from typing import Any, ClassVar, NamedTuple, NoReturn

from mapreduce.api import Context, exact_columns
from mapreduce.api.exact_columns import UNKNOWN, Columns
from mapreduce.api.known_types import KnownTypes
from mapreduce.data.columnar.stream import TableStream
from mapreduce.data.columnar.tables import ItemTable
from mapreduce.data.formats.contract import shown
from mapreduce.data.formats.wanted import ALL, ONLY_NAMES, Wanted
from mapreduce.data.locations import ITEMS, RANGE
from mapreduce.data.outputs.parts import portion_id
from mapreduce.dataset.base.fields import Field
from mapreduce.engine.usercode.awaiting import is_async
from mapreduce.errors import JobError, place_of, raised_by

Items = Iterator[Any]
Function = Callable[[Any], Any]

MOST_LINES = 16
"""An operation with so many lines of known types adds no more orders of categories: its function
makes new categories for each table."""
FOLD_SHARE = 8
"""Tables are folded when they have 1/8 of the task's memory. Kernels take several times that."""


class OnTables(enum.Enum):
    """What an operation does with tables."""

    MAKES_ROWS = enum.auto()
    PASSES = enum.auto()
    """It is hardly faster on tables: rows that follow it are better read as rows."""
    GAINS = enum.auto()
    FOLDS = enum.auto()
    """It gains, and returns less for one large table than for many small ones."""

    def only_if(self, condition: object) -> "OnTables":
        return self if condition else OnTables.MAKES_ROWS


class Aliasing(enum.IntEnum):
    """Who else may have the results of an operation. Each level includes the one before."""

    NONE = enum.auto()
    REUSED = enum.auto()
    """A result may change when the operation computes the next one."""
    SHARED = enum.auto()
    """Results may share parts with each other, or with a generator that goes on."""


class TypesAround(NamedTuple):
    """The known types of an operation's items and of its results. They grow while it runs."""

    before: KnownTypes
    after: KnownTypes


class Ordering(NamedTuple):
    """Fields and string constants that an operation compares by their order."""

    fields: tuple[str, ...]
    constants: tuple[str, ...] = ()


class Operation:
    """A link in the chain that a task runs. It keeps no state between runs.

    Most operations define `apply` for rows, and `of_table` if they keep tables. Those that need
    the known types, or more than one table at a time, define `run`.
    """

    may_grow: ClassVar[bool] = False
    """True if it may return any number of items for one."""
    aliasing: ClassVar[Aliasing] = Aliasing.NONE
    holds: ClassVar[bool] = False
    """True if it keeps an item while it takes the next one."""
    reads_files: ClassVar[bool] = False
    """True if it begins a chain, and makes items of the records in the user's files."""
    stops_early: ClassVar[bool] = False
    """True if it may not read all its items."""
    completes_join: ClassVar[bool] = False
    """True if it turns a join's internal pairs into the items that the user sees."""
    checks_strings: bool = False
    """True if it begins a chain that warns when CSV numbers are used as strings."""

    @property
    def on_tables(self) -> OnTables:
        return OnTables.MAKES_ROWS

    @property
    def may_change(self) -> bool:
        """True if a function of the user gets its items."""
        return False

    @property
    def label(self) -> str:
        """How the user wrote it, for `explain` and the names of steps; "" if they did not."""
        return ""

    @property
    def depends_on_split(self) -> bool:
        """True if its results may change with the places where tasks begin and end."""
        return False

    @property
    def reads_ahead(self) -> int:
        """How many items it may take before it returns a result for the first."""
        return 0

    @property
    def orders(self) -> tuple[str, ...]:
        """The fields that the user has named, and whose order decides its results."""
        return ()

    def orderings(self, names: Collection[str]) -> list[Ordering]:
        """Return the comparisons by order that involve no other fields than `names`."""
        return [Ordering((name,)) for name in self.orders if name in names]

    def wanted(self, following: Wanted) -> Wanted:
        """What it needs of each row, if later operations need `following` of its results."""
        return ALL

    def columns_after(self, columns: Columns) -> Columns:
        """The exact columns of its results, from those of its items."""
        return UNKNOWN

    def types_after(self, types: KnownTypes, context: Context) -> KnownTypes:
        """The known types of its results. `types` have their columns, and the items' hints."""
        return types

    def run(self, items: Items, types: TypesAround, context: Context) -> Items:
        """The resulting items, which are computed while they are read. `items` are a
        `TableStream` only if the operation keeps tables."""
        if not isinstance(items, TableStream):
            return self.apply(items, context)
        tables = items.gather(FOLD_SHARE) if self.on_tables is OnTables.FOLDS else items
        return tables.map(self.of_table, lambda rows: self.apply(rows, context))

    def apply(self, items: Items, context: Context) -> Items:
        """`run` for rows."""
        raise NotImplementedError

    def of_table(self, table: Any, /) -> ItemTable:
        """`apply` for an `ItemTable`, or in a reduce task for a `KeyRange`. Raises `NeedsRows`."""
        raise NotImplementedError


class KeepsRows(Operation):
    """It chooses, orders, packs or unpacks rows, and leaves their fields alone."""

    @property
    def looks_at(self) -> Wanted:
        """The fields whose values it needs itself."""
        return ONLY_NAMES

    def wanted(self, following: Wanted) -> Wanted:
        return following.union(self.looks_at)

    def columns_after(self, columns: Columns) -> Columns:
        return columns


class MakesKeys(Operation):
    """It makes keys, which a shuffle or a join compares."""

    @property
    def compares(self) -> Wanted:
        """The fields that the keys may come from."""
        return ALL


@dataclass(frozen=True)
class Call(Operation):
    """An operation that calls the function that the user has given to `method`."""

    function: Callable[..., Any]
    method: ClassVar[str]

    def __post_init__(self) -> None:
        check_function(self.method, self.function)

    @property
    def label(self) -> str:
        return label_of(self.method, self.function)

    @property
    def may_change(self) -> bool:
        return True


def check_function(method: str, function: object) -> None:
    """Raise `JobError` unless `function` can be called for a result."""
    if not callable(function):
        raise JobError(
            f"{method} takes a function, not {shown(function)}: for a field of rows write "
            'lambda row: row["name"]'
        )
    if is_async(function):
        raise JobError(f"{method} can't await {place_of(function)}: call it with map first")


def label_of(method: str, *arguments: object) -> str:
    """A call for people. It has no addresses or line numbers, so it is the same in each run.

    >>> label_of("top", 3, len), label_of("map", lambda x: x), label_of("sort", None)
    ('top(3, len)', 'map(lambda)', 'sort()')
    """
    return f"{method}({', '.join(_name(one) for one in arguments if one is not None)})"


def _name(argument: object) -> str:
    if not callable(argument) or isinstance(argument, Field):
        return str(argument)
    function = getattr(argument, "func", argument)  # of a partial
    name: str = getattr(function, "__qualname__", type(function).__name__)
    return name.rpartition("<locals>.")[2].strip("<>")


def fail(
    function: object, error: Exception, item: Any, context: Context, noun: str = "item"
) -> NoReturn:
    """Raise the error of a user's function, with a note that names it and its argument."""
    is_file = context.input and not context.input.startswith((ITEMS, RANGE))
    source = f" from {context.input!r}" if is_file and not portion_id(context.input) else ""
    raise raised_by(function, error, f", at the {noun} {shown_as_read(item, context)}{source}")


def shown_as_read(item: Any, context: Context) -> str:
    """An item for a message, without the blanks that would pass for missing values."""
    unread = exact_columns.unread_in(context.input_types.text)
    if type(item) is not dict or item.keys().isdisjoint(unread):
        return shown(item)
    read = {name: item[name] for name in item if name not in unread or item[name] is not None}
    return f"{shown(read)} (without unused fields)"


def not_a_pair(method: str, item: Any) -> JobError:
    return JobError(
        f"{method} needs pairs (key, value), and got the item {shown(item)}: make pairs first, as "
        'in map(lambda row: (row["id"], row))'
    )
