"""Repeated actions on a real cluster: their connections, their requests and their records."""

import csv
import gc
import io
import json
import os
import shutil
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import msgspec
import pytest
from click.testing import CliRunner

import mapreduce
from dynamo import files, keyfiles
from dynamo.cli.mapreduce import main
from dynamo.errors import ConfigError, NotPermitted, Unreachable
from mapreduce import Cluster, Dataset
from mapreduce.cluster.launch.loopback import write_config
from mapreduce.errors import JobFailed
from mapreduce.runners.cluster import connections
from tests.mapreduce.bench import alive
from tests.support.running import running
from tests.support.waiting import DEADLINE_S, wait_until

pytestmark = pytest.mark.slow

WORDS = Dataset.read("/in")


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    folder = tmp_path_factory.mktemp("cluster")
    config = write_config(folder, nodes=1, workers=1, settings="keys = keys")
    with running(config), Cluster(config.path) as cluster:
        files.write(cluster.store, "/in", io.BytesIO(b"word\n"))
        yield cluster


@pytest.fixture
def ini(cluster, tmp_path, monkeypatch):
    """Copy cluster.ini and the keys to a new current folder, and return the copy's path."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.delenv("DYNAMO_CONFIG", raising=False)
    monkeypatch.delenv("DYNAMO_KEY", raising=False)
    monkeypatch.setattr(connections, "CHECK_S", DEADLINE_S)
    shutil.copytree(cluster.config.keys, "keys")
    return Path(shutil.copy(cluster.config.path, "cluster.ini"))


@pytest.mark.long
def test_actions_in_different_threads_share_cluster_connections(ini):
    first = connections.kept(None)

    def times(count):
        return WORDS.map(lambda word: word * count).collect(runner="cluster")

    with ThreadPoolExecutor(3) as threads:
        assert list(threads.map(times, range(3))) == [[""], ["word"], ["wordword"]]
    assert connections.kept(ini) is first


def test_concurrent_jobs_leave_only_one_expiry_timer(ini, monkeypatch):
    shared = connections.kept(ini)
    can_serve, barrier = shared.can_serve, threading.Barrier(3)

    def check_together(config):
        barrier.wait(DEADLINE_S)
        return can_serve(config)

    monkeypatch.setattr(shared, "can_serve", check_together)
    threads_before = set(threading.enumerate())
    with ThreadPoolExecutor(3) as threads:
        assert list(threads.map(connections.kept, [ini] * 3)) == [shared] * 3
    new_threads = set(threading.enumerate()) - threads_before
    timers = [thread for thread in new_threads if isinstance(thread, threading.Timer)]
    assert sum(not timer.finished.is_set() for timer in timers) == 1


def test_cached_cluster_connects_to_the_store_before_the_first_request(ini):
    """A lazy connection would make the next job's connection check time out on a slow link.

    Each job would then open new connections.
    """
    threads_before = set(threading.enumerate())
    store = connections.kept(ini).store
    new_threads = set(threading.enumerate()) - threads_before
    assert "dynamo-client" in {thread.name for thread in new_threads}
    wait_until(lambda: store._router._has_ring, "the ring, without any request")


def test_each_job_has_its_own_process_which_ends_with_it(cluster):
    def change(_):
        return os.getpid(), os.getppid(), csv.field_size_limit(1000)

    (one, *first), (two, *second) = (WORDS.map(change).collect(cluster=cluster)[0] for _ in "12")
    assert first == second, "the same template, and the setting as it was"
    assert one != two
    wait_until(lambda: not (alive(one) or alive(two)), "the end of the processes")


def test_action_that_prints_nothing_needs_five_requests(ini, monkeypatch):
    kept, requests = connections.kept(ini), []
    dispatch, call = kept.store._dispatch, kept.master._call
    monkeypatch.setattr(
        kept.store, "_dispatch", lambda *a: requests.append(a[0].operations[0].name) or dispatch(*a)
    )
    monkeypatch.setattr(kept.master, "_call", lambda *a: requests.append(a[0]) or call(*a))
    result = Dataset.read("/in", format="text").to_job().run(cluster=ini)  # which needs no sample
    assert list(result) == ["word"]
    # A slow job causes extra requests, because the client then looks for its logs.
    if requests.count("await_job") == 1:
        assert requests == ["get", "submit_job", "await_job", "get", "get"]


def test_action_checks_the_cached_connections_once(ini, monkeypatch):
    kept, checks = connections.kept(ini), []
    can_serve = kept.can_serve
    monkeypatch.setattr(kept, "can_serve", lambda config: checks.append(1) or can_serve(config))
    persisted = WORDS.union(Dataset.read("/in")).persist(cluster=ini)
    assert len(checks) == 1
    assert persisted.collect() == ["word"] * 2
    assert len(checks) == 2


NUMBERS = Dataset.range(6, per_task=2)
ACTIONS = {
    "collect": (NUMBERS.collect, [*range(6)], True),
    "nothing": (NUMBERS.filter(lambda number: number < 0).collect, [], True),
    "take": (lambda **how: NUMBERS.take(3, **how), [0, 1, 2], True),
    "sum": (NUMBERS.sum, 15, True),
    "large": (WORDS.map(lambda word: word * 10**6).collect, ["word" * 10**6], False),
    "persist": (lambda **how: WORDS.persist(**how).map(len).collect(), [4], False),
}


@pytest.mark.max_cases(slow=1)
@pytest.mark.parametrize("name", ACTIONS)
def test_small_result_is_returned_inline_unless_another_job_reads_it(cluster, name):
    action, expected, is_inline = ACTIONS[name]
    assert action(cluster=cluster, name=name) == expected
    assert {job.record()["has_inline_output"] for job in cluster.jobs(f"{name}-*")} == {is_inline}


def test_action_with_inline_output_reuses_cached_task_results(cluster):
    for _ in range(2):
        assert WORDS.map(str.upper).collect(cluster=cluster, name="again", reuse=True) == ["WORD"]
    record = cluster.jobs("again-*")[1].record()
    assert (record["has_inline_output"], record["told"][0]["map"]["reused"]) == (True, 1)


@pytest.mark.long
def test_small_result_survives_a_restart_of_the_client_and_all_servers(tmp_path):
    config = write_config(tmp_path, nodes=1, workers=1)
    with running(config), Cluster(config.path) as cluster:
        NUMBERS.collect(cluster=cluster)
    with running(config), Cluster(config.path) as cluster:
        assert list(cluster.jobs()[0].results()) == [*range(6)]
        assert files.paths_under(cluster.store, "/tmp") == []


def test_run_is_marked_silent_only_if_its_tasks_printed_nothing(ini, cluster):
    assert WORDS.map(print).collect(cluster=ini, name="talks") == [None]
    assert WORDS.collect(cluster=ini, name="quiet") == ["word"]
    [talks], [quiet] = cluster.jobs("talks-*"), cluster.jobs("quiet-*")
    assert (talks.record()["is_silent"], quiet.record()["is_silent"]) == (False, True)


def test_only_an_action_without_an_output_is_attached_to_its_program(ini, cluster):
    WORDS.collect(cluster=ini, name="kind-collected")
    WORDS.write("/out/kinds", cluster=ini, name="kind-written")
    cluster.submit(WORDS.to_job("kind-submitted")).wait()
    attached = {
        job.name.split("-")[1]: job.record()["is_attached"] for job in cluster.jobs("kind-*")
    }
    assert attached == {"collected": True, "written": False, "submitted": False}


def run_as_file(file, source, **names):
    """Run `source` as the contents of `file`, and return its variables."""
    exec(compile(source, file, "exec"), names)
    return names


def test_job_list_shows_the_line_that_started_each_job(ini, cluster):
    source = """
