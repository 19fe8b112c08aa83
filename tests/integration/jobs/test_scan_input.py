"""Tests the job input `scan:PREFIX` on a cluster with access keys."""

import json
import os
import pickle
from pathlib import Path

import pytest
from click.testing import CliRunner

from dynamo.cli.mapreduce import main
from mapreduce import Cluster, Dataset, Executable, Job, Reducer, Step
from mapreduce.cluster import records
from mapreduce.cluster.launch.cluster_keys import SETTING
from mapreduce.cluster.launch.loopback import write_config
from mapreduce.engine.plan import store_keys
from mapreduce.errors import JobError, JobFailed
from tests.mapreduce.sandboxes import needs_bwrap
from tests.support.running import running
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow

PARTITIONS = 4
SETTINGS = f"{SETTING}\npartitions = {PARTITIONS}\nfsync = no"
USERS = {f"user:{number}": b'{"town": %d}' % (number % 3) for number in range(30)}
PAIRS = sorted(USERS.items())


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    folder = tmp_path_factory.mktemp("scans")
    config = write_config(folder, nodes=1, workers=1, slots=1, settings=SETTINGS)
    with running(config), Cluster(config.path) as cluster:
        cluster.store.multi_put(USERS)
        yield cluster


def run(cluster, *paths, **options):
    return Job("scan", output_format="pickle", **options).run(*paths, cluster=cluster)


def warnings(result):
    return "\n".join(note.text for note in result.notes if note.topic == "warning")


def submit(cluster, *words):
    env = {"DYNAMO_CONFIG": str(cluster.config.path)}
    done = CliRunner().invoke(main, ["submit", "--replace", *words], env=env)
    assert done.exit_code == 0, done.output
    return done.output


def test_scan_runs_one_data_local_map_task_per_partition(cluster):
    result = run(cluster, "scan:user:")
    assert sorted(result) == PAIRS and not warnings(result)
    assert result.counters["map_tasks_beside_data"] == PARTITIONS
    assert result.counters["map_input_bytes"] == sum(map(len, USERS.values()))


@pytest.mark.max_cases(slow=1)
@pytest.mark.parametrize("name", [None, "csv", "pickle", "files", "parquet"])
def test_scan_ignores_input_formats_and_treats_its_prefix_literally(cluster, name):
    prefixes = "a.zip", "b=1/c.csv.gz", "d*/", "e.parquet"
    cluster.store.multi_put(items := {f"{prefix}1": b"\xff\n\0" for prefix in prefixes})
    scans = Dataset.read(*(f"scan:{one}" for one in prefixes), format=name, on_error="reject")
    assert scans.collect(cluster=cluster) == list(items.items())


@pytest.mark.long
def test_dataset_operations_receive_key_value_pairs_from_a_scan(cluster):
    users = Dataset.read("scan:user:")
    towns = users.count_by(lambda pair: json.loads(pair[1])["town"])
    assert dict(towns.collect(cluster=cluster)) == {0: 10, 1: 10, 2: 10}
    assert users.sort().collect(cluster=cluster) == PAIRS
    assert len(set(users.take(20, cluster=cluster)) & set(PAIRS)) == 20
    tables = users.map_batches(lambda table: table, format="arrow")
    rows = tables.to_arrow(cluster=cluster).to_pylist()
    assert sorted((row["key"], row["value"]) for row in rows) == PAIRS
    written = users.write("/users.parquet", cluster=cluster)
    assert Dataset.read(written).count(cluster=cluster) == len(USERS)


def test_join_does_not_treat_a_scan_as_a_small_input(cluster):
    joined = Dataset.read("scan:user:").join(Dataset.read("scan:cart:"))
    assert joined.small_sides(cluster.store) == [None]


def test_dataset_that_uses_a_scan_three_times_reads_it_once(cluster):
    users = Dataset.read("scan:user:")
    thrice = users.union(users, Dataset.read("scan:user:"))
    paths = [one.path for step in thrice.to_job().steps for one in step.inputs]
    assert paths.count("scan:user:") == 1
    assert sorted(thrice.collect(cluster=cluster)) == sorted(3 * PAIRS)


