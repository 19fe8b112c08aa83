"""Folds the values of each key in tables, before the pairs become Python objects.

To *fold* a table is to aggregate it to one row per key. Map tasks fold a mapper's tables
(`folded`), and both map and reduce tasks fold the partial results again (`merged`). The
output is the same as for pairs, because a table is left unfolded if Arrow's result could
differ from Python's: if it has null values, keys other than strings, bytes and integers, or
sums that could exceed 64 bits.
"""

import functools
import math
from collections.abc import Callable, Iterable, Iterator
from typing import Any, NamedTuple

import pyarrow
import pyarrow.compute
from pyarrow import types

import mapreduce.engine.shuffle.tables.blocks as table_blocks
from mapreduce.api import Pair
from mapreduce.data import batching
from mapreduce.data.columnar import folds
from mapreduce.data.columnar.groups import Groups, codes_of_column
from mapreduce.data.columnar.tables import ItemTable, NeedsRows
from mapreduce.data.columnar.vectors import column_of
from mapreduce.data.formats.arrow.tables import PAIRS, TablePairs

MEMORY_SHARE = 16
"""Tables that are folded, sorted or merged together take at most 1/16 of the memory limit.

Their hash table and sort order need several times as much memory.
"""
_REPEATING = 4
_MAX_MERGED_RATIO = 0.9
"""Merged tables are kept for further merging only if they shrank to this fraction or less."""
_KEYS = (
    *(types.is_string, types.is_large_string, types.is_binary, types.is_large_binary),
    types.is_integer,
)
_VALUES = *_KEYS, types.is_boolean, types.is_float32, types.is_float64
_EXACT_LIMIT = 1 << 53
"""Floats represent every integer up to this limit exactly."""

Functions = dict[str, tuple[str | None, Callable[[Any, Groups], Any]]]
"""Maps each result column to its input column (None to count rows) and aggregation function."""


class Aggregate(NamedTuple):
    """How a named reducer aggregates columns of raw values, and columns of partial results."""

    of_values: Functions
    of_partials: Functions


_COUNT: Functions = {"count": (None, folds.count)}
_COUNTS: Functions = {"count": ("count", folds.total)}
_SUM: Functions = {"value": ("value", folds.running_total)}
_MIN: Functions = {"value": ("value", folds.minimum)}
_MAX: Functions = {"value": ("value", folds.maximum)}
AGGREGATES = {
    "sum": Aggregate(_SUM, _SUM),
    "min": Aggregate(_MIN, _MIN),
    "max": Aggregate(_MAX, _MAX),
    "count": Aggregate(_COUNT, _COUNTS),
    "mean": Aggregate(_SUM | _COUNT, _SUM | _COUNTS),
}


class FoldedTable(NamedTuple):
    """A table of partial results for `records` input rows. `tables.blocks` lists its columns."""

    table: Any
    records: int

    def pairs(self) -> Iterator[Pair]:
        for batch in self.table.to_batches(PAIRS):
            keys, _, values = table_blocks.as_objects(batch)
            yield from zip(keys, values)


Part = FoldedTable | Iterable[Pair]
"""A batch of map output: a table of partial results, or plain pairs."""


def folded(
    aggregate: str, results: Iterable[Part], limit_bytes: int, *, is_exact: bool
) -> Iterator[Part]:
    """Aggregate consecutive tables by key, about `limit_bytes` at a time.

    Other results pass through unchanged. With `is_exact`, floats are not summed, because
    their sum depends on the order.
    """
    prepared = (_prepared(aggregate, result, is_exact=is_exact) for result in results)
    functions = AGGREGATES[aggregate].of_values
    return map(functools.partial(_folded, functions), joined(prepared, limit_bytes))


