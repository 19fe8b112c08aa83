"""Running jobs from a Python program on a cluster of real nodes, a master and workers."""

import gc
import io
import json
import os
import platform
import random
import re
import subprocess
import sys
import threading
from pathlib import Path

import msgspec
import pytest
from click.testing import CliRunner

from dynamo import config, files, release
from dynamo.cli.mapreduce import main
from dynamo.errors import ConfigError
from dynamo.net.client import Client
from examples import hadoop_wordcount, wordcount
from mapreduce import Cluster, Dataset, Job, Mapper, Reducer, Step
from mapreduce.cluster.records import work_folder
from mapreduce.engine.plan.specs import JobSpec
from mapreduce.engine.runs.run import step_folder
from mapreduce.engine.scheduling.events import JobState
from mapreduce.engine.scheduling.tasknames import parse_task
from mapreduce.engine.usercode.shipping import loading
from mapreduce.errors import JobError, JobFailed
from mapreduce.features import checks
from mapreduce.features.report.record import of_reply
from mapreduce.runners.cluster.handle import JobHandle
from mapreduce.runners.cluster.replay import replay
from tests.support.waiting import DEADLINE_S, wait_until

pytestmark = pytest.mark.slow


class Words(Mapper):
    def map(self, key, value):
        self.context.count("lines")
        for word in value.split():
            yield word, 1


class Sum(Reducer):
    def reduce(self, key, values):
        yield key, sum(values)


class Endless(Mapper):
    def map(self, key, value):
        while True:
            pass


class Talks(Words):
    def map(self, key, value):
        print(f"reading {value!r}")
        return super().map(key, value)


class NoPair(Mapper):
    def map(self, key, value):
        yield value


class Raises(Mapper):
    def map(self, key, value):
        raise ValueError("my own mistake")


@pytest.fixture(scope="module")
def ini(common_cluster):
    with open_store(common_cluster.path) as store:
        files.write(store, "/books/hamlet.txt", io.BytesIO(b"to be or\nnot to be\n"))
    return common_cluster.path


def open_store(ini: Path) -> Client:
    return Client(list(config.load(ini).node_addresses.values()))


@pytest.fixture(scope="module")
def cluster(ini):
    with Cluster(ini) as cluster:
        yield cluster


def submit(cluster: Cluster, name: str, mapper: type, **changes: object) -> JobHandle:
    return cluster.submit(Job(name, mapper=mapper, reducer=Sum, **changes), "/books", name=name)


EXPECTED = [("be", 2), ("not", 1), ("or", 1), ("to", 2)]


def test_a_job_runs_on_the_cluster_and_gives_the_objects_that_were_yielded(ini):
    seen = []
    result = Job("wc", mapper=Words, reducer=Sum).run(
        "/books", runner="cluster", cluster=ini, progress=seen.append
    )
    assert list(result) == EXPECTED
    assert result.counters["lines"] == 2
    assert result.summary["steps"][0]["map"]["localities"] == {"node": 1}
    assert seen[-1].state is JobState.SUCCEEDED
    assert seen[-1].map.done == 1


def test_hadoop_style_job_runs_on_a_cluster_and_reports_progress(ini):
    job = hadoop_wordcount.word_count(runner="cluster", cluster=ini)
    job.set_num_reduce_tasks(2)
    job.add_input_path("/books")
    job.set_output_path("/out/hadoop")
    job.submit()
    assert job.get_job_id().startswith("word-count-")
    assert job.wait_for_completion()
    assert job.is_successful()
    assert job.map_progress() == 1.0
    assert sorted(job.result()) == [(word, str(count)) for word, count in EXPECTED]
    assert job.get_counters()["combine_output_records"] == 4
    with pytest.raises(JobError, match="/out/hadoop"):
        hadoop_wordcount.main("/books", "/out/hadoop", ini)


def test_temporary_output_is_deleted_when_its_result_is_garbage_collected(ini):
    result = Job("wc", mapper=Words, reducer=Sum).run("/books", runner="cluster", cluster=ini)
    folder = result.output
    with open_store(ini) as store:
        assert files.paths_under(store, folder)
        del result
        wait_until(lambda: not files.paths_under(store, folder), "the output to go")


def test_result_can_be_garbage_collected_in_the_store_clients_thread(ini):
    with Cluster(ini) as cluster:
        results = [cluster.run(Job("dying", mapper=Words, reducer=Sum), "/books")]
        folder = results[0].output
        cluster.store._hub.post(results.clear)
        wait_until(lambda: not files.paths_under(cluster.store, folder), "the output to go")


