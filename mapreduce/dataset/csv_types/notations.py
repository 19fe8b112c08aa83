"""Regional notations for numbers and dates, such as 1.120,50 and 5/13/2024.

A notation rewrites a string into plain notation, such as 1120.50 or 2024-05-13. The parser of
the field's type does the rest, so declared and inferred types share all notations.
"""

import functools
import re
from collections.abc import Callable
from datetime import date
from numbers import Number
from typing import Any, NamedTuple

THOUSANDS = re.compile(r" *-?[1-9]\d{0,2}\.\d{3} *", re.ASCII)
"""Matches a number such as 12.000, which means twelve thousand in much of Europe."""
EITHER_MARK = r"^ *[-+]?[1-9]\d{0,2}[.,]\d{3} *$"
"""The pattern of a number such as 1,759, whose value depends on the decimal mark."""
TO_SHAPE = bytes.maketrans(b"23456789", b"11111111")
"""Translates a string to its *shape*, which decides whether it is a number in some notation."""
TIME = (
    r"(?:(?P<gap>,? |T)(?P<hour>\d\d?):(?P<minute>[0-5]\d)(?P<second>:[0-5]\d(?:\.\d{1,6})?)?"
    r"(?P<half> ?[AaPp][Mm])?)?"
)
"""The pattern of the optional time of day after a regional date."""


class Notation(NamedTuple):
    """One way to spell numbers or dates."""

    name: str
    """The name that jobs store."""
    to_plain: Callable[[str], str | None]
    """Rewrite a string into plain notation, or return None if it has another notation."""
    signs: str = ""
    """If set, a string without any of these characters needs no rewriting."""

    def accepts(self, text: str) -> bool:
        return self.to_plain(text) is not None

    def rewrite(self, text: str) -> str:
        """Return a string in plain notation, or raise `ValueError`."""
        if (plain := self.to_plain(text)) is None:
            raise ValueError(f"the field's other values are written with {self.name}")
        return plain

    def parser(self, parse: Callable[[str], Any]) -> Callable[[str], Any]:
        """Return a function that applies `parse` to strings in this notation."""
        rewrite = self.rewrite
        return (lambda text: parse(rewrite(text))) if self.name else parse


def _numbers(name: str, *, group: str, point: str) -> Notation:
    # The limit of 15 digits keeps the whole part exact in a float.
    whole = rf"0|[1-9]\d{{0,14}}|[1-9]\d{{0,2}}(?:[{group}]\d{{3}}){{1,4}}"
    pattern = re.compile(rf" *[-+]?(?:{whole})(?:[{point}]\d+)?(?:[eE][+-]?\d\d?)? *", re.ASCII)

    def to_plain(text: str) -> str | None:
        return text.replace(group, "").replace(point, ".") if pattern.fullmatch(text) else None

    return Notation(name, to_plain, group + point)


def _dates(name: str, day_pattern: str) -> Notation:
    matches = re.compile(rf" *{day_pattern}{TIME} *", re.ASCII).fullmatch

    def to_plain(text: str) -> str | None:
        if not (match := matches(text)) or not (day := _iso(*match.group("year", "month", "day"))):
            return None
        if match["hour"] is None:
            return day
        hour = int(match["hour"])
        if hour > (12 if match["half"] else 23):
            return None
        if match["half"]:
            hour = hour % 12 + 12 * ("p" in match["half"].lower())
        return f"{day} {hour:02}:{match['minute']}{match['second'] or ''}"

    return Notation(name, to_plain)


@functools.lru_cache(maxsize=1 << 14)
def _iso(year: str, month: str, day: str) -> str | None:
    try:
        return date(int(year), int(month), int(day)).isoformat()
    except ValueError:
        return None


