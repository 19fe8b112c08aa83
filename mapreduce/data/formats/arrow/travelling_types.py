"""The hints in `mapreduce.api.known_types`, and columns that get their types back from them.

    text = line *(LF line)
    line = fields TAB fields [TAB JSON [TAB fields]]        `fields` as in `column_types`

A line describes a table whose rows became Python objects; its parts are those of `Line`.

**A known type never changes a value.** A column of the same name gets it only if the column then
gives the same values again: a time keeps its zone, and a string becomes a time only if it was one.
"""

import contextlib
import functools
import json
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from types import MappingProxyType
from typing import Any, NamedTuple

import pyarrow

from mapreduce.api import exact_columns
from mapreduce.api.exact_columns import NO_TYPE, UNREAD, Columns
from mapreduce.data.formats.arrow import categories, columns, naive_utc
from mapreduce.data.formats.arrow.column_building import Fit, array
from mapreduce.data.formats.arrow.column_casts import UNFIT, cast
from mapreduce.data.formats.arrow.column_types import (
    Schema,
    canonical,
    common_type,
    detected,
    family,
    parse_schema,
    parse_types,
    schema_text,
    type_name,
)

_NONE: Mapping[str, Any] = MappingProxyType({})
_DETECTED = tuple(
    pyarrow.type_for_alias(name)
    for name in ("int64", "float64", "string", "bool", "date32", "time64[us]", "timestamp[us]")
)
"""Values of these types get the same type again without being known."""


class Line(NamedTuple):
    """What the rows of a table don't tell. All parts are by the names of columns."""

    schema: Schema = _NONE
    texts: Schema = _NONE
    """The columns whose times have become strings. Elsewhere the user has made them strings."""
    orders: categories.Listings = _NONE
    losses: Mapping[str, str] = _NONE
    """What no later table gets back, as the end of a warning that begins with the column."""
    in_utc: Schema = _NONE
    """The marked types of the columns with times that are `naive_utc`."""

    @classmethod
    def parsed(cls, line: str) -> "Line":
        schema, texts, *rest = line.split("\t")
        orders, losses = json.loads(rest[0]) if rest else ({}, {})
        in_utc = parse_schema("".join(rest[1:]))
        return cls(parse_schema(schema), parse_schema(texts), orders, losses, in_utc)

    def __str__(self) -> str:
        rest = [schema_text(self.in_utc)] if self.in_utc else []
        if rest or self.orders or self.losses:
            rest.insert(0, json.dumps([{**self.orders}, {**self.losses}]))
        line = "\t".join([schema_text(self.schema), schema_text(self.texts), *rest])
        return line if any(self) else ""

    def array(self, name: str, values: Sequence[Any]) -> Any:
        """The column `name`. Without values it has no type. Raises one of `UNFIT`."""
        if name in self.schema and any(value is not None for value in values):
            kinds = dict.fromkeys([self.schema[name], self.texts.get(name, self.schema[name])])
            for kind in kinds:  # the strings may be from a file with another zone
                with contextlib.suppress(*UNFIT):
                    return array(values, kind, fit=Fit.TEXTS if name in self.texts else Fit.EXACT)
        return array(values)

    def retype(self, name: str, column: Any) -> Any:
        """`array` for values that are in a column already. Its own type does not count."""
        if column.null_count == len(column):
            return pyarrow.nulls(len(column))
        if column.type in ([self.schema[name]] if name in self.schema else _DETECTED):
            return column
        if not pyarrow.types.is_nested(column.type):
            with contextlib.suppress(*UNFIT):  # one value tells the type, if the others fit too
                one = self.array(name, columns.values(column.drop_null().slice(0, 1)))
                return cast(column, one.type)
        return self.array(name, columns.values(column))

    def in_order(self, name: str, column: Any) -> Any:
        """The array `name` as ordered categories, if it was that and has no other values."""
        return categories.ordered(column, self.orders[name]) if name in self.orders else column

    def exact(self, names: Iterable[str]) -> Columns:
        """The exact columns of its table, which has these `names`."""
        return {name: type_name(self.schema.get(name, pyarrow.null())) for name in names}