def test_explicit_output_is_kept_after_its_result_is_garbage_collected(ini):
    job = Job("wc", mapper=Words, reducer=Sum)
    result = job.run("/books", output="/out/named", runner="cluster", cluster=ini)
    assert list(result) == [(word, str(count)) for word, count in EXPECTED]
    del result
    with open_store(ini) as store:
        assert files.paths_under(store, "/out/named") == [
            "/out/named/_SUCCESS",
            "/out/named/part-00000",
        ]
    with pytest.raises(JobError, match="'/out/named' exists already"):
        job.run("/books", output="/out/named", runner="cluster", cluster=ini)


def test_submitted_job_can_be_awaited_read_and_listed(cluster):
    seen = []
    job = submit(cluster, "steps", Words)
    assert job.wait(DEADLINE_S, progress=seen.append).state is JobState.SUCCEEDED
    assert seen[-1] == job.status()
    assert list(job.results()) == EXPECTED
    assert job.counters["lines"] == 2
    assert repr(job) == "<JobHandle steps>"
    assert "steps" in [other.name for other in cluster.jobs("st*", state="succeeded")]
    assert cluster.jobs("st*", state="failed") == []
    with pytest.raises(JobError, match="no job 'nobody'"):
        cluster.job("nobody")


def test_the_error_for_a_missing_job_suggests_the_newest_generated_name(cluster):
    handles = [cluster.submit(Job("long", mapper=Words), "/books") for _ in range(2)]
    for handle in *handles, submit(cluster, "long-march", Words):
        handle.wait(DEADLINE_S)
    with pytest.raises(JobError, match=rf"no job 'long' \(did you mean {handles[1].name}\?\)"):
        cluster.job("long")


def test_the_error_for_a_relative_output_mentions_file_urls(cluster):
    with pytest.raises(JobError, match=r"the output 'out' .* file:///"):
        cluster.run(Job("relative", mapper=Words), "/books", output="out")


@pytest.mark.parametrize(
    ("mapper", "remedy"),
    [
        (lambda line: os.environ["NO_SUCH_TOKEN"], "env=['NO_SUCH_TOKEN']"),
        (lambda line: Path("words/stop.txt").read_text(), "files=['words/stop.txt']"),
        (lambda line: {}["NO_SUCH_TOKEN"], None),
        (lambda line: Path("/no/such/file").read_text(), None),
    ],
)
def test_a_task_that_lacks_a_variable_or_a_relative_file_names_the_option(cluster, mapper, remedy):
    with pytest.raises(JobFailed) as raised:
        cluster.run(Job("lacking", mapper=mapper, max_attempts=1), "/books")
    last_line = str(raised.value).splitlines()[-1]
    assert re.findall(r"\b(?:env|files)=\[.*?\]", last_line) == ([remedy] if remedy else [])


def test_a_job_file_that_lacks_a_variable_names_the_option():
    spec = JobSpec(name="lacking", inputs=(), output="/out")
    with pytest.raises(KeyError, match="--env NO_SUCH_TOKEN"):
        loading.load(spec, b"import os; os.environ['NO_SUCH_TOKEN']", "run")


def test_results_wait_for_the_job_and_outlive_the_cluster_object(ini):
    result = Cluster(ini).submit(Job("late", mapper=Words, reducer=Sum), "/books").results()
    assert list(result) == EXPECTED


def test_store_client_outlives_the_cluster_object_and_closes_when_unreferenced(ini):
    store = Cluster(ini).store
    gc.collect()
    files.write(store, "/colour", io.BytesIO(b"green"))
    assert b"".join(files.read(store, "/colour")) == b"green"
    hub = store._hub
    del store
    wait_until(lambda: gc.collect() >= 0 and not hub.is_usable, "the end of the client")


def test_a_request_in_flight_keeps_the_store_open(ini):
    written = Cluster(ini).store.put_async("shade", b"dark")
    gc.collect()
    written.result(DEADLINE_S)
    assert Cluster(ini).store.get("shade").value == b"dark"


def test_wait_obeys_its_timeout_and_a_killed_job_has_no_results(cluster):
    job = submit(cluster, "endless", Endless)
    wait_until(lambda: job.status().map.running, "the job to run")
    assert job.wait(timeout_s=0).state is JobState.RUNNING
    assert job.kill().state is JobState.KILLED
    with pytest.raises(JobFailed, match="job 'endless' killed"):
        job.results()


