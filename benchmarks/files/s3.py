"""Measures the S3 gateway's transfer speed, memory use and listing time.

    python -m benchmarks.files.s3 [MB [LARGE_MB [FILES [WAITING]]]]

The cluster has three nodes (N=3, W=2, fsync on) and uses encryption. The client sends presigned
HTTP requests to keep its own overhead low. The baseline is the code of `dynamo put` and `get`,
called in this process.
"""

import os
import re
import statistics
import sys
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import ExitStack, closing
from functools import partial
from http.client import HTTPConnection
from itertools import chain, cycle
from pathlib import Path

import boto3
import psutil
from botocore.config import Config

from benchmarks.support.cluster import Running, cluster
from benchmarks.support.s3_clients import REGION, start_gateway
from dynamo import files
from dynamo.files.catalog.calls import in_batches
from dynamo.system.open_files import allow_many_files
from mapreduce.cluster.launch.cluster_keys import SETTING

MB = 10**6
ROUNDS = 3


class Gateway:
    """An S3 gateway that is added to a running cluster, and stops with the cluster."""

    def __init__(self, running: Running) -> None:
        self.endpoint = endpoint = start_gateway(running)
        self._address, self._pid = endpoint.address, endpoint.pids[0]
        self._signer = boto3.Session(endpoint.access_key, endpoint.secret, None, REGION).client(
            "s3", endpoint_url=f"http://{self._address}", config=Config(signature_version="s3v4")
        )

    def call(self, name: str, body: Iterable[bytes] | None = None, size: int = 0, **at: str) -> int:
        """Send the S3 operation `name`, and return the size of the response body."""
        target = self._signer.generate_presigned_url(name, at).partition(self._address)[2]
        method = "PUT" if name in ("put_object", "create_bucket") else "GET"
        with closing(HTTPConnection(self._address)) as connection:
            connection.request(method, target, body, {"Content-Length": str(size)})
            reply = connection.getresponse()
            assert reply.status == 200, reply.read()
            return sum(map(len, iter(partial(reply.read, MB), b"")))

    @property
    def peak_mb(self) -> float:
        status = Path(f"/proc/{self._pid}/status").read_text()
        return int(re.findall(r"VmHWM:\s*(\d+)", status)[0]) * 1024 / MB


def main(
    size_mb: int = 200, large_mb: int = 5000, many: int = 100_000, waiting: int = 1000
) -> None:
    with cluster(settings=SETTING) as running:
        gateway = Gateway(running)
        gateway.call("create_bucket", Bucket="large")
        print("| | |\n|---|---:|")
        for name, value in chain(
            _transfers(running, gateway, size_mb),
            _memory(gateway, size_mb, large_mb),
            _waiting(gateway, waiting),
        ):
            print(f"| {name} | {value:.2f} |", flush=True)
        for count, page_s in _pages(running, gateway, many).items():
            print(f"| a page of 1,000 keys among {count:,}, ms | {page_s * 1000:.0f} |")


def _transfers(running: Running, gateway: Gateway, size_mb: int) -> Iterator[tuple[str, float]]:
    source, store = running.folder / "source", running.client
    source.write_bytes(os.urandom(size_mb * MB))

    def put() -> None:
        with source.open("rb") as file:
            files.write(store, "/large/own", file)

    def upload() -> None:
        with source.open("rb") as file:
            blocks = iter(partial(file.read, MB), b"")
            gateway.call("put_object", blocks, size_mb * MB, Bucket="large", Key="a")

    download = partial(gateway.call, "get_object", Bucket="large", Key="a")
    for name, own, ours in (
        ("upload", put, upload),
        ("download", lambda: sum(map(len, files.read(store, "/large/own"))), download),
    ):
        own_s, our_s = _medians_in_turns([own, ours], ROUNDS)
        yield f"{name} of {size_mb:,} MB, MB/s", size_mb / our_s
        yield "its time ÷ the time without the gateway", our_s / own_s


def _memory(gateway: Gateway, size_mb: int, large_mb: int) -> Iterator[tuple[str, float]]:
    yield f"the gateway's peak memory after files of {size_mb:,} MB, MB", gateway.peak_mb
    blocks = (os.urandom(MB) for _ in range(large_mb))
    gateway.call("put_object", blocks, large_mb * MB, Bucket="large", Key="b")
    assert gateway.call("get_object", Bucket="large", Key="b") == large_mb * MB
    yield f"the same after one of {large_mb:,} MB, up and down", gateway.peak_mb


def _waiting(gateway: Gateway, count: int) -> Iterator[tuple[str, float]]:
    """Measure the gateway while `count` clients stall, half in downloads and half in uploads.

    The gateway closes stalled transfers after a minute, so on a slow machine they are never all
    open at once.
    """
    endpoint, process = gateway.endpoint, psutil.Process(gateway.endpoint.pids[0])
    head, download = endpoint.signed("HEAD", "/large/a"), endpoint.signed("GET", "/large/a")
    upload = endpoint.signed("PUT", "/large/unfinished", os.urandom(MB // 4))
    upload.headers["Content-Length"] = str(100 * MB)
    allow_many_files()
    with ExitStack() as stack:
        connections = [HTTPConnection(endpoint.address) for _ in range(count)]
        for connection, request in zip(connections, cycle([download, upload])):
            stack.enter_context(closing(connection)).request(*request)
        for connection in connections[::2]:
            assert stack.enter_context(connection.getresponse()).status == 200
        actions = [partial(endpoint.send, [request]) for request in (head, download)]
        head_s, download_s = _medians_in_turns(actions, ROUNDS)
        yield f"the same with {count:,} waiting transfers", gateway.peak_mb
        yield "its open files then", process.num_fds()
        yield "its threads then", process.num_threads()
        yield "a HEAD then, ms", head_s * 1000
        yield "a download then, MB/s", len(endpoint.send([download])) / MB / download_s


def _pages(running: Running, gateway: Gateway, many: int) -> dict[int, float]:
    counts, file = (1000, many), files.of_small_file(b"text")
    for count in counts:
        for batch in in_batches(f"/of-{count}/{number:07d}" for number in range(count)):
            files.publish_new(running.client, dict.fromkeys(batch, file))
    pages = [partial(gateway.call, "list_objects_v2", Bucket=f"of-{count}") for count in counts]
    return dict(zip(counts, _medians_in_turns(pages, 3 * ROUNDS)))


def _medians_in_turns(actions: Iterable[Callable[[], object]], rounds: int) -> list[float]:
    seconds = [[_seconds(action) for action in actions] for _ in range(rounds)]
    return [statistics.median(of_action) for of_action in zip(*seconds)]


def _seconds(action: Callable[[], object]) -> float:
    began = time.perf_counter()
    action()
    return time.perf_counter() - began


if __name__ == "__main__":
    main(*map(int, sys.argv[1:]))
