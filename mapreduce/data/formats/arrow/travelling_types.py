"""Type hints that travel with Python rows, so that columns can regain their Arrow types.

The hints are lines in the text of `mapreduce.api.known_types`:

    text = line *(LF line)
    line = fields TAB fields [TAB JSON [TAB fields [TAB fields]]]     `fields` as in `column_types`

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
"""The Arrow types that inference from Python values recovers without a hint."""


class Line(NamedTuple):
    """The type hints for one table: what is lost when its rows become Python objects.

    Each field maps column names to one kind of information. `str` encodes the hints as one line.
    """

    schema: Schema = _NONE
    texts: Schema = _NONE
    """The time columns that a reader turned into strings. Only these are parsed back."""
    orders: categories.Listings = _NONE
    losses: Mapping[str, str] = _NONE
    """Warnings about what can't be restored. Each is worded to follow the column's name."""
    in_utc: Schema = _NONE
    """The types of columns whose naive timestamps stand for UTC; see `naive_utc`."""
    assumed: Schema = _NONE
    """The types that pandas has assumed for columns without values; see `assumed_types`."""

    @classmethod
    def parsed(cls, line: str) -> "Line":
        schema, texts, *rest = line.split("\t")
        orders, losses = json.loads(rest[0]) if rest else ({}, {})
        optional = map(parse_schema, rest[1:])
        return cls(parse_schema(schema), parse_schema(texts), orders, losses, *optional)

    def __str__(self) -> str:
        rest = [schema_text(self.in_utc)] if self.in_utc or self.assumed else []
        if self.assumed:
            rest.append(schema_text(self.assumed))
        if rest or self.orders or self.losses:
            rest.insert(0, json.dumps([{**self.orders}, {**self.losses}]))
        line = "\t".join([schema_text(self.schema), schema_text(self.texts), *rest])
        return line if any(self) else ""

    def array(self, name: str, values: Sequence[Any]) -> Any:
        """Build the column `name`, with its hinted type if the values fit that type.

        A column of only None has the null type. Raises one of `UNFIT` if no type fits.
        """
        if name in self.schema and any(value is not None for value in values):
            kinds = dict.fromkeys([self.schema[name], self.texts.get(name, self.schema[name])])
            for kind in kinds:  # try both: time strings may be from a file with another zone
                with contextlib.suppress(*UNFIT):
                    return array(values, kind, fit=Fit.TEXTS if name in self.texts else Fit.EXACT)
        return array(values)

    def retype(self, name: str, column: Any) -> Any:
        """Cast an Arrow column to the type that `array` would choose for its values."""
        if column.null_count == len(column):
            return pyarrow.nulls(len(column))
        if column.type in ([self.schema[name]] if name in self.schema else _DETECTED):
            return column
        if not pyarrow.types.is_nested(column.type):
            # Fast path: infer the type from one value, and try casting the rest to it.
            with contextlib.suppress(*UNFIT):
                sample = self.array(name, columns.values(column.drop_null().slice(0, 1)))
                return cast(column, sample.type)
        return self.array(name, columns.values(column))

    def in_order(self, name: str, column: Any) -> Any:
        """Restore a column's ordered categories, if it had any and has no new values."""
        return categories.ordered(column, self.orders[name]) if name in self.orders else column

    def exact(self, names: Iterable[str]) -> Columns:
        """Return the type name of each column in `names`, or "null" if it has no hint."""
        return {name: type_name(self.schema.get(name, pyarrow.null())) for name in names}


def line_for(fields: Iterable[Any], texts: Collection[str] = ()) -> Line:
    """Return the type hints for Arrow fields, omitting types that have no name."""
    schema = {}
    losses = {}
    for field in fields:
        with contextlib.suppress(TypeError, ValueError):
            schema[field.name] = canonical(field.type)
        if extension := _extension(field):
            losses[field.name] = (
                f"has the type {extension}, but rows contain only the underlying values: convert "
                "the column first, as with `astype(str)` in pandas"
            )
    in_utc = naive_utc.columns_in(schema)
    schema |= {name: naive_utc.with_zone(kind, None) for name, kind in in_utc.items()}
    strings = {name: schema[name] for name in schema if name in texts}
    return Line(schema, strings, {}, losses, in_utc)


def _extension(field: Any) -> str:
    """Return the name of a field's third-party extension type, or ""."""
    kind = field.type.value_type if pyarrow.types.is_dictionary(field.type) else field.type
    unregistered = (field.metadata or {}).get(b"ARROW:extension:name", b"").decode()
    name: str = getattr(kind, "extension_name", unregistered)
    return "" if name.startswith("arrow.") else name


