"""The output of a job is read after its files were deleted, moved or replaced."""

import pytest
from msgspec.structs import replace

from dynamo import files
from dynamo.errors import FileMissing
from examples import wordcount
from mapreduce import Cluster, Dataset
from mapreduce.data import outputs
from mapreduce.errors import JobError
from mapreduce.features.report.record import PARTS_LIMIT, of_reply
from mapreduce.runners.cluster.output_changes import missing_files
from tests.cli.conftest import done, failed

pytestmark = pytest.mark.slow


@pytest.fixture
def cluster(config):
    with Cluster(config.path) as cluster:
        yield cluster


def count_words(mapreduce, name, folder, reducers=2):
    job = wordcount.__file__, "/texts", "-o", folder
    done(mapreduce("submit", *job, "--name", name, "--reducers", reducers))


def delete_folder(store, folder):
    for path in list(files.paths_under(store, folder)):
        files.remove(store, path)


@pytest.mark.max_cases(slow=1)
@pytest.mark.parametrize("reducers", [2, PARTS_LIMIT + 1])
def test_an_incomplete_output_is_not_printed(mapreduce, cluster, tmp_path, capsys, reducers):
    name, folder, copy = f"of{reducers}", f"/out/of{reducers}", tmp_path / "copy"
    count_words(mapreduce, name, folder, reducers)
    done(mapreduce("output", name, "-o", copy))
    complete = copy.read_text()
    result = cluster.job(name).results()
    assert len(complete.splitlines()) == len(list(result)) == 8
    assert capsys.readouterr().err == ""

    paths = [f"{folder}/{part}" for part in result.parts]
    files.remove(cluster.store, max(paths, key=lambda p: files.stat(cluster.store, p).size_bytes))
    for _ in "one file", "all files":
        failed(mapreduce("output", name), 2, f"{folder} lacks")
        failed(mapreduce("output", name, "--merged", "-o", copy), 2, f"{folder} lacks")
        assert copy.read_text() == complete
        incomplete = cluster.job(name).results()
        assert incomplete.counters == result.counters
        with pytest.raises(JobError if reducers > PARTS_LIMIT else FileMissing, match=folder):
            list(incomplete)
        delete_folder(cluster.store, folder)


@pytest.mark.long
@pytest.mark.parametrize("append", [False, True])
def test_result_with_many_parts_raises_only_if_a_main_part_is_lost(cluster, append):
    table = f"/out/many-{append}"
    options = {"partition_by": "day", "format": "jsonlines", "cluster": cluster}
    days = Dataset.range(PARTS_LIMIT + 2, per_task=1000)
    rows = days.map(lambda day: {"day": day, "share": 1 / day}, on_error="reject")
    job = cluster.job(rows.write(table, append=append, rejects=True, **options).summary["job"])
    Dataset.from_items([{"day": 0, "share": "x" * 5000}]).write(table, append=True, **options)
    [rejected] = (path for path in files.paths_under(cluster.store, table) if "_rejected" in path)
    files.remove(cluster.store, rejected)
    assert len(list(job.results())) == PARTS_LIMIT + 1

    delete_folder(cluster.store, f"{table}/day=7")

    with pytest.raises(JobError, match=f"{table} lacks"):
        list(job.results())


def test_result_with_many_parts_is_refused_after_a_partition_was_replaced(cluster, capsys):
    options = {"partition_by": "day", "format": "jsonlines", "cluster": cluster}
    rows = Dataset.range(PARTS_LIMIT + 1, per_task=1000).map(lambda day: {"day": day, "n": 0})
    job = cluster.job(rows.write("/out/corrected", **options).summary["job"])
    correction = Dataset.from_items([{"day": 7, "n": 1}])
    correction.write("/out/corrected", overwrite="partitions", **options)
    with pytest.raises(JobError, match="another run has written"):
        list(job.results())
    assert "has written to" in capsys.readouterr().err


def test_loss_is_detected_in_the_record_of_an_earlier_release(mapreduce, cluster):
    count_words(mapreduce, "older", "/out/older")
    record = replace(of_reply(cluster.job("older").record()), main_output_bytes=None)
    sizes = outputs.open_output("store", record.output, cluster.store).files()
    others = {"part-00000.u0123456789abcdef": 10_000, "_PUBLISHING": 10_000}
    for older in record, replace(record, output_parts=()):
        assert not missing_files(older, sizes | others)
        assert missing_files(older, {"part-00001": sizes["part-00001"]} | others)


def test_output_is_still_printed_after_its_empty_parts_are_deleted(mapreduce, cluster):
    count_words(mapreduce, "sparse", "/out/sparse", reducers=9)  # more reducers than words
    commands = [("output", "sparse"), ("output", "sparse", "--merged")]
    complete = [done(mapreduce(*command)).stdout for command in commands]
    manifests = files.stat_many(cluster.store, files.paths_under(cluster.store, "/out/sparse"))
    empty = [path for path, manifest in manifests.items() if not manifest.size_bytes]
    assert empty
    for path in empty:
        files.remove(cluster.store, path)
    assert [done(mapreduce(*command)).stdout for command in commands] == complete


def test_readers_are_warned_of_a_later_job_in_the_folder(mapreduce, cluster, capsys):
    count_words(mapreduce, "earlier", "/out/both")
    delete_folder(cluster.store, "/out/both")
    count_words(mapreduce, "later", "/out/both")
    warning = "warning: job later has written to /out/both after job earlier"
    assert warning in done(mapreduce("output", "earlier")).stderr
    assert done(mapreduce("output", "later")).stderr == ""
    cluster.job("earlier").results()
    assert warning in capsys.readouterr().err


WRITTEN = {
    "compressed": {"format": "jsonlines:compress=gzip"},
    "unified": {"format": "parquet"},
    "partitioned": {"format": "parquet", "partition_by": "odd"},
    "appended": {"format": "csv", "append": True},
}


@pytest.mark.max_cases(slow=1)
@pytest.mark.parametrize("name", WRITTEN)
def test_missing_files_reports_a_deleted_part_but_not_an_intact_output(cluster, name):
    rows = [{"odd": n % 2, "value": value} for n, value in enumerate([None, 1, 2.5])]
    some_tasks_empty = Dataset.from_items(rows).repartition(5)
    result = some_tasks_empty.write(f"/out/{name}", cluster=cluster, **WRITTEN[name])
    record = of_reply(cluster.job(result.summary["job"]).record())
    sizes = outputs.open_output("store", record.output, cluster.store).files()
    largest = max(record.output_parts, key=sizes.get)
    for one in record, replace(record, output_parts=()):
        assert not missing_files(one, sizes)
        assert missing_files(one, {part: size for part, size in sizes.items() if part != largest})
