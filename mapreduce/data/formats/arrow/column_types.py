"""Parses and formats the names of Arrow types, and finds the common type of two.

    types  = type *("," type)
    fields = [field *("," field)]
    field  = (word / JSON string) ":" type
    type   = "list<" item ">" / "large_list<" item ">" / "fixed_size_list<" item ">[" size "]"
           / "struct<" fields ">" / "map<" type "," type ">"
           / "decimal(" digits "," scale ")" / "timestamp[" unit ",tz=" zone "]"
           / "fixed_size_binary[" size "]" / "uuid" / one of pyarrow's aliases, such as int32
    item   = type / field

Spaces between these are ignored, so types can be copied from what pyarrow prints.
"""

import functools
import re
from collections.abc import Iterable, Mapping
from typing import Any

import pyarrow
from pyarrow import types

from mapreduce.columns.exact_columns import (
    QUOTED,
    Columns,
    format_fields,
    parse_fields,
    split_at_commas,
)

Schema = Mapping[str, Any]
"""The Arrow type of each table column or struct field, by name."""

DECIMAL_DIGITS = 38
"""The precision of decimal128, which is the most that Spark and DuckDB read exactly."""

NAIVE_UTC = "naive-UTC"
"""A pseudo time zone that marks naive timestamps known to be in UTC; see `naive_utc`."""

NO_FIELDS = "struct<>"
"""The type of empty dicts, which Parquet can't store."""
PLACEHOLDER = "__no_fields__"
"""A dummy field that lets Parquet store empty structs.

It is removed when the part is rewritten with the fields that other parts have.
"""

_FAMILIES = {
    "number": (types.is_integer, types.is_floating, types.is_decimal),
    "text": (types.is_string, types.is_large_string, types.is_string_view),
    "bytes": (
        types.is_binary,
        types.is_large_binary,
        types.is_binary_view,
        types.is_fixed_size_binary,
    ),
    "date": (types.is_date,),
    "time": (types.is_time,),
    "duration": (types.is_duration,),
    "struct": (types.is_struct,),
    "map": (types.is_map,),
    "list": (
        types.is_list,
        types.is_large_list,
        types.is_fixed_size_list,
        types.is_list_view,
        types.is_large_list_view,
    ),
}
_DETECTED = {
    "text": pyarrow.string(),
    "bytes": pyarrow.binary(),
    "date": pyarrow.date32(),
    "time": pyarrow.time64("us"),
    "duration": pyarrow.duration("us"),
}
_CONFLICTS = {
    frozenset(["text", "bytes"]): "strings and bytes",
    frozenset(["number", "bool"]): "numbers and true or false",
    frozenset(["date", "local timestamp"]): "dates with and without a time",
    frozenset(["timestamp", "local timestamp"]): "times with and without a time zone",
}


def family(kind: Any) -> str:
    """Return a type's family, such as "number", whose members differ in range or layout."""
    if types.is_timestamp(kind):
        return "local timestamp" if kind.tz in (None, NAIVE_UTC) else "timestamp"
    matching = (name for name, tests in _FAMILIES.items() if any(test(kind) for test in tests))
    return next(matching, None) or str(kind)


def depth_of(kind: Any, list_levels: int = 1) -> int:
    """Return how many structs and lists are nested in a type. A list counts `list_levels` times.

    >>> [depth_of(parse_type(name)) for name in ("int8", "struct<a:int8,b:list<int8>>")]
    [0, 2]
    """
    deepest = 0
    waiting = [(kind, 0)]  # the type may be too deep for recursion
    while waiting:
        kind, depth = waiting.pop()
        if types.is_nested(kind):
            # The entries of a map are structs, which add their own level.
            depth += 1 if types.is_struct(kind) or types.is_map(kind) else list_levels
            deepest = max(deepest, depth)
            waiting += ((kind.field(at).type, depth) for at in range(kind.num_fields))
    return deepest


def schema_of(fields: Iterable[Any]) -> Schema:
    """Return {name: type} for the fields of a struct type or a `pyarrow.Schema`."""
    return {field.name: field.type for field in fields}