def merged(aggregate: str, parts: Iterable[Part], limit_bytes: int) -> Iterator[Part]:
    """Merge consecutive tables of partial results by key, and pass other parts through.

    About `limit_bytes` of tables are held in memory, or `_REPEATING` times as much while
    repeated keys make them shrink.
    """
    held: list[FoldedTable] = []
    held_bytes = 0
    allowed_bytes = limit_bytes
    for part in parts:
        if not isinstance(part, FoldedTable) or (held and not _are_alike(part, held[0])):
            yield from _merged(aggregate, held)
            held = []
            held_bytes = 0
        if not isinstance(part, FoldedTable):
            yield part
            continue
        held.append(part)
        held_bytes += batching.array_bytes(part.table)
        if held_bytes <= allowed_bytes:
            continue
        held = _merged(aggregate, held)
        left_bytes = sum(batching.array_bytes(kept.table) for kept in held)
        allowed_bytes = _REPEATING * limit_bytes
        if left_bytes > min(_MAX_MERGED_RATIO * held_bytes, allowed_bytes / 2):
            yield from held
            held = []
            left_bytes = 0
            allowed_bytes = limit_bytes
        held_bytes = left_bytes
    yield from _merged(aggregate, held)


def unfolded(parts: Iterable[Part], limit_bytes: int) -> Iterator[Part]:
    """Wrap unaggregated tables as `FoldedTable`s of about `limit_bytes`, for storing them."""
    return map(_as_folded, joined(map(_unfolded, parts), limit_bytes))


def joined(items: Iterable[Any], limit_bytes: int) -> Iterator[Any]:
    """Concatenate consecutive tables with the same schema, up to `limit_bytes`.

    Other items pass through. Consume the result with `map`, because a loop variable would
    keep one table alive while the next is built.
    """
    held: list[Any] = []
    held_bytes = 0
    for item in items:
        size_bytes = batching.array_bytes(item) if isinstance(item, pyarrow.Table) else None
        if held and (
            size_bytes is None
            or held_bytes + size_bytes > limit_bytes
            or not item.schema.equals(held[0].schema)
        ):
            yield pyarrow.concat_tables(held)
            held = []
            held_bytes = 0
        if size_bytes is None:
            yield item
        else:
            held.append(item)
            held_bytes += size_bytes
    if held:
        yield pyarrow.concat_tables(held)


def _unfolded(part: Part) -> Any:
    """Return a part as an Arrow table, or unchanged if it must be converted to Python objects."""
    if not isinstance(part, TablePairs):
        return part
    keys, values = part.table.columns
    is_plain = _is_any(keys.type, _KEYS) and _is_any(values.type, _VALUES)
    table = pyarrow.table({"key": keys, "unfolded": values})
    try:
        table.validate(full=True)  # strings may contain invalid UTF-8
    except pyarrow.ArrowInvalid:
        return part
    return table if is_plain else part


def _is_any(kind: Any, checks: Iterable[Callable[[Any], bool]]) -> bool:
    return any(check(kind) for check in checks)


def _are_alike(first: FoldedTable, second: FoldedTable) -> bool:
    return bool(first.table.schema.equals(second.table.schema))


def _merged(aggregate: str, parts: list[FoldedTable]) -> list[FoldedTable]:
    """Merge tables of partial results into one, or return them unchanged if that fails."""
    if len(parts) < 2:
        return parts
    table = pyarrow.concat_tables([part.table for part in parts])
    result = fold(table, AGGREGATES[aggregate].of_partials)
    return parts if result is None else [FoldedTable(result, sum(part.records for part in parts))]


def _folded(functions: Functions, part: Any) -> Part:
    """Aggregate an Arrow table by key, or return its pairs if it can't be aggregated."""
    if not isinstance(part, pyarrow.Table):
        return part  # type: ignore[no-any-return]
    result = fold(part, functions)
    return TablePairs(part) if result is None else FoldedTable(result, part.num_rows)


def _as_folded(part: Any) -> Part:
    """Wrap an Arrow table as a `FoldedTable` without aggregating it."""
    return FoldedTable(part, part.num_rows) if isinstance(part, pyarrow.Table) else part


