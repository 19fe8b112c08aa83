"""A fork of tests/support/forks.py is like a spawned process, but for the modules that it has."""

import json
import os
import signal
import subprocess
import sys

import pytest

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="does not apply: no subreapers")

AS_A_TASK = [sys.executable, "-P", "-c"]
SAYS_WHAT_IT_IS = """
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


def what_it_is(*before, **options):
    reading, writing = os.pipe()
    os.write(writing, b"passed")
    try:
        ended = subprocess.run(
            [*before, *AS_A_TASK, SAYS_WHAT_IT_IS, str(reading)],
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
def test_a_fork_is_like_a_spawned_process(tmp_path, start_new_session):
    what_it_is()  # the parent starts before the changes
    options = {"cwd": tmp_path, "umask": 0o27, "start_new_session": start_new_session}
    options["env"] = {**os.environ, "COLOUR": "green"}
    before = signal.signal(signal.SIGHUP, signal.SIG_IGN)
    try:
        forked, spawned = what_it_is(**options), what_it_is("env", **options)
    finally:
        signal.signal(signal.SIGHUP, before)
    assert (forked[0], spawned[0]) == (True, False)
    assert forked[1] == spawned[1]


def test_another_variable_that_python_reads_at_its_start_spawns():
    assert not what_it_is(env={**os.environ, "PYTHONHASHSEED": "7"})[0]


@pytest.mark.spawns
def test_a_marked_test_spawns():
    assert not what_it_is()[0]


def test_the_check_for_processes_that_are_left_sees_a_fork():
    from tests.plugins.leaks import child_processes

    command = [*AS_A_TASK, "import mapreduce.executor; input()"]
    with subprocess.Popen(command, stdin=subprocess.PIPE) as process:
        assert child_processes()[process.pid] == " ".join(command)
        process.kill()
    assert process.returncode == -signal.SIGKILL
