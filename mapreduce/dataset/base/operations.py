"""Operations on the items of one task. Each takes an iterator and returns one.

The loops are written out, with a `try` that costs nothing until it catches: a shared helper would
add a call for each item.

An operation that names its fields also has a form for tables (`mapreduce.data.columnar`). Its loop
is the specification of that form.
"""

import functools
import heapq
import itertools
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from types import CoroutineType, GeneratorType
from typing import Any, ClassVar, NoReturn

from mapreduce.api import Context, Pair
from mapreduce.api.known_types import KnownTypes
from mapreduce.data import columnar
from mapreduce.data.columnar.stream import TableStream
from mapreduce.data.columnar.tables import ItemTable, Same
from mapreduce.data.formats import tabular
from mapreduce.data.formats.contract import shown
from mapreduce.data.formats.wanted import Wanted
from mapreduce.data.locations import ITEMS, RANGE
from mapreduce.dataset.base.category_orders import known_orders
from mapreduce.dataset.base.draws import Draws
from mapreduce.dataset.base.fields import Field, key_in, names_in
from mapreduce.engine.usercode.awaiting import is_async
from mapreduce.engine.usercode.returned import SAFE_TYPES, guarded
from mapreduce.errors import JobError, is_pair, place_of, raised_by
from mapreduce.values.canonical import comparable

Items = Iterator[Any]
Function = Callable[[Any], Any]

MOST_LINES = 16
"""An operation with so many lines of known types adds no more orders of categories: its function
makes new categories for each table."""
FOLD_SHARE = 8
"""Tables are folded when they have 1/8 of the task's memory. Kernels take several times that."""


class Operation(ABC):
    """A link in the chain that a task runs. It keeps no state between calls of `apply`."""

    may_grow: ClassVar[bool] = False
    """True if it may return any number of items for one."""
    shares: ClassVar[bool] = False
    """True if its results may share parts with each other, or with a generator that goes on."""
    reuses: ClassVar[bool] = False
    """True if a result may change when it computes the next one."""
    holds: ClassVar[bool] = False
    """True if it keeps an item while it takes the next one."""
    reads_files: ClassVar[bool] = False
    """True if it begins a chain, and makes items of the records in the user's files."""
    stops_early: ClassVar[bool] = False
    """True if it may not read all its items."""
    only_passes_tables: ClassVar[bool] = False
    """True if it is hardly faster on tables: rows that follow it are better read as rows."""
    folds_tables: ClassVar[bool] = False
    """True if `of_table` returns less for one large table than for many small ones."""

    @property
    def keeps_tables(self) -> bool:
        """True if it has `of_table` or `of_tables`."""
        return False

    @property
    def mixes_files(self) -> bool:
        """True if its results need not be from the file that the task is reading."""
        return self.holds or self.reads_ahead > 0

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

    def wanted(self, following: Wanted | None) -> Wanted | None:
        """What it needs of each row, if the next operation needs `following`; None: all of it."""
        return None

    @abstractmethod
    def apply(self, items: Items, context: Context) -> Items:
        """The resulting items. They are computed while they are read."""

    def typed(self, items: Items, types: KnownTypes, context: Context) -> tuple[Items, KnownTypes]:
        """`apply`, and the column types of its results, if those of `items` are `types`."""
        return self.apply(items, context), self.types_after(types, context)

    def types_after(self, types: KnownTypes, context: Context) -> KnownTypes:
        """For an operation whose types don't depend on its items."""
        return types

    def of_tables(self, tables: TableStream, types: KnownTypes) -> Items:
        """The same as `apply`, in tables as far as possible."""
        tables = tables.gather(FOLD_SHARE) if self.folds_tables else tables
        return tables.map(self.of_table, self.of_rows(tables))

    def of_table(self, table: Any, /) -> ItemTable:
        """`apply` for an `ItemTable`, or in a reduce task for a `KeyRange`. Raises `NeedsRows`."""
        raise NotImplementedError

    def of_rows(self, tables: TableStream) -> Callable[[Items], Items]:
        """`apply`, for the rest of a stream."""
        return functools.partial(self.apply, context=tables.context)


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
    source = f" from {context.input!r}" if is_file else ""
    raise raised_by(function, error, f", at the {noun} {shown(item)}{source}")


def not_awaited(call: Call, coroutine: Any) -> JobError:
    coroutine.close()  # or Python warns that it was never awaited
    return JobError(
        f"{call.label} has returned a coroutine, which nothing awaits: give {call.method} the "
        "async function itself, and bind its other arguments with functools.partial"
    )


def not_a_pair(method: str, item: Any) -> JobError:
    return JobError(
        f"{method} needs pairs (key, value), and got the item {shown(item)}: make pairs first, as "
        'in map(lambda row: (row["id"], row))'
    )