def fold(table: Any, functions: Functions) -> Any:
    """Aggregate a table to one row per key. Return None if a sum could exceed 64 bits."""
    groups = Groups(keys_of(table))
    try:
        results = {
            name: kernel(column and table[column].combine_chunks(), groups)
            for name, (column, kernel) in functions.items()
        }
    except NeedsRows:
        return None
    return pyarrow.table({"key": groups.keys.layout, **results})


def keys_of(table: Any) -> ItemTable:
    return ItemTable.of(table["key"].combine_chunks(), table.num_rows)


def _largest(integers: Any) -> int:
    """Return the largest absolute value in an integer column."""
    ends: dict[str, int | None] = pyarrow.compute.min_max(integers).as_py()
    return max(abs(end or 0) for end in ends.values())


def _prepared(aggregate: str, result: Part, *, is_exact: bool) -> Any:
    """Return a mapper's result as a table for `fold`, or unchanged if Arrow can't aggregate it.

    The table has a `key` column, and a `value` column unless the aggregate is "count".
    """
    if not isinstance(result, TablePairs):
        return result
    keys, values = result.table.columns
    if not _is_any(keys.type, _KEYS):
        return result
    if aggregate == "count":
        return pyarrow.table({"key": keys})
    if values.null_count:
        return result
    if types.is_integer(values.type) and not types.is_uint64(values.type):
        values = values.cast(pyarrow.int64())
        if aggregate == "mean" and _largest(values) > _EXACT_LIMIT:
            return result
    elif is_exact or aggregate != "sum" or not _are_plain_floats(values):
        return result
    return pyarrow.table({"key": keys, "value": values})


def is_empty(result: Part) -> bool:
    """Return True if the result is an empty table, list or tuple."""
    if isinstance(result, TablePairs):
        return not result.table.num_rows
    return isinstance(result, list | tuple) and not result


def _are_plain_floats(values: Any) -> bool:
    """Return True for a float64 column without -0.0, which Arrow's sum would turn into 0.0."""
    if not types.is_float64(values.type):
        return False
    min_reciprocal = pyarrow.compute.min(pyarrow.compute.divide(1.0, values))
    return bool(min_reciprocal.as_py() != -math.inf)


def has_plain_values(table: Any) -> bool:
    """Return True if no value is null, NaN, infinite, or a partial count or mean."""
    values = table.column(1)
    if "count" in table.column_names or values.null_count:
        return False
    if not types.is_floating(values.type):
        return True
    return bool(pyarrow.compute.all(pyarrow.compute.is_finite(values)).as_py())


def as_part(aggregate: str, table: Any) -> Any:
    """Wrap a table as a `FoldedTable` if it has mergeable partial results, or else return it."""
    functions = AGGREGATES[aggregate].of_partials if aggregate in AGGREGATES else ()
    is_partial = table.column_names == ["key", *functions]
    if is_partial and types.is_integer(table.column(1).type):
        return FoldedTable(table, table.num_rows)
    return table


def sorted_results(table: Any) -> Any:
    """Turn a fully aggregated table into the reducer's final results, sorted by key."""
    keys, *columns = table.columns
    if len(columns) == 2:
        total, count = (column.cast(pyarrow.float64(), safe=False) for column in columns)
        columns = [pyarrow.compute.divide(total, count)]
    return pyarrow.table({"key": keys, "value": columns[0]}).take(key_order(keys))


def key_order(keys: Any) -> Any:
    """Return the indices that sort a key column stably, in ascending order with None first."""
    return column_of(codes_of_column(keys.combine_chunks()).order())


def runs_of(keys: Any) -> Any:
    """Run-length encode a key column. The result has the arrays `values` and `run_ends`."""
    return pyarrow.compute.run_end_encode(keys.combine_chunks(), run_end_type=pyarrow.int64())