def test_job_file_reads_a_scan_given_on_the_command_line_once(cluster, tmp_path):
    source = tmp_path / "twice.py"
    source.write_text(
        "from mapreduce import Dataset\n"
        "users = Dataset.read()\n"
        "job = users.join(users).map_values(b''.join)\n"
    )
    assert "2 times" not in submit(cluster, str(source), "scan:user:", "-o", "keys:twice:")
    assert cluster.store.get("twice:user:1").value == 2 * USERS["user:1"]


def test_reading_the_same_scan_in_two_steps_warns(cluster):
    first = Step(inputs=["scan:user:"])
    result = run(cluster, steps=[first, Step(inputs=[first, "scan:user:"])])
    assert "reads scan:user: 2 times" in warnings(result)


def test_streaming_program_receives_a_scan_as_key_tab_value_lines(cluster):
    submit(cluster, "--mapper", "cat", "--reducer", "cat", "scan:user:29", "-o", "/lines")
    assert Dataset.read("/lines").collect(cluster=cluster) == ['user:29\t{"town": 2}']


@pytest.fixture
def carts(cluster):
    """Store carts with different siblings, with equal siblings, and without siblings."""
    for name, value in map(str.split, ["ann tea", "ann milk", "bo jam", "bo jam", "cy cake"]):
        cluster.store.put(f"both:{name}", value.encode(), context={})
    carts = {"both:ann": (b"milk", b"tea"), "both:bo": (b"jam",), "both:cy": (b"cake",)}
    yield carts
    cluster.store.multi_delete(carts)


@pytest.mark.max_cases(slow=1)
@pytest.mark.parametrize("on_error", ["fail", "reject"])
def test_key_with_different_siblings_fails_a_scan(cluster, carts, on_error):
    values = Dataset.read("scan:both:", on_error=on_error).map(dict, on_error="reject")
    with pytest.raises(JobFailed, match="'both:ann' has 2 values") as caught:
        values.count(cluster=cluster)
    assert "scan-siblings:both:" in str(caught.value) and "scan-newest:both:" in str(caught.value)
    assert not caught.value.traceback


def test_equal_siblings_are_one_value(cluster, carts):
    assert list(run(cluster, "scan:both:bo")) == [("both:bo", b"jam")]


def test_scan_of_siblings_gives_a_tuple_for_every_key(cluster, carts):
    result = run(cluster, "scan-siblings:both:")
    assert dict(result) == carts and not warnings(result)
    assert result.counters["scan_keys_with_siblings"] == 1
    assert result.counters["map_input_bytes"] == len(b"milkteajamcake")


def test_scan_of_newest_values_drops_the_older_siblings(cluster, carts):
    result = run(cluster, "scan-newest:both:")
    assert dict(result) == {key: values[0] for key, values in carts.items()}
    assert not warnings(result)


@pytest.mark.max_cases(slow=1)
@pytest.mark.parametrize("kind", ["scan-siblings", "scan-newest"])
def test_all_kinds_of_scan_follow_the_same_rules(cluster, kind):
    users = Dataset.read(f"{kind}:user:")
    paths = [one.path for step in users.union(users).to_job().steps for one in step.inputs]
    assert paths.count(f"{kind}:user:") == 1
    assert [key for key, _ in users.sort().collect(cluster=cluster)] == sorted(USERS)
    with pytest.raises(JobError, match="overlaps the output"):
        users.write("keys:user:", cluster=cluster)
    with pytest.raises(JobError, match="run the job on a cluster"):
        users.count(runner="inline")
    with pytest.raises(JobError, match="that the cluster keeps"):
        run(cluster, f"{kind}:/")


def test_siblings_are_not_written_to_a_key_as_base64(cluster, carts):
    with pytest.raises(JobFailed, match="tuple of bytes, such as siblings; merge them"):
        Dataset.read("scan-siblings:both:").write("keys:copy:", cluster=cluster)
    assert not list(cluster.store.list("copy:"))


