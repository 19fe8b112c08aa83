"""A pytest plugin that fails a module if it leaves a client, a thread or a process behind.

The check runs after the module's fixtures have ended, so a leak is reported as an error at the
teardown of the module's last test. The message shows the test and the stack that started the leaked
thread or process. An open client is found by its thread.

A client that nothing refers to is not a leak, because it closes itself when it is collected.
Threads that libraries or the tests themselves start are not checked.
"""

import gc
import os
import re
import subprocess
import sys
import sysconfig
import threading
import traceback
from collections import Counter
from collections.abc import Callable, Generator, Iterator
from contextlib import suppress
from pathlib import Path
from weakref import WeakKeyDictionary

import psutil
import pytest

from mapreduce import end_processes
from tests.support import forks, running
from tests.support.waiting import DEADLINE_S, wait_until

_PRODUCT_PACKAGES = ("dynamo", "mapreduce")
_THREAD_WRAPPERS = "mapreduce.engine.usercode.turns"
"""The module that is on the stack whenever any code starts a thread during an inline run."""
_LIBRARY_FOLDERS = (sysconfig.get_path("stdlib"), sysconfig.get_path("purelib"), "<frozen")
_HELPER_COMMANDS = re.compile(rf"resource_tracker|{re.escape(forks.__file__)}")
"""Matches helpers that live as long as pytest: multiprocessing's tracker and the fork servers."""


class Origin:
    """The test and the stack that are starting a thread or a process."""

    def __init__(self) -> None:
        self._test = os.environ.get("PYTEST_CURRENT_TEST", "code outside any test")
        # The frames are not kept, because their variables would keep clients alive.
        self._calls = [
            (frame.f_code, line) for frame, line in traceback.walk_stack(sys._getframe(2))
        ]

    def __str__(self) -> str:
        stack = [
            (code.co_filename, line, code.co_name, None)
            for code, line in reversed(self._calls)
            if not code.co_filename.startswith(_LIBRARY_FOLDERS)
        ]
        return f"{self._test}:\n{''.join(traceback.format_list(stack))}"


_thread_origins: WeakKeyDictionary[threading.Thread, Origin] = WeakKeyDictionary()
"""The threads that the product has started during the current module."""
_process_origins: dict[int, Origin] = {}
_reported_pids: set[int] = set()


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption(
        "--leak-timeout",
        type=float,
        default=DEADLINE_S,
        metavar="SECONDS",
        help="how long threads and processes may take to end before they are reported as leaks",
    )


def pytest_configure() -> None:
    """Record the origin of each thread and process from now on."""
    start_thread = threading.Thread.start
    start_process = subprocess.Popen.__init__

    def start_and_record_thread(thread: threading.Thread) -> None:
        if _calling_package() in _PRODUCT_PACKAGES:
            _thread_origins[thread] = Origin()
        start_thread(thread)

    def start_and_record_process(process: subprocess.Popen, *args, **kwargs) -> None:
        start_process(process, *args, **kwargs)
        _process_origins[process.pid] = Origin()

    threading.Thread.start = start_and_record_thread
    subprocess.Popen.__init__ = start_and_record_process


def _calling_package() -> str | None:
    """Return the innermost package on the stack that is not part of the standard library."""
    for frame, _ in traceback.walk_stack(sys._getframe(2)):
        module = frame.f_globals.get("__name__", "")
        package = module.partition(".")[0]
        if package not in sys.stdlib_module_names and module != _THREAD_WRAPPERS:
            return package
    return None


# Leak checks -------------------------------------------------------------------------------------


@pytest.fixture(autouse=True)
def no_process_is_left(pytestconfig: pytest.Config) -> Iterator[None]:
    """Fail a test that leaves a child process behind.

    Processes are compared by their commands, so a test may restart a server of its module.
    """
    before = Counter(child_processes().values())

    def find_leaks() -> list[str]:
        children = child_processes()
        added = Counter(children.values()) - before
        return [_describe(pid, command) for pid, command in children.items() if command in added]

    yield
    end_processes()  # local runs keep their processes for the next run
    _fail_on_leaks(pytestconfig, "This test", find_leaks)


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_runtest_teardown(item: pytest.Item, nextitem: pytest.Item | None) -> Generator[None]:
    try:
        return (yield)
    finally:
        if nextitem is None or nextitem.path != item.path:
            _release_test(item)
            _release_product_caches()
            _check_module(item)
            gc.freeze()  # later collections need not examine what has survived this module


