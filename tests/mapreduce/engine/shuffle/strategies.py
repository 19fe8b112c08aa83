"""Hypothesis strategies for the keys and values that the compiled core encodes."""

import enum
import math
from collections import namedtuple
from datetime import date
from decimal import Decimal

from hypothesis import strategies as st

LARGE = 1 << 30
Point = namedtuple("Point", "x y")


class Text(str):
    def __repr__(self):
        return f"Text({str(self)!r})"


class Level(enum.IntEnum):
    ONE = 1


def nested(depth):
    return (nested(depth - 1),) if depth else 1


def in_tuples(leaves):
    return st.recursive(leaves, lambda parts: st.lists(parts, max_size=3).map(tuple), max_leaves=5)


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
RANKED = in_tuples(st.one_of(st.none(), NUMBERS, TEXTS, BYTES, st.just("long" * 80)))
OTHERS = st.sampled_from(
    [Text("a"), Level.ONE, Point(1, "a"), Decimal(1), date(2020, 1, 2), 2**1100, nested(40)]
)
VALUES = in_tuples(
    st.one_of(RANKED, OTHERS, st.just(math.nan), st.lists(st.integers(), max_size=2))
)


def first_part(key):
    return key[0] if isinstance(key, tuple) and key else key