# Names -------------------------------------------------------------------------------------------


def parse_types(text: str) -> list[Any]:
    """Parse comma-separated type names. Raises ValueError if one is invalid.

    >>> [str(kind) for kind in parse_types("decimal(9,2), list<float32>")]
    ['decimal128(9, 2)', 'list<item: float>']
    """
    return [parse_type(name) for name in split_at_commas(text)]


def parse_schema(text: str) -> Schema:
    """Parse comma-separated name:type fields. Raises ValueError if one is invalid."""
    return types_of(parse_fields(text))


def types_of(columns: Columns) -> Schema:
    """Replace the name of each column's type by the Arrow type."""
    return {name: parse_type(kind) for name, kind in columns.items()}


def names_of(schema: Schema) -> Columns:
    """Replace each column's Arrow type by its name."""
    return {name: type_name(kind) for name, kind in schema.items()}


@functools.lru_cache(maxsize=1024)  # called for each column of each batch
def parse_type(name: str) -> Any:
    """Parse one type name. Raises ValueError if it is invalid."""
    name = name.strip()
    if match := re.fullmatch(r"(large_)?list<(?:\w+:)?(.*)>", name):
        return (pyarrow.large_list if match[1] else pyarrow.list_)(parse_type(match[2]))
    if match := re.fullmatch(r"fixed_size_list<(?:\w+:)?(.*)>\[(\d{1,9})\]", name):
        return pyarrow.list_(parse_type(match[1]), int(match[2]))
    if match := re.fullmatch(r"struct<(.*)>", name):
        return pyarrow.struct(parse_schema(match[1]))
    if (match := re.fullmatch(r"map<(.*)>", name)) and len(both := parse_types(match[1])) == 2:
        return pyarrow.map_(*both)
    return _flat_type(name)


def _flat_type(name: str) -> Any:
    if match := re.fullmatch(r"decimal(32|64|128|256)?\((\d\d?),\s*(\d\d?)\)", name):
        is_wide = match[1] == "256" or int(match[2]) > DECIMAL_DIGITS
        return (pyarrow.decimal256 if is_wide else pyarrow.decimal128)(int(match[2]), int(match[3]))
    if match := re.fullmatch(r"timestamp\[(s|ms|us|ns),\s*tz=(.+)\]", name):
        return pyarrow.timestamp(match[1], match[2])
    if match := re.fullmatch(r"fixed_size_binary\[(\d{1,9})\]", name):
        return pyarrow.binary(int(match[1]))
    if name == "uuid" and hasattr(pyarrow, "uuid"):  # since pyarrow 18
        return pyarrow.uuid()
    return pyarrow.type_for_alias(name)


def type_name(kind: Any) -> str:
    """Return a type's name. Dictionary and extension types are named by what they store."""
    if types.is_dictionary(kind):
        return type_name(kind.value_type)
    if isinstance(kind, pyarrow.BaseExtensionType):
        return "uuid" if kind.extension_name == "arrow.uuid" else type_name(kind.storage_type)
    return _stored_name(kind)


@functools.lru_cache(maxsize=1024)  # called several times for each column of each batch
def _stored_name(kind: Any) -> str:
    """Return the name of a type other than an extension type, which may not be hashable."""
    if types.is_struct(kind):
        return f"struct<{schema_text(schema_of(kind))}>"
    if types.is_map(kind):
        return f"map<{type_name(kind.key_type)},{type_name(kind.item_type)}>"
    if types.is_fixed_size_list(kind):
        return f"fixed_size_list<{type_name(kind.value_type)}>[{kind.list_size}]"
    if family(kind) == "list":
        return f"{'large_' if types.is_large_list(kind) else ''}list<{type_name(kind.value_type)}>"
    return str(kind).replace(" ", "").removesuffix("_view")


def schema_text(schema: Schema) -> str:
    """Format a schema as the string that `parse_schema` reads."""
    return format_fields(names_of(schema))