def test_streaming_program_receives_a_line_for_each_sibling(cluster, carts):
    submit(cluster, "--mapper", "cat", "--reducers", "0", "scan-siblings:both:a", "-o", "/siblings")
    lines = Dataset.read("/siblings").collect(cluster=cluster)
    assert lines == ["both:ann\tmilk", "both:ann\ttea"]


@pytest.mark.max_cases(slow=2)
@pytest.mark.parametrize("role", ["mapper", "reducer"])
@pytest.mark.parametrize(("key", "value"), [("a", b"1\n2"), ("a\nb", b"1")])
def test_streaming_program_never_receives_a_pair_as_several_lines(cluster, role, key, value):
    job = Job("lines", **{role: Executable("cat")}, max_attempts=1)
    cluster.store.put(f"odd:{key}", value)
    try:
        with pytest.raises(JobFailed, match="has a newline inside"):
            job.run("scan:odd:", cluster=cluster)
    finally:
        cluster.store.delete(f"odd:{key}")


def test_streaming_mapper_never_receives_a_part_of_a_key_as_the_value(cluster):
    cluster.store.put("tab:a\tb", b"1")
    job = Job("values", mapper=Executable("cut -f2"), max_attempts=1)
    with pytest.raises(JobFailed, match="contains the separator"):
        job.run("scan:tab:", cluster=cluster)


def test_streaming_program_receives_a_final_newline_once_or_the_whole_value(cluster):
    cluster.store.multi_put({"text:1": b"one\n", "text:2": b"one\ntwo\n"})
    submit(cluster, "--mapper", "cat", "--reducers", "0", "scan:text:1", "-o", "/line")
    assert Dataset.read("/line").collect(cluster=cluster) == ["text:1\tone"]
    whole = "--input-format", "whole", "--reducers", "0"
    submit(cluster, "--mapper", "wc -l", *whole, "scan-siblings:text:", "-o", "/counts")
    assert sorted(map(int, Dataset.read("/counts").collect(cluster=cluster))) == [1, 2]


def test_overlapping_scans_give_each_key_once_for_each_read(cluster):
    prefixes = "scan:user:1", "scan:user:", "scan:user:"
    assert sorted(run(cluster, *prefixes)) == PAIRS
    users = Dataset.read(*prefixes)
    assert sorted(users.collect(cluster=cluster)) == PAIRS
    for other in users, Dataset.read("scan:user:"):
        assert sorted(users.union(other).collect(cluster=cluster)) == sorted(2 * PAIRS)
    both = Dataset.read("scan:user:").union(Dataset.read("scan:user:29"))
    assert both.count(cluster=cluster) == len(PAIRS) + 1


def test_scan_warns_about_prefixes_without_keys(cluster):
    assert "scan:nothing: is empty" in warnings(run(cluster, "scan:nothing:"))
    for path in "scan:user:*", "scan-newest:user:*:name":
        with pytest.raises(JobError, match=r"not a wildcard here: read scan\S*:user:$"):
            run(cluster, path)
    assert Dataset.read("scan:nothing:").sort().collect(cluster=cluster) == []


def test_scan_omits_internal_keys_but_keeps_similar_user_keys(cluster):
    alike = {"job:42:owner", "piece:rook", "file:{mine}:1", "file-meta:1", "access:ann"}
    cluster.store.multi_put(dict.fromkeys(alike, b"mine"))
    large = Dataset.range(4).map(lambda number: (number, os.urandom(9000))).sort()
    large.write("/large", format="pickle", reuse=True, cluster=cluster)
    result = run(cluster, "scan:")
    beginnings = "/", "job", "piece", "file", "access"
    assert {key for key, _ in result if key.startswith(beginnings)} == alike
    assert "were left out" in warnings(result)


