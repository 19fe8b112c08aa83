"""The result of a random pipeline does not depend on how its rows are divided into batches.

A pandas function drops some rows and adds a column with missing values. So small batches may be
empty, or have no value in that column.
"""

import random

import numpy
import pandas
import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from mapreduce import Dataset
from mapreduce.data.formats.arrow.column_types import canonical, detected
from tests.support import lengths

INLINE = {"runner": "inline"}
ROWS = 8
COLUMNS = [
    # A value for a row's number, the missing value, and a SQL condition.
    (lambda n: f"name {n}", numpy.nan, "new like '%1'"),
    (lambda n: n / 2, numpy.nan, "new > 1"),
    (lambda n: n % 2 == 0, numpy.nan, "not new"),
    (lambda n: [n], numpy.nan, "new[1] > 2"),
    (lambda n: {"a": n}, numpy.nan, "new.a > 2"),
    (lambda n: pandas.Timestamp(2024, 1, n + 1, tz="UTC"), pandas.NaT, "new is not null"),
]


def pipeline(seed, per_task, size):
    choose = random.Random(seed)
    value_of, missing, condition = choose.choice(COLUMNS)
    kept = choose.sample(range(ROWS), 5)
    with_value = kept[:2]

    def change(frame):
        frame = frame[frame.n.isin(kept)]
        return frame.assign(
            new=[value_of(n) if n in with_value else missing for n in frame.n],
            label=[n % 3 for n in frame.n],
            text=frame.n.apply(str),
        )

    others = Dataset.from_arrow(pa.table({"n": range(ROWS), "other": range(ROWS)}))
    operations = [
        lambda rows: rows.filter(f"({condition}) or n = {kept[0]} or n = {kept[-1]}"),
        lambda rows: rows.with_columns({"copy": "new", "next": "label + 1"}),
        lambda rows: rows.sort("n", reducers=2),
        lambda rows: rows.map(dict),
        lambda rows: rows.persist(**INLINE),
        lambda rows: rows.rename({"new": "old"}).rename({"old": "new"}),
        lambda rows: rows.join(others, on="n").drop("other"),
        lambda rows: rows.map_batches(lambda frame: frame, format="pandas", size=size),
        lambda rows: rows.map_batches(lambda table: table, format="arrow", size=size),
        lambda rows: rows.map_groups(lambda key, frame: frame, by="n", format="pandas"),
    ]
    rows = Dataset.from_items([{"n": n} for n in range(ROWS)], per_task=per_task)
    rows = rows.map_batches(change, format="pandas", size=size)
    for operation in choose.choices(operations, k=choose.randrange(3)):
        rows = operation(rows)
    return rows


def outcome(rows, action, output):
    match action:
        case "write":
            parts = rows.write(output, format="parquet", **INLINE).parts
            table = pa.concat_tables(pq.read_table(output / part) for part in parts)
        case "to_arrow":
            table = rows.to_arrow(**INLINE)
        case "iter_batches":
            batches = rows.iter_batches(2, format="arrow", **INLINE)
            table = pa.concat_tables(batches, promote_options="permissive")
        case _:
            table = pa.Table.from_pylist([], rows.schema(**INLINE))
    types = {field.name: detected(canonical(field.type)) for field in table.schema}
    return types, sorted(table.to_pylist(), key=lambda row: row["n"])


@pytest.mark.max_cases(quick=2)
@pytest.mark.parametrize("seed", lengths.first(range(300), quick=4, in_ci=16))
def test_small_batches_give_the_result_of_one_batch(seed, tmp_path):
    action = ["write", "to_arrow", "iter_batches", "schema"][seed % 4]
    per_task, size = [(1, 1), (ROWS, 1), (4, 2)][seed % 3]
    expected = outcome(pipeline(seed, ROWS, ROWS), action, tmp_path / "whole")
    assert outcome(pipeline(seed, per_task, size), action, tmp_path / "divided") == expected