def _lines(text: str) -> list[Line]:
    """Parse the type hints in encoded known types.

    Lines without a tab are skipped: they belong to `exact_columns`, or come from the journal
    of an earlier release.
    """
    return [Line.parsed(line) for line in text.split("\n") if "\t" in line]


@functools.lru_cache(maxsize=16)  # called for each block of rows
def merged(text: str) -> Line:
    """Merge all type hints in `text`. A column has the common type, or else its first type."""
    schema: dict[str, Any] = {}
    texts: dict[str, Any] = {}
    losses: dict[str, str] = {}
    in_utc: dict[str, Any] = {}
    assumed: dict[str, Any] = {}
    listings: dict[str, list[str]] = {}
    for line in _lines(text):
        texts |= line.texts
        losses |= line.losses
        in_utc |= line.in_utc
        assumed |= line.assumed
        for name, listing in line.orders.items():
            listings.setdefault(name, []).append(listing)
        for name, kind in line.schema.items():
            with contextlib.suppress(*UNFIT):
                schema[name] = common_type(schema.get(name, kind), kind)
    orders = {}
    for name, candidates in listings.items():
        if order := categories.common(candidates):
            orders[name] = order
    certain = {name for name, kind in schema.items() if not pyarrow.types.is_null(kind)}
    assumed = {name: kind for name, kind in assumed.items() if name not in certain}
    return Line(schema, texts, orders, losses, in_utc, assumed)


@functools.lru_cache(maxsize=16)
def without_values(text: str) -> Schema:
    """Return the types for all-null columns: the types they would have if they had values."""
    schema = {**merged(text).schema, **merged(text).assumed}
    for name, exact in exact_columns.columns_in(text).items():
        if exact not in (NO_TYPE, UNREAD):
            [kind] = parse_types(exact)
            if name not in schema or not _are_of_one_class(schema[name], kind):
                schema[name] = detected(kind)
    return schema


def _are_of_one_class(left: Any, right: Any) -> bool:
    return bool(detected(left).id == detected(right).id)


def assumed_after(text: str, change: Callable[[Columns], Columns]) -> str:
    """Return the assumed types of the columns that an operation computes from assumed types.

    `text` describes the operation's input, and `change` returns its output columns.
    """
    assumed = {name: type_name(kind) for name, kind in merged(text).assumed.items()}
    derived = {}
    for known in exact_columns.each_in(text) if assumed else ():
        untyped = {name: assumed[name] for name in assumed if known.get(name) == NO_TYPE}
        if not untyped:
            continue
        typed = exact_columns.columns_in(exact_columns.line_for(change({**known, **untyped})))
        for name, kind in change(known).items():
            if kind == NO_TYPE and typed.get(name, NO_TYPE) not in (NO_TYPE, UNREAD):
                [derived[name]] = parse_types(typed[name])
    return str(Line(assumed=derived))


# Changes -----------------------------------------------------------------------------------------


@functools.lru_cache(maxsize=16)
def without_numbers(text: str, kept: tuple[str, ...]) -> str:
    """Remove the type hints of numeric columns, except those in `kept`."""

    def changed(line: Line) -> Line:
        schema = _not_numbers(line.schema, kept)
        return line._replace(schema=schema, assumed=_not_numbers(line.assumed, kept))

    return "\n".join(str(changed(line)) for line in _lines(text))


def _not_numbers(schema: Schema, kept: Collection[str]) -> Schema:
    return {name: kind for name, kind in schema.items() if name in kept or family(kind) != "number"}


@functools.lru_cache(maxsize=16)
def only_utc(text: str) -> str:
    """Remove all type hints except which naive timestamps are in UTC."""
    return str(Line(in_utc=merged(text).in_utc))


@functools.lru_cache(maxsize=16)
def renamed(text: str, names: tuple[tuple[str, str], ...]) -> str:
    """Rename columns in the type hints. `names` contains (old name, new name) pairs."""
    new = dict(names)

    def changed(part: Mapping[str, Any]) -> dict[str, Any]:
        stay = (name for name in part if name in new or name not in new.values())
        return {new.get(name, name): part[name] for name in stay}

    return "\n".join(str(Line(*map(changed, line))) for line in _lines(text))


def of_columns(text: str, is_kept: Callable[[str], bool]) -> str:
    """Keep only the type hints of the columns for which `is_kept` is true."""

    def changed(part: Mapping[str, Any]) -> dict[str, Any]:
        return {name: part[name] for name in filter(is_kept, part)}

    return "\n".join(str(Line(*map(changed, line))) for line in _lines(text))