def line_for(fields: Iterable[Any], texts: Collection[str] = ()) -> Line:
    """The line for a `pyarrow.Schema`, without the columns whose types have no name."""
    schema = {}
    losses = {}
    for field in fields:
        with contextlib.suppress(TypeError, ValueError):
            schema[field.name] = canonical(field.type)
        if extension := _extension(field):
            losses[field.name] = (
                f"has the type {extension}, and its rows have only what that stores: convert it "
                "first, as with astype(str) in pandas"
            )
    in_utc = naive_utc.columns_in(schema)
    schema |= {name: naive_utc.with_zone(kind, None) for name, kind in in_utc.items()}
    strings = {name: schema[name] for name in schema if name in texts}
    return Line(schema, strings, {}, losses, in_utc)


def _extension(field: Any) -> str:
    """The name of a column's extension type, unless it is one of Arrow's own."""
    kind = field.type.value_type if pyarrow.types.is_dictionary(field.type) else field.type
    unregistered = (field.metadata or {}).get(b"ARROW:extension:name", b"").decode()
    name: str = getattr(kind, "extension_name", unregistered)
    return "" if name.startswith("arrow.") else name


def _lines(text: str) -> list[Line]:
    """A line without a tab has exact columns, or is from the journal of an earlier release."""
    return [Line.parsed(line) for line in text.split("\n") if "\t" in line]


@functools.lru_cache(maxsize=16)  # it is asked for each block of rows
def merged(text: str) -> Line:
    """One line for all. A column of several tables has their common type, or else the first."""
    schema: dict[str, Any] = {}
    texts: dict[str, Any] = {}
    losses: dict[str, str] = {}
    in_utc: dict[str, Any] = {}
    listings: dict[str, list[str]] = {}
    for line in _lines(text):
        texts |= line.texts
        losses |= line.losses
        in_utc |= line.in_utc
        for name, listing in line.orders.items():
            listings.setdefault(name, []).append(listing)
        for name, kind in line.schema.items():
            with contextlib.suppress(*UNFIT):
                schema[name] = common_type(schema.get(name, kind), kind)
    orders = {name: one for name, own in listings.items() if (one := categories.common(own))}
    return Line(schema, texts, orders, losses, in_utc)


@functools.lru_cache(maxsize=16)
def without_values(text: str) -> Schema:
    """For columns without values, the types that values would give them."""
    schema = dict(merged(text).schema)
    for name, exact in exact_columns.columns_in(text).items():
        if exact not in (NO_TYPE, UNREAD):
            [kind] = parse_types(exact)
            if name not in schema or not _are_of_one_class(schema[name], kind):
                schema[name] = detected(kind)
    return schema


def _are_of_one_class(one: Any, other: Any) -> bool:
    return bool(detected(one).id == detected(other).id)


# Changes -----------------------------------------------------------------------------------------


@functools.lru_cache(maxsize=16)
def without_numbers(text: str, kept: tuple[str, ...]) -> str:
    """Without the types of numbers, except those of the columns `kept`."""
    return "\n".join(
        str(line._replace(schema=_not_numbers(line.schema, kept))) for line in _lines(text)
    )


def _not_numbers(schema: Schema, kept: Collection[str]) -> Schema:
    return {name: kind for name, kind in schema.items() if name in kept or family(kind) != "number"}


@functools.lru_cache(maxsize=16)
def only_utc(text: str) -> str:
    """Only which times are in UTC."""
    return str(Line(in_utc=merged(text).in_utc))


@functools.lru_cache(maxsize=16)
def renamed(text: str, names: tuple[tuple[str, str], ...]) -> str:
    """For columns with other names. `names` has pairs of an old name and a new one."""
    new = dict(names)

    def changed(part: Mapping[str, Any]) -> dict[str, Any]:
        stay = (name for name in part if name in new or name not in new.values())
        return {new.get(name, name): part[name] for name in stay}

    return "\n".join(str(Line(*map(changed, line))) for line in _lines(text))


def of_columns(text: str, is_kept: Callable[[str], bool]) -> str:
    """Only for some columns."""

    def changed(part: Mapping[str, Any]) -> dict[str, Any]:
        return {name: part[name] for name in filter(is_kept, part)}

    return "\n".join(str(Line(*map(changed, line))) for line in _lines(text))
