"""Preserves naive timestamps that are known to be in UTC, as in Spark's and Hive's INT96.

Users see these timestamps without a zone. If they were written that way, Spark would read
them as local times, or reject them if they were in nanoseconds. So they are written to
Parquet as UTC microseconds, and a footer entry tells our reader to remove the zone again.

A *marked* type has the zone `NAIVE_UTC` for these times. Only known types and the schemas of parts
are marked; users never get such a column.
"""

from collections.abc import Callable, Iterable, Mapping
from typing import Any

import pyarrow
from pyarrow import types

from mapreduce.data.formats.arrow.column_casts import cast
from mapreduce.data.formats.arrow.column_types import (
    NAIVE_UTC,
    Schema,
    parse_schema,
    schema_text,
)

METADATA_KEY = b"mapreduce.naive_utc"
"""The Parquet footer key that lists the columns whose UTC timestamps we read as naive."""

_Place = tuple[str | int, ...]
"""Where a timestamp is in a nested type: names of fields, and positions in lists and maps."""


# Types -------------------------------------------------------------------------------------------


def marked(kind: Any, chosen: Iterable[bool]) -> Any:
    """Give a type's timestamps the zone `NAIVE_UTC`. `chosen` has a flag for each, in order."""
    choices = iter(chosen)
    return _map_timestamps(
        kind, lambda _, leaf: pyarrow.timestamp(leaf.unit, NAIVE_UTC) if next(choices) else leaf
    )


def with_zone(kind: Any, zone: str | None) -> Any:
    """Return a type with the pseudo zone `NAIVE_UTC` replaced by `zone`.

    >>> with_zone(marked(pyarrow.list_(pyarrow.timestamp("us")), [True]), "UTC")
    ListType(list<item: timestamp[us, tz=UTC]>)
    """
    return _replace_zone(kind, _marks(kind), NAIVE_UTC, zone)


def columns_in(schema: Schema) -> dict[str, Any]:
    """Return the columns whose types contain a timestamp with the zone `NAIVE_UTC`."""
    return {name: kind for name, kind in schema.items() if _marks(kind)}


def _marks(kind: Any) -> set[_Place]:
    zones: dict[_Place, str | None] = {}

    def note_zone(place: _Place, timestamp: Any) -> Any:
        zones[place] = timestamp.tz
        return timestamp

    _map_timestamps(kind, note_zone)
    return {place for place, zone in zones.items() if zone == NAIVE_UTC}


def _replace_zone(
    kind: Any, places: set[_Place], old: str | None, new: str | None, unit: str = ""
) -> Any:
    """Change the zone from `old` to `new` for the timestamps at `places` in a type."""

    def move(place: _Place, leaf: Any) -> Any:
        is_chosen = place in places and leaf.tz == old
        return pyarrow.timestamp(unit or leaf.unit, new) if is_chosen else leaf

    return _map_timestamps(kind, move)


def _map_timestamps(kind: Any, change: Callable[[_Place, Any], Any], place: _Place = ()) -> Any:
    """Return a type with `change` applied to each timestamp type in it, in order."""

    def inner(field: Any, step: str | int) -> Any:
        return field.with_type(_map_timestamps(field.type, change, (*place, step)))

    if types.is_timestamp(kind):
        return change(place, kind)
    if types.is_struct(kind):
        return pyarrow.struct([inner(field, field.name) for field in kind])
    if types.is_map(kind):
        return pyarrow.map_(inner(kind.key_field, 0), inner(kind.item_field, 1))
    if types.is_large_list(kind):
        return pyarrow.large_list(inner(kind.value_field, 0))
    if types.is_list(kind) or types.is_fixed_size_list(kind):
        return pyarrow.list_(inner(kind.value_field, 0), getattr(kind, "list_size", -1))
    return kind


# Columns -----------------------------------------------------------------------------------------


def marked_like(column: Any, model: Any) -> Any:
    """Mark an array's naive timestamps as `NAIVE_UTC` wherever the type `model` does.

    The marked timestamps are converted to microseconds, unless that would round a value.
    """
    places = _marks(model)
    try:
        return cast(column, _replace_zone(column.type, places, None, NAIVE_UTC, "us"))
    except pyarrow.ArrowInvalid:
        return cast(column, _replace_zone(column.type, places, None, NAIVE_UTC))


def in_zone(batch: Any, columns: Schema, zone: str | None) -> Any:
    """Relabel with `zone` the batch's timestamps that `columns` marks as `NAIVE_UTC`."""
    for at, name in enumerate(batch.schema.names if columns else ()):
        if name in columns:
            batch = batch.set_column(at, name, batch[at].view(with_zone(columns[name], zone)))
    return batch


# Footers -----------------------------------------------------------------------------------------


def note(schema: Schema) -> dict[bytes, str]:
    """Return the footer metadata that lists the schema's `NAIVE_UTC` columns, if any."""
    utc_columns = columns_in(schema)
    return {METADATA_KEY: schema_text(utc_columns)} if utc_columns else {}


def noted(metadata: Mapping[bytes, bytes] | None, fields: Any) -> dict[str, Any]:
    """Return the types of the `NAIVE_UTC` columns that a file's footer metadata lists.

    The list is checked against the file's schema `fields`, because another program may have
    copied the metadata to a file with different columns.
    """
    models = parse_schema((metadata or {}).get(METADATA_KEY, b"").decode())
    return columns_in(
        {
            name: _replace_zone(fields.field(name).type, _marks(model), "UTC", NAIVE_UTC)
            for name, model in models.items()
            if fields.names.count(name) == 1
        }
    )
