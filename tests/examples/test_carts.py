"""The shopping carts: the real service under uvicorn, and its job, while a node is killed."""

import json
import os
import re
import signal
import socket
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from http.client import HTTPConnection

import pytest
from click.testing import CliRunner

from dynamo.cli.mapreduce import main
from mapreduce import Cluster
from mapreduce.cluster.launch.loopback import write_config
from tests.support.paths import ROOT
from tests.support.running import running
from tests.support.waiting import DEADLINE_S, wait_until

CARTS = ROOT / "examples" / "carts"


@contextmanager
def service(config):
    """Start the cart service, and yield a function that sends it a request.

    The socket listens before the service starts, so requests can be sent at once.
    """

    def call(method, path):
        with closing(HTTPConnection(*address, timeout=DEADLINE_S)) as connection:
            connection.request(method, path)
            return json.load(connection.getresponse())

    with socket.create_server(("127.0.0.1", 0)) as listener:
        address, fd = listener.getsockname(), listener.fileno()
        process = subprocess.Popen(
            [sys.executable, "-m", "uvicorn", "--app-dir", CARTS, "service:app", "--fd", str(fd)],
            env={**os.environ, "DYNAMO_CONFIG": str(config.path)},
            pass_fds=[fd],
        )
    with process:
        try:
            yield call
        finally:
            process.terminate()


@pytest.mark.long
@pytest.mark.faults
def test_cart_service_and_its_job_keep_working_when_a_node_is_killed(tmp_path):
    pytest.importorskip("fastapi")
    config = write_config(tmp_path, workers=1, slots=1, settings="fsync = no\npartitions = 32")
    with running(config) as servers, Cluster(config.path) as cluster, service(config) as call:
        for sibling in (b'["tea"]', b'["milk"]'):
            cluster.store.put("cart:ann", sibling, context={})
        with ThreadPoolExecutor(4) as pool:
            items = ["cake", "jam", "milk", "tea"]
            list(pool.map(lambda item: call("PUT", f"/carts/bo/{item}"), items))
        assert call("GET", "/carts/ann") == ["milk", "tea"]
        assert call("GET", "/carts/bo") == items
        assert call("GET", "/bought-with/tea") == []

        new = f"new_job popular {CARTS}/popular.py --input scan-siblings:cart: -o keys:popular:"
        for command in (new, "run_job popular"):
            done = CliRunner().invoke(main, command, env={"DYNAMO_CONFIG": str(config.path)})
            assert done.exit_code == 0, done.output
        job = cluster.job("popular")
        wait_until(lambda: job.status().map.done, "the first map")
        processes = {server.name: process for server, process in servers.running().items()}
        processes["n1"].signal(signal.SIGKILL)

        def shop():
            assert call("PUT", "/carts/ann/tea") == ["milk", "tea"]
            return job.status().state.ended

        wait_until(shop, "the end of the job")
        job.wait()
        assert call("GET", "/bought-with/tea") == ["milk", "cake", "jam"]


def test_code_in_the_applications_guide_matches_the_cart_service():
    guide = (ROOT / "docs/guides/applications.md").read_text()
    client, merging, *_ = re.findall(r"```python\n(.*?)```", guide, re.DOTALL)
    source = (CARTS / "service.py").read_text()
    assert client in source and merging in source
