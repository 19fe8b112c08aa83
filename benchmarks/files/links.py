"""Compares file transfers over slow links with plain TCP: `python -m benchmarks links`.

The three nodes use encryption. Each runs in its own network namespace, so the benchmark needs root.
"""

import io
import os
import socket
import tempfile
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

from dynamo import files, keyfiles
from dynamo.config import ClusterConfig, load
from dynamo.net.client import Client
from mapreduce.cluster.launch import cluster_keys
from tests.integration.namespaces import Network, ProcessesOnHosts, why_no_namespaces

NODES = ["n1", "n2", "n3"]
LINKS = [(10, 0.002, 16), (100, 0.05, 200)]
"""Each link's speed in Mbit/s, its round-trip time in seconds, and the file size in MB."""
CATCH_UP = (20, 0.05, 48)
"""The link and file size for the node that catches up, in the format of `LINKS`."""


def main() -> None:
    if reason := why_no_namespaces():
        print(f"left out: {reason}")
        return
    with Network([*NODES, "laptop"]) as network, network.entered("laptop"):
        with _nodes(network) as config, _client(config) as store:
            print("| link | file | upload ÷ TCP's time | download ÷ TCP's time |")
            print("|---|---:|---:|---:|")
            for mbit_per_s, round_trip_s, size_mb in LINKS:
                with network.slow("laptop", mbit_per_s, round_trip_s):
                    up, down = _ratios(network, config, os.urandom(size_mb * 10**6))
                link = f"{mbit_per_s} Mbit/s, {round_trip_s * 1000:.0f} ms"
                print(f"| {link} | {size_mb} MB | {up:.2f} | {down:.2f} |", flush=True)
            sent = _catch_up(network, store)
        print(f"\nbytes sent to a node behind {CATCH_UP[0]} Mbit/s for each it missed: {sent:.2f}")


@contextmanager
def _nodes(network: Network) -> Iterator[ClusterConfig]:
    with tempfile.TemporaryDirectory() as folder:
        path = Path(folder, "cluster.ini")
        sections = [f"[node {name}]\naddress = {network.address(name)}:7401" for name in NODES]
        path.write_text("\n".join(["[cluster]", cluster_keys.SETTING, *sections]))
        config = load(path)
        cluster_keys.create(Path(folder, cluster_keys.FOLDER), config.name)
        processes = ProcessesOnHosts(config, network)
        try:
            processes.up(lambda line: None)
            yield config
        finally:
            processes.down(lambda line: None)


def _client(config: ClusterConfig) -> Client:
    return Client(config.node_addresses.values(), key=keyfiles.of_cluster(config.keys))


def _ratios(network: Network, config: ClusterConfig, data: bytes) -> tuple[float, float]:
    """Return the times of an upload and a download, relative to plain TCP.

    Each transfer uses a new client, as a command would.
    """
    plain_s = _seconds(lambda: _send_plainly(network, data))
    with _client(config) as store:
        up_s = _seconds(lambda: files.write(store, "/file", io.BytesIO(data)))
    with _client(config) as store:
        down_s = _seconds(lambda: sum(map(len, files.read(store, "/file"))))
    return up_s / plain_s, down_s / plain_s


def _send_plainly(network: Network, data: bytes) -> None:
    address = network.address("n1"), 7000
    with network.entered("n1"):
        listener = socket.create_server(address)

    def receive() -> None:
        with listener, listener.accept()[0] as connection:
            while connection.recv(1 << 20):
                pass

    with ThreadPoolExecutor(1) as thread:
        received = thread.submit(receive)
        with socket.create_connection(address) as connection:
            connection.sendall(data)
        received.result()


def _catch_up(network: Network, store: Client) -> float:
    mbit_per_s, round_trip_s, size_mb = CATCH_UP
    network.unplug("n3")
    files.write(store, "/missed", io.BytesIO(os.urandom(size_mb * 10**6)))
    before = network.sent_to("n3")
    with network.slow("n3", mbit_per_s, round_trip_s):
        network.heal()
        sent, sent_before = 0, 0
        for _ in range(60):  # wait until all data has arrived and the link is idle
            time.sleep(3.0)
            sent_before, sent = sent, network.sent_to("n3") - before
            if sent >= size_mb * 10**6 and sent - sent_before < 200_000:
                return sent / (size_mb * 10**6)
    raise SystemExit(f"n3 has not caught up, after {sent:,} bytes")


def _seconds(action: Callable[[], object]) -> float:
    began_at = time.perf_counter()
    action()
    return time.perf_counter() - began_at