def test_ctrl_c_during_wait_leaves_the_job_running_and_says_how_to_reattach(cluster):
    def press(status):
        raise KeyboardInterrupt

    job = submit(cluster, "interrupted", Endless)
    try:
        with pytest.raises(KeyboardInterrupt) as caught:
            job.wait(progress=press)
        assert "Cluster(...).job('interrupted') returns its handle" in caught.value.__notes__[0]
        assert cluster.job("interrupted").status().state is JobState.RUNNING
    finally:
        job.kill()


def test_finished_job_has_a_history_and_can_be_removed_but_not_paused(cluster):
    job = submit(cluster, "steered", Words, least_split_bytes=1 << 20)
    job.wait(DEADLINE_S)
    with pytest.raises(JobError, match="not running, it has succeeded"):
        job.pause()
    with pytest.raises(JobError, match="not running, it has succeeded"):
        job.resume()
    with pytest.raises(JobError, match="not running, it has succeeded"):
        job.kill("map-00000")
    wait_until(job.history, "the history")
    assert [record.run for record in job.history()] == [job.record()["run"]]
    assert list(job.history()[0].told) == job.record()["told"]
    assert [task.task for task in job.past_tasks()] == ["map-00000", "reduce-00000"]
    folder = job.record()["output"]
    job.remove(output=True)
    assert files.paths_under(cluster.store, folder) == []
    with pytest.raises(JobError, match="no job 'steered'"):
        job.status()


def test_notebook_shows_a_cluster_as_a_table_of_jobs(cluster):
    job = submit(cluster, "shown", Words)
    job.wait(DEADLINE_S)
    assert "<td>shown</td><td>succeeded</td>" in cluster._repr_html_()
    assert '<progress value="1" max="1">' in job._repr_html_()
    assert [worker["name"] for worker in cluster.workers()] == ["w1", "w2"]


def test_job_logs_contain_the_lines_that_tasks_print(cluster):
    job = submit(cluster, "talks", Talks)
    job.wait(DEADLINE_S)
    wait_until(job.logs, "the log to be kept")
    assert [(log.step, log.attempt, log.text) for log in job.logs("map-00000")] == [
        ("1", "map-00000.1", "reading 'to be or'\nreading 'not to be'\n")
    ]
    assert job.logs("reduce") == []


def test_a_failed_job_raises_the_users_traceback(ini):
    job = Job("fails", mapper=Raises, reducer=Sum, max_attempts=2)
    with pytest.raises(JobFailed) as caught:
        job.run("/books", runner="cluster", cluster=ini)
    assert "in map" in str(caught.value)
    assert "ValueError: my own mistake" in str(caught.value)
    assert caught.value.traceback.startswith("Traceback (most recent call last):")
    assert "ValueError: my own mistake" in caught.value.traceback


def test_error_for_a_non_pair_names_the_mapper_and_the_record(ini):
    job = Job("wrong", mapper=NoPair, reducer=Sum, max_attempts=1)
    with pytest.raises(JobFailed) as caught:
        job.run("/books", runner="cluster", cluster=ini)
    for said in (
        "'to be or' is not a pair (key, value): write: yield key, value",
        f"NoPair.map ({__file__}, line {NoPair.map.__code__.co_firstlineno})",
        "at the record (0, 'to be or') of '/books/hamlet.txt'",
    ):
        assert said in caught.value.error


def test_side_files_are_deleted_when_their_job_ends(ini, tmp_path):
    (tmp_path / "side.txt").write_text("side")
    options = {"files": [tmp_path / "side.txt"], "max_attempts": 1}
    job = Job("wc", mapper=Words, reducer=Sum, **options)
    assert list(job.run("/books", runner="cluster", cluster=ini)) == EXPECTED
    with pytest.raises(JobFailed):
        Job("wrong", mapper=NoPair, reducer=Sum, **options).run(
            "/books", runner="cluster", cluster=ini
        )
    with pytest.raises(JobError, match="no input"):
        job.run("/nothing", runner="cluster", cluster=ini)
    with open_store(ini) as store:
        assert files.paths_under(store, "/_jobs") == []


