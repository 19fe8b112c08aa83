"""`aggregate`: several named results for each key, in one shuffle.

Map tasks fold blocks of items into partial results, which reduce tasks fold in the same way. All
folds are exact, so no result depends on where blocks and tasks begin.

A narrow column type such as int8 is kept in two cases. The grouping key keeps its type if it is
given as a field name. So does the result of `min` or `max`, if it has the name of its input field,
as in `age=("age", "max")`.
"""

import contextlib
import functools
import itertools
import math
import operator
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from datetime import date, datetime, timedelta
from decimal import Decimal
from typing import TYPE_CHECKING, Any, NamedTuple

import mapreduce.values.aggregates as aggregates
from mapreduce.api import Context, Pair
from mapreduce.columns import placeholders
from mapreduce.columns.exact_columns import NO_TYPE, Columns
from mapreduce.columns.known_types import KnownTypes
from mapreduce.data import columnar
from mapreduce.data.batching import size_of
from mapreduce.data.columnar.tables import ItemTable, NeedsRows
from mapreduce.data.formats import tabular
from mapreduce.data.formats.contract import shown
from mapreduce.data.formats.wanted import ALL, ONLY_NAMES, Wanted
from mapreduce.data.row_loops import classes_of, split_fields
from mapreduce.dataset.base import column_hints
from mapreduce.dataset.base.arguments import check_choice
from mapreduce.dataset.base.fields import (
    Field,
    function_of,
    key_columns,
    names_in,
    type_of,
    used_by,
)
from mapreduce.dataset.base.operations import (
    Function,
    Items,
    MakesKeys,
    MayDraw,
    OnTables,
    Operation,
    check_function,
    fail,
)
from mapreduce.dataset.shuffles import spread
from mapreduce.dataset.verbs.batches import lists
from mapreduce.errors import JobError
from mapreduce.values.canonical import CANONICAL, canonical
from mapreduce.values.frozen import frozen
from mapreduce.values.partials import Partial, PartialTotal, exact_sums
from mapreduce.values.snapshots import IMMUTABLE, snapshot

if TYPE_CHECKING:
    from mapreduce.engine.shuffle.tables.key_ranges import KeyRange

BLOCK_ITEMS = 8192
"""The maximum number of values or partial results that are folded at a time."""
HELD_SHARE = 16
"""A map task holds values in up to 1/16 of its memory, so that it emits each key less often."""
_GROUP_BYTES = 200
"""The memory of a key's list and its entry in a dict."""
_SIMPLE: frozenset[Any] = CANONICAL | {datetime, Decimal}
"""The types whose values are immutable, and are missing only if they are None."""
_SMALL = _SIMPLE - {str, bytes}
"""The types whose values `count` holds. Other values may be large, so it holds True or None."""

TALLY_ROWS = 16
"""How many partial results are merged at a time if they contain a `Tally`, which can be large."""

Asked = str | tuple[Function | str, str] | tuple[Function | str, str, float]
"""One result argument of `aggregate`: "count", ("price", "sum") or ("price", "quantile", 0.9).

A bare name aggregates the items themselves, and a string with parentheses is SQL. A function may be
given instead of a field.
"""
Key = Function | str | Sequence[str] | None


class _Fold(NamedTuple):
    partial: Callable[[Sequence[Any]], Any]
    """Combines one or more values, or partial results, into a partial result."""
    final: Callable[[Sequence[Any]], Any]
    """Combines one or more partial results into the result."""
    record: Any = None
    """The named tuple class of partial results that are shuffled as plain tuples, if any.

    The shuffle would pickle each named tuple, which takes longer than the fold.
    """

    def for_shuffle(self, values: Sequence[Any]) -> Any:
        """Return the partial result of the values, in the form in which it is shuffled."""
        partial = self.partial(values)
        return tuple(partial) if type(partial) is self.record else partial

    def restored(self, partials: Sequence[Any]) -> Sequence[Any]:
        """Convert results of `for_shuffle` back to results of `partial`."""
        if record := self.record:
            return [record(*part) if type(part) is tuple else part for part in partials]
        return partials


