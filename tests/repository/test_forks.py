"""Tests that processes from tests/support/forks.py match spawned ones, except for their imports."""

import json
import os
import signal
import subprocess
import sys

import pytest

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(sys.platform != "linux", reason="does not apply: no subreapers"),
]

AS_A_TASK = [sys.executable, "-P", "-c"]
PRINT_STATE = """
import json, os, resource, signal, sys
is_fork = "mapreduce.executor.child" in sys.modules
print(json.dumps([is_fork, {
    "words": [sys.argv, sys.path, __name__],
    "input": [sys.stdin.read(), os.read(int(sys.argv[1]), 9).decode()],
    "streams": [repr(sys.stdout), sys.stdout.line_buffering, sys.stderr.line_buffering],
    "fds": os.listdir("/proc/self/fd"),
    "variables": [dict(os.environ), open("/proc/self/environ").read().rstrip("\\0")],
    "folder": os.getcwd(),
    "family": [os.getppid(), *(0 if n == os.getpid() else n for n in (os.getsid(0), os.getpgrp()))],
    "limits": [os.umask(0), resource.getrlimit(resource.RLIMIT_NOFILE)],
    "signals": [str(signal.getsignal(number)) for number in sorted(signal.valid_signals())],
    "modules": [name for name in ("gevent", "zerorpc", "tests") if name in sys.modules],
}]))
sys.exit("the end")
"""


@pytest.fixture(autouse=True)
def forks_are_used(pytestconfig):
    if pytestconfig.getoption("spawn"):
        pytest.skip("does not apply: --spawn")


def process_state(*before, **options):
    reading, writing = os.pipe()
    os.write(writing, b"passed")
    try:
        ended = subprocess.run(
            [*before, *AS_A_TASK, PRINT_STATE, str(reading)],
            input=b"given",
            capture_output=True,
            pass_fds=[reading],
            **options,
        )
    finally:
        os.close(reading)
        os.close(writing)
    assert (ended.returncode, ended.stderr) == (1, b"the end\n")
    return json.loads(ended.stdout)


@pytest.mark.parametrize("start_new_session", [False, True])
def test_forked_program_has_the_same_process_state_as_a_spawned_program(
    tmp_path, start_new_session
):
    process_state()  # starts the fork server before the settings change
    options = {"cwd": tmp_path, "umask": 0o27, "start_new_session": start_new_session}
    options["env"] = {**os.environ, "COLOUR": "green"}
    before = signal.signal(signal.SIGHUP, signal.SIG_IGN)
    try:
        forked, spawned = process_state(**options), process_state("env", **options)
    finally:
        signal.signal(signal.SIGHUP, before)
    assert (forked[0], spawned[0]) == (True, False)
    assert forked[1] == spawned[1]


def test_program_with_a_different_startup_variable_is_spawned_not_forked():
    assert not process_state(env={**os.environ, "PYTHONHASHSEED": "7"})[0]


@pytest.mark.spawns
def test_spawns_mark_disables_forking():
    assert not process_state()[0]


def test_leak_check_detects_a_forked_process():
    from tests.plugins.leaks import child_processes

    command = [*AS_A_TASK, "import mapreduce.executor; input()"]
    with subprocess.Popen(command, stdin=subprocess.PIPE) as process:
        assert child_processes()[process.pid] == " ".join(command)
        process.kill()
    assert process.returncode == -signal.SIGKILL