def canonical(kind: Any) -> Any:
    """Return a type without the details that its name omits, such as "not null".

    Parts are written with canonical types, so equal names mean equal schemas. Raises
    ValueError for a type that has no name.
    """
    return parse_type(type_name(kind))


def detected(kind: Any) -> Any:
    """Return the type that values of a canonical type have after a trip through Python."""
    match family(kind):
        case "number" if types.is_decimal(kind):
            return pyarrow.decimal128(DECIMAL_DIGITS, min(DECIMAL_DIGITS, kind.scale))
        case "number":
            return pyarrow.int64() if types.is_integer(kind) else pyarrow.float64()
        case "timestamp" | "local timestamp":
            return pyarrow.timestamp("us", kind.tz)
        case "list":
            return pyarrow.list_(detected(kind.value_type))
        case "struct":
            return pyarrow.struct({field.name: detected(field.type) for field in kind})
    return _DETECTED.get(family(kind), kind)


def storable(kind: Any, filled: str = f"struct<{PLACEHOLDER}:null>") -> Any:
    """Replace each empty struct in a type by the type `filled`, so Parquet can store it."""
    name = type_name(kind)
    if NO_FIELDS not in name:
        return kind
    return parse_type(re.sub(f"({QUOTED})|{NO_FIELDS}", lambda match: match[1] or filled, name))


# Common types ------------------------------------------------------------------------------------


def common_schema(left: Schema, right: Schema) -> Schema:
    """Merge two schemas field by field. Raises TypeError if a field has no common type."""
    schema = dict(left)
    for name, kind in right.items():
        try:
            schema[name] = common_type(schema.get(name, kind), kind)
        except TypeError as error:
            raise TypeError(f"{name!r}: {error}") from None
    return schema


def common_type(left: Any, right: Any) -> Any:
    """Return a type for a column with values of both types, or raise TypeError.

    Individual values may still not fit, such as 2**60 + 1 in a double.

    >>> type_name(common_type(*parse_types("struct<a:int64>,struct<b:string,a:double>")))
    'struct<a:double,b:string>'
    """
    if left == right or types.is_null(right):
        return left
    if types.is_null(left):
        return right
    if family(left) != family(right):
        raise conflict(left, right)
    match family(left):
        case "struct":
            return pyarrow.struct(common_schema(schema_of(left), schema_of(right)))
        case "list":
            return pyarrow.list_(common_type(left.value_type, right.value_type))
        case "map":
            keys = common_type(left.key_type, right.key_type)
            return pyarrow.map_(keys, common_type(left.item_type, right.item_type))
        case "number":
            return _common_number(left, right)
        case "timestamp" | "local timestamp":  # Parquet stores UTC, so the zone changes no value
            zone = left.tz or right.tz
            return _promoted(*(pyarrow.timestamp(kind.unit, zone) for kind in (left, right)))
    return _promoted(left, right)


def conflict(left: Any, right: Any) -> TypeError:
    """Return the error for two types whose values can't share a column."""
    both = _CONFLICTS.get(frozenset([family(left), family(right)]))
    return TypeError(f"{both or f'{type_name(left)} and {type_name(right)}'} are in one column")


def _common_number(left: Any, right: Any) -> Any:
    both = (left, right)
    has_float = any(map(types.is_floating, both))
    if scales := [kind.scale for kind in both if types.is_decimal(kind)]:
        if has_float:
            raise conflict(left, right)
        if any(map(types.is_decimal256, both)):
            return pyarrow.decimal256(2 * DECIMAL_DIGITS, max(scales))
        return pyarrow.decimal128(DECIMAL_DIGITS, max(scales))
    if has_float:
        return pyarrow.float64()
    return pyarrow.uint64() if pyarrow.uint64() in both else _promoted(left, right)


def _promoted(left: Any, right: Any) -> Any:
    schemas = [pyarrow.schema({"": kind}) for kind in (left, right)]
    return pyarrow.unify_schemas(schemas, promote_options="permissive").field(0).type
