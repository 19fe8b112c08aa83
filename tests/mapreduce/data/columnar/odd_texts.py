"""Sample strings for the CSV parsing and printing tests, both typical and unusual."""

import random
from collections.abc import Callable
from datetime import date, datetime, time, timedelta
from decimal import Decimal

Draw = Callable[[random.Random], str]


def moment(draw: random.Random) -> datetime:
    fraction = draw.choice([0, 500_000, draw.randrange(10**6)])
    return datetime(1890, 1, 1) + timedelta(0, draw.randrange(7 * 10**9), fraction)


USUAL: dict[str, tuple[type, Draw]] = {
    "int": (int, lambda draw: str(draw.randrange(-(2**62), 2**62) >> draw.randrange(64))),
    "whole": (int, lambda draw: f"{draw.randrange(-99, 10**6)}.0"),
    "float": (float, lambda draw: repr(draw.uniform(-1, 1) * 10 ** draw.randrange(-20, 25))),
    "price": (float, lambda draw: f"{draw.uniform(0, 99):.{draw.choice([0, 2, 25])}f}"),
    "bool": (bool, lambda draw: draw.choice(["true", "False", "TRUE", "0", "1"])),
    "money": (Decimal, lambda draw: str(Decimal(draw.randrange(-300, 3000)).scaleb(-2))),
    "date": (date, lambda draw: str(moment(draw).date())),
    "time": (time, lambda draw: str(moment(draw).time())),
    "moment": (datetime, lambda draw: moment(draw).isoformat(draw.choice(" T"))),
    "utc": (datetime, lambda draw: str(moment(draw)) + draw.choice(["Z", "+00:00", "+00"])),
    "india": (datetime, lambda draw: str(moment(draw)) + draw.choice(["+05:30", "+0530"])),
}
ODD = {
    "int": [
        "0x1F",
        "+5",
        "1_0",
        " 7 ",
        "3.0",
        "3.5",
        "-0",
        "007",
        "٣",
        "-",
        "1\n2",
        str(2**63 - 1),
    ],
    "whole": ["3", "3.00", "3.", ".0", "-0.0"],
    "float": ["nan(1)", "inf", "-Infinity", "1e999", "5e-324", "1_0.5", "0x1p3", "-0.0", "1e"],
    "price": ["19,99", "5.", ".5", ".", "+1.5", " 2.5"],
    "bool": ["yes", "No", " true", "tRUE", "2", "t"],
    "money": ["+1.50", " 2.25", "01.00", ".50", "1_0.00", "1,50", "150e-2"],
    "date": ["0000-01-01", "0001-01-01", "9999-12-31", "1900-02-29", "2000-02-29", "20240301"],
    "time": ["25:00:00", "10:30", "1030", "10", "23:59:60", "10:30:00.1234567", "10:30:00,5"],
    "moment": ["2024-03-01", "2024-04-31 10:00", "2024-03-01 10:00", "2024-03-01x10", "01.03.2024"],
    "utc": ["2024-03-01T10:00Z", "2024-03-01 10:00-00:00", "2024-03-01T10:00:00.123456789Z"],
    "india": ["20240301T1000+0530", "2024-02-30 10:00+05:30"],
}
"""Unusual strings that are either rejected or parsed into the same column type as `USUAL`."""
IN_NO_COLUMN = {
    "int": [str(2**64)],
    "money": ["1.5", "-0.00", "NaN", "1e3"],
    "time": ["10:30Z"],
    "moment": ["2024-03-01 10:00Z"],
    "utc": ["2024-03-01 10:00+01:00", "2024-03-01 10:00"],
}
STRINGS = [
    "",
    " ",
    "Rome",
    "a,b",
    "a;b",
    '5" wide',
    '"',
    "a\nb",
    "\r\n\n",
    "\t",
    "é😀",
    "\\N",
    "NA",
]