class Map(Call):
    reuses = True
    method = "map"

    def apply(self, items: Items, context: Context) -> Items:
        function = self.function
        for item in items:
            try:
                result = function(item)
            except Exception as error:
                fail(function, error, item, context)
            if type(result) is CoroutineType:
                raise not_awaited(self, result)
            yield result


class MapValues(Call):
    reuses = True
    method = "map_values"

    def apply(self, items: Items, context: Context) -> Items:
        function = self.function
        for item in items:
            match item:
                case key, value:
                    try:
                        result = function(value)
                    except Exception as error:
                        fail(function, error, item, context)
                    if type(result) is CoroutineType:
                        raise not_awaited(self, result)
                    yield key, result
                case _:
                    raise not_a_pair("map_values", item)


class Filter(Call):
    method = "filter"

    def apply(self, items: Items, context: Context) -> Items:
        function = self.function
        for item in items:
            try:
                if not (result := function(item)):
                    continue
            except Exception as error:
                fail(function, error, item, context)
            if type(result) is CoroutineType:
                raise not_awaited(self, result)
            yield item


class ReturnsMany(Call):
    """Its function returns any number of items, which may be the rows of a table."""

    may_grow = shares = True

    def apply(self, items: Items, context: Context) -> Items:
        return self.typed(items, KnownTypes(), context)[0]

    def typed(self, items: Items, types: KnownTypes, context: Context) -> tuple[Items, KnownTypes]:
        orders = KnownTypes()

        def note(results: Any) -> None:
            if tabular.is_table(results) and orders.text.count("\n") < MOST_LINES:
                orders.add(known_orders(results))

        return self.results(items, note, context), KnownTypes(types, orders)

    @abstractmethod
    def results(self, items: Items, note: Function, context: Context) -> Items:
        """The resulting items. `note` gets each result of the function that may be a table."""


class FlatMap(ReturnsMany):
    method = "flat_map"

    def results(self, items: Items, note: Function, context: Context) -> Items:
        return itertools.chain.from_iterable(self._results(items, note, context))

    def _results(self, items: Items, note: Function, context: Context) -> Iterator[Iterable[Any]]:
        function = self.function
        for item in items:
            try:
                results = function(item)
            except Exception as error:
                fail(function, error, item, context)
            if type(results) is list:
                yield results
                continue
            if type(results) not in SAFE_TYPES and type(results) is not GeneratorType:
                note(results)
            yield watched(results, function, item, context)


def watched(
    results: Iterable[Any], function: object, item: Any, context: Context, noun: str = "item"
) -> Items:
    """What `function` has returned for `item`. A generator runs, and may fail, while it is read."""
    try:
        yield from results if type(results) in SAFE_TYPES else items_in(results)
    except Exception as error:
        fail(function, error, item, context, noun)


def items_in(results: Any) -> Iterable[Any]:
    """The items that a function has returned. To iterate over a table would give its columns."""
    return tabular.rows_of(results) if tabular.is_table(results) else guarded(results)


@dataclass(frozen=True)
class Sample(Operation):
    fraction: float
    seed: int
    depth: int
    """Its place in the pipeline. A sample of a sample needs other numbers from the same seed."""

    @property
    def label(self) -> str:
        return label_of("sample", self.fraction)

    @property
    def depends_on_split(self) -> bool:
        return True

    def apply(self, items: Items, context: Context) -> Items:
        # Not the task's own generator: its seed depends on the job, so on the action.
        draw = Draws(f"{self.seed} {self.depth} {self.fraction}", context.split).of
        return (item for item in items if draw(item) < self.fraction)


@dataclass(frozen=True)
class Top(Operation):
    """The largest items, in descending order."""

    count: int
    key: Function | None
    holds = True

    def __post_init__(self) -> None:
        if self.key is not None:
            check_function("top", self.key)

    @property
    def label(self) -> str:
        return label_of("top", self.count, self.key)

    @property
    def may_change(self) -> bool:
        return self.key is not None

    def apply(self, items: Items, context: Context) -> Items:
        ranked = KeyBy("top", self.key).apply(items, context)
        # Even for none it reads its input, whose column types an empty output keeps.
        largest = heapq.nlargest(self.count or 1, ranked, key=lambda pair: comparable(pair[0]))
        yield from (item for _, item in largest[: self.count])

    @property
    def keeps_tables(self) -> bool:
        return isinstance(self.key, Field)

    def of_tables(self, tables: TableStream, types: KnownTypes) -> Items:
        largest = tables.gather(FOLD_SHARE).reduce(self.of_table)
        return largest.map(lambda table: table, self.of_rows(tables))

    def of_table(self, table: ItemTable) -> ItemTable:
        keys = table.with_layout(key_in(table, self.key, allows_nan=True))
        return table.take(columnar.groups.largest(keys, self.count))


