"""Tests that no process started by user code outlives its attempt."""

import contextlib
import fcntl
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from tests.mapreduce.bench import Bench, alive
from tests.mapreduce.engine.processes.escaping_tasks import IGNORE, forks_from_daemon_to_daemon
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow

linux = pytest.mark.skipif(sys.platform != "linux", reason="needs /proc and subreapers")


DAEMON = """
if os.fork() == 0:
    os.setsid()
    if os.fork() == 0:
        {then}
    os._exit(0)
os.wait()
"""


def loops(bench: Bench) -> str:
    return bench.tell("pid", "os.getpid()") + "\nwhile True: pass"


def ignores_signals(bench: Bench) -> str:
    return IGNORE + loops(bench)


def blocks_signals(bench: Bench) -> str:
    return f"signal.pthread_sigmask(signal.SIG_BLOCK, set(signal.Signals))\n{loops(bench)}"


def forks(bench: Bench) -> str:
    return f"if os.fork():\n    time.sleep(600)\n{IGNORE}{loops(bench)}"


def becomes_a_daemon(bench: Bench) -> str:
    then = f"{bench.tell('pid', 'os.getpid()')}; time.sleep(600)"
    return DAEMON.format(then=then) + "time.sleep(600)"


@pytest.mark.max_cases(slow=2)
@pytest.mark.parametrize(
    "escape",
    [
        loops,
        ignores_signals,
        blocks_signals,
        forks,
        pytest.param(becomes_a_daemon, marks=linux),
        pytest.param(forks_from_daemon_to_daemon, marks=linux),
    ],
)
def test_killed_attempt_leaves_no_process(bench: Bench, escape) -> None:
    phase, order = bench.order(escape(bench))
    bench.executor.start(phase, order)
    pid = int(bench.told("pid"))
    bench.executor.kill(order.attempt)
    wait_until(lambda: not alive(pid), "the end of the process")
    wait_until(lambda: not bench.others(), "the end of all others")
    assert bench.run("print('next')", number=2).output == "next\n"


@linux
def test_daemon_that_keeps_forking_is_killed_with_its_attempt(bench: Bench) -> None:
    """Check the daemon's file lock, because a process scan can miss a forking daemon.

    The lock is held as long as any of the daemon's processes is alive.
    """
    phase, order = bench.order(forks_from_daemon_to_daemon(bench))
    bench.executor.start(phase, order)
    bench.told("pid")
    bench.executor.kill(order.attempt)
    wait_until(lambda: is_unlocked(bench.folder / "lock"), "the end of the daemon")


def is_unlocked(path: Path) -> bool:
    with path.open() as file, contextlib.suppress(BlockingIOError):
        fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        return True
    return False


@linux
def test_daemon_is_killed_when_its_attempt_succeeds(bench: Bench) -> None:
    then = f"{bench.tell('pid', 'os.getpid()')}; time.sleep(600)"
    wait = f"while not os.path.exists({str(bench.folder / 'pid')!r}): time.sleep(0.01)"
    outcome = bench.run(DAEMON.format(then=then) + wait)
    assert outcome.error == ""
    assert bench.others() == []


@linux
def test_daemon_is_killed_when_its_task_process_crashes(bench: Bench) -> None:
    then = f"{bench.tell('pid', 'os.getpid()')}; time.sleep(600)"
    wait = f"while not os.path.exists({str(bench.folder / 'pid')!r}): time.sleep(0.01)\n"
    outcome = bench.run(DAEMON.format(then=then) + wait + "os._exit(3)")
    assert "exit code 3" in outcome.error
    wait_until(lambda: not bench.others(), "the end of the daemon")


DIES_AT_ONCE = """
import os, signal, sys, tempfile
from mapreduce.executor.messages import ChildConfig
from mapreduce.executor import launching, process

tempfile.tempdir = sys.argv[1]
die = lambda *_: os.kill(os.getpid(), signal.SIGKILL)
process.OutputTail = die  # the first thing after the start
origin = launching.Origin(launching.here(), {})
process.TaskProcess(ChildConfig(b"", "local", "here"), origin, is_fork=sys.argv[2] == "fork")
"""


@pytest.mark.parametrize("method", ["fork", "spawn"])
def test_scratch_folder_is_deleted_if_parent_dies_right_after_starting_the_child(tmp_path, method):
    died = subprocess.run([sys.executable, "-c", DIES_AT_ONCE, tmp_path, method], check=False)
    assert died.returncode == -signal.SIGKILL
    wait_until(lambda: not list(tmp_path.iterdir()), "the scratch folder to go")