words.count(cluster=ini, name="site-count")
list(words.iter_batches(1, format="list", cluster=ini, name="site-batches"))
cluster.submit(words.to_job("site-submit")).wait()
"""
    file = ini.parent / os.fsdecode(b"report\xff.py")
    run_as_file(str(file), source, words=WORDS, ini=ini, cluster=cluster)
    listed = CliRunner().invoke(main, ["jobs", "--name", "site-*"]).stdout.splitlines()
    assert {line.split("-")[1]: line.split()[-1] for line in listed[1:]} == {
        "count": r"report\udcff.py:2",
        "batches": r"report\udcff.py:3",
        "submit": r"report\udcff.py:4",
    }


@pytest.mark.long
def test_moving_an_action_to_another_line_changes_neither_reuse_nor_seeds(ini, cluster):
    sample = Dataset.range(100).sample(0.5, seed=1)
    source = "items = sample.collect(cluster=ini, name='moved', reuse=True)"
    first = run_as_file("first.py", source, sample=sample, ini=ini)
    second = run_as_file("second.py", "\n" + source, sample=sample, ini=ini)
    assert first["items"] == second["items"]
    records = {job.record()["call_site"]: job.record() for job in cluster.jobs("moved-*")}
    assert records.keys() == {"first.py:1", "second.py:2"}
    tasks = records["second.py:2"]["told"][0]["map"]
    assert tasks["reused"] == tasks["tasks"] > 0


def test_edited_cluster_ini_takes_effect_at_the_next_action(ini, cluster, tmp_path):
    assert WORDS.collect(runner="cluster") == ["word"]
    (tmp_path / "down").mkdir()
    down = write_config(tmp_path / "down", nodes=1, workers=1).masters[0].address
    ini.write_text(ini.read_text().replace(cluster.config.masters[0].address, down))
    with pytest.raises(Unreachable, match=down):
        WORDS.collect(runner="cluster")


def test_edited_key_file_takes_effect_at_the_next_action(ini):
    assert WORDS.collect(runner="cluster") == ["word"]
    path = Path("keys", keyfiles.SERVER_KEY)
    key = keyfiles.read(path)
    keyfiles.replace(path, msgspec.structs.replace(key, servers=(key.secret,)))
    with pytest.raises((NotPermitted, Unreachable)):
        WORDS.collect(runner="cluster")


def test_idle_connections_are_closed(ini, monkeypatch):
    monkeypatch.setattr(connections, "KEPT_S", 0)
    hub = connections.kept(ini).store._hub
    wait_until(lambda: gc.collect() >= 0 and not hub.is_usable, "the end of the client")


FORKS = """
import os, sys
from mapreduce import Dataset

