"""Tests of the lifetime of idle processes that hold kept results."""

import contextlib
import os
import signal
import subprocess
import sys
import tempfile
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import psutil
import pytest

from mapreduce import Dataset, end_processes, per_process
from mapreduce.executor.warm import spares
from tests.mapreduce.executor.warm.notebook import Notebook
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow

PROGRAM = """
import multiprocessing, os, psutil, signal, sys, threading
from mapreduce import Dataset, per_process

made_in = per_process(lambda: os.getpid(), keep=True)

def process():
    return Dataset.range(1).map(lambda _: made_in()).collect()[0]

first = process()
assert not multiprocessing.active_children()
if not (fork := os.fork()):
    sys.exit(process() == first)
assert os.waitpid(fork, 0)[1] == 0
assert process() == first
print(first, psutil.Process(first).ppid(), flush=True)
if sys.argv[1] == "killed":
    os.kill(os.getpid(), signal.SIGKILL)
"""
BUSY_PROGRAM = """
import os, re
from mapreduce import Dataset

def match(_):
    os.mkdir(f"task-{os.getpid()}")
    re.match("(a+)+b", "a" * 40)

Dataset.range(1).map(match).collect()
"""
LOAD = "load = per_process(lambda: os.urandom(9), keep=True)"


def has_ended(process: int) -> bool:
    try:
        return bool(psutil.Process(process).status() == psutil.STATUS_ZOMBIE)
    except psutil.NoSuchProcess:
        return True


@pytest.mark.long
@pytest.mark.parametrize(("end", "code"), [("exits", 0), ("killed", -signal.SIGKILL)])
def test_kept_processes_end_with_the_program_and_are_not_shared_with_its_forks(
    tmp_path: Path, end: str, code: int
) -> None:
    done = subprocess.run(
        [sys.executable, "-W", "error", "-c", PROGRAM, end],
        env={**os.environ, "TMPDIR": str(tmp_path)},
        capture_output=True,
        text=True,
        check=False,
    )
    assert (done.returncode, done.stderr) == (code, "")
    process, template = map(int, done.stdout.split())
    wait_until(lambda: has_ended(process) and has_ended(template), what="the end of both")
    assert not list(tmp_path.iterdir())


def test_a_task_in_a_slow_regular_expression_ends_with_its_program(tmp_path: Path) -> None:
    env = {**os.environ, "TMPDIR": str(tmp_path)}
    with subprocess.Popen([sys.executable, "-c", BUSY_PROGRAM], cwd=tmp_path, env=env) as program:
        try:
            [folder] = wait_until(lambda: list(tmp_path.glob("task-*")), what="the task")
            task = psutil.Process(int(folder.name.removeprefix("task-")))
            before_s = task.cpu_times().user
            wait_until(lambda: task.cpu_times().user > before_s + 0.05, what="its match")
        finally:
            program.kill()
    try:
        wait_until(lambda: has_ended(task.pid), what="the end of the process")
    finally:
        with contextlib.suppress(psutil.NoSuchProcess):
            task.kill()


def test_kept_processes_exit_on_end_processes_or_idle_timeout(notebook: Notebook) -> None:
    notebook.cell(LOAD)
    first, template = notebook.run("load() and os.getppid()")
    end_processes()
    assert not psutil.pid_exists(first)
    assert not psutil.pid_exists(template)
    notebook.patch.setattr(spares, "IDLE_S", 0.01)
    second, _ = notebook.run("load()")
    wait_until(lambda: has_ended(second), what="the end of the idle process")
    assert notebook.run("load()")[0] != second


def test_kept_process_ends_when_its_template_process_is_killed(notebook: Notebook) -> None:
    notebook.cell(LOAD)
    first, template = notebook.run("load() and os.getppid()")
    os.kill(template, signal.SIGKILL)
    # Wait until all threads of the template process have exited.
    os.waitid(os.P_PID, template, os.WEXITED | os.WNOWAIT)
    assert notebook.run("load()")[0] != first
    wait_until(lambda: has_ended(first), what="the end of the process")


@pytest.mark.max_cases(slow=2)
@pytest.mark.parametrize(
    ("setting", "value", "is_kept"),
    [("MEMORY_SHARE", 0.5, True), ("MEMORY_SHARE", 0, False), ("_GPU_FILES", "/dev/zero", False)],
)
def test_kept_process_is_evicted_only_to_free_memory_or_a_gpu(notebook, setting, value, is_kept):
    notebook.patch.setattr(spares, setting, value)
    notebook.cell("load = per_process(lambda: (os.urandom(9), open('/dev/zero')), keep=True)")
    first = notebook.run("load()[0]")
    notebook.run("0")
    assert (notebook.run("load()[0]") == first) is is_kept


def test_no_temporary_file_or_thread_remains_between_actions(
    notebook: Notebook, monkeypatch: pytest.MonkeyPatch
) -> None:
    temporary = notebook.home.with_name("temporary")
    monkeypatch.setattr(tempfile, "tempdir", str(temporary))
    notebook.cell(LOAD)
    threads, processes = threading.active_count(), set()
    for _ in range(2):
        temporary.mkdir()
        processes.add(notebook.run("load()")[0])
        wait_until(lambda: threading.active_count() <= threads, what="the end of the threads")
        temporary.rmdir()
    assert len(processes) == 1


@pytest.mark.parametrize("text", ["sys.path = sys.path[:]", "LOG = open('log', 'w')"])
def test_process_is_kept_after_an_import_rebinds_sys_path_or_opens_a_file(notebook: Notebook, text):
    """Importing nltk and onnxruntime has side effects like these."""
    notebook.install("library", f"import sys; {text}")
    notebook.cell(LOAD)
    assert notebook.run("__import__('library') and load()") == notebook.run("load()")


def test_an_interrupted_action_keeps_no_process(tmp_path: Path) -> None:
    begun = tmp_path / "begun"

    def interrupt(status: object) -> None:
        if begun.exists():
            raise KeyboardInterrupt

    made_in = per_process(lambda: os.getpid(), keep=True)
    processes = Dataset.range(1).map(lambda _: made_in())
    first = processes.collect()
    assert processes.collect() == first
    with pytest.raises(KeyboardInterrupt):
        processes.map(lambda _: begun.touch() or signal.pause()).collect(progress=interrupt)
    assert processes.collect() != first


@pytest.mark.long
def test_threads_run_actions_at_the_same_time() -> None:
    def sums(factor: int) -> list[int]:
        numbers = Dataset.range(4, per_task=1).map(lambda n: n * factor)
        return [sum(numbers.collect(processes=2)) for _ in range(3)]

    with ThreadPoolExecutor(2) as threads:
        assert list(threads.map(sums, [1, 10])) == [[6] * 3, [60] * 3]


def test_kept_process_is_not_reused_by_a_job_with_a_different_environment(
    notebook: Notebook,
) -> None:
    notebook.cell(LOAD)
    ask = "load() and os.environ.get('TOKEN')"
    first = notebook.run(ask, env={"TOKEN": "a long secret"})
    assert notebook.run(ask, env={"TOKEN": "a long secret"}) == first
    assert notebook.run(ask)[1] is None
