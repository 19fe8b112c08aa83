"""Counts the bytes that jobs send between the hosts of a cluster, for each byte of their input.

    sudo python -m benchmarks.cluster_jobs.network [--hosts 8] [--mb 400] [--mbit 100] [--json]

Each host is a network namespace with a node, and a worker with one slot. The counts include all
headers, and change little on a busy machine. With --mbit each link is limited in both directions,
and the times are compared with those that `benchmarks.sizing` predicts. The input is stored
uncompressed, unless --json chooses JSON lines and `compression = zstd`.
"""

import argparse
import contextlib
import hashlib
import json
import random
import string
import sys
import tempfile
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from pathlib import Path
from typing import NamedTuple
from unittest import mock

from benchmarks import sizing
from dynamo import files
from dynamo.config import load
from dynamo.files import routes, writing
from dynamo.store import Store
from mapreduce import Cluster, Dataset
from tests.integration.namespaces import Network, ProcessesOnHosts, why_no_namespaces

JOBS = {
    "read": sizing.Work(own_ms=0, pieces_mb=0, output_mb=0),
    "convert": sizing.JOBS["light map"],
    "sort": sizing.JOBS["sort"],
}
READ_FACTOR = 4
"""The job `read` has this many times the input, so that each host has several splits."""
READ_EXTENT_BYTES = 2 << 20
"""The job `read` has splits of one stretch, like a terabyte, but with smaller extents."""
SETTLE_S = 2.0
"""The time for the last replicas to arrive."""
_LINE_BYTES = 100
_SYMBOLS = ((string.digits + string.ascii_letters) * 5).encode()[:256]


class Traffic(NamedTuple):
    """What one job has sent."""

    input_mb: int
    sent_mb: list[float]
    """What each host has sent."""
    seconds: float

    @property
    def per_byte(self) -> float:
        return sum(self.sent_mb) / self.input_mb


def main(arguments: Sequence[str] = ()) -> None:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--hosts", type=int, default=8)
    parser.add_argument("--mb", type=int, default=400, help="the size of the input")
    parser.add_argument("--mbit", type=int, default=0, help="the speed of each host's link")
    parser.add_argument("--json", action="store_true", help="convert and sort JSON lines")
    options = parser.parse_args(arguments)
    if reason := why_no_namespaces():
        print(f"skipped: {reason}")
        return
    print("| | bytes for each byte | model | busiest host ÷ mean | s | model, s |")
    print("|---|---:|---:|---:|---:|---:|")
    for name, traffic in measure(options.hosts, options.mb, options.mbit, options.json).items():
        work = JOBS[name]._replace(data=sizing.DATA["json"]) if options.json else JOBS[name]
        machines = sizing.Machines(options.hosts, 1, 1000, options.mbit / 1000, 1)
        rate_mb_s = sizing.rates_mb_s(work, machines)["network"]
        cells = (
            f"{traffic.per_byte:.2f}",
            f"{sizing.sent_mb(work):.2f}",
            f"{max(traffic.sent_mb) * options.hosts / sum(traffic.sent_mb):.2f}",
            f"{traffic.seconds:.1f}",
            f"{traffic.input_mb / rate_mb_s:.1f}" if rate_mb_s else "",
        )
        print(f"| {name} | {' | '.join(cells)} |")


def measure(
    host_count: int, size_mb: int, mbit_per_s: int = 0, is_json: bool = False
) -> dict[str, Traffic]:
    """Run the jobs on a new cluster, and check their results."""
    hosts = [f"n{number}" for number in range(1, host_count + 1)]
    blocks = _json_blocks if is_json else _blocks
    with _cluster_on(hosts, "zstd" if is_json else "lz4") as (network, cluster):

        def counted(input_mb: int, action: Callable[[], object]) -> Traffic:
            time.sleep(SETTLE_S)
            before = list(map(network.sent_bytes, hosts))
            with _limited(network, hosts, mbit_per_s):
                began = time.monotonic()
                action()
                seconds = time.monotonic() - began
            time.sleep(SETTLE_S)
            sent_mb = [(network.sent_bytes(h) - first) / 1e6 for h, first in zip(hosts, before)]
            return Traffic(input_mb, sent_mb, seconds)

        def count_lines() -> None:
            split_bytes = routes.STRETCH_EXTENTS * READ_EXTENT_BYTES
            lines = Dataset.read("/large", format="text")
            count = lines.count(split_bytes=split_bytes, cluster=cluster, backups=False)
            assert count * _LINE_BYTES == READ_FACTOR * size_mb * 10**6

        def written(name: str, lines: Dataset[str]) -> Traffic:
            path = f"/{name}"
            traffic = counted(
                size_mb, lambda: lines.write(path, format="text", cluster=cluster, backups=False)
            )
            assert _checksum(_parts(cluster.store, path)) == _checksum(blocks(size_mb))
            return traffic

        # Each worker starts its task process, which the times should not include.
        Dataset.range(host_count, per_task=1).map(lambda _: time.sleep(2)).count(cluster=cluster)
        reading = {}
        if not is_json:
            with mock.patch.object(writing, "EXTENT_BYTES", READ_EXTENT_BYTES):
                _upload(cluster.store, "/large", _blocks(READ_FACTOR * size_mb))
            reading["read"] = counted(READ_FACTOR * size_mb, count_lines)
        _upload(cluster.store, "/input", blocks(size_mb))
        lines = Dataset.read("/input", format="text")
        return {
            **reading,
            "convert": written("convert", lines.map(str.strip)),
            "sort": written("sort", lines.sort(reducers=host_count)),
        }