def _unless_plain(
    of_any: Callable[[Any], Any], of_integers: Callable[[Any], Any], of_floats: Callable[[Any], Any]
) -> Callable[[Sequence[Any]], Any]:
    """Return `of_any`, with faster equivalents for only integers and for only finite floats."""

    def fold(values: Sequence[Any]) -> Any:
        kinds = classes_of(values)
        if kinds <= {int, bool}:
            return of_integers(values)
        is_finite = kinds == {float} and math.isfinite(sum(values))
        return of_floats(values) if is_finite else of_any(values)

    return fold


def _total_of_floats(floats: Sequence[float]) -> PartialTotal:
    return PartialTotal(exact_sums(floats) or (0.0,))


def _mean_of_numbers(numbers: Sequence[float]) -> Partial:
    return Partial(len(numbers), exact_sums(numbers))


_FOLDS = {
    "count": _Fold(sum, sum),
    "sum": _Fold(
        _unless_plain(aggregates.partial_total, sum, _total_of_floats),
        _unless_plain(aggregates.exact_total, sum, aggregates.exact_total),
        PartialTotal,
    ),
    "mean": _Fold(
        _unless_plain(aggregates.partial_mean, _mean_of_numbers, _mean_of_numbers),
        aggregates.mean,
        Partial,
    ),
    "min": _Fold(_unless_plain(aggregates.minimum, min, min), aggregates.minimum),
    "max": _Fold(_unless_plain(aggregates.maximum, max, max), aggregates.maximum),
    "std": _Fold(spread.partial_moments, spread.std),
    "count_distinct": _Fold(spread.partial_tally, spread.count_distinct),
    "median": _Fold(spread.partial_tally, functools.partial(spread.quantile, 0.5)),
}
_QUANTILE = "quantile"
_IN_TABLES = frozenset(["count", "count_distinct", "sum", "mean", "min", "max"])
"""The aggregates that `columnar.folds` implements for Arrow tables."""


def _fold(name: str) -> _Fold:
    """Look up an aggregate by name. A quantile's name includes its fraction: "quantile 0.9"."""
    if name in _FOLDS:
        return _FOLDS[name]
    share = float(name.removeprefix(_QUANTILE))
    return _Fold(spread.partial_tally, functools.partial(spread.quantile, share))


class _Column(NamedTuple):
    name: str
    of: Function | None
    """The function that extracts the value to aggregate, or None to use the item itself."""
    fold: str

    @property
    def counts_items(self) -> bool:
        """Whether the result is the number of items, which needs no value from them."""
        return self.fold == "count" and self.of is None

    def value(self, item: Any) -> Any:
        """Return a checked copy of an item's value, or for `count` possibly a stand-in."""
        value = item if self.of is None else self.of(item)
        if self.fold == "count" and type(value) not in _SMALL:
            is_missing = type(value) not in IMMUTABLE and tabular.is_missing(value)
            return None if is_missing or canonical(value) is None else True
        if self.fold in ("sum", "mean") and isinstance(value, str | bytes | dict | list | tuple):
            raise JobError(
                f"{self.fold} needs numbers, not {shown(value)}: name a field, and convert the "
                'strings of a CSV file, as in Dataset.read(path, types={"price": float})'
            )
        if self.fold == "mean" and isinstance(value, (date, timedelta)):
            raise JobError(
                f"mean needs numbers, not {shown(value)}: convert the field to seconds first, as "
                'in with_columns({"seconds": "epoch(took)"})'
            )
        return value if type(value) in IMMUTABLE else snapshot(value)

    def map_side_fold(self) -> Callable[[Sequence[Any]], Any]:
        """Return the function that folds a block of the column's values for the shuffle."""
        if self.fold == "count":
            return len if self.counts_items else _count_present
        return _fold(self.fold).for_shuffle

    def result_type(self, kind: str) -> str:
        """Return the aggregate's column type, given the type `kind` of its input values.

        Unless it also has a type hint, the column is written with a wider type.
        """
        is_integer = kind.startswith(("int", "uint", "bool"))
        is_float = kind in ("halffloat", "float", "double")
        is_decimal = placeholders.vague_for(kind) == placeholders.ANY_DECIMAL
        match self.fold:
            case "min" | "max":
                return kind
            case "count" | "count_distinct":
                return "int64"
            case "sum" if is_decimal and placeholders.is_placeholder(kind):
                return kind
            case "sum" if is_decimal:
                return f"decimal128(38,{kind.partition(',')[2]}"
            case "sum" if is_integer:
                return "int64"
            case "sum" | "mean" if not (is_integer or is_float or is_decimal):
                return kind if kind.startswith("duration") else NO_TYPE
        return "double"