PLAIN = Notation("", str)
NO_THOUSANDS = Notation(
    "digits alone, so a point may group thousands",
    lambda text: None if THOUSANDS.fullmatch(text) else text,
    ".",
)
"""Plain notation for a field whose sample does not show what a point means."""
DECIMAL_POINT = _numbers("a decimal point, as in 1,005.25", group=",", point=".")
DECIMAL_COMMA = _numbers("a decimal comma, as in 1.005,25", group=".", point=",")
DAY_FIRST = _dates(
    "the day first", r"(?P<day>\d\d?)(?P<sign>[./-])(?P<month>\d\d?)(?P=sign)(?P<year>\d{4})"
)
MONTH_FIRST = _dates(
    "the month first", r"(?P<month>\d\d?)(?P<sign>[/-])(?P<day>\d\d?)(?P=sign)(?P<year>\d{4})"
)
# With points, two digits each are required, because 2024.5.1 is more often a version.
YEAR_FIRST = _dates(
    "the year first",
    r"(?P<year>\d{4})(?P<sign>[/-]|\.(?=\d\d\.\d\d))(?P<month>\d\d?)(?P=sign)(?P<day>\d\d?)",
)

OF_NUMBERS = DECIMAL_POINT, DECIMAL_COMMA
OF_DATES = DAY_FIRST, MONTH_FIRST, YEAR_FIRST
BY_NAME = {notation.name: notation for notation in (PLAIN, NO_THOUSANDS, *OF_NUMBERS, *OF_DATES)}
_DATE_PARTS = {
    DAY_FIRST: ("day", "month", "year"),
    MONTH_FIRST: ("month", "day", "year"),
    YEAR_FIRST: ("year", "month", "day"),
}
_LOCAL = re.compile(r"(?P<year>\d{4})-(?P<month>\d\d)-(?P<day>\d\d)(?P<time>[ :.\d]*)")
"""Matches a plain date or time without a zone, which no regional notation has."""


def spelled(value: object, notation: Notation, separator: str) -> object:
    """Return a number or date as a string in a notation, or itself if it needs no rewriting.

    `separator` stands between the parts of a date.

    >>> spelled(1.234, DECIMAL_COMMA, ""), spelled(date(2024, 5, 13), DAY_FIRST, ".")
    ('1,234', '13.05.2024')
    """
    if notation is DECIMAL_COMMA and isinstance(value, Number):
        return str(value).replace(".", ",") if "." in str(value) else value
    if notation in OF_DATES and isinstance(value, date) and (iso := _LOCAL.fullmatch(str(value))):
        return separator.join(iso.group(*_DATE_PARTS[notation])) + iso["time"]
    return value


# Notations that are recognized, but not read -----------------------------------------------------

SYMBOLS = r"[A-Z]{0,2}\$|[€£¥₹₽₩%]|[ '’\xa0\u202f+)]"  # noqa: RUF001
"""The pattern of what may decorate a number without changing its value."""
MINUS_SIGNS = "(\N{MINUS SIGN}"
_CURRENCY = r"(?:(?:[A-Z]{0,2}\$|[€£¥₹₽₩])[ \xa0]?)"
_GROUPED = r"[1-9]\d{0,2}(?:[ ,.'\u2019\xa0\u202f]\d{3})+|[1-9]\d?(?:,\d\d)+,\d{3}"
_DIGITS = rf"(?:(?:0|[1-9]\d*|{_GROUPED})(?:[.,]\d*)?|[.,]\d+)(?:[eE][+-]?\d\d?)?"
_SIGN = r"(?:[-\u2212(]|\+(?![\d ]{5}))"  # a longer number after a plus is a phone number
ANY_NUMBER = re.compile(
    rf" *{_SIGN}?{_CURRENCY}?{_SIGN}?{_DIGITS}(?:[ \xa0\u202f]?[$€£¥₹₽₩%])?[-)]? *", re.ASCII
)
"""Matches a number in any notation, such as $120, (5.00) or 1 234,5."""
ANY_DATE = re.compile(
    r" *(?:\d\d?[/-]\d\d?[/-](?:\d\d){1,2}|\d\d?\.\d\d?\.\d{4}|\d\d\.\d\d\.\d\d"
    rf"|\d{{4}}/\d\d?/\d\d?|\d{{4}}\.\d\d\.\d\d){TIME} *",
    re.ASCII,
)
"""Matches a date in any regional notation, also with a year of two digits."""