@contextlib.contextmanager
def _cluster_on(hosts: Sequence[str], compression: str) -> Iterator[tuple[Network, Cluster]]:
    with (
        tempfile.TemporaryDirectory() as folder,
        Network([*hosts, "client"]) as network,
        network.entered("client"),
    ):
        lines = ["[cluster]", "trusted_network = yes", f"compression = {compression}"]
        lines += ["[master m1]", f"address = {network.address(hosts[0])}:7500"]
        for host in hosts:
            lines += [f"[node {host}]", f"address = {network.address(host)}:7400"]
            lines += [f"[worker w{host[1:]}]", f"node = {host}", "slots = 1"]
        path = Path(folder, "cluster.ini")
        path.write_text("\n".join(lines))
        servers = ProcessesOnHosts(load(path), network)
        servers.up(say=lambda line: None)
        try:
            with Cluster(path) as cluster:
                yield network, cluster
        finally:
            servers.down(say=lambda line: None)


@contextlib.contextmanager
def _limited(network: Network, hosts: Sequence[str], mbit_per_s: int) -> Iterator[None]:
    for host in hosts:
        network.limit(host, mbit_per_s)
    yield
    for host in hosts:
        network.limit(host, 0)


def _blocks(size_mb: int) -> Iterator[bytes]:
    """Yield lines of random letters and digits, one MB at a time."""
    generator = random.Random(size_mb)
    for _ in range(size_mb):
        block = bytearray(generator.randbytes(10**6).translate(_SYMBOLS))
        block[_LINE_BYTES - 1 :: _LINE_BYTES] = b"\n" * (10**6 // _LINE_BYTES)
        yield bytes(block)


def _json_blocks(size_mb: int) -> Iterator[bytes]:
    """Yield a web shop's requests, which zstd shrinks as much as the model assumes."""
    bits = random.Random(size_mb).getrandbits
    number = 0
    for _ in range(size_mb):
        block = bytearray()
        while len(block) < 10**6:
            number += 1
            request = {
                "request_id": f"{bits(64):016x}",
                "session": f"{bits(128):032x}",
                "time_ms": 1_714_521_600_000 + 7 * number,
                "user": bits(17),
                "address": f"10.{bits(4)}.{bits(8)}.{bits(8)}",
                "path": f"/products/{bits(6)}/reviews/{bits(12)}",
                "status": 200 if bits(4) else 404,
                "bytes": bits(15),
                "took_ms": bits(12) / 10,
                "browser": f"Firefox/{bits(5)}.0",
            }
            block += f"{json.dumps(request)}\n".encode()
        yield bytes(block)


def _upload(store: Store, path: str, blocks: Iterable[bytes]) -> None:
    with files.Writer(store) as writer:
        for block in blocks:
            writer.write(block)
    writer.publish(path)


def _parts(store: Store, folder: str) -> Iterator[bytes]:
    paths = (path for path in files.paths_under(store, folder) if "/part-" in path)
    return (b"".join(files.read(store, path)) for path in paths)


def _checksum(blocks: Iterable[bytes]) -> int:
    """Return a checksum of lines that ignores their order."""
    lines = (line for block in blocks for line in block.splitlines())
    return sum(int.from_bytes(hashlib.blake2b(line, digest_size=8).digest()) for line in lines)


if __name__ == "__main__":
    main(sys.argv[1:])
