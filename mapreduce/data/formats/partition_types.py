"""The types of partition columns, whose values are only strings in the names of folders.

A job records the *kind* of each column in its output's `_SUCCESS`:

    kind = "str" / "int" / "float" / "decimal" / "bool" / "date" / "datetime" ["[" zone "]"]

The kind "" means that all values were None. A reader derives the column's Arrow type from the kind
and the folders, and guesses the type if there is no record.
"""

import contextlib
import datetime
import re
import zoneinfo
from collections.abc import Callable, Iterable, Mapping, Set
from decimal import Decimal
from typing import Any

FIELD = "partition_types"
"""The field of `_SUCCESS` that maps each partition column to its kind."""
Record = tuple[tuple[str, str], ...]
"""The name and kind of each partition column. It is empty for a table of an earlier release."""
SQL_NULL = "NULL"
"""DuckDB 1.4's name for a missing value. In a column of strings it is an ordinary value."""
STRING = "string"

_DECIMAL_DIGITS = 38
_INTEGER = re.compile(r"0|-?[1-9][0-9]{0,18}")
_DATE = re.compile(r"[0-9]{4}-[0-9]{2}-[0-9]{2}")
_OFFSET = re.compile(r"[-+]\d\d:\d\d")
_TRUTH = {"true": True, "false": False}
_WIDER: dict[tuple[str, ...], str] = {("float", "int"): "float", ("decimal", "int"): "decimal"}
_GUESSES = "int32", "int64", STRING
"""The types of a column without a record, from narrowest to widest."""
_TYPES = {
    "str": [STRING],
    "int": ["int64", "uint64", f"decimal128({_DECIMAL_DIGITS},0)"],
    "float": ["double"],
    "bool": ["bool"],
    "date": ["date32[day]"],
    "datetime": ["timestamp[us]"],
}
"""The Arrow types for the kinds without parameters. The first that holds all values is used."""


# Writing -----------------------------------------------------------------------------------------


def kind_of(value: Any) -> str:
    """Return the kind of a value. Values that can't be parsed from their string are "str".

    >>> [kind_of(value) for value in (True, "7", None, datetime.datetime.now(datetime.UTC))]
    ['bool', 'str', '', 'datetime[UTC]']
    """
    if value is None:
        return ""
    if isinstance(value, datetime.datetime):
        if getattr(value, "nanosecond", 0):
            return "str"
        return "datetime" if value.utcoffset() is None else f"datetime[{_zone_of(value)}]"
    kinds = (bool, int, float, Decimal, datetime.date)
    return next((kind.__name__.lower() for kind in kinds if isinstance(value, kind)), "str")


def _zone_of(moment: datetime.datetime) -> str:
    if name := getattr(moment.tzinfo, "key", None) or getattr(moment.tzinfo, "zone", None):
        return str(name)
    offset = moment.isoformat()[-6:]
    return offset if moment.utcoffset() and _OFFSET.fullmatch(offset) else "UTC"


def common_kind(kinds: Iterable[str]) -> str | None:
    """Return the kind that holds the values of all `kinds`, or None if there is none.

    >>> common_kind(["int", "", "float"]), common_kind(["int", "str"])
    ('float', None)
    """
    distinct = tuple(sorted(set(kinds) - {""}))
    if len(distinct) <= 1:
        return "".join(distinct)
    return "datetime[UTC]" if all(map(_has_zone, distinct)) else _WIDER.get(distinct)


def holds(recorded: str, kind: str) -> bool:
    """Return whether values of `kind` can be added to a column without changing its kind."""
    return common_kind([recorded, kind]) == recorded or (_has_zone(recorded) and _has_zone(kind))


def _has_zone(kind: str) -> bool:
    return kind.startswith("datetime[")


def record_in(summary: Mapping[str, Any] | None) -> Record:
    """Return the record in the content of `_SUCCESS`, or () if there is none."""
    kinds = (summary or {}).get(FIELD)
    entries = kinds.items() if isinstance(kinds, dict) else ()
    return tuple((name, kind) for name, kind in entries if isinstance(kind, str))


