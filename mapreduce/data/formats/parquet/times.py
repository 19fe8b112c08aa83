"""Decides which time columns of a Parquet file Python's types can represent exactly.

A column has one Python type throughout a file (`mapreduce.data.formats.arrow.columns`), so a
value in the last row can determine the type of the first. Usually the statistics in the
footer suffice. Otherwise the undecided columns are scanned, until an inexact value is found.
"""

import functools
import itertools
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any, NamedTuple

import pyarrow

from mapreduce.data.formats.arrow import columns, naive_utc
from mapreduce.data.formats.arrow.times import TimeRules
from mapreduce.errors import BadRecord

SCAN_ROWS = 1 << 16
Forms = Mapping[str, columns.Form]


class _Leaf(NamedTuple):
    """A physical Parquet column of times: a whole column, or one field of a nested column."""

    column: str
    place: int
    """The index of this leaf among all physical columns of the file."""
    kind: Any
    is_int96: bool


def inexact_columns(file: Any, rules: TimeRules, chosen: Sequence[str] | None) -> Forms:
    """Return the form of each `chosen` column (None for all) that can't have the usual types."""
    forms: dict[str, columns.Form] = {}
    for form, fallback in itertools.pairwise([*columns.forms(rules), "text"]):
        chosen = sorted(_inexact(file, _leaves(file, chosen), form))
        forms |= dict.fromkeys(chosen, fallback)
    return forms


def text_columns(file: Any, chosen: Sequence[str] | None) -> Forms:
    """Return the forms with which all times in the `chosen` columns are read as strings."""
    return {leaf.column: "text" for leaf in _leaves(file, chosen)}


def _inexact(file: Any, leaves: Sequence[_Leaf], form: columns.Form) -> set[str]:
    is_exact = functools.partial(columns.is_exact, form=form)
    statistics = {leaf: _statistics(file, leaf) for leaf in leaves}
    inexact = {leaf.column for leaf in leaves if not is_exact(_all_ends(leaf, statistics[leaf]))}
    if form == "pandas":  # pandas' types hold all nanoseconds, so no scan is needed for them
        leaves = [leaf for leaf in leaves if not columns.has_pandas_nanoseconds(leaf.kind)]
    for group in range(file.num_row_groups):
        undecided = [
            leaf
            for leaf in leaves
            if leaf.column not in inexact and not _ends_decide(leaf, statistics[leaf][group])
        ]
        inexact.update(_failing(is_exact, file, group, undecided))
    return inexact


def check_zones(path: str, file: Any, chosen: Sequence[str] | None) -> None:
    """Raise BadRecord if this machine doesn't know a time zone of the `chosen` columns.

    Otherwise this machine would read UTC strings where other machines read local times.
    """
    for leaf in _leaves(file, chosen):
        zone = getattr(leaf.kind, "tz", None)
        if zone and not columns.is_known_zone(zone):
            raise BadRecord(
                f"the column {leaf.column!r} of {path!r} has the time zone {zone!r}, which this "
                "machine doesn't know; install tzdata, or read it in UTC with times=text"
            )


def has_int96_for_nanoseconds(file: Any, chosen: Sequence[str] | None) -> bool:
    """Return whether the `chosen` columns have INT96 times that all fit in nanoseconds.

    `file` must be opened to read INT96 as microseconds. The values are scanned, because INT96
    columns have no statistics.
    """
    leaves = [leaf for leaf in _leaves(file, chosen) if leaf.is_int96]
    groups = range(file.num_row_groups)
    too_far = (name for group in groups for name in _failing(_fits, file, group, leaves))
    return bool(leaves) and next(too_far, None) is None


def in_utc(file: Any) -> dict[str, Any]:
    """Return the types, marked as in `naive_utc`, of columns whose naive times mean UTC.

    These are INT96 columns, and columns that our own writer has listed in the footer.
    """
    schema = file.schema_arrow
    marked = naive_utc.noted(file.metadata.metadata, schema)
    leaves = [leaf for leaf in _leaves(file, None) if pyarrow.types.is_timestamp(leaf.kind)]
    for name in {leaf.column for leaf in leaves if leaf.is_int96}:
        if schema.names.count(name) == 1:
            are_int96 = (leaf.is_int96 for leaf in leaves if leaf.column == name)
            marked[name] = naive_utc.marked(schema.field(name).type, are_int96)
    return marked


def _leaves(file: Any, chosen: Sequence[str] | None) -> list[_Leaf]:
    every = ((field.name, kind) for field in file.schema_arrow for kind in _leaf_types(field.type))
    return [
        _Leaf(name, place, kind, file.schema.column(place).physical_type == "INT96")
        for place, (name, kind) in enumerate(every)
        if pyarrow.types.is_temporal(kind) and (chosen is None or name in chosen)
    ]


def _leaf_types(kind: Any) -> list[Any]:
    """List the leaf types of an Arrow type, in file order.

    The leaves of an extension type are reported as that type, because it converts them itself.
    """
    if isinstance(kind, pyarrow.BaseExtensionType):
        return [kind] * len(_leaf_types(kind.storage_type))
    fields = map(kind.field, range(kind.num_fields))
    return [leaf for field in fields for leaf in _leaf_types(field.type)] or [kind]


# Statistics --------------------------------------------------------------------------------------

_Ends = tuple[int, ...] | None
"""The minimum and maximum of a leaf in a row group; () if all are null, None if unknown."""


def _statistics(file: Any, leaf: _Leaf) -> list[_Ends]:
    """Return a leaf's minimum and maximum in each row group."""
    groups = map(file.metadata.row_group, range(file.num_row_groups))
    return [_ends(leaf, group.column(leaf.place)) for group in groups]


def _ends(leaf: _Leaf, chunk: Any) -> _Ends:
    stats = chunk.statistics
    if stats is None:
        return None
    if stats.has_null_count and stats.null_count == chunk.num_values:
        return ()
    has_arrows_integers = chunk.physical_type == f"INT{leaf.kind.bit_width}"
    return (stats.min_raw, stats.max_raw) if stats.has_min_max and has_arrows_integers else None


def _all_ends(leaf: _Leaf, statistics: Sequence[_Ends]) -> Any:
    counts = [count for ends in statistics for count in ends or ()]
    return columns.of_integers(counts, leaf.kind.bit_width).view(leaf.kind)


def _ends_decide(leaf: _Leaf, ends: _Ends) -> bool:
    """Return whether an exact minimum and maximum imply that all values are exact.

    They don't for nanosecond columns, where values between them may not be whole microseconds.
    """
    return ends is not None and (getattr(leaf.kind, "unit", "") != "ns" or len(set(ends)) < 2)


# Pages -------------------------------------------------------------------------------------------


def _failing(
    passes: Callable[[Any], bool], file: Any, group: int, leaves: Sequence[_Leaf]
) -> Iterator[str]:
    """Scan a row group, and yield once each column with a leaf that fails `passes`."""
    passing = {leaf.column for leaf in leaves}
    if not passing:
        return
    places = [leaf.place for leaf in leaves]
    for batch in file.reader.iter_batches(SCAN_ROWS, [group], column_indices=places):
        for name, column in zip(batch.schema.names, batch.columns):
            if name in passing and not all(map(passes, columns.times_in(column))):
                passing.remove(name)
                yield name
        if not passing:
            return


def _fits(times: Any) -> bool:
    """Return whether timestamps are within the range of Arrow's nanosecond type."""
    try:
        times.cast(pyarrow.timestamp("ns", times.type.tz))
    except pyarrow.ArrowInvalid:
        return False
    return True