def test_a_program_with_another_python_is_refused_before_any_upload(cluster, tmp_path, monkeypatch):
    theirs = loading.PYTHON
    # "3.1" is a prefix of the workers' version, but must not match it.
    monkeypatch.setattr(loading, "PYTHON", "3.1")
    monkeypatch.chdir(tmp_path)
    Path("local.txt").write_text("to be\n")
    monkeypatch.setattr(cluster.store, "_dispatch", lambda *_: pytest.fail("it has used the store"))
    job = Job("foreign", mapper=Words, reducer=Sum, files=["local.txt"])
    with pytest.raises(JobError, match=rf"by Python 3\.1, .*run the program with Python {theirs},"):
        cluster.submit(job, "local.txt")
    assert cluster.jobs("foreign-*") == []


def test_the_master_refuses_a_pickle_of_another_python_but_not_a_source_file(cluster):
    job = Job("foreign", mapper=Words, reducer=Sum)
    spec, code = job._pickled("/books", output="/out/foreign", as_objects=False)
    spec = msgspec.structs.replace(spec, python="3.4")
    with pytest.raises(JobError, match=r"pickled by Python 3\.4"):
        cluster._master.submit_job(spec, code)
    of_source = JobSpec(name="foreign", inputs=spec.inputs, output=spec.output, python="3.4")
    cluster._master.submit_job(of_source, Path(wordcount.__file__).read_bytes())
    assert cluster.job("foreign").wait(DEADLINE_S).state is JobState.SUCCEEDED


@pytest.mark.parametrize("pythons", [[], [""], ["3.4.1", "3.5.0"], ["3.5.0", ""]])
def test_a_pickle_is_accepted_if_some_worker_may_load_it(pythons):
    spec, _ = Job("mixed", mapper=Words, reducer=Sum)._pickled(
        "/in", output="/out", as_objects=True
    )
    checks.check_python(msgspec.structs.replace(spec, python="3.4"), pythons)


def test_status_shows_the_versions_of_each_server(ini, cluster):
    python, version = platform.python_version(), release.VERSION
    status = CliRunner().invoke(main, ["status", "--config", str(ini)])
    assert f"; Python {python}" in status.stdout
    servers = json.loads(
        CliRunner().invoke(main, ["status", "--json", "--config", str(ini)]).stdout
    )
    shown = {(server["kind"], server["version"]) for server in servers}
    assert shown == {("node", version), ("master", version), ("worker", version)}
    assert status.stdout.count(f" {version} ") == len(servers)
    for worker in (*cluster.workers(), *cluster.scoreboard()["workers"]):
        assert (worker["python"], worker["version"]) == (python, version)


def test_error_names_a_missing_master_section_in_cluster_ini(tmp_path):
    ini = tmp_path / "cluster.ini"
    ini.write_text("[node n1]\naddress = 127.0.0.1:1\n")
    with pytest.raises(ConfigError, match=r"no \[master NAME\]"):
        Job("wc", mapper=Words).run("/books", runner="cluster", cluster=ini)


class Careless(Words):
    def map(self, key, value):
        if "not" in value:
            raise ValueError(f"no {value!r}")
        return super().map(key, value)


def test_a_task_that_failed_can_be_replayed_on_its_own_split(cluster):
    job = submit(cluster, "careless", Careless, max_attempts=1)
    assert job.wait(DEADLINE_S).state is JobState.FAILED
    record = job.record()
    seen = []
    with pytest.raises(ValueError, match="no 'not to be'") as caught:
        seen += replay(cluster.store, of_reply(record), parse_task("map-00000.1"))
    assert caught.traceback[-1].name == "map"
    assert job.record() == record


def test_every_task_of_a_job_can_be_replayed(cluster, monkeypatch):
    job = submit(cluster, "replayed", Words)
    assert job.wait(DEADLINE_S).state is JobState.SUCCEEDED
    wait_until(job.history, "the end to be written down")
    record, store = of_reply(job.record()), cluster.store
    # Intercept writes instead of comparing keys, because the servers also write meanwhile.
    for write in ("put", "put_async", "multi_put", "delete", "multi_delete"):
        monkeypatch.setattr(
            store, write, lambda *args, **options: pytest.fail("replay has written")
        )
    mapped = list(replay(store, record, parse_task("map-0")))
    assert mapped == [(word, 1) for word in ["to", "be", "or", "not", "to", "be"]]
    assert list(replay(store, record, parse_task("1/reduce-0"))) == EXPECTED


def test_repeats_on_a_cluster_differ_unless_the_program_sets_the_same_seed(cluster):
    def trial():
        return Dataset.range(1).map(lambda _: random.random()).collect(cluster=cluster)

    random.seed(0)
    first, second = trial(), trial()
    random.seed(0)
    assert trial() == first != second


