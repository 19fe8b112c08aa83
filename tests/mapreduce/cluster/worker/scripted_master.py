"""Run a real worker against a master whose replies the test chooses."""

import functools
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import gevent
import zerorpc

from dynamo.errors import DynamoError
from mapreduce.cluster import messages
from mapreduce.cluster.launch.ports import free_ports
from mapreduce.cluster.messages import ReportReply
from mapreduce.cluster.worker.server import TaskServer
from mapreduce.runners.local.folderstore import FolderStore

SOURCE = b"""
from mapreduce import Mapper, Reducer

class MyMapper(Mapper):
    def map(self, key, value):
        self.context.count("lines")
        for word in value.split():
            yield word, 1

class MyReducer(Reducer):
    def reduce(self, key, values):
        yield key, sum(values)
"""
TEXT = "to be or not to be\n"


@contextmanager
def served(service: object, address: str = "") -> Iterator[str]:
    """Serve `service` over zerorpc, and yield its address."""
    server = zerorpc.Server(service, heartbeat=None)
    address = address or f"127.0.0.1:{free_ports(1)[0]}"
    server.bind(f"tcp://{address}")
    answering = gevent.spawn(server.run)
    try:
        yield address
    finally:
        answering.kill()
        server.close()


@contextmanager
def working(folder: Path, *masters: str) -> Iterator[TaskServer]:
    worker = TaskServer(
        "w1", "folder", 2, masters, functools.partial(FolderStore, folder), lambda: None
    )
    running = gevent.spawn(worker.run)
    try:
        yield worker
    finally:
        worker.stop()
        running.join()


class ScriptedMaster:
    """A fake master that answers every report with `orders`, or with an error unless it `leads`."""

    def __init__(self, orders: ReportReply) -> None:
        self.orders = orders
        self.leads = True
        self.heard: list[messages.Report] = []

    def report(self, data: bytes) -> bytes:
        self.heard.append(messages.decode_report(data))
        gevent.sleep(0.01)
        if not self.leads:
            raise DynamoError("another leads")
        return messages.encode(self.orders)
