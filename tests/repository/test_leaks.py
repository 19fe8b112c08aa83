"""The leak check fails the modules that leak, names the origin of each leak, and spares others."""

import os
import re
import subprocess
import sys

import pytest

from tests.support.paths import ROOT

pytestmark = pytest.mark.slow

HEADER = """
import atexit, subprocess, sys, pytest
from dynamo.net.client import Client
from mapreduce.cluster.launch.loopback import write_config
from mapreduce.cluster.launch.ports import free_ports

kept = []

def connect():
    return Client(f"127.0.0.1:{free_ports(1)[0]}")

def start(*command):
    process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0)
    process.stdin.write(b".")
    process.stdout.read(1)
    return process
"""
LEAKS = {
    "client": """
def test_first(): kept.append(connect())
def test_last(): pass
""",
    "child": """
def test_first(): kept.append(start("cat"))
""",
    "fixture": """
@pytest.fixture(scope="session")
def server(): return start("cat", "-")
def test_first(server): pass
""",
    "server": """
def test_first(tmp_path):
    write_config(tmp_path, nodes=1, masters=0, workers=0)
    command = sys.prefix + "/bin/mapreduce"
    atexit.register(subprocess.run, [command, "down"], cwd=tmp_path)
    subprocess.run([command, "up"], cwd=tmp_path, check=True)
""",
}
DROPPED_CLIENTS = """
@pytest.fixture(scope="module")
def client(): return connect()
def test_cycle(client):
    cycle = [connect()]
    cycle.append(cycle)
def test_failure(client):
    assert not client
"""


def run_pytest(folder, modules, *options):
    for name, source in modules.items():
        (folder / f"test_{name}.py").write_text(HEADER + source)
    return subprocess.run(
        [sys.executable, "-m", "pytest", "-ptests.plugins.leaks", "--basetemp=temporary", *options],
        cwd=folder,
        env=os.environ | {"PYTHONPATH": str(ROOT), "PYTEST_ADDOPTS": "--color=no"},
        capture_output=True,
        text=True,
    ).stdout


def test_a_leak_fails_only_its_module_and_shows_its_origin(tmp_path):
    output = run_pytest(tmp_path, LEAKS | {"tidy": "def test_it(): pass"}, "--leak-timeout=0")
    assert "6 passed, 4 errors" in output
    assert set(re.findall(r"^ERROR test_(\w+)\.py", output, re.MULTILINE)) == set(LEAKS)
    assert "'dynamo-client', started by test_client.py::test_first (call)" in output
    assert "kept.append(connect())" in output
    assert "(cat), started by test_child.py::test_first (call)" in output
    assert "(cat -), started by test_fixture.py::test_first (setup)" in output
    assert "test_first0/cluster.ini" in output


def test_clients_that_nothing_refers_to_are_not_leaks(tmp_path):
    assert "1 failed, 1 passed in" in run_pytest(tmp_path, {"dropped": DROPPED_CLIENTS})
