"""Writing CSV and TSV from columns gives the same bytes as writing from rows."""

import random
import struct
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from math import inf, nan

import pyarrow as pa

from mapreduce.data import formats
from mapreduce.data.formats.arrow.columns import values
from tests.mapreduce.data.columnar.odd_texts import STRINGS
from tests.support import lengths

MOMENTS = [datetime(2, 1, 1), datetime(1969, 12, 31, 23, 59, 59, 500_000), datetime(2024, 7, 1, 9)]
COLUMNS = [
    pa.nulls(1),
    pa.array([True, False]),
    pa.array([-(2**63), 0, 7]),
    pa.array([2**64 - 1], "uint64"),
    pa.array([0.0, -0.0, 1e-4, 9.9e-5, 1e9, 9_999_999_999.5, 1e10, 1e16, -inf, nan, 0.1]),
    pa.array([0.1, 3.0], "float32"),
    *(pa.array([*STRINGS, "\r", "a\0", 'a\\,"'], kind) for kind in ("string", "large_string")),
    *(pa.array([0, Decimal(f"-1e{-at}"), 100], pa.decimal128(20, at)) for at in (0, 2, 6, 7)),
    pa.array([date.min, date.max, date(2024, 2, 29)]),
    *(pa.array([time(), time(9, 5, 1, 1000)], kind) for kind in ("time32[ms]", "time64[ns]")),
    *(pa.array(MOMENTS, pa.timestamp("ms", zone)) for zone in (None, "UTC", "-03:30", "CET")),
    pa.array(MOMENTS[1:], pa.timestamp("ns")),
    pa.array([timedelta(-1, 5)]),
    pa.array([{"a": [1.0, None], "b": b"x"}]),
]
FORMATS = ["tsv", "csv", "csv:escapes=yes", *(f"csv:delimiter={sign}" for sign in ";.-eß")]


def check(name, columns):
    written = formats.writing(f"{name}:keys=no")
    expected = written.write([(None, row) for row in zip(*map(values, columns))])
    assert written.write_columns(columns) == expected


@lengths.seeds(quick=300, in_ci=300, long=10_000)
def test_writing_columns_gives_the_same_bytes_as_writing_rows(seeds):
    for draw in map(random.Random, seeds):
        size, columns = draw.randint(2, 12), []
        for column in draw.choices(COLUMNS, k=draw.randint(1, 3)):
            places = draw.choices([None, *range(len(column))], k=size)
            columns.append(column.take(pa.array(places, "int32"))[1:])
        check(draw.choice(FORMATS), columns)


@lengths.seeds(quick=1, in_ci=1, long=50)
def test_float_columns_are_written_with_the_same_digits_as_repr(seeds):
    for draw in map(random.Random, seeds):
        numbers = [draw.random() * 10 ** draw.randint(-6, 12) for _ in range(5000)]
        numbers += [round(number, draw.randint(-3, 6)) for number in numbers]
        check("csv", [pa.array([*numbers, *struct.unpack("999d", draw.randbytes(999 * 8))])])
