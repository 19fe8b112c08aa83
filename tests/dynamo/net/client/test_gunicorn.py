"""Tests that each gunicorn worker type starts and stops without hanging or losing writes."""

import os
import signal
import socket
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager, suppress
from functools import partial
from http.client import HTTPConnection
from pathlib import Path

import pytest

from tests.dynamo.net.conftest import addresses
from tests.support.waiting import DEADLINE_S

pytest.importorskip("gunicorn")

WORKERS = {
    "sync": "-k sync web_application:wsgi",
    "gthread": "-k gthread --threads 8 web_application:wsgi",
    "gevent": "-k gevent web_application:wsgi",
    "gevent-patched-first": "-k gevent web_application:wsgi",
    "tornado": "-k tornado web_application:wsgi",
    "asgi": "-k asgi --asgi-lifespan off web_application:asgi",
}
REQUESTS = 8


@contextmanager
def gunicorn(cluster, kind, preload, log):
    """Start gunicorn, yield its port, and stop it with SIGTERM."""
    environment = os.environ | {
        "ADDRESSES": " ".join(addresses(cluster)),
        "PATCH": "yes" if kind == "gevent-patched-first" else "",
    }
    with socket.create_server(("127.0.0.1", 0)) as listener, log.open("w") as errors:
        options = f"-b fd://{listener.fileno()} -t 0 --graceful-timeout 3600 --no-control-socket"
        command = [sys.executable, "-m", "gunicorn", *f"{options} {WORKERS[kind]}".split()]
        with subprocess.Popen(
            command + ["--preload"] * preload,
            cwd=Path(__file__).parent,
            env=environment,
            stderr=errors,
            pass_fds=[listener.fileno()],
            start_new_session=True,
        ) as server:
            try:
                yield listener.getsockname()[1]
                server.terminate()
                assert server.wait(DEADLINE_S) == 0
            finally:
                with suppress(ProcessLookupError):
                    os.killpg(server.pid, signal.SIGKILL)


def fetch(port, path):
    with closing(HTTPConnection("127.0.0.1", port, timeout=DEADLINE_S)) as connection:
        connection.request("GET", path, headers={"Connection": "close"})
        return connection.getresponse().read()


@pytest.mark.long
@pytest.mark.parametrize(
    ("kind", "starts"),
    [
        pytest.param("gevent", 1, marks=pytest.mark.slow),
        *(pytest.param(kind, 100, marks=pytest.mark.long) for kind in WORKERS),
    ],
)
@pytest.mark.timeout(3600)
def test_gunicorn_shutdown_loses_no_async_puts(cluster, client, tmp_path, kind, starts):
    log = tmp_path / "log"
    for start in range(starts):
        folder, preload = f"/{kind}/{start}-of-{starts}/", start % 2 == 0
        paths = [f"{folder}{number}" for number in range(REQUESTS)]
        with ThreadPoolExecutor(REQUESTS) as threads, gunicorn(cluster, kind, preload, log) as port:
            assert set(threads.map(partial(fetch, port), paths)) == {b"hello"}
        said = log.read_text()
        assert len(list(client.list(f"web:{folder}"))) == 20 * REQUESTS, said
        assert not any(word in said for word in ("Traceback", "ERROR", "put_async")), said