def test_replayed_tasks_draw_the_same_random_numbers(cluster):
    def draw_for_line(key, line):
        yield random.random(), 1

    def draw_for_key(key, values):
        yield key, random.random()

    job = cluster.submit(Job("draws", mapper=draw_for_line, reducer=draw_for_key), "/books")
    assert job.wait(DEADLINE_S).state is JobState.SUCCEEDED
    replayed = replay(cluster.store, of_reply(job.record()), parse_task("reduce-0"))
    assert list(replayed) == list(job.results())


class FailsLast(Mapper):
    def map(self, key, value):
        if self.context.step == 3:
            gate = Path(self.context.params["gate"])
            gate.with_name("reached").touch()
            wait_until(gate.exists, "the gate")
            raise ValueError(f"no {key!r}")
        yield key, value


def test_failed_step_of_a_multi_step_job_can_be_replayed(cluster, tmp_path):
    steps = [Step(mapper=Words, reducer="sum"), Step(mapper=FailsLast), Step(mapper=FailsLast)]
    third = Job("third", steps=steps, max_attempts=1, params={"gate": str(tmp_path / "gate")})
    job = cluster.submit(third, "/books", output="/out/third")
    wait_until((tmp_path / "reached").exists, "the third step")
    # Wait for the background deletion of step 1's output, because a failed run stops deleting.
    first = step_folder(work_folder(job.record()["run"]), 0)
    wait_until(lambda: not files.paths_under(cluster.store, first), "the first step's files to go")
    (tmp_path / "gate").touch()
    assert job.wait(DEADLINE_S).state is JobState.FAILED
    wait_until(job.history, "the end to be written down")
    record = of_reply(job.record())
    with pytest.raises(ValueError, match="no 'be'"):
        list(replay(cluster.store, record, parse_task("3/map-0")))
    with pytest.raises(JobError, match="output of step 1, which was deleted when no step needed"):
        list(replay(cluster.store, record, parse_task("2/map-0")))


class Locks(Mapper):
    def map(self, key, value):
        yield value, threading.Lock() if value == "not to be" else 1


def test_replay_names_the_record_that_produced_an_unpicklable_value(cluster):
    job = submit(cluster, "late", Locks, max_attempts=1)
    assert job.wait(DEADLINE_S).state is JobState.FAILED
    for task in ("map-0", "reduce-0"):
        with pytest.raises(JobError, match=r"pickle(?s:.*)at the record \(\d+, 'not to be'\)"):
            list(replay(cluster.store, of_reply(job.record()), parse_task(task)))


def test_replay_explains_why_a_task_name_is_invalid(cluster):
    job = submit(cluster, "once", Words)
    job.wait(DEADLINE_S)
    for task, says in (
        ("map", "is not a task name"),
        ("2/map-0", "has no step 2; its last is step 1"),
        ("map-7", "has 1 map tasks, numbered from 0; there is no 7"),
        ("reduce-1", "has 1 reduce tasks"),
    ):
        with pytest.raises(JobError, match=says):
            list(replay(cluster.store, of_reply(job.record()), parse_task(task)))


PATCHED = """
from gevent import monkey
monkey.patch_all()

import sys
import gevent
from dynamo.net.client import Client
from mapreduce import Cluster, Dataset, Job, Mapper

class Lengths(Mapper):
    def map(self, key, value):
        yield value, len(value)

ticking = gevent.spawn(lambda: [gevent.sleep(0.01) for _ in range(20)])
for _ in range(2):
    with Cluster(sys.argv[1]) as cluster:
        job = cluster.submit(Job("patched", mapper=Lengths, reducers=0), "/books/hamlet.txt")
        print(list(job.results()))
    with Client(cluster.config.nodes[0].address) as store:
        print(store.get("nothing").value)
ticking.get()
left_open = Cluster(sys.argv[1])
print(left_open.store.get("nothing").value)
"""


@pytest.mark.long
def test_gevent_patched_program_can_open_and_close_clients_repeatedly(ini):
    command = [sys.executable, "-c", PATCHED, str(ini)]
    ended = subprocess.run(command, capture_output=True, text=True, timeout=DEADLINE_S)
    assert (ended.returncode, ended.stderr) == (0, "")
    assert ended.stdout == 2 * "[('to be or', 8), ('not to be', 9)]\nNone\n" + "None\n"
