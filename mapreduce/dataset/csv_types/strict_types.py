"""The types that can be inferred for a CSV field, and the strings that each type accepts.

The parsers are stricter than those of `Dataset.read(types=)`, because the user has not vouched for
the type: `01234` may be a postal code, and `+4930` a phone number. The same parsers choose a type
from the sample and convert the values in tasks.
"""

import math
import re
from collections.abc import Callable
from datetime import date, datetime
from typing import Any, NamedTuple

from mapreduce.columns.exact_columns import NO_TYPE
from mapreduce.columns.placeholders import ANY_DATETIME
from mapreduce.dataset.csv_types.notations import NO_THOUSANDS

MAX_EXACT_FLOAT = 2**53
"""A float can hold every integer up to this one."""

_INTEGER = re.compile(r"-?(?:0|[1-9]\d{0,18})", re.ASCII)
_FLOAT = re.compile(r"-?(?:(?:(?:0|[1-9]\d*)(?:\.\d*)?|\.\d+)(?:[eE][+-]?\d+)?|[iI]nf)", re.ASCII)
_PLUS = re.compile(r"\A *\+(?=[\d.])")
_WHOLE = re.compile(r"-?(\d+)(?:\.0*)?")
_ZERO = re.compile(r"-?[0.]+(?:[eE].*)?")
_BOOL = re.compile("true|false", re.ASCII | re.IGNORECASE)
_DAY = r"\d{4}-\d\d-\d\d"
_TIME = r"[ T](?:[01]\d|2[0-3]):\d\d(?::\d\d(?:\.\d{1,6}0{0,3})?)?"
_DATE = re.compile(_DAY, re.ASCII)
_NAIVE = re.compile(f"{_DAY}(?:{_TIME})?", re.ASCII)
_ZONED = re.compile(rf"{_DAY}{_TIME}(?:Z|[+-]\d\d(?::?[0-5]\d)?)", re.ASCII)


class StrictType(NamedTuple):
    """A type that can be inferred."""

    name: str
    """The name that jobs store and error messages show."""
    parse: Callable[[str], Any]
    """Convert a string, or raise `ValueError`."""
    column_type: str
    """The type in `mapreduce.columns.exact_columns`."""
    source: str
    """The type as a program spells it in `types=`."""
    grammar: str = ""
    """A pattern for common strings that `parse` accepts, which Arrow may convert instead.

    It is empty if the pattern in `mapreduce.data.columnar.parsing` is strict enough.
    """

    def accepts(self, text: str) -> bool:
        return parses(self.parse, text)


def parses(parse: Callable[[str], Any], text: str) -> bool:
    try:
        parse(text)
    except (ValueError, ArithmeticError):
        return False
    return True


def _checked(pattern: re.Pattern[str], text: str) -> str:
    """Return the string without surrounding spaces, or raise `ValueError` unless it matches."""
    text = text.strip(" ")
    if not pattern.fullmatch(text):
        raise ValueError(text)
    return text


def _parse_int(text: str) -> int:
    if text.isdigit() and text.isascii() and text[0] != "0" and len(text) < 19:  # the usual case
        return int(text)
    number = int(_checked(_INTEGER, text))
    if not -(2**63) <= number < 2**63:
        raise ValueError(text)
    return number


def _parse_float(text: str) -> float:
    text = _checked(_FLOAT, text)
    number = float(text)
    if 0 < abs(number) < MAX_EXACT_FLOAT:
        return number
    whole = _WHOLE.fullmatch(text)
    may_be_rounded = whole is not None and int(whole[1]) > MAX_EXACT_FLOAT
    overflows = math.isinf(number) and not text.endswith("nf")
    underflows = number == 0 and not _ZERO.fullmatch(text)
    if may_be_rounded or overflows or underflows:
        raise ValueError(text)
    return number


def _with_plus(kind: StrictType) -> StrictType:
    """Return a type that also accepts a plus sign."""

    def parse(text: str) -> Any:
        return kind.parse(_PLUS.sub("", text))

    return kind._replace(name=f"{kind.name} with a sign", parse=parse)


def _parse_bool(text: str) -> bool:
    return _checked(_BOOL, text).lower() == "true"


def _parse_date(text: str) -> date:
    return date.fromisoformat(_checked(_DATE, text))


def _parse_naive(text: str) -> datetime:
    return datetime.fromisoformat(_checked(_NAIVE, text))


def _parse_zoned(text: str) -> datetime:
    return datetime.fromisoformat(_checked(_ZONED, text))


INT = StrictType("int", _parse_int, "int64", "int", r"0|-?[1-9]\d{0,17}|-?[1-8]\d{18}")
FLOAT = StrictType(
    "float",
    _parse_float,
    "double",
    "float",
    r"-?(?:0|[1-9]\d{0,14})(?:\.\d{1,30})?(?:[eE][+-]?\d\d?)?",
)
UNAMBIGUOUS_FLOAT = StrictType(
    "float without thousands separators",
    NO_THOUSANDS.parser(_parse_float),
    "double",
    "float",
    r"-?(?:0(?:\.\d{1,30})?|[1-9]\d{0,14}(?:\.\d\d?|\.\d{4,30})?)",
)
"""The float of semicolon-separated files in jobs stored with a plan version below 5."""
BOOL = StrictType("bool", _parse_bool, "bool", "bool", "[Tt]rue|TRUE|[Ff]alse|FALSE")
DATE = StrictType("date", _parse_date, "date32[day]", "datetime.date")
NAIVE = StrictType("datetime without a zone", _parse_naive, "timestamp[us]", "datetime.datetime")
ZONED = StrictType("datetime with a zone", _parse_zoned, ANY_DATETIME, "datetime.datetime")
SIGNED = _with_plus(INT), _with_plus(FLOAT)
UNKNOWN = StrictType("unknown", str, NO_TYPE, "str")
"""The type of a field without sampled values. Only its empty strings become None."""

IN_ORDER = INT, FLOAT, *SIGNED, BOOL, DATE, NAIVE, ZONED
"""The types that inference tries in turn."""
BY_NAME = {kind.name: kind for kind in (*IN_ORDER, UNAMBIGUOUS_FLOAT, UNKNOWN)}
