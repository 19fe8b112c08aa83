"""Local runs in small containers, on hardened hosts, and on systems other than Linux."""

import os
import resource
import signal
import subprocess
import sys
from types import SimpleNamespace

import numpy as np
import pytest

from mapreduce import Dataset
from mapreduce.engine.plan.options import MIB
from mapreduce.engine.processes import machine, process_tree, task_limits
from mapreduce.errors import JobError
from mapreduce.features.diagnostics import usage_watch
from mapreduce.runners.local import process_count, runner
from mapreduce.runners.start_warnings import warn_once
from tests.integration.job_cluster import OWN_MOUNTS, why_no_mounts
from tests.mapreduce.specs import job_spec


@pytest.fixture(autouse=True)
def two_cpus_and_no_earlier_warning(monkeypatch):
    monkeypatch.setattr(machine, "usable_cpus", lambda: 2)
    warn_once.cache_clear()


def processes_used(**options) -> int:
    return len(set(Dataset.range(4).map(lambda _: os.getpid()).collect(**options)))


@pytest.mark.parametrize(
    ("options", "memory_mib", "processes"),
    [
        ({"reducers": 1}, 1024, 3),
        ({"reducers": "auto", "memory_bytes": 32 * MIB}, 1024, 10),
        ({"reducers": 0}, 1024, 8),
        ({"reducers": 1}, 100, 1),
        ({"reducers": 1}, 8192, 16),
    ],
)
def test_default_process_count_fits_into_memory(options, memory_mib, processes):
    assert process_count.default(job_spec(**options), 16, memory_mib * MIB) == processes


@pytest.mark.parametrize("processes", [-1, -2, 1.5, "2"])
def test_an_invalid_number_of_processes_is_refused(processes):
    with pytest.raises(JobError, match=f"positive integer, not {processes!r}; omit it"):
        processes_used(processes=processes)


@pytest.mark.slow
@pytest.mark.parametrize("processes", [0, np.int64(1)])
def test_zero_and_numpy_integers_are_valid_numbers_of_processes(processes):
    assert Dataset.range(2).map(str).collect(processes=processes) == ["0", "1"]


@pytest.mark.slow
def test_little_memory_limits_the_processes_unless_the_user_chooses(monkeypatch, capsys):
    monkeypatch.setattr(runner, "usable_memory_bytes", lambda: 200 * MIB)
    assert processes_used(processes=2) == 2
    # A single task is not slowed by the process limit, so it causes no warning.
    assert Dataset.range(1).map(abs).collect() == [0]
    assert "warning" not in capsys.readouterr().err
    assert processes_used() == processes_used() == 1
    assert capsys.readouterr().err.count("using 1 of 2 processes") == 1


@pytest.mark.slow
def test_step_may_request_more_resources_than_the_reduced_process_count_allows(monkeypatch, capsys):
    monkeypatch.setattr(runner, "usable_memory_bytes", lambda: 200 * MIB)
    assert Dataset.range(2).map(abs, cpus=2, memory=300 * MIB).collect() == [0, 1]
    assert "using 1 of 2 processes" in capsys.readouterr().err


@pytest.mark.slow
@pytest.mark.parametrize(("number", "warnings"), [(signal.SIGKILL, 1), (signal.SIGTERM, 0)])
def test_killed_tasks_are_reported_although_retries_succeed(tmp_path, capsys, number, warnings):
    def die_once(item):
        if not (marker := tmp_path / str(item)).exists():
            marker.touch()
            os.kill(os.getpid(), number)
        return item

    assert Dataset.range(2).map(die_once).collect() == [0, 1]
    assert capsys.readouterr().err.count("memory= (--memory)") == warnings


@pytest.mark.slow
def test_unsupported_memory_limit_is_ignored_with_one_warning(monkeypatch, capsys):
    monkeypatch.setattr(task_limits, "CAN_LIMIT_MEMORY", False)
    before = resource.getrlimit(resource.RLIMIT_DATA)
    with task_limits.memory(1 << 30):
        assert resource.getrlimit(resource.RLIMIT_DATA) == before
    for _ in range(2):
        processes_used(memory_limit_bytes=2 << 30)
    assert capsys.readouterr().err.count("it needs Linux") == 1


@pytest.mark.slow
def test_more_threads_than_cpus_cause_a_warning(monkeypatch, capsys):
    monkeypatch.setenv("MKL_NUM_THREADS", "2")
    processes_used(processes=1)
    assert "MKL_NUM_THREADS" not in capsys.readouterr().err
    processes_used()
    assert "MKL_NUM_THREADS=2" in capsys.readouterr().err


def test_a_slow_listing_of_processes_leaves_time_to_read_results(monkeypatch):
    clock = SimpleNamespace(now=0.0, monotonic=lambda: clock.now)

    def list_slowly(pid):
        clock.now += 10 * usage_watch.EVERY_S
        return [pid]

    monkeypatch.setattr(usage_watch, "time", clock)
    monkeypatch.setattr(process_tree, "processes_of", list_slowly)
    watch = usage_watch.UsageWatch(SimpleNamespace(pid=os.getpid()))
    watch.measure()
    assert watch.due_at == clock.now + usage_watch.EVERY_S


@pytest.mark.long
def test_a_program_on_a_noexec_disk_is_explained_and_the_remedy_works(tmp_path):
    if reason := why_no_mounts():
        pytest.skip(reason)
    script = """
        mount -t tmpfs -o noexec none "$1" && cd "$1" || exit
        echo cat > map.sh; chmod +x map.sh; echo word > in.txt
        "$0" -m mapreduce run --mapper ./map.sh --reducers 0 in.txt -o out
        "$0" -m mapreduce run --mapper 'sh ./map.sh' --reducers 0 in.txt -o out && cat out/part*
    """
    command = [*OWN_MOUNTS, "sh", "-c", script, sys.executable, tmp_path]
    ended = subprocess.run(command, capture_output=True, text=True, check=True)
    assert "mounted with noexec" in ended.stderr
    assert ended.stdout.split()[-1] == "word"