# Reading -----------------------------------------------------------------------------------------


def recorded_type(kind: str, texts: Set[str | None]) -> str | None:
    """Return the Arrow type for a kind, or None if a folder that no job wrote contradicts it.

    >>> recorded_type("decimal", {"1.5", "2.25"}), recorded_type("date", {"latest"})
    ('decimal128(38,2)', None)
    """
    types = _TYPES.get(kind, [])
    if kind == "decimal":
        places = max((len(text.partition(".")[2]) for text in _plain_decimals(texts)), default=0)
        types = [f"decimal128({_DECIMAL_DIGITS},{places})"]
    elif _has_zone(kind):
        types = [f"timestamp[us,tz={kind.removeprefix('datetime[')}"]
    return next((name for name in types if _fits(name, texts)), None)


def _plain_decimals(texts: Iterable[str | None]) -> Iterable[str]:
    for text in filter(None, texts):
        with contextlib.suppress(ArithmeticError):
            yield f"{Decimal(text):f}"


def guessed_type(texts: Set[str | None], *, is_foreign: bool = False) -> str:
    """Return the narrowest type that holds all values of a column without a record.

    007 is a string, because an integer would lose the zeros. Dates and booleans are recognized
    only in other programs' tables, because earlier releases read them as strings from ours.

    >>> guessed_type({"7", "NULL"}), guessed_type({"a", "NULL"}), guessed_type({None, "NULL"})
    ('int32', 'string', 'string')
    """
    present = texts - {None, SQL_NULL}
    if is_foreign and present:
        if all(_DATE.fullmatch(str(text)) for text in present) and _fits("date32[day]", present):
            return "date32[day]"
        if _fits("bool", present):
            return "bool"
    return max(map(_guess, present or texts), key=_GUESSES.index)


def _guess(text: str | None) -> str:
    if text is not None and not _INTEGER.fullmatch(text):
        return STRING
    bits = int(text or 0).bit_length()
    return "int32" if bits < 32 else "int64" if bits < 64 else STRING


def _fits(arrow_type: str, texts: Iterable[str | None]) -> bool:
    try:
        for text in texts:
            parse(text, arrow_type)
    except (ValueError, LookupError, ArithmeticError):
        return False
    return True


def parse(text: str | None, arrow_type: str) -> Any:
    """Convert the value in a folder's name to its column's type."""
    if text is None or arrow_type == STRING:
        return text
    if text == SQL_NULL:
        return None
    if arrow_type.startswith("timestamp"):
        return _timestamp(text, arrow_type.partition("tz=")[2].removesuffix("]"))
    if arrow_type.startswith("decimal"):
        return _decimal(text, int(arrow_type.partition(",")[2].removesuffix(")")))
    return _PARSERS[arrow_type](text)


def _integer_in(lowest: int, stop: int) -> Callable[[str], int]:
    def parse_integer(text: str) -> int:
        if not lowest <= (number := int(text)) < stop:
            raise ValueError(text)
        return number

    return parse_integer


_PARSERS: dict[str, Callable[[str], Any]] = {
    "int32": int,
    "int64": _integer_in(-(2**63), 2**63),
    "uint64": _integer_in(0, 2**64),
    "double": float,
    "bool": lambda text: _TRUTH[text.lower()],
    "date32[day]": datetime.date.fromisoformat,
}


def _decimal(text: str, places: int) -> Decimal:
    number = Decimal(text)
    if not number.is_finite() or max(number.adjusted() + 1, 0) + places > _DECIMAL_DIGITS:
        raise ValueError(text)
    return number


def _timestamp(text: str, zone: str) -> datetime.datetime:
    moment = datetime.datetime.fromisoformat(text)
    if (moment.tzinfo is None) != (not zone):
        raise ValueError(text)
    if not zone:
        return moment
    if _OFFSET.fullmatch(zone):
        return moment.astimezone(datetime.datetime.strptime(zone, "%z").tzinfo)
    return moment.astimezone(datetime.UTC if zone == "UTC" else zoneinfo.ZoneInfo(zone))
