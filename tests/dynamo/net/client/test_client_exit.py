"""A program that does not close its clients exits normally."""

import pytest

from mapreduce.cluster.launch.ports import free_ports
from tests.dynamo.net.client.programs import run

pytestmark = pytest.mark.slow

BUSY_CLIENTS = """
import sys
import numpy  # makes the exit take longer
from dynamo.net.client import Client
clients = [Client(f"127.0.0.1:{port}") for port in sys.argv[1:]]
waiting = clients[0].get_async("key", timeout_s=3000)
waiting.add_done_callback(lambda done: print(done.exception()))
sys.exit(7)
"""
EARLY_HANDLER = """
import atexit
atexit.register(lambda: print(hub.call(lambda: "still open")))
from dynamo.net.transport.hub import HubThread
hub = HubThread("unclosed")
hub.at_end = print
"""
FORKED_CHILD = """
import os
from dynamo.net.transport.hub import HubThread
hub = HubThread("unclosed")
if os.fork():
    print(os.wait()[1], hub.call(lambda: "still open"))
"""
CLOSED = "this client is closed: make a new one\n"


@pytest.mark.max_cases(slow=1)
@pytest.mark.parametrize("first", ["", "from gevent import monkey; monkey.patch_all()"])
def test_exit_closes_busy_clients_and_keeps_the_exit_code(first):
    assert run(first + BUSY_CLIENTS, *free_ports(6)) == (7, CLOSED, "")


def test_hub_thread_is_closed_after_all_exit_handlers():
    assert run(EARLY_HANDLER) == (0, f"still open\n{CLOSED}", "")


def test_the_exit_of_a_forked_child_leaves_the_hub_of_its_parent_open():
    assert run(FORKED_CHILD) == (0, "0 still open\n", "")
