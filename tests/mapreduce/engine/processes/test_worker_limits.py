"""Tests of user code that exceeds the limits set by a worker's owner.

Each error names the resource, the limit, and who set the limit.
"""

import contextlib
import errno
import math
import os
import signal
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from mapreduce.engine.processes import process_tree, scratch
from mapreduce.engine.processes.worker_limits import WorkerLimits
from mapreduce.errors import ProgramFailed
from mapreduce.executor import child
from tests.mapreduce.bench import Bench, stat
from tests.mapreduce.sandboxes import box, needs_bwrap
from tests.plugins.leaks import child_processes
from tests.support.waiting import DEADLINE_S, wait_until

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(sys.platform != "linux", reason="measured in /proc"),
]

LIMITS = {"memory_mb": 160, "disk_mb": 20, "open_files": 64, "processes": 4}
OWNER_NOTICE = "its owner set this limit"


@pytest.fixture(scope="module", autouse=True)
def no_process_is_left() -> Iterator[None]:
    """Check for leaked processes once per module, because the tests share an executor.

    The executor's task process restarts whenever a test ends it.
    """
    before = child_processes()
    yield
    wait_until(lambda: child_processes().keys() <= before.keys(), "the end of the executor")


@pytest.fixture(
    scope="module",
    params=["limits", pytest.param("bwrap", marks=[needs_bwrap, pytest.mark.systems])],
)
def limited(
    request: pytest.FixtureRequest,
    tmp_path_factory: pytest.TempPathFactory,
    no_process_is_left: None,
) -> Iterator[Bench]:
    folder = tmp_path_factory.mktemp("limited")
    if request.param == "bwrap":
        bench = box(folder, **LIMITS)
    else:
        bench = Bench(folder, allowance=WorkerLimits(worker="w1", sandbox="limits", **LIMITS))
    with bench.executor:
        yield bench


def test_task_within_worker_limits_succeeds(limited: Bench) -> None:
    outcome = limited.run(
        "import tempfile\n"
        "held = bytearray(60 << 20)\n"
        "files = [open('/dev/null') for _ in range(20)]\n"
        "with tempfile.TemporaryFile() as file: file.write(bytes(10 << 20))\n"
        "subprocess.run('sleep 0.3 | sleep 0.3', shell=True, check=True)"
    )
    assert outcome.error == ""


LIMIT_VIOLATIONS = {
    "memory at once": (
        "held = bytearray(400 << 20)",
        "MemoryError",
        "allows a task 160 MiB of memory (memory_mb = 160, [worker w1] in cluster.ini)",
    ),
    "memory with its children": (
        "for _ in range(3):\n    if os.fork() == 0:\n"
        "        held = bytearray(b'x') * (80 << 20)\n        time.sleep(600)\n"
        "time.sleep(600)",
        "MiB of memory; worker w1 allows a task 160 MiB (memory_mb = 160",
    ),
    # The file is sparse, because the worker's disk monitor might otherwise stop the task first.
    "one file": (
        "os.pwrite(os.open(os.environ['TMPDIR'] + '/one', os.O_CREAT | os.O_RDWR), b'x', 30 << 20)",
        "File too large",
        "allows a task 20 MiB of disk (disk_mb = 20",
    ),
    "many files": (
        "import tempfile\nfor _ in range(10):\n"
        "    open(tempfile.mkdtemp() + '/one', 'wb').write(bytes(5 << 20))\n"
        "time.sleep(600)",
        "of disk for its files; worker w1 allows a task 20 MiB (disk_mb = 20",
    ),
    "files without a name": (
        "import tempfile\nheld = [tempfile.TemporaryFile() for _ in range(10)]\n"
        "for file in held: file.write(bytes(5 << 20)); file.flush()\n"
        "time.sleep(600)",
        "of disk for its files; worker w1 allows a task 20 MiB (disk_mb = 20",
    ),
    "files in memory": (
        "import ctypes\n"
        "held = [ctypes.CDLL(None).memfd_create(b'x', 0) for _ in range(10)]\n"
        "for fd in held: os.write(fd, bytes(5 << 20))\n"
        "time.sleep(600)",
        "of disk for its files; worker w1 allows a task 20 MiB (disk_mb = 20",
    ),
    "empty files": (
        "for n in range(6000): open(f\"{os.environ['TMPDIR']}/{n}\", 'w').close()\ntime.sleep(600)",
        "of disk for its files; worker w1 allows a task 20 MiB (disk_mb = 20",
    ),
    "files that nobody finds": (
        "os.chdir(os.environ['TMPDIR'])\n"
        "for _ in range(2500): os.mkdir('xy'); os.chdir('xy')\n"
        "time.sleep(600)",
        "an unknown amount, in folders that are too deep or not readable, of disk for its files",
    ),
    "open files": (
        "held = [open('/dev/null') for _ in range(100)]",
        "Too many open files",
        "allows a process 64 open files (open_files = 64",
    ),
    "processes": (
        "for _ in range(6):\n    if os.fork() == 0: time.sleep(600)\ntime.sleep(600)",
        " processes; worker w1 allows a task 4 (processes = 4",
    ),
}
SYSTEMS_CASES = (
    "files without a name",
    "files in memory",
    "empty files",
    "files that nobody finds",
)
"""Cases marked `systems`, because each restarts the process and similar cases run by default."""


