"""Compares the CPU time of small S3 requests with Garage.

    python -m benchmarks.files.objects [FILES]

The CPU time covers all servers: our three nodes and a gateway, or three Garage nodes. Both systems
store three replicas with fsync, and they run one after the other. If Garage is not installed, its
columns are empty. A round trip is one call from the gateway to the nodes, with any number of keys.
"""

import os
import sys
import tempfile
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any, NamedTuple

import psutil

from benchmarks.baselines import garage
from benchmarks.support.cluster import Running, cluster
from benchmarks.support.s3_clients import Endpoint, Signed, start_gateway
from dynamo import keyfiles
from dynamo.net.client import Client
from dynamo.s3 import bodies, call, messages, routes, signatures
from mapreduce.cluster.launch.cluster_keys import SETTING

CLIENTS = 16
FILE_BYTES = 4096
PAGES = 50
PAGE = "/small?list-type=2&encoding-type=url"


class Load(NamedTuple):
    """A set of requests to measure. `aim` is the target for our CPU time divided by Garage's."""

    name: str
    aim: float
    clients: int
    requests: Sequence[Signed]


def main(files: int = 2000) -> None:
    with cluster(settings=SETTING) as running:
        endpoint = start_gateway(running)
        ours = _costs_ms(endpoint, files)
        loads = _loads(endpoint, 1, "/small/more")
        trips = [_round_trips(running, load.requests[0]) for load in loads]
    theirs: list[float] = []
    if garage.installed():
        with tempfile.TemporaryDirectory() as folder, garage.running(Path(folder)) as endpoint:
            theirs = [sum(costs) for costs in _costs_ms(endpoint, files)]
    print("| | processor, ms | the gateway's part | round trips | Garage, ms | ÷ Garage | aim |")
    print("|---|---:|---:|---:|---:|---:|---:|")
    for row, (load, costs) in enumerate(zip(loads, ours)):
        compared = f"{theirs[row]:.2f} | {sum(costs) / theirs[row]:.1f}" if theirs else " | "
        own = f"{sum(costs):.2f} | {costs[0]:.2f} | {trips[row]}"
        print(f"| {load.name} | {own} | {compared} | {load.aim:g} |")


def _loads(endpoint: Endpoint, files: int, folder: str) -> list[Load]:
    paths = [f"{folder}/{number:07d}" for number in range(files)]
    puts = [endpoint.signed("PUT", path, os.urandom(FILE_BYTES)) for path in paths]
    heads = [endpoint.signed("HEAD", path) for path in paths]
    return [
        Load(f"PUT of 4 kB, {CLIENTS} clients", 0.7, CLIENTS, puts),
        Load(
            f"GET, {CLIENTS} clients",
            2.5,
            CLIENTS,
            [endpoint.signed("GET", path) for path in paths],
        ),
        Load(f"HEAD, {CLIENTS} clients", 8, CLIENTS, heads * 2),
        Load("a page of 1,000 names, 1 client", 3, 1, [endpoint.signed("GET", PAGE)] * PAGES),
    ]


def _costs_ms(endpoint: Endpoint, files: int) -> list[list[float]]:
    """Return each server's CPU time per request, for each load."""
    endpoint.send([endpoint.signed("PUT", "/small"), endpoint.signed("PUT", "/small/warm", b"up")])
    costs = [_cost_ms(endpoint, load) for load in _loads(endpoint, files, "/small/files")]
    names = endpoint.send([endpoint.signed("GET", PAGE)]).count(b"<Key>")
    assert names == min(files + 1, 1000), names
    return costs


def _cost_ms(endpoint: Endpoint, load: Load) -> list[float]:
    def used_s() -> list[float]:
        return [sum(psutil.Process(pid).cpu_times()[:2]) for pid in endpoint.pids]

    before = used_s()
    with ThreadPoolExecutor(load.clients) as threads:
        shares = (load.requests[client :: load.clients] for client in range(load.clients))
        list(threads.map(endpoint.send, shares))
    return [(now - then) * 1000 / len(load.requests) for then, now in zip(before, used_s())]


class _CountingClient(Client):
    round_trips = 0

    def _begin(self, *arguments: Any, **options: Any) -> Any:
        self.round_trips += 1
        return super()._begin(*arguments, **options)


def _round_trips(running: Running, signed: Signed) -> int:
    """Serve a request with the gateway's code in this process, and count its round trips.

    A warm-up request comes first, because a new client also reads the ring and the folder rules.
    """
    path, _, query = signed.target.encode().partition(b"?")
    key = keyfiles.of_cluster(running.config.keys)
    with _CountingClient(running.config.node_addresses.values(), key=key) as client:
        _serve(client, "PUT", b"/small/warm", b"", b"up")
        client.round_trips = 0
        _serve(client, signed.method, path, query, signed.body or b"")
        return client.round_trips


def _serve(client: Client, method: str, path: bytes, query: bytes, body: bytes) -> None:
    request = messages.parse(method, path, query, [(b"content-length", b"%d" % len(body))])
    unused = signatures.Signer(signatures.Claim("", "", "", "", "", ""), "")
    admitted = call.Call(request, bodies.Body(request.headers, signatures.UNSIGNED, unused), client)
    call.Running(routes.route_of(request).run, admitted).take(bodies.Arrival(body, is_last=True))


if __name__ == "__main__":
    main(*map(int, sys.argv[1:]))
