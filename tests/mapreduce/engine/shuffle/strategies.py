"""Hypothesis strategies for the keys and values that the compiled core encodes."""

import enum
import math
from collections import namedtuple
from dataclasses import dataclass
from datetime import UTC, date, datetime, timedelta, timezone, tzinfo
from decimal import Decimal
from zoneinfo import ZoneInfo

from hypothesis import strategies as st

LARGE = 1 << 30
Point = namedtuple("Point", "x y")


class Text(str):
    def __repr__(self):
        return f"Text({str(self)!r})"


class Day(date):
    """A subclass, which only the Python shuffle supports as a key."""


class Moment(datetime):
    """A subclass, which only the Python shuffle supports as a key."""


class NotedPoint(Point):
    """A named tuple whose objects can have attributes."""


class NoZone(tzinfo):
    """A zone without an offset, whose datetimes are naive."""

    def utcoffset(self, moment):
        return None

    def __repr__(self):
        return "NoZone()"


@dataclass
class Box:
    content: object


@dataclass(frozen=True)
class Record:
    content: object


@dataclass(frozen=True, slots=True)
class span:  # noqa: N801
    """A record whose class name sorts after "datetime"."""

    start: object
    stop: object


class Level(enum.IntEnum):
    ONE = 1


def nested(depth):
    return (nested(depth - 1),) if depth else 1


def in_tuples(leaves):
    def tuples(parts):
        with_names = st.builds(Record, parts) | st.builds(span, parts, parts)
        return st.lists(parts, max_size=3).map(tuple) | st.builds(Point, parts, parts) | with_names

    return st.recursive(leaves, tuples, max_leaves=5)


EDGES = [
    sign * (2**bits + more)
    for bits in (0, 7, 8, 15, 31, 32, 53, 54, 63, 64, 128, 999)
    for more in (-257, -256, -1, 0, 1, 256)
    for sign in (1, -1)
]
NUMBERS = st.one_of(
    st.sampled_from([0, 0.0, -0.0, False, 1, 1.0, True, math.inf, -math.inf, 5e-324]),
    st.sampled_from(EDGES),
    st.sampled_from(EDGES).map(float),
    st.integers(-(2**200), 2**200),
    st.floats(allow_nan=False),
)
TEXTS = st.text(st.sampled_from("\0\1\2ab\x7fé\ud7ff\ud800\udfff\uffff\U00010000"), max_size=3)
BYTES = st.lists(st.sampled_from(b"\0\1\2a\xff"), max_size=3).map(bytes)
ROME = ZoneInfo("Europe/Rome")
ZONES = [
    *(None, UTC, ROME, NoZone(), timezone(timedelta(hours=1)), timezone(timedelta(hours=2), "B")),
    *(timezone(sign * timedelta(hours=24, microseconds=-1)) for sign in (1, -1)),
]
CLOCKS = [
    *(datetime.min, datetime.max, datetime(2000, 2, 29), datetime(1900, 3, 1)),
    *(datetime(2024, 10, 27, hour, 30) for hour in range(4)),  # Rome repeats the hour from 2:00
    datetime(2024, 3, 31, 2, 30),  # Rome skips this hour
]
DATETIMES = st.builds(
    lambda clock, zone, fold: clock.replace(tzinfo=zone, fold=fold),
    st.sampled_from(CLOCKS) | st.datetimes(),
    st.sampled_from(ZONES),
    st.integers(0, 1),
)
TIMES = st.one_of(DATETIMES, DATETIMES.map(datetime.date))
RANKED = in_tuples(st.one_of(st.none(), NUMBERS, TEXTS, BYTES, TIMES, st.just("long" * 80)))
OTHERS = st.sampled_from(
    [
        *(Text("a"), Level.ONE, NotedPoint(1, "a"), Decimal(1), 2**1100, nested(40)),
        *(Day(2000, 2, 29), Moment(2000, 2, 29), Moment(2024, 10, 27, 2, 30, tzinfo=ROME, fold=1)),
    ]
)
MUTABLE = st.lists(st.integers(), max_size=2) | st.builds(Box, st.builds(dict, a=TEXTS))
VALUES = in_tuples(st.one_of(RANKED, OTHERS, st.just(math.nan), MUTABLE))


def first_part(key):
    return key[0] if isinstance(key, tuple) and key else key