def _check_module(last_test: pytest.Item) -> None:
    folder = last_test.config._tmp_path_factory.getbasetemp()
    processes: dict[int, str] = {}

    def find_leaks() -> list[str]:
        nonlocal processes
        gc.collect()
        processes = child_processes() | _processes_using(folder)
        new_pids = processes.keys() - _reported_pids
        return _leaked_threads() + [_describe(pid, processes[pid]) for pid in new_pids]

    try:
        _fail_on_leaks(last_test.config, last_test.nodeid.partition("::")[0], find_leaks)
    finally:  # later modules are not blamed for the same leaks
        _reported_pids.update(processes)
        _thread_origins.clear()
        _process_origins.clear()


def _fail_on_leaks(config: pytest.Config, owner: str, find_leaks: Callable[[], list[str]]) -> None:
    """Wait until `find_leaks` finds nothing, because threads and processes take time to end."""
    with suppress(AssertionError):
        timeout_s = config.getoption("leak_timeout")
        wait_until(lambda: not find_leaks(), "no leaks", poll_s=0.003, deadline_s=timeout_s)
        return
    if leaks := find_leaks():
        pytest.fail("\n".join([f"{owner} has left behind:\n", *leaks]), pytrace=False)


def _release_test(item: pytest.Item) -> None:
    """Drop pytest's references to the test's fixtures, and to the variables of a failed test."""
    item.funcargs.clear()
    for name in ("last_exc", "last_value", "last_traceback"):
        vars(sys).pop(name, None)
    if logging_plugin := item.config.pluginmanager.get_plugin("logging-plugin"):
        logging_plugin.caplog_handler.reset()
        logging_plugin.report_handler.reset()


def _release_product_caches() -> None:
    """End the processes, connections, leases and threads that the product keeps for later calls."""
    end_processes()
    if connections := sys.modules.get("mapreduce.runners.cluster.connections"):
        while connections._kept:
            _, (kept, timer) = connections._kept.popitem()
            timer.cancel()
            kept.store.close()  # first, so that no deletion of a result waits for a stopped cluster
            kept.close()
    if leases := sys.modules.get("dynamo.files.catalog.leases"):
        leases.abandon(leases._process.held.copy())
    if parallel := sys.modules.get("mapreduce.data.parallel"):
        parallel._threads(os.getpid()).shutdown(wait=False)
        parallel._threads.cache_clear()
    if file_system := sys.modules.get("dynamo.file_system.clients"):
        while file_system._clients:
            _, client = file_system._clients.popitem()
            client.close()


# Threads and processes ---------------------------------------------------------------------------


def _leaked_threads() -> list[str]:
    # The lease heartbeat thread is ignored, because it exits after its current sleep.
    return [
        f"The thread {thread.name!r}, started by {_thread_origins[thread]}"
        for thread in threading.enumerate()
        if thread in _thread_origins and thread.name != "leases"
    ]


def _describe(pid: int, command: str) -> str:
    origin = _process_origins.get(pid, "a fork or another process\n")
    return f"The process {pid} ({command}), started by {origin}"


def child_processes() -> dict[int, str]:
    """Return the command lines of this process's children by their ids, except pytest's helpers."""
    children: dict[int, str] = {}
    # This runs twice for each test, and pathlib would make it several times as slow.
    threads = os.listdir("/proc/self/task") if sys.platform == "linux" else []  # noqa: PTH208
    for thread in threads:
        for pid in map(int, _read_proc(f"self/task/{thread}/children").split()):
            command = _command_line(pid)
            if command and not _HELPER_COMMANDS.search(command):
                children[pid] = command
    return children


def _processes_using(folder: Path) -> dict[int, str]:
    """Return the command lines of the product's processes that name a file in `folder`.

    This finds the servers that outlive the command that started them, as after `dynamo up`.
    """
    pattern = re.compile(rf" -m ({'|'.join(_PRODUCT_PACKAGES)})\b.*{re.escape(str(folder))}/")
    commands = {pid: _command_line(pid) for pid in psutil.pids()}
    return {pid: command for pid, command in commands.items() if pattern.search(command)}


def _command_line(pid: int) -> str:
    """Return a process's command line, or "" if the process has ended.

    The arguments that may differ after the restart of a server are left out.
    """
    command = _read_proc(f"{pid}/cmdline").replace("\0", " ").strip()
    return re.sub(rf" --ready-fd \d+| {running.PATIENTLY}", "", command)


def _read_proc(name: str) -> str:
    """Read a file in /proc. Return "" if its thread or process has ended."""
    try:
        with open(f"/proc/{name}", "rb", buffering=0) as file:  # noqa: PTH123
            return os.fsdecode(file.read())
    except OSError:
        return ""