def operations_for(
    key: Key, results: Mapping[str, Asked], in_sql: Collection[str] = ()
) -> tuple["PartialRows", "FinalRows"]:
    """Check `aggregate`'s arguments, and return the operations for the results not `in_sql`."""
    if key is None or callable(key):
        keys = {} if key is None else {"key": key}
    else:
        keys = {name: Field(name) for name in ([key] if isinstance(key, str) else key)}
    if not results:
        raise JobError('aggregate needs results, as in aggregate("user", total=("price", "sum"))')
    if both := sorted(keys.keys() & results.keys()):
        raise JobError(
            f"{both[0]!r} is already the name of a key field: give the result another name"
        )
    columns = tuple(_column(name, results[name]) for name in results if name not in in_sql)
    for function in (*keys.values(), *(col.of for col in columns if col.of is not None)):
        check_function("aggregate", function)
    folds = tuple((col.name, col.fold) for col in columns)
    before = PartialRows(tuple(keys.values()), columns)
    namesakes = (col.name for col in columns if col.of == Field(col.name))
    inherited = None if before.wanted(ALL) == ALL else (*keys, *namesakes)
    return before, FinalRows(tuple(keys), folds, inherited)


def _column(name: str, wanted: Asked) -> _Column:
    match wanted:
        case str(fold) if fold != _QUANTILE:
            source = None
        case (source, "quantile", int() | float() as share) if 0 <= share <= 1:
            return _Column(name, function_of(source), f"{_QUANTILE} {float(share)}")
        case (_, "quantile", *_):
            raise JobError(
                f'a quantile needs a share from 0 to 1: {name}=("price", "quantile", 0.9)'
            )
        case (source, fold):
            pass
        case _:
            raise JobError(
                f"{name}={shown(wanted)} is not a result that `aggregate` can compute: pass a "
                f'field and a statistic, as in {name}=("price", "sum")'
            )
    check_choice(f"the second part of {name}", fold, (*_FOLDS, _QUANTILE))
    return _Column(name, function_of(source), fold)


