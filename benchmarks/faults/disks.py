"""Measures requests while one of three disks is slow or hangs, but its node still answers.

The cluster has three nodes (N=3, W=2, R=2, fsync on), and values are 100 bytes. Each of three
clients prefers a different node and has ten callers. A caller puts a key, gets it, and puts it
again on the condition that it is unchanged. The aim is that no request fails, and that from five
seconds after the fault the 99th percentile is at most twice that of a healthy cluster.
"""

import math
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from itertools import count
from typing import NamedTuple

from benchmarks.programs.slow_disk import SlowDiskProcesses, delay_fsync
from benchmarks.support.cluster import Running, cluster
from dynamo import keyfiles
from dynamo.errors import DynamoError
from dynamo.net.client import Client

CALLERS = 10
SETTLING_S = 5.0
MEASURED_S = 4.0
VALUE = b"x" * 100
FAULTS = {"sound": 0.0, "0.2 s for an fsync": 0.2, "1 s for an fsync": 1.0, "hung": math.inf}
"""The seconds by which each fault delays the first node's fsync calls."""


class Request(NamedTuple):
    began_s: float
    """The request's start time, relative to the start of the fault."""
    took_s: float
    has_failed: bool


def main() -> None:
    print("| the disk of n1 | failed | slowest, ms | then: requests/s | p99, ms | ÷ sound |")
    print("|---|---:|---:|---:|---:|---:|")
    sound_s = 0.0
    for name, fsync_s in FAULTS.items():
        with cluster(processes=SlowDiskProcesses) as running:
            requests = measure(running, fsync_s)
        later = sorted(one.took_s for one in requests if one.began_s >= SETTLING_S)
        tail_s = later[int(0.99 * len(later))]
        sound_s = sound_s or tail_s
        print(
            f"| {name} | {sum(one.has_failed for one in requests)} "
            f"| {1000 * max(one.took_s for one in requests):,.0f} | {len(later) / MEASURED_S:,.0f} "
            f"| {1000 * tail_s:.0f} | {tail_s / sound_s:.1f} |",
            flush=True,
        )


def measure(running: Running, fsync_s: float) -> list[Request]:
    """Run the callers, inject the fault after half a second, and return all their requests."""
    config = running.config
    addresses, key = config.node_addresses.values(), keyfiles.of_cluster(config.keys)
    with ExitStack() as stack:
        clients = [
            stack.enter_context(Client(addresses, prefer=node.name, key=key))
            for node in config.nodes
        ] * CALLERS
        pool = stack.enter_context(ThreadPoolExecutor(len(clients)))
        fault_at = time.perf_counter() + 0.5
        callers = [pool.submit(call, *caller, fault_at) for caller in enumerate(clients)]
        time.sleep(max(fault_at - time.perf_counter(), 0.0))
        delay_fsync(config.nodes[0].data, fsync_s)
        stack.callback(delay_fsync, config.nodes[0].data, 0.0)
        return [request for caller in callers for request in caller.result()]


def call(caller: int, client: Client, fault_at: float) -> list[Request]:
    requests: list[Request] = []
    context = None
    for turn in count():
        began_s, key = time.perf_counter() - fault_at, f"{caller}/{turn // 3}"
        if began_s >= SETTLING_S + MEASURED_S:
            break
        has_failed = False
        try:
            if turn % 3 == 1:
                context = client.get(key).context
            else:
                client.put(key, VALUE, if_context=context if turn % 3 else None)
        except DynamoError:
            has_failed = True
        requests.append(Request(began_s, time.perf_counter() - fault_at - began_s, has_failed))
    return requests


if __name__ == "__main__":
    main()
