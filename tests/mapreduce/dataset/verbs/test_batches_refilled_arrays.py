"""A batch function may reuse one output array for every batch, as ML models often do."""

import numpy
import pandas
import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from mapreduce import Dataset, Job, Mapper

pytestmark = pytest.mark.slow

INLINE = {"runner": "inline", "max_attempts": 1}
ROWS = [{"n": number} for number in range(9)]
WRAPPERS = {
    "dict": lambda array: {"n": array},
    "arrow": lambda array: pa.table({"n": array}),
    "pandas": lambda array: pandas.DataFrame({"n": array}, copy=False),
    "categories": lambda array: pa.table({"n": pa.DictionaryArray.from_arrays([0, 1, 2], array)}),
}


@pytest.fixture(autouse=True)
def in_own_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def refilled(wrapper="dict", batch_format="numpy"):
    array, wrap = numpy.zeros(3, "int64"), WRAPPERS[wrapper]

    def refill(batch):
        array[:] = batch if batch_format == "list" else batch["value"]
        return wrap(array)

    return Dataset.range(9, per_task=9).map_batches(refill, size=3, format=batch_format)


@pytest.mark.max_cases(slow=4)
@pytest.mark.parametrize("wrapper", WRAPPERS)
@pytest.mark.parametrize("batch_format", ["numpy", "list"])
def test_reused_array_is_copied_from_each_kind_of_returned_table(wrapper, batch_format):
    assert list(refilled(wrapper, batch_format).write("out.parquet", **INLINE)) == ROWS


@pytest.mark.max_cases(slow=6)
@pytest.mark.parametrize(
    "verb",
    [
        lambda data: data.map(dict),
        lambda data: data.map_batches(list),
        lambda data: data.map_batches(lambda table: table, format="arrow"),
        lambda data: data.select("n"),
        lambda data: data.sort("n"),
        lambda data: data.distinct(),
        lambda data: data.top(9, "n").sort("n"),
        lambda data: data.limit(9),
        lambda data: data.repartition(2),
        lambda data: data.aggregate("n", size="count").drop("size"),
        lambda data: data.join(refilled(), on="n", broadcast=True),
        lambda data: data.join(refilled(), on="n", broadcast=False),
        lambda data: data.persist(**INLINE),
    ],
)
def test_reused_array_is_copied_before_each_operation(verb):
    assert list(verb(refilled()).write("out.parquet", **INLINE)) == ROWS


@pytest.mark.parametrize(
    "rows_of",
    [
        lambda data: data.collect(**INLINE),
        lambda data: data.to_pandas(**INLINE).to_dict("records"),
        lambda data: next(data.iter_batches(9, format="arrow", **INLINE)).to_pylist(),
        lambda data: data.write("out.csv", **INLINE),
        lambda data: data.write("out.jsonl", **INLINE),
        lambda data: data.write("out", format="pickle", **INLINE),
        lambda data: data.write("out", format="parquet:columns=n:types=int64", **INLINE),
    ],
)
def test_reused_array_is_copied_before_each_output(rows_of):
    assert [{"n": int(row["n"])} for row in rows_of(refilled())] == ROWS


@pytest.mark.parametrize("wrapper", WRAPPERS)
def test_array_reused_by_map_groups_function_is_copied(wrapper):
    array, wrap = numpy.zeros(3, "int64"), WRAPPERS[wrapper]

    def refill(key, group):
        array[:] = group["n"]
        return wrap(array)

    rows = Dataset.from_arrow(pa.table({"n": range(9), "third": numpy.arange(9) // 3}))
    assert rows.map_groups(refill, by="third", format="numpy").sort("n").collect(**INLINE) == ROWS


class Refills(Mapper):
    def setup(self):
        self.array = numpy.zeros(3, "int64")

    def map_table(self, table):
        self.array[:] = table["n"]
        return pa.table({"key": self.array, "value": self.array})


@pytest.mark.parametrize("reducer", [None, "sum", "list"])
def test_array_reused_by_map_table_is_copied(reducer):
    pq.write_table(pa.Table.from_pylist(ROWS), "in.parquet", row_group_size=3)
    formats = {"input_format": "parquet", "output_format": "parquet"}
    job = Job("refills", mapper=Refills, reducer=reducer, **formats)
    assert sorted(dict(job.run("in.parquet", output="out", runner="inline"))) == list(range(9))