@dataclass(frozen=True)
class First(Operation):
    count: int
    stops_early = True

    @property
    def label(self) -> str:
        return label_of("limit", self.count)

    def apply(self, items: Items, context: Context) -> Items:
        return itertools.islice(items, self.count)


class FoldItems(Call):
    """One item, folded from all by the user's function of two; none if there is none."""

    method = "reduce"
    holds = True

    def apply(self, items: Items, context: Context) -> Items:
        for first in items:
            yield functools.reduce(functools.partial(self._call, context), items, first)

    def _call(self, context: Context, so_far: Any, item: Any) -> Any:
        try:
            return self.function(so_far, item)
        except Exception as error:
            fail(self.function, error, item, context)


class CountItems(Operation):
    """One item: the number of items."""

    keeps_tables = True

    def wanted(self, following: Wanted | None) -> Wanted:
        return Wanted(())

    def apply(self, items: Items, context: Context) -> Items:
        yield sum(1 for _ in items)

    def of_tables(self, tables: TableStream, types: KnownTypes) -> Items:
        parts = tables.parts
        yield sum(one.size if isinstance(one, ItemTable) else sum(1 for _ in one) for one in parts)


# Before a shuffle --------------------------------------------------------------------------------


@dataclass(frozen=True)
class KeyBy(Operation):
    """Pairs of the key of an item and the item, for the user's call of `method`."""

    method: str
    key: Function | None
    """None: the item is its own key."""

    def __post_init__(self) -> None:
        if self.key is not None:
            check_function(self.method, self.key)

    @property
    def label(self) -> str:
        return label_of(self.method, self.key)

    @property
    def may_change(self) -> bool:
        return self.key is not None

    def apply(self, items: Items, context: Context) -> Iterator[Pair]:
        function = self.key
        for item in items:
            try:
                key = item if function is None else function(item)
            except Exception as error:
                fail(function, error, item, context)
            yield key, item

    @property
    def keeps_tables(self) -> bool:
        return isinstance(self.key, Field) and self.method != "group_by"  # whose lists have rows

    def of_table(self, table: ItemTable) -> ItemTable:
        return table.with_layout((key_in(table, self.key), table.layout))


class FirstBy(KeyBy):
    """For `distinct`. Of a table it returns only what the combiner would keep."""

    folds_tables = True

    def of_table(self, table: ItemTable) -> ItemTable:
        return columnar.groups.first_pairs(super().of_table(table))


class CountBy(KeyBy):
    """Pairs of the key of an item and 1."""

    folds_tables = True

    def wanted(self, following: Wanted | None) -> Wanted | None:
        names = names_in(self.key)
        return Wanted(tuple(dict.fromkeys(names))) if names else None

    def apply(self, items: Items, context: Context) -> Iterator[Pair]:
        if self.key is None:
            return zip(items, itertools.repeat(1))
        return self._ones(self.key, items, context)

    def _ones(self, function: Function, items: Items, context: Context) -> Iterator[Pair]:
        for item in items:
            try:
                key = function(item)
            except Exception as error:
                fail(function, error, item, context)
            yield key, 1

    def of_table(self, table: ItemTable) -> ItemTable:
        groups = columnar.groups.Groups(table.with_layout(key_in(table, self.key)))
        return ItemTable.of((groups.keys.layout, columnar.folds.count(None, groups)), groups.count)


class OwnKeys(KeyBy):
    """Like `KeyBy` without a function, but a text is not sent twice: its value is None. Only for
    items of which nothing but a text equals a text, because a group keeps only its first key."""

    def apply(self, items: Items, context: Context) -> Iterator[Pair]:
        return ((item, None if type(item) is str else item) for item in items)


class OneKey(Operation):
    """Pairs that all meet in one group."""

    keeps_tables = True

    def apply(self, items: Items, context: Context) -> Iterator[Pair]:
        return zip(itertools.repeat(0), items)

    def of_table(self, table: ItemTable) -> ItemTable:
        return table.with_layout((Same(0), table.layout))


@dataclass(frozen=True)
class ExpectPairs(Operation):
    """Explains the usual mistake, which shows in the first item. The shuffle checks the others."""

    call: str

    @property
    def label(self) -> str:
        return self.call

    def apply(self, items: Items, context: Context) -> Iterator[Pair]:
        for first in items:
            if not is_pair(first):
                raise not_a_pair(self.call, first)
            return itertools.chain([first], items)
        return items


class Unchanged(Operation):
    """For items that are already what a shuffle takes or gives."""

    keeps_tables = only_passes_tables = True

    def apply(self, items: Items, context: Context) -> Items:
        return items

    def of_tables(self, tables: TableStream, types: KnownTypes) -> Items:
        return tables
