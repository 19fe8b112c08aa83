"""Identifying background processes, and stopping them together with their descendants."""

import os
import signal
import subprocess
import sys
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from mapreduce.cluster.launch import processes
from mapreduce.cluster.launch.processes import Process
from mapreduce.engine.processes import killing
from tests.support.waiting import wait_until

SLEEPER = "import signal; print('ready', flush=True); signal.pause()"
NO_SIGTERM = "import signal; signal.signal(signal.SIGTERM, signal.SIG_IGN); " + SLEEPER
PARENT = (
    "import subprocess, sys\n"
    f"child = subprocess.Popen([sys.executable, '-c', {NO_SIGTERM!r}], start_new_session=True)\n"
    "child.wait()"
)

MAIN_THREAD_EXITS = (
    "import ctypes, threading, time\n"
    "def go_on():\n"
    "    print('ready', flush=True)\n"
    "    time.sleep(600)\n"
    "threading.Thread(target=go_on).start()\n"
    "ctypes.CDLL(None).pthread_exit(None)"
)


@pytest.fixture
def start(tmp_path: Path) -> Iterator[Callable[[str], Process]]:
    """Yield a function that starts a Python program and waits until "ready" is printed."""
    started: list[Process] = []

    def run(program: str) -> Process:
        log = tmp_path / f"{len(started)}.log"
        started.append(processes.start([sys.executable, "-c", program], log))
        wait_until(lambda: "ready" in log.read_text(), "the program's first line")
        return started[-1]

    yield run
    processes.stop(started, grace_s=0)


def test_a_process_ends_on_sigterm(start: Callable[[str], Process]) -> None:
    process = start(SLEEPER)
    assert process.alive
    assert processes.stop([process], grace_s=10) == []
    assert not process.alive


def test_process_that_ignores_sigterm_is_killed(start: Callable[[str], Process]) -> None:
    process = start(NO_SIGTERM)
    assert processes.stop([process], grace_s=0.2) == [process]
    assert not process.alive


def test_stopping_a_process_also_stops_its_descendants(start: Callable[[str], Process]) -> None:
    process = start(PARENT)
    (child,) = processes.descendants([process])
    assert child.alive
    processes.stop([process], grace_s=10)
    assert not process.alive
    assert not child.alive


def test_unrelated_process_with_a_reused_pid_is_not_signalled(
    start: Callable[[str], Process],
) -> None:
    process = start(SLEEPER)
    stranger = Process(process.pid, started="another time")
    assert not stranger.alive
    stranger.signal(signal.SIGKILL)
    assert processes.stop([stranger], grace_s=0) == []
    assert process.alive


@pytest.mark.skipif(sys.platform != "linux", reason="a zombie with threads is Linux's")
def test_process_whose_main_thread_exited_is_alive_until_stopped_and_reaped(
    start: Callable[[str], Process],
) -> None:
    process = start(MAIN_THREAD_EXITS)
    wait_until(lambda: processes.start_time(process.pid) is None, "the end of the thread")
    assert process.alive
    assert processes.stop([process], grace_s=10) == []
    with pytest.raises(ChildProcessError):
        os.waitpid(process.pid, os.WNOHANG)


def test_running_process_is_reported_alive_even_if_it_is_not_a_child(
    start: Callable[[str], Process],
) -> None:
    own_parent = os.getppid()
    assert Process(own_parent, processes.start_time(own_parent) or "").alive


def test_an_ended_child_is_not_alive(tmp_path: Path) -> None:
    process = processes.start([sys.executable, "-c", ""], tmp_path / "log")
    wait_until(lambda: not process.alive, "the end of an empty program")


@pytest.mark.slow
def test_descendants_are_found_where_the_kernel_lists_no_children(start, monkeypatch):
    process = start(PARENT)
    (child,) = processes.descendants([process])
    monkeypatch.setattr(killing, "_LISTS_CHILDREN", False)
    assert processes.descendants([process]) == [child]
    assert processes.start_time(2**22 + 1) is None


@pytest.mark.slow
@pytest.mark.skipif(sys.platform != "linux", reason="only Linux has /proc")
def test_process_start_time_has_the_format_that_earlier_releases_stored(start):
    process = start(PARENT)
    fields = Path(f"/proc/{process.pid}/stat").read_text().rpartition(")")[2].split()
    assert process.started == fields[19]


@pytest.mark.slow
def test_child_that_exits_unnoticed_causes_no_resource_warning(tmp_path: Path) -> None:
    program = (
        f"import os, pathlib, {processes.__name__} as processes\n"
        "child = processes.start(['true'], pathlib.Path('log'))\n"
        "os.waitid(os.P_PID, child.pid, os.WEXITED | os.WNOWAIT)"
    )
    command = [sys.executable, "-W", "error::ResourceWarning", "-c", program]
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True)
    assert (done.returncode, done.stderr) == (0, "")
