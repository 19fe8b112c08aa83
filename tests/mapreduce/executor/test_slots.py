"""Tests of the GPUs, thread counts and environment variables that a task process receives."""

import contextlib
import json
import os
from collections.abc import Iterator

import msgspec
import pytest

from mapreduce.engine.processes.worker_limits import WorkerLimits
from mapreduce.engine.scheduling.resources import Resources
from mapreduce.executor import executor
from mapreduce.executor.messages import ChildConfig
from mapreduce.executor.process import TaskProcess
from mapreduce.executor.slots import Setup, Slot, Slots
from mapreduce.executor.thread_counts import THREAD_COUNTS
from mapreduce.features.environments import installations
from tests.mapreduce.bench import Bench, alive
from tests.support.waiting import DEADLINE_S, wait_until

pytestmark = pytest.mark.slow

GIB = 1 << 30
LARGE = WorkerLimits(cpus=12, memory_bytes=8 * GIB, gpu_devices=("4", "7"))
SHOW = "import json\nprint(json.dumps({'pid': os.getpid(), **os.environ}))"
SECRET = "s3cr3t/value"


@pytest.fixture
def large(tmp_path, monkeypatch) -> Iterator[Bench]:
    for name in THREAD_COUNTS:
        monkeypatch.delenv(name, raising=False)
    made = Bench(tmp_path, slots=3, allowance=LARGE)
    with made.executor:
        yield made


def start(bench: Bench, setup: str, job: str, index: int = 0, env=None, **request) -> None:
    subjob, task = bench.order(setup, job=job, index=index, env=env or {})
    steps = (msgspec.structs.replace(subjob.step_spec, **request),)
    spec = msgspec.structs.replace(subjob.spec, steps=steps)
    bench.executor.start(msgspec.structs.replace(subjob, spec=spec), task)


def ended(bench: Bench) -> dict:
    outcome = bench.done.get(timeout=DEADLINE_S)
    assert outcome.error == ""
    return json.loads(outcome.output)


def task_environment(bench: Bench, job: str, **options) -> dict:
    """Run a task, and return its environment variables and process id."""
    start(bench, SHOW, job, **options)
    return ended(bench)


def test_thread_counts_match_the_cpu_share_unless_set_by_the_user(large, monkeypatch):
    def threads(job, **options):
        environment = task_environment(large, job, **options)
        return environment["OMP_NUM_THREADS"], environment["OPENBLAS_NUM_THREADS"]

    assert threads("plain") == ("4", "4")
    assert threads("asks", cpus=6) == ("6", "6")
    # Both thread counts are 2, but values from a job's `env` are masked in task output.
    assert threads("sets", cpus=6, env={"OMP_NUM_THREADS": "2"}) == ("***", "***")
    monkeypatch.setenv("OPENBLAS_NUM_THREADS", "3")
    assert threads("owner", cpus=5) == ("5", "3")


def test_tasks_get_exclusive_gpus_and_wait_when_no_gpu_is_free(large):
    gate = large.folder / "gate"
    hold = (
        f"open({str(large.folder)!r} + f'/held-{{os.getpid()}}', 'w')\n"
        f"while not os.path.exists({str(gate)!r}): time.sleep(0.01)\n{SHOW}"
    )
    for index in range(3):
        start(large, hold, "three", index, gpus=1)
    wait_until(lambda: len(list(large.folder.glob("held-*"))) == 2, "two tasks")
    [returned] = wait_until(large.executor.return_prefetched, "the third to be returned")
    assert returned.task.index == 2
    gate.touch()
    assert {ended(large)["CUDA_VISIBLE_DEVICES"] for _ in range(2)} == {"4", "7"}


def test_idle_process_keeps_its_gpu_until_another_task_needs_it(large):
    first = task_environment(large, "one", gpus=1, memory=5 * GIB)
    assert task_environment(large, "one", index=1, gpus=1, memory=5 * GIB) == first
    assert task_environment(large, "plain").get("CUDA_VISIBLE_DEVICES") == os.getenv(
        "CUDA_VISIBLE_DEVICES"
    )
    both = task_environment(large, "both", gpus=2)
    assert (first["CUDA_VISIBLE_DEVICES"], both["CUDA_VISIBLE_DEVICES"]) == ("4", "4,7")
    assert both["pid"] != first["pid"]
    wait_until(lambda: not alive(first["pid"]), "the end of the process that had the GPU")


