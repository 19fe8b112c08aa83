"""Tests for uWSGI, which forks its workers after the application has created a client."""

import os
import shutil
import signal
import socket
import subprocess
import sys
import sysconfig
from contextlib import contextmanager, suppress
from pathlib import Path
from urllib.request import ProxyHandler, build_opener
from uuid import uuid4

import pytest

import dynamo
from tests.dynamo.net.conftest import addresses
from tests.support.waiting import DEADLINE_S, wait_until

WORKERS = 4
APPLICATION = """
import threading, uwsgi
from dynamo import Client

store = Client({addresses!r}, silence_s=120)
{at_import}
threads = b"%d" % threading.active_count()
uwsgi.post_fork_hook = lambda: store.put("{prefix}worker:%d" % uwsgi.worker_id(), b"")

def application(environ, start_response):
    for number in range(20):
        store.put_async("{prefix}put:%d" % number, bytes(1000))
    start_response("200 OK", [("Content-Length", "1")])
    return [threads]
"""


@pytest.fixture
def program():
    """Return Debian's uWSGI, if it can load the libraries of the Python that runs the tests."""
    if not shutil.which("uwsgi_python3"):
        pytest.skip("needs uwsgi_python3")
    path = shutil.which(f"uwsgi_python3{sys.version_info.minor}")
    return path or pytest.skip("does not apply: uWSGI embeds another version of Python")


@contextmanager
def uwsgi(command):
    """Start the server, yield its URL, and stop it with SIGTERM."""
    libraries = f"{Path(dynamo.__file__).parents[1]}:{sysconfig.get_path('platlib')}"
    with socket.create_server(("127.0.0.1", 0)) as listener:
        options = f"--master --need-app --die-on-term --enable-threads --processes {WORKERS}"
        with subprocess.Popen(
            [*command, *options.split(), "--http-socket", f"fd://{listener.fileno()}"],
            env={"PATH": os.defpath, "PYTHONPATH": libraries},
            stdin=subprocess.DEVNULL,
            pass_fds=[listener.fileno()],
            start_new_session=True,
        ) as server:
            try:
                yield f"http://127.0.0.1:{listener.getsockname()[1]}"
                server.terminate()
                assert server.wait(DEADLINE_S) == 0
            finally:
                with suppress(ProcessLookupError):
                    os.killpg(server.pid, signal.SIGKILL)


@pytest.mark.max_cases(slow=1)
@pytest.mark.parametrize(
    "start",
    [
        pytest.param(0, marks=pytest.mark.slow),
        *(pytest.param(start, marks=pytest.mark.long) for start in range(1, 18)),
    ],
)
@pytest.mark.parametrize(
    ("at_import", "options", "threads_at_fork"),
    [("", [], b"1"), ("store.get('k')", ["--py-call-uwsgi-fork-hooks"], b"2")],
    ids=["unused", "used"],
)
def test_all_uwsgi_workers_reach_the_store(
    program, cluster, client, tmp_path, at_import, options, threads_at_fork, start
):
    prefix = f"uwsgi:{uuid4().hex}:"
    source = APPLICATION.format(addresses=addresses(cluster), at_import=at_import, prefix=prefix)
    (tmp_path / "application.py").write_text(source)
    with uwsgi([program, "--wsgi-file", tmp_path / "application.py", *options]) as url:
        wait_until(lambda: len(list(client.list(f"{prefix}worker:"))) == WORKERS, "all workers")
        with build_opener(ProxyHandler({})).open(url, timeout=DEADLINE_S) as response:
            assert response.read() == threads_at_fork
        wait_until(lambda: len(list(client.list(f"{prefix}put:"))) == 20, "the puts")
