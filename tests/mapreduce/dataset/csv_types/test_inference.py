"""Every way of running a pipeline infers its CSV types, or fails."""

import io
import os

import pytest

from dynamo import files
from mapreduce import Cluster, Dataset, Job
from mapreduce.dataset.csv_types import csv_sample
from mapreduce.errors import InputMissing, JobError
from tests.mapreduce.dataset.csv_files import HERE, write

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("in_empty_folder")]

TEXT = "price,note\n9.5,\n120,late\n"
ROWS = [{"price": 9.5, "note": ""}, {"price": 120.0, "note": "late"}]


def test_numbers_are_inferred_by_default_and_strings_are_left_alone(both_paths):
    write("in.csv", TEXT + "1,NA\n")
    assert Dataset.read("in.csv").to_arrow(**HERE).to_pylist() == [
        *ROWS,
        {"price": 1, "note": "NA"},
    ]
    assert Dataset.read("in.csv", types={"note": str}).take(2, **HERE) == ROWS
    assert Dataset.read("in.csv", infer_types=False).max("price", **HERE) == "9.5"


@pytest.mark.parametrize("infer_types", [None, True])
def test_partition_columns_keep_the_types_that_were_written(infer_types):
    rows = [{"n": 1, "code": "7", "is_open": True}]
    Dataset.from_items(rows).write("out.csv", partition_by=["code", "is_open"], **HERE)
    assert Dataset.read("out.csv", infer_types=infer_types).collect(**HERE) == rows


def test_mappers_of_a_job_receive_strings():
    job = Job("prices", mapper=lambda row: [(row["price"], 1)], input_format="csv:header=yes")
    assert sorted(dict(job.run(write("in.csv", TEXT), **HERE))) == ["120", "9.5"]


@pytest.mark.parametrize(
    "action",
    [
        lambda rows: rows.collect(**HERE),
        lambda rows: rows.take(2, **HERE),
        lambda rows: rows.persist(**HERE).collect(),
        lambda rows: list(rows.write("out", format="pickle", **HERE)),
        lambda rows: list(rows.to_job().run(**HERE)),
    ],
)
def test_copy_of_a_pipe_is_sampled(action):
    reading, writing = os.pipe()
    os.write(writing, TEXT.encode())
    os.close(writing)
    with open(reading):  # noqa: PTH123 - only to close the pipe
        rows = Dataset.read(f"/dev/fd/{reading}", format="csv")
        rows.explain()  # this must not consume the pipe
        assert action(rows) == ROWS


def test_job_of_a_dataset_infers_types_at_each_run():
    job = Dataset.read().to_job()
    assert list(job.run(write("first.csv", TEXT), **HERE)) == ROWS
    assert list(job.run(write("second.csv", "price\nfree\n"), **HERE)) == [{"price": "free"}]


@pytest.mark.long
def test_job_of_a_dataset_infers_types_from_the_store(common_cluster):
    with Cluster(common_cluster.path) as cluster:
        files.write(cluster.store, "/prices.csv", io.BytesIO(TEXT.encode()))
        job = Dataset.read().map(lambda row: ("price", row["price"])).to_job()
        assert list(cluster.run(job, "/prices.csv")) == [("price", 9.5), ("price", 120.0)]


def test_csv_file_that_was_not_sampled_fails_the_job(monkeypatch):
    def refuse(files, store):
        raise PermissionError("no access from here")

    monkeypatch.setattr(csv_sample, "sample", refuse)
    with pytest.raises(JobError, match=r"infer_types=False.*no access from here"):
        Dataset.read(write("in.csv", TEXT)).collect(**HERE)
    with pytest.raises(JobError, match="infer_types=False"):
        list(Job("steps", steps=Dataset.read("in.csv").to_job().steps).run(**HERE))


def test_missing_input_is_reported_as_missing():
    with pytest.raises(InputMissing):
        Dataset.read("absent.csv").collect(**HERE)