words = Dataset.read("/in")
persisted = words.persist(runner="cluster")
if os.fork() == 0:
    print(words.collect(runner="cluster"), flush=True)
    sys.exit()
os.wait()
print(persisted.collect(), words.collect(runner="cluster"))
"""


@pytest.mark.long
def test_forking_program_exits_cleanly_and_leaves_no_temporary_output(ini, cluster):
    before = set(files.paths_under(cluster.store, "/tmp"))
    command = [sys.executable, "-W", "ignore::DeprecationWarning", "-c", FORKS]
    ended = subprocess.run(command, capture_output=True, text=True, timeout=DEADLINE_S)
    assert (ended.returncode, ended.stderr, ended.stdout) == (
        0,
        "",
        "['word']\n['word'] ['word']\n",
    )
    assert set(files.paths_under(cluster.store, "/tmp")) <= before


def test_closing_a_cluster_waits_until_temporary_outputs_are_gone(ini, cluster):
    with Cluster() as own:
        folder = own.run(WORDS.to_job()).output
    assert files.paths_under(cluster.store, folder) == []


@pytest.mark.long
def test_actions_work_after_the_cluster_is_restarted_or_recreated(tmp_path):
    config = write_config(tmp_path, nodes=1, workers=1)
    for word, is_wiped in (("first", False), ("restarted", False), ("new", True)):
        if is_wiped:
            shutil.rmtree(config.data)
        with running(config), Cluster(config.path) as cluster:
            files.write(cluster.store, "/in", io.BytesIO(word.encode()))
            assert WORDS.collect(cluster=config.path) == [word]


def test_dynamo_config_variable_is_used_without_a_local_cluster_ini(ini, tmp_path, monkeypatch):
    monkeypatch.setenv("DYNAMO_CONFIG", str(ini.rename("named.ini")))
    assert WORDS.collect(runner="cluster") == ["word"]
    monkeypatch.setenv("DYNAMO_CONFIG", "missing.ini")
    with pytest.raises(ConfigError, match=r"missing\.ini"):
        Cluster()


def test_local_cluster_ini_overrides_dynamo_config_with_one_warning(
    ini, tmp_path, monkeypatch, capsys
):
    (tmp_path / "other").mkdir()
    other = write_config(tmp_path / "other", nodes=1, workers=1).path
    monkeypatch.setenv("DYNAMO_CONFIG", str(other))
    assert WORDS.collect(runner="cluster") == WORDS.collect(runner="cluster") == ["word"]
    assert capsys.readouterr().err.count(f"{other} (DYNAMO_CONFIG)") == 1


@pytest.mark.long
def test_job_lists_hide_only_successful_unnamed_actions(ini, cluster):
    def names(*options):
        return CliRunner().invoke(main, ["jobs", *options], env={"COLUMNS": "200"}).stdout

    with pytest.raises(JobFailed) as caught:
        WORDS.map(int).collect(cluster=ini, max_attempts=1)
    WORDS.write("/written", cluster=ini)
    WORDS.collect(cluster=ini, name="mine")
    WORDS.collect(cluster=ini)
    action, named, written, failed = (one["name"] for one in json.loads(names("--json"))[:4])
    assert failed in str(caught.value)
    for listed in (names("--limit", "3"), cluster._repr_html_()):
        assert [name in listed for name in (action, named, written, failed)] == [0, 1, 1, 1]
    assert action in names("--all")
    assert action in names("--name", "pipeline-*")


def test_a_counter_beyond_64_bits_leaves_the_list_of_jobs_readable(cluster):
    big = Dataset.range(3, per_task=1).map(lambda _: mapreduce.context().count("big", 2**63))
    result = big.write("/out/big", format="pickle", cluster=cluster)
    assert "big" not in result.counters
    assert f"{3 * 2**63:,}" in result.notes[0].text
    assert cluster.jobs()