@pytest.mark.max_cases(slow=3)
@pytest.mark.parametrize(
    "attempt",
    [
        pytest.param(n, marks=[pytest.mark.systems] if n in SYSTEMS_CASES else [])
        for n in LIMIT_VIOLATIONS
    ],
)
def test_exceeded_worker_limit_fails_the_attempt_and_says_who_set_the_limit(
    limited: Bench, attempt: str
) -> None:
    statement, *said = LIMIT_VIOLATIONS[attempt]
    outcome = limited.run(statement)
    assert outcome.result is None
    for text in (*said, OWNER_NOTICE):
        assert text in outcome.error
    assert limited.run("pass", number=2).error == ""


def test_files_of_failed_attempt_are_deleted_before_the_next_attempt(limited: Bench) -> None:
    path = "os.environ['TMPDIR'] + '/left'"
    assert "ZeroDivision" in limited.run(f"open({path}, 'wb').write(bytes(15 << 20)) / 0").error
    assert limited.run(f"assert not os.path.exists({path})", number=2).error == ""


def test_disk_usage_includes_a_block_for_each_empty_file(tmp_path: Path) -> None:
    for number in range(100):
        (tmp_path / str(number)).touch()
    assert process_tree.disk_bytes(str(tmp_path), []) == 100 * 4096


def test_too_deep_or_unreadable_folder_has_infinite_size_and_can_be_deleted(
    tmp_path: Path,
) -> None:
    folder = tmp_path / "scratch"
    (folder / "closed" / "inside").mkdir(parents=True)
    here = os.open(folder, os.O_RDONLY)
    for _ in range(1100):
        os.mkdir("xyz", dir_fd=here)
        inner = os.open("xyz", os.O_RDONLY, dir_fd=here)
        os.close(here)
        here = inner
    os.close(here)
    (folder / "closed").chmod(0)
    assert process_tree.disk_bytes(str(folder), []) == math.inf
    scratch.remove(str(folder))
    assert not folder.exists()


def test_task_cannot_raise_its_open_file_limit(limited: Bench) -> None:
    statement = "import resource; resource.setrlimit(resource.RLIMIT_NOFILE, (999, 999))"
    error = limited.run(statement).error
    # The `limits` sandbox cannot prevent root from raising a limit.
    may_raise = not os.geteuid() and limited.allowance.sandbox == "limits"
    assert may_raise or "not allowed to raise" in error


def test_worker_memory_limit_lowers_the_spill_threshold(
    limited: Bench,
) -> None:
    phase, _ = limited.order("pass", memory_bytes=1 << 30)
    assert (
        child.with_memory_cap(WorkerLimits(memory_mb=256, slots=2), phase).spec.memory_bytes
        == 64 << 20
    )
    assert child.with_memory_cap(WorkerLimits(), phase) == phase


