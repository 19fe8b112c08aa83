"""Sample keys in ascending order, each with several equal representations.

Equality and order are written out by hand, so they don't depend on the code under test.
"""

import math
from dataclasses import dataclass
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal
from fractions import Fraction
from typing import Any, NamedTuple
from zoneinfo import ZoneInfo

import numpy as np
import pandas as pd

CHICAGO = ZoneInfo("America/Chicago")


def moment(hour, minute):
    """Return equal forms of a UTC time on the day when Chicago's clocks went back at 7:00 UTC."""
    utc = datetime(2023, 11, 5, hour, minute, tzinfo=UTC)
    return [utc.astimezone(CHICAGO), utc, pd.Timestamp(utc).tz_convert(CHICAGO)]


NULLS = [None, pd.NA, pd.NaT, np.datetime64("NaT", "s"), np.timedelta64("NaT", "s")]
NANS = [math.nan, np.float64("nan"), np.float32("nan"), Decimal("NaN")]
NUMBERS = [
    [0, -0.0, False, np.False_, np.uint8(0)],
    [0.1, np.float64(0.1), np.longdouble(0.1)],
    [np.float32(0.1), 0.10000000149011612],
    [0.5, Decimal("0.50"), Fraction(1, 2), np.float16(0.5)],
    [1, 1.0, np.True_, Decimal("1.0"), np.int64(1), np.complex64(1)],
    [2**53, np.float64(2**53)],
    [2**53 + 1, np.int64(2**53 + 1), Decimal(2**53 + 1)],
    [math.inf, np.float32("inf"), Decimal("Infinity")],
]
TEXTS = [["n", np.str_("n")], ["o"]]
CLOCK_TIMES = [
    [np.datetime64("-0100"), np.datetime64("-0100-01-01T00:00:00")],
    [
        datetime(2021, 3, 1),
        pd.Timestamp(2021, 3, 1),
        *(np.datetime64("2021-03", unit) for unit in ("M", "D", "s", "10ms", "ns")),
    ],
    *(
        [kind(f"2021-03-01T00:00:00.00000000{digit}") for kind in (pd.Timestamp, np.datetime64)]
        for digit in (1, 2)
    ),
    [datetime(2021, 3, 2), pd.Timestamp(2021, 3, 2)],
    [np.datetime64("12000"), np.datetime64("12000-01-01")],
]
MOMENTS = [moment(*time) for time in [(5, 10), (6, 10), (6, 50), (7, 10), (7, 50), (8, 10)]]
DURATIONS = [
    [pd.Timedelta(-1), np.timedelta64(-1, "ns")],
    [timedelta(minutes=1), pd.Timedelta("1min"), np.timedelta64(1, "m"), np.timedelta64(60, "s")],
]
FAMILIES = [NUMBERS, TEXTS, CLOCK_TIMES, MOMENTS, DURATIONS]
"""Groups of keys that are mutually comparable."""
KEYS = [
    *(NULLS, *NUMBERS, *TEXTS, [b"n", np.bytes_(b"n")], [date(2021, 3, 1)]),
    *(*CLOCK_TIMES, *MOMENTS, *DURATIONS),
]


class Named(NamedTuple):
    part: Any


@dataclass(frozen=True)
class Frozen:
    part: Any


WRAPPERS = [lambda key: key, lambda key: ("a", key), lambda key: frozenset([key]), Named, Frozen]
"""Functions that wrap a key in a composite key while preserving the sort order."""
