"""Helpers that start a cluster, send requests to it in closed loops, and read its CPU time."""

import contextlib
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import Future
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from dynamo import keyfiles
from dynamo.config import ClusterConfig
from dynamo.net.client import Client
from mapreduce.cluster.launch.cluster_processes import ClusterProcesses
from mapreduce.cluster.launch.loopback import write_config

STATUS_TIMEOUT_S = 60.0

Latencies = list[float]
"""The duration of each completed operation, in seconds."""


@dataclass
class Running:
    """A running cluster on this machine and one disk, with N=3, W=2, R=2 and fsync on."""

    folder: Path
    config: ClusterConfig
    processes: ClusterProcesses
    client: Client


@contextlib.contextmanager
def cluster(
    nodes: int = 3,
    *,
    masters: int = 0,
    workers: int = 0,
    slots: int | None = None,
    settings: str = "",
    compression: str = "zstd",
) -> Iterator[Running]:
    """Run a new cluster and a client for the duration of the `with` block.

    `settings` contains extra lines for the [cluster] section of cluster.ini.
    """
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        config = write_config(
            folder,
            nodes=nodes,
            masters=masters,
            workers=workers,
            slots=slots,
            settings=f"compression = {compression}\n{settings}",
        )
        servers = ClusterProcesses(config)
        servers.up(say=lambda line: None)
        try:
            key = keyfiles.of_cluster(config.keys)
            with Client(config.node_addresses.values(), timeout_s=30.0, key=key) as client:
                client.put("warm", b"up")
                yield Running(folder, config, servers, client)
        finally:
            servers.down(say=lambda line: None)


def node_processes(client: Client) -> list[dict[str, float]]:
    """Return the resource use that each node reports for its process."""
    return [status["process"] for status in client.status(STATUS_TIMEOUT_S).values()]  # type: ignore[index]


def nodes_cpu_s(client: Client) -> float:
    """Return the total CPU time that the nodes have used so far."""
    return sum(process["processor_s"] for process in node_processes(client))


def closed_loops(
    callers: int, seconds: float, begin: Callable[[int, int], "Future[Any]"]
) -> Latencies:
    """Run concurrent callers for `seconds`, and return the latency of each operation.

    A caller starts its next operation as soon as the previous operation ends. `begin` receives the
    numbers of the caller and of the operation, and starts the operation.
    """
    latencies: Latencies = []
    errors: list[BaseException] = []
    ended = threading.Semaphore(0)
    stop_at = time.perf_counter() + seconds

    def turn(caller: int, number: int) -> None:
        began = time.perf_counter()
        if began >= stop_at or errors:
            ended.release()
            return

        def end(future: "Future[Any]") -> None:
            if error := future.exception():
                errors.append(error)
            latencies.append(time.perf_counter() - began)
            turn(caller, number + 1)

        begin(caller, number).add_done_callback(end)

    for caller in range(callers):
        turn(caller, 0)
    for _ in range(callers):
        ended.acquire()
    if errors:
        raise errors[0]
    return latencies


def median_and_tail(latencies: Latencies) -> tuple[float, float]:
    """Return the median and the 99.9th percentile, in milliseconds."""
    ordered = sorted(latencies)
    middle, tail = (ordered[int(len(ordered) * share)] * 1000 for share in (0.5, 0.999))
    return middle, tail