@pytest.mark.parametrize(
    ("error", "said"),
    [
        (ProgramFailed("it wrote too much", -signal.SIGXFSZ), "allows a task 20 MiB of disk"),
        (ProgramFailed("there is no such program"), "runs tasks in a sandbox"),
        (ProgramFailed("it said no", 1), ""),
        (OSError(errno.ENOSPC, "no space"), ""),
        (ValueError("a bad number"), ""),
    ],
)
def test_only_errors_that_worker_limits_may_cause_receive_an_explanation(
    error: Exception, said: str
) -> None:
    explained = WorkerLimits(worker="w1", sandbox="bwrap", **LIMITS).explained(error)
    assert said in explained
    assert bool(explained) == bool(said)


def test_error_of_crashed_task_mentions_the_worker_memory_limit(limited: Bench) -> None:
    assert "allows a task 160 MiB of memory" in limited.run("os.abort()").error


# CPU time ----------------------------------------------------------------------------------


def test_tasks_above_their_cpu_share_are_paused_and_resumed(tmp_path: Path) -> None:
    # Use the minimum share, because on a busy machine these low-priority tasks might never exceed a
    # larger share.
    allowance = WorkerLimits(worker="w1", sandbox="limits", cpu_share=0.01)
    bench = Bench(tmp_path, allowance=allowance)
    end = f"while not os.path.exists({str(tmp_path / 'end')!r}): pass"
    pids = bench.tell("pids", "f'{os.getpid()} {child}'")
    with bench.executor:
        bench.executor.start(*bench.order(f"child = os.fork()\nif child:\n    {pids}\n{end}"))
        both = list(map(int, bench.told("pids").split()))
        wait_until(lambda: states(both) == [b"T", b"T"], "both to be stopped")
        wait_until(lambda: b"T" not in states(both), "both to go on")
        wait_until(lambda: states(both) == [b"T", b"T"], "both to be stopped again")
        assert [os.getpriority(os.PRIO_PROCESS, pid) for pid in both] == [19, 19]
        (tmp_path / "end").touch()
        assert bench.done.get(timeout=DEADLINE_S).error == ""


@pytest.mark.long
@pytest.mark.systems
def test_task_that_evades_throttling_through_sigcont_is_killed(tmp_path: Path) -> None:
    bench = Bench(tmp_path, allowance=WorkerLimits(worker="w1", sandbox="limits", cpu_share=0.05))
    with bench.executor:
        bench.executor.start(*bench.order(f"{bench.tell('pid', 'os.getpid()')}\nwhile True: pass"))
        pid = int(bench.told("pid"))
        with contextlib.suppress(ProcessLookupError):
            while bench.done.empty():
                os.kill(pid, signal.SIGCONT)
        error = bench.done.get(timeout=DEADLINE_S).error
        assert bench.run("pass", number=2).error == ""
    assert "too much CPU time, although paused; worker w1 allows a task" in error
    assert "cpu_share = 5%" in error


@pytest.mark.max_cases(slow=1)
@pytest.mark.systems
@pytest.mark.parametrize("sandbox", ["limits", pytest.param("bwrap", marks=needs_bwrap)])
@pytest.mark.parametrize("forks", [0, 2])
def test_measured_cpu_use_does_not_greatly_exceed_the_share(
    tmp_path: Path, sandbox: str, forks: int
) -> None:
    """CPU use is averaged over six seconds, including any burst before the first poll."""
    limits = {"cpu_share": 0.1}
    bench = (
        box(tmp_path, **limits)
        if sandbox == "bwrap"
        else Bench(tmp_path, allowance=WorkerLimits(worker="w1", sandbox="limits", **limits))
    )
    with bench.executor:
        outcome = bench.run(
            "import resource\nchild, began, end = 1, time.time(), time.time() + 6\n"
            f"for _ in range({forks}): child = child and os.fork()\n"
            "while time.time() < end: pass\n"
            "if not child: os._exit(0)\n"
            f"for _ in range({forks}): os.wait()\n"
            "used = [sum(resource.getrusage(who)[:2]) for who in (0, -1)]\n"
            "print(sum(used) / (time.time() - began) / os.cpu_count())"
        )
    assert outcome.error == ""
    assert float(outcome.output) < 0.1 * 1.6


def states(pids: list[int]) -> list[bytes]:
    return [stat(pid)[0] for pid in pids if stat(pid)]
