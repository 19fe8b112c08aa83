"""pyarrow parses the CSV blocks that pass validation just as the csv module does."""

import csv
import io
import random

import pytest

from mapreduce.data.formats.arrow import csv_blocks
from tests.support import lengths

PIECES = [
    "a",
    "é",
    " ",
    ",",
    ",",
    '"',
    '""',
    '"b,\n"',
    '"\r\n"',
    "\n",
    "\r\n",
    "\r",
    "\\",
    "\ufeff",
]


@pytest.mark.slow
@lengths.seeds(quick=1, in_ci=1, long=50)
def test_accepted_csv_block_gives_the_same_rows_as_the_csv_module(seeds):
    for draw in map(random.Random, seeds):
        compared = 0
        for _ in range(1000):
            data = "".join([*draw.choices(PIECES, k=draw.randint(1, 9)), "\n"]).encode()
            data = data[: csv_blocks.end_of_rows(data, ",", multiline=True)]
            for names in (["x"], ["x", "y"]):
                if (
                    table := csv_blocks.parse(
                        data, names, names, ",", quotes=True, allows_empty_rows=True
                    )
                ) is not None:
                    rows = csv.reader(io.StringIO(data.decode(), newline="\n"), strict=True)
                    expected = [dict(zip(names, row, strict=True)) for row in rows if row]
                    assert table.to_pylist() == expected
                    compared += 1
        assert compared > 200


def test_unselected_csv_columns_are_still_validated():
    def parse(data):
        return csv_blocks.parse(data, ["x", "y"], [], ",", quotes=True, allows_empty_rows=True)

    assert parse(b"1,2\n3,4\n").shape == (2, 0)
    assert parse(b"1,\xff\n") is parse(b"1,2,3\n") is parse(b"1\n") is None
