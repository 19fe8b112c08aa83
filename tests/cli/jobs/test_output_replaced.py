"""A reader receives one committed state of an output folder that other jobs write to."""

from collections import Counter

import pytest

from dynamo import files
from dynamo.cli.jobs import output
from dynamo.cli.store.file_transfer import plan_downloads
from dynamo.errors import BeingPublished, DynamoError
from mapreduce import Cluster, Dataset, Items, Job
from mapreduce.data.outputs import snapshots
from mapreduce.data.outputs.store import StoreOutput
from mapreduce.errors import JobError
from tests.cli.conftest import done
from tests.support.interleaving import after_first_call

pytestmark = pytest.mark.slow

KEYS = "abcdefghijkl"


@pytest.fixture
def cluster(config):
    with Cluster(config.path) as cluster:
        yield cluster


def writer(folder, **how):
    def write(value, reducers=2, **options):
        job = Job(
            "letters",
            mapper=lambda key: [(key, value)],
            reducer=lambda key, values: [(key, *values)],
            reducers=reducers,
            **(options or {"overwrite": True}),
        )
        return job.run(Items(list(KEYS)), output=folder, **how)

    return write


@pytest.fixture
def write_to_store(cluster, tmp_path):
    return writer(f"/{tmp_path.name}", runner="cluster", cluster=cluster)


@pytest.fixture(params=["{}/out", "local://{}/out", "store"])
def write(request, tmp_path, write_to_store):
    if request.param == "store":
        return write_to_store
    return writer(request.param.format(tmp_path), runner="inline")


def expected(value):
    return [(key, value) for key in KEYS]


@pytest.mark.max_cases(slow=1)
@pytest.mark.parametrize("write", ["{}/out", "local://{}/out"], indirect=True)
def test_reading_fails_if_files_are_replaced(write):
    pairs = iter(write("old"))
    seen = [next(pairs)]
    write("new")
    with pytest.raises(DynamoError, match="replaced or deleted while it was read"):
        seen.extend(pairs)
    assert set(seen) < set(expected("old"))


@pytest.mark.long
def test_reading_from_the_store_finishes_the_old_output(write_to_store):
    old = "old" * 1000  # too large to be stored inline in the file's manifest
    pairs = iter(write_to_store(old))
    first = next(pairs)
    write_to_store("new")
    assert sorted([first, *pairs]) == expected(old)


@pytest.mark.max_cases(slow=2)
def test_appending_does_not_disturb_a_reader(write, capsys):
    pairs = iter(write("old"))
    first = next(pairs)
    write("new", append=True)
    assert sorted([first, *pairs]) == expected("old")
    assert "warning" not in capsys.readouterr().err


@pytest.mark.max_cases(slow=1)
def test_results_keep_their_own_rows_after_appends(write, capsys):
    results = {"old": write("old"), **{day: write(day, append=True) for day in ("mon", "tue")}}
    for value, result in results.items():
        assert sorted(result) == expected(value)
    assert "warning" not in capsys.readouterr().err


@pytest.mark.long
def test_output_command_prints_one_state_if_appends_overlap_every_listing(
    write_to_store, mapreduce, monkeypatch
):
    names = StoreOutput.names

    def names_around_an_append(folder):
        listed = names(folder)
        write_to_store("later", append=True)
        return listed

    results = [write_to_store("first"), write_to_store("second", append=True)]
    with monkeypatch.context() as patch:
        patch.setattr(StoreOutput, "names", names_around_an_append)
        printed = done(mapreduce("output", results[0].summary["job"]))
    assert Counter(printed.stdout.split()[1::2]) == {"first": len(KEYS), "second": len(KEYS)}
    assert printed.stderr == done(mapreduce("output", results[1].summary["job"])).stderr == ""


@pytest.mark.max_cases(slow=1)
def test_commit_while_pinning_is_an_error(write, monkeypatch):
    result = write("old")
    after_first_call(monkeypatch, snapshots, "pin", lambda: write("new", reducers=3))
    with pytest.raises(JobError, match="another run has written"):
        sorted(result)


@pytest.mark.max_cases(slow=1)
@pytest.mark.parametrize("options", [(), ("--merged",)])
def test_output_command_prints_only_the_old_run_during_an_overwrite(
    write_to_store, mapreduce, monkeypatch, options
):
    name = write_to_store("old").summary["job"]
    after_first_call(monkeypatch, output, "_read", lambda: write_to_store("new"))
    printed = done(mapreduce("output", name, *options)).stdout
    assert printed.split()[1::2] == ["old"] * len(KEYS)


def test_download_notices_a_commit_with_the_same_names(
    write_to_store, cluster, monkeypatch, tmp_path
):
    folder = write_to_store("old").output
    after_first_call(monkeypatch, files, "stat_many", lambda: write_to_store("new"))
    with pytest.raises(BeingPublished, match="changed while it was listed"):
        plan_downloads(cluster.store, folder, tmp_path)


@pytest.mark.max_cases(slow=1)
@pytest.mark.parametrize("options", [{"reducers": 1}, {"total_order": True}])
def test_merged_output_of_a_table_is_sorted(write_to_store, mapreduce, options):
    first = write_to_store("monday", overwrite=True, **options)
    second = write_to_store("tuesday", append=True, **options)
    for result in (first, second):
        printed = done(mapreduce("output", result.summary["job"], "--merged")).stdout
        assert printed.split()[::2] == sorted(KEYS * 2)


@pytest.mark.max_cases(slow=1)
@pytest.mark.parametrize("count", [1, 2])
def test_concatenating_parquet_files_gives_a_warning(cluster, mapreduce, tmp_path, count):
    rows = Dataset.from_items([{"key": key} for key in KEYS])
    result = rows.write(f"/parquet{count}", format="parquet", files=count, cluster=cluster)
    command = done(mapreduce("output", result.summary["job"], "-o", tmp_path / "x.parquet"))
    assert ("unreadable when concatenated" in command.stderr) == (count > 1)