@frozen
class PartialRows(MakesKeys, MayDraw):
    """The map side of `aggregate`: yields (key, partial results) for each block of items."""

    keys: tuple[Function, ...]
    columns: tuple[_Column, ...]

    @property
    def label(self) -> str:
        return f"aggregate({', '.join(col.name for col in self.columns)})"

    @property
    def functions(self) -> tuple[object, ...]:
        return *self.keys, *(col.of for col in self.columns)

    @property
    def may_change(self) -> bool:
        return any(f is not None and type(f) is not Field for f in self.functions)

    def wanted(self, following: Wanted) -> Wanted:
        if self.may_change or any(col.of is None and col.fold != "count" for col in self.columns):
            return ALL
        keys, results = self._fields()
        names = dict.fromkeys([*keys, *(field for field, _ in results if field is not None)])
        return Wanted(tuple(names))

    @property
    def compares(self) -> Wanted:
        compared = (col.of for col in self.columns if col.fold != "count")
        return functools.reduce(Wanted.plus, map(used_by, (*self.keys, *compared)), ONLY_NAMES)

    @property
    def key_fields(self) -> tuple[str, ...]:
        """The fields of the input rows that make up the key."""
        return tuple(key.name for key in self.keys if type(key) is Field)

    def columns_after(self, columns: Columns) -> Columns:
        """Return the columns that the final rows will have after the shuffle."""
        keys = {
            key.name if type(key) is Field else "key": type_of(key, columns) for key in self.keys
        }
        return keys | {col.name: col.result_type(type_of(col.of, columns)) for col in self.columns}

    @property
    def on_tables(self) -> OnTables:
        return OnTables.FOLDS.only_if(
            self.wanted(ALL) != ALL and all(col.fold in _IN_TABLES for col in self.columns)
        )

    def of_table(self, table: ItemTable) -> ItemTable:
        keys, results = self._fields()
        row = table.row(field for field, _ in results if field is not None)
        # For count_distinct, emit a pair per distinct value, because all of a group's values
        # might be too large for a single pair.
        counted = [str(field) for field, fold in results if fold == "count_distinct"]
        finer_key = *key_columns(table, keys), *key_columns(table, counted, allows_nan=True)
        groups = columnar.groups.Groups(table.with_layout(finer_key))
        partials = []
        for field, fold in results:
            with _about_column(field):
                column = None if field is None else row[field]
                partials.append(columnar.folds.FOLDS[fold].partial(column, groups))
        key = tuple(map(columnar.arrays.decoded, groups.keys.layout[: len(keys)]))
        return ItemTable.of((key, tuple(partials)), groups.count)

    @property
    def only_grouped(self) -> list[str]:
        """The key fields from which no result is computed."""
        keys, results = self._fields()
        return [name for name in keys if name not in dict(results)]

    def _fields(self) -> tuple[list[str], list[tuple[str | None, str]]]:
        """Return the key's field names, and each result's input field and aggregate name."""
        keys = [name for key in self.keys for name in names_in(key)]
        return keys, [(next(iter(names_in(col.of)), None), col.fold) for col in self.columns]

    def apply(self, items: Items, context: Context) -> Iterator[Pair]:
        folds = [col.map_side_fold() for col in self.columns]
        # A key's list contains `width` values for each item. `len` can count any column.
        valued = [col for col in self.columns if not col.counts_items]
        width = len(valued) or 1
        places = [0 if col.counts_items else valued.index(col) for col in self.columns]
        size = BLOCK_ITEMS * width
        keyed = self._keyed(items, context)
        while groups := _grouped(keyed, context._engine.memory_bytes // HELD_SHARE):
            for key, values in groups.values():
                for start in range(0, len(values), size):
                    columns = [values[start + at : start + size : width] for at in places]
                    yield key, tuple(map(operator.call, folds, columns))
            del groups

    def _keyed(self, items: Items, context: Context) -> Iterator[Pair]:
        """Yield each item's key, and its values for the columns that need a value.

        If all of these are fields, one call extracts them. `_Column.value` then checks only the
        first value of each `_SIMPLE` type that it returns.
        """
        columns = [col for col in self.columns if not col.counts_items]
        sources = (*self.keys, *(col.of for col in columns))
        names = tuple(source.name for source in sources if type(source) is Field)
        are_fields = bool(names) and len(names) == len(sources)
        checked: list[set[type]] = [set() for _ in columns]
        kinds: tuple[set[type], ...] = (*(set(_SIMPLE) for _ in self.keys), *checked)
        key_size = len(self.keys)
        for item in items:
            if are_fields:
                try:
                    row = item if type(item) is dict else tabular.as_row(item)
                except Exception as error:
                    fail(sources[0], error, item, context)
                if pair := split_fields(row, names, kinds, key_size):
                    yield pair
                    continue
            key = []
            values = []
            try:
                for function in self.keys:
                    key.append(function(item))
                for column in columns:
                    function = column.of or column.value
                    values.append(column.value(item))
            except Exception as error:
                fail(function, error, item, context)
            for known, value in zip(checked, values) if are_fields else ():
                if type(value) in _SIMPLE:
                    known.add(type(value))
            yield tuple(key), tuple(values)


def _grouped(pairs: Iterator[Pair], limit_bytes: int) -> dict[Any, tuple[Any, list[Any]]]:
    """Read blocks of pairs up to a memory limit. Map each canonical key to a key and its values.

    A key's tuples of values are concatenated into one list. An empty tuple adds None.
    """
    groups: dict[Any, tuple[Any, list[Any]]] = {}
    find = groups.get
    held_bytes = 0
    while held_bytes <= limit_bytes:
        known = len(groups)
        key = None
        for key, values in itertools.islice(pairs, BLOCK_ITEMS):
            if (group := find(key)) is None:
                key = snapshot(key)
                group = groups.setdefault(canonical(key), (key, []))
            group[1].extend(values or (None,))
        if key is None:
            break
        held_bytes += BLOCK_ITEMS * size_of(values)
        held_bytes += (len(groups) - known) * (_GROUP_BYTES + size_of(key))
    return groups


def _count_present(values: Sequence[Any]) -> int:
    return len(values) - operator.countOf(values, None)


@frozen
class FinalRows(Operation):
    """The reduce side of `aggregate`: merges each key's partial results into one row."""

    key_names: tuple[str, ...]
    folds: tuple[tuple[str, str], ...]
    """Each result's name and aggregate, such as ("total", "sum")."""
    inherited: tuple[str, ...] | None = None
    """The output fields that may keep the type hint of the input field with the same name.

    None means any field, because a user's function computes keys or values.
    """

    @property
    def label(self) -> str:
        return ", ".join(fold for _, fold in self.folds)

    def apply(self, items: Items, context: Context) -> Items:
        folds = [_fold(fold) for _, fold in self.folds]
        has_tally = any(fold.partial is spread.partial_tally for fold in folds)
        size = TALLY_ROWS if has_tally else BLOCK_ITEMS
        for key, rows in items:
            pending: list[Any] = []
            for block in lists(rows, size):  # most keys have one block, which needs no merging
                pending = [_merged(folds, pending), *block] if pending else block
            row = dict(zip(self.key_names, key))
            for (name, _), fold, partials in zip(self.folds, folds, zip(*pending)):
                row[name] = fold.final(fold.restored(partials))
            yield row

    def columns_after(self, columns: Columns) -> Columns:
        return columns

    def types_after(self, types: KnownTypes, context: Context) -> KnownTypes:
        types = types if self.inherited is None else column_hints.only(types, self.inherited)
        chosen = (name for name, fold in self.folds if fold in ("min", "max"))
        return column_hints.after_sums(types, (*self.key_names, *chosen))

    @property
    def on_tables(self) -> OnTables:
        return OnTables.GAINS.only_if(all(fold in _IN_TABLES for _, fold in self.folds))

    def of_table(self, keys: "KeyRange") -> ItemTable:
        if any(fold == "count_distinct" for _, fold in self.folds) and not keys.fits_into_memory():
            raise NeedsRows("a group of count_distinct has more pairs than fit into memory_bytes")
        pairs, groups = keys.grouped()
        key = dict(zip(self.key_names, groups.keys.layout))
        return ItemTable.of(key | self.results_of(pairs, groups), groups.count)

    def results_of(self, pairs: ItemTable, groups: "columnar.groups.Groups") -> dict[str, Any]:
        """Return a column for each result, given the pairs of `PartialRows` and their groups."""
        row = {}
        for (name, fold), partials in zip(self.folds, pairs.values.layout):
            with _about_column(name):
                row[name] = columnar.folds.FOLDS[fold].final(partials, groups)
        return row


def _merged(folds: Sequence[_Fold], rows: Iterable[Any]) -> tuple[Any, ...]:
    """Combine rows of partial results into one such row."""
    return tuple([fold.partial(fold.restored(column)) for fold, column in zip(folds, zip(*rows))])


@contextlib.contextmanager
def _about_column(name: str | None) -> Iterator[None]:
    try:
        yield
    except NeedsRows as reason:
        raise NeedsRows(f"the column {name!r} {reason}") from None
