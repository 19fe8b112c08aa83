"""Formats and parses times beyond Python's types: nanoseconds, and years outside 1 to 9999.

    date      = year "-" month "-" day
    year      = 4 digits / sign, 4 or more digits     the year before 0001 is 0000, then -0001
    time      = hour ":" minute ":" second ["." fraction]
    moment    = date "T" time [offset]                offset = sign hour ":" minute [":" second]
    duration  = ["-"] "PT" seconds ["." fraction] "S"

Source: ISO 8601, in the form of Python's `isoformat`; `datetime.fromisoformat` reads the texts that
are in its range. As numbers, times are nanoseconds and dates are days since the beginning of 1970.
"""

import re
from datetime import datetime, timedelta
from typing import NamedTuple

SECOND = 10**9
DAY = 24 * 60 * 60 * SECOND
_EPOCH = datetime(1970, 1, 1)
_CYCLE_DAYS = 146_097
"""The days in the calendar's 400-year cycle, by which any year maps into `datetime`'s range."""

_FRACTION = r"(?:\.(?P<fraction>\d{1,9}))?"
_MOMENT = re.compile(
    r"(?P<year>[+-]?\d{4,})(?P<rest>-\d\d-\d\d(?:[T ][\d:]+)?)"
    rf"{_FRACTION}(?P<offset>Z|[+-][\d:]+)?"
)
_DURATION = re.compile(rf"(?P<sign>-?)PT(?P<seconds>\d+){_FRACTION}S")


class TimeRules(NamedTuple):
    """How a job converts columns of times to Python objects."""

    in_pandas: bool = False
    """True if all timestamps and durations become pandas objects, as with times="pandas"."""
    predates_version_6: bool = False
    """True below plan version 6, where nanoseconds become strings unless `in_pandas` is set."""


DEFAULT_RULES = TimeRules()


def date_text(days: int) -> str:
    """Format a date, given in days since 1970-01-01.

    >>> date_text(0), date_text(3_000_000), date_text(-719_529)
    ('1970-01-01', '+10183-09-21', '-0001-12-31')
    """
    cycles, rest = divmod(days, _CYCLE_DAYS)
    in_cycle = _EPOCH + timedelta(rest)
    year = in_cycle.year + 400 * cycles
    return f"{year:{'04' if 0 <= year <= 9999 else '+05'}}-{in_cycle:%m-%d}"


def time_text(count: int, digits: int) -> str:
    """Format nanoseconds since midnight as a time of day with `digits` fractional digits.

    >>> time_text(3_600 * SECOND + 1, 9)
    '01:00:00.000000001'
    """
    seconds, rest = divmod(count, SECOND)
    hours, minutes = divmod(seconds // 60, 60)
    return f"{hours:02}:{minutes:02}:{seconds % 60:02}{_fraction(rest, digits)}"


def moment_text(count: int, digits: int, offset: timedelta | None = None) -> str:
    """Format nanoseconds since 1970 as a timestamp, local to the UTC `offset`.

    Without an offset, `count` is already local time.

    >>> moment_text(1, 9, timedelta(hours=1))
    '1970-01-01T01:00:00.000000001+01:00'
    """
    ahead = 0 if offset is None else round(offset.total_seconds())
    days, in_day = divmod(count + ahead * SECOND, DAY)
    zone = ""
    if offset is not None:
        hours, minutes = divmod(abs(ahead) // 60, 60)
        seconds = f":{abs(ahead) % 60:02}" if ahead % 60 else ""
        zone = f"{'-' if ahead < 0 else '+'}{hours:02}:{minutes:02}{seconds}"
    return f"{date_text(days)}T{time_text(in_day, digits)}{zone}"


def duration_text(count: int, digits: int) -> str:
    """Format nanoseconds as an ISO 8601 duration with `digits` fractional digits.

    >>> duration_text(-1_500_000_000, 3)
    '-PT1.500S'
    """
    seconds, rest = divmod(abs(count), SECOND)
    return f"{'-' if count < 0 else ''}PT{seconds}{_fraction(rest, digits)}S"


def read_date(text: str) -> int:
    """Parse a date as days since 1970. Raises ValueError if it is invalid."""
    days, in_day = divmod(read_moment(text)[0], DAY)
    if in_day:
        raise ValueError(f"{text!r} is not a date such as 2024-05-01")
    return days


def read_time(text: str) -> int:
    """Parse a time of day as nanoseconds since midnight."""
    return read_moment(f"1970-01-01T{text}")[0]


def read_moment(text: str) -> tuple[int, bool]:
    """Parse a timestamp into (nanoseconds since 1970, whether it has a UTC offset).

    If it has an offset, the nanoseconds are in UTC.

    >>> read_moment("1970-01-01T01:00:00.000000001+01:00"), read_moment("1970-01-02")
    ((1, True), (86400000000000, False))
    """
    match = _MOMENT.fullmatch(text)
    if match is None:
        raise ValueError(f"{text!r} is not a time such as 2024-05-01T12:30:00")
    cycles, year = divmod(int(match["year"]), 400)
    in_cycle = datetime.fromisoformat(f"{2000 + year}{match['rest']}{match['offset'] or ''}")
    since = in_cycle.replace(tzinfo=None) - _EPOCH - (in_cycle.utcoffset() or timedelta())
    days = since.days + (cycles - 5) * _CYCLE_DAYS
    count = days * DAY + since.seconds * SECOND + _nanoseconds(match["fraction"])
    return count, match["offset"] is not None


def read_duration(text: str) -> int:
    """Parse a duration as nanoseconds."""
    match = _DURATION.fullmatch(text)
    if match is None:
        raise ValueError(f"{text!r} is not a duration such as PT1.5S")
    count = int(match["seconds"]) * SECOND + _nanoseconds(match["fraction"])
    return -count if match["sign"] else count


def _fraction(nanoseconds: int, digits: int) -> str:
    return f".{nanoseconds:09}"[: digits + 1] if digits else ""


def _nanoseconds(fraction: str | None) -> int:
    return int((fraction or "").ljust(9, "0"))