def test_an_idle_process_does_not_keep_memory_that_a_task_has_reserved(large):
    first = task_environment(large, "one", memory=5 * GIB)
    task_environment(large, "other", memory=6 * GIB)
    wait_until(lambda: not alive(first["pid"]), "the end of the process that had the memory")


def test_an_idle_process_with_a_gpu_ends_after_a_while(tmp_path, monkeypatch):
    monkeypatch.setattr(executor, "IDLE_S", 0.05)
    bench = Bench(tmp_path, allowance=LARGE)
    with bench.executor:
        pid = task_environment(bench, "one", gpus=1)["pid"]
        wait_until(lambda: not alive(pid), "its end")
        assert task_environment(bench, "two", gpus=2)["CUDA_VISIBLE_DEVICES"] == "4,7"


def test_process_with_job_environment_variables_serves_no_other_job(bench):
    hers = task_environment(bench, "hers", env={"TOKEN": SECRET})
    other = task_environment(bench, "other")
    assert hers["TOKEN"] == "***"
    assert "TOKEN" not in other
    assert other["pid"] != hers["pid"]


def test_job_environment_values_are_masked_in_output_status_and_errors(bench):
    gate = bench.folder / "gate"
    code = (
        "token = os.environ['TOKEN']\nprint(token)\nself.context.status = token\n"
        f"while not os.path.exists({str(gate)!r}): time.sleep(0.01)\n"
        "import urllib.parse\nraise ValueError(urllib.parse.urlencode({'key': token}))"
    )
    start(bench, code, "leaks", env={"TOKEN": SECRET})
    assert wait_until(lambda: "".join(bench.executor.printed().values()).strip(), "it") == "***"
    assert wait_until(lambda: "".join(p.status for p in bench.executor.progress), "it") == "***"
    gate.touch()
    outcome = bench.done.get(timeout=DEADLINE_S)
    assert "ValueError: key=***" in outcome.error
    assert "s3cr3t" not in repr(outcome)


def test_task_time_limit_excludes_waiting_for_package_installation(bench, tmp_path, monkeypatch):
    limits = []
    monkeypatch.setattr(TaskProcess, "limit_time", lambda _, limit_s: limits.append(limit_s))
    needs = {"requirements": "greet", "env": {"XDG_CACHE_HOME": str(tmp_path)}}
    subjob, task = bench.order("pass", time_limit_s=7.0, **needs)
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    other = installations.Installation(installations.key_of(subjob.spec))
    # Hold the build lock, as another process that installs the requirements would.
    with contextlib.closing(other), other.turn_to_build(print):
        bench.executor.start(subjob, task)
        status = wait_until(lambda: "".join(p.status for p in bench.executor.progress), "it")
        assert status.startswith("requirements: waiting for another process")
        (other.folder / "site-packages").mkdir(parents=True)
    assert bench.done.get(timeout=DEADLINE_S).error == ""
    assert limits == [7.0, 0.0, 7.0]


def test_a_task_that_takes_several_slots_may_use_their_memory(tmp_path):
    bench = Bench(tmp_path, slots=2, allowance=WorkerLimits(sandbox="limits", memory_mb=400))
    with bench.executor:
        start(bench, "bytearray(260 << 20)", "small")
        assert "allows a task 200 MiB" in bench.done.get(timeout=DEADLINE_S).error
        start(bench, "bytearray(260 << 20)", "large", memory=300 << 20)
        assert bench.done.get(timeout=DEADLINE_S).error == ""


def test_gpu_is_not_shared_with_a_slot_that_was_cleaning_up(bench):
    slots = Slots(msgspec.structs.replace(LARGE, slots=2))
    config = ChildConfig(b"", "local", "this machine")
    setup = Setup(Resources(gpus=1))
    for _ in range(2):
        slots.release(Slot(config, None, None))
    subjob, _ = bench.order("pass")
    slot = slots.take(setup, subjob.run)
    try:
        slot.process_for(subjob)
        slots.release(slot)
        assert slots.forget([subjob.run]) == [slot]
        first = slots.take(setup, "next.1")
    finally:
        slot.end()
    slots.release(slot)
    second = slots.take(setup, "next.1")

    assert {first.devices, second.devices} == {("4",), ("7",)}
