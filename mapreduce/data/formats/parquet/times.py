"""Examines the time columns of a Parquet file: their zones, and the range of their values."""

import functools
from collections.abc import Callable, Iterator, Sequence
from typing import Any, NamedTuple

import pyarrow

from mapreduce.data.formats.arrow import columns, naive_utc
from mapreduce.errors import BadRecord

SCAN_ROWS = 1 << 16


class _Leaf(NamedTuple):
    """A physical Parquet column of times: a whole column, or one field of a nested column."""

    column: str
    place: int
    """The index of this leaf among all physical columns of the file."""
    kind: Any
    is_int96: bool


def text_columns(
    file: Any, times: str, chosen: Sequence[str] | None, predates_version_6: bool
) -> set[str]:
    """Return which of the `chosen` columns (None for all) are strings throughout the file.

    Below plan version 6, one value that needs a string decides for its whole column.
    """
    if times == "text":
        return {leaf.column for leaf in _leaves(file, chosen)}
    leaves = _leaves(file, chosen) if predates_version_6 else []
    is_exact = functools.partial(columns.is_exact, form="pandas" if times == "pandas" else "python")
    groups = range(file.num_row_groups)
    return {name for group in groups for name in _failing(is_exact, file, group, leaves)}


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