@pytest.mark.parametrize("prefix", ["/", "file:{", "piece:{", "file-meta:lease:", "access:people"])
def test_scan_of_an_internal_key_prefix_is_refused(cluster, prefix):
    with pytest.raises(JobError, match="that the cluster keeps"):
        run(cluster, f"scan:{prefix}")


@pytest.mark.long
def test_scan_results_are_never_reused_from_the_cache(cluster):
    values = Dataset.read("scan:again:").count_by(lambda pair: pair[1]).sort()
    for value in (b"1", b"2"):
        cluster.store.put("again:1", value)
        assert values.collect(cluster=cluster, reuse=True) == [(value, 1)]


def test_scan_rejects_options_that_apply_only_to_files(cluster):
    with pytest.raises(JobError, match="skip_bad_records finds records by their position"):
        run(cluster, "scan:user:", skip_bad_records=1)
    with pytest.raises(JobError, match="year"):
        Dataset.read("scan:user:", partitions={"year": 2024}).count(cluster=cluster)


@pytest.mark.parametrize("runner", ["inline", "local"])
def test_inline_and_local_runners_reject_scan_input(runner):
    with pytest.raises(JobError, match="run the job on a cluster"):
        Dataset.read("scan:user:").count(runner=runner)


@pytest.mark.max_cases(slow=2)
@pytest.mark.parametrize("path", ["scan:user:", "scan:user:/a.txt", "scan:u*/*.txt"])
def test_local_path_named_like_a_scan_takes_precedence_over_the_scan(
    cluster, tmp_path, monkeypatch, path
):
    monkeypatch.chdir(tmp_path)
    Path("scan:user:").mkdir()
    Path("scan:user:/a.txt").write_text("local\n")
    lines = Dataset.read(path)
    assert lines.collect(runner="inline") == lines.collect(cluster=cluster) == ["local"]


def test_reducers_see_a_consistent_scan_after_map_output_is_lost(cluster, tmp_path):
    """The update moves the key from a finished reducer to a reducer that has not read its input."""
    gate, store = tmp_path / "gate", cluster.store

    def mapper(key, value):
        yield int(value), key
        yield 1, os.urandom(9000)  # large enough that the map output goes to the store

    class Keys(Reducer):
        def setup(self):
            if self.context.task.startswith("reduce-00001"):
                wait_until(gate.exists, "the loss")

        def reduce(self, number, values):
            yield from ((key, number) for key in values if isinstance(key, str))

    store.put("moving:1", b"0")
    options = {"reducers": 2, "do_hash": int, "output_format": "pickle"}
    job = cluster.submit(Job("lost", mapper=mapper, reducer=Keys, **options), "scan:moving:")
    wait_until(lambda: job.status().reduce.done, "the first reducer")
    store.put("moving:1", b"1")
    store.multi_delete(list(store.list("piece:{lost")))
    gate.touch()
    assert list(job.results()) == [("moving:1", 1)]


def test_sorted_scan_keeps_split_points_stored_by_another_attempt(cluster, tmp_path):
    gate = tmp_path / "gate"

    def mapper(key, value):
        wait_until(gate.exists, "the points of another attempt")
        yield key, value

    sort = Job("points", mapper=mapper, reducer=Reducer, reducers=2, total_order=True)
    job = cluster.submit(sort, "scan:user:", output="/points")
    record = records.read(cluster.store, job.name)
    cluster.store.put(store_keys.split_points(record.run, 0), pickle.dumps(["zzz"]))
    gate.touch()
    job.wait()
    assert Dataset.read("/points/part-00000*").count(cluster=cluster) == len(USERS)


@pytest.mark.long
@needs_bwrap
def test_sandboxed_task_can_read_scan_input(tmp_path):
    options = {"settings": SETTINGS, "worker_settings": "sandbox = bwrap"}
    config = write_config(tmp_path, nodes=1, workers=1, slots=1, **options)
    with running(config), Cluster(config.path) as cluster:
        cluster.store.multi_put(items := USERS | {"user:large": bytes(1 << 20)})
        assert Dataset.read("scan:user:").sort().collect(cluster=cluster) == sorted(items.items())
