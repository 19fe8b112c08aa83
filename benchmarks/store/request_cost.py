"""The CPU time of a single get and put, in the nodes and in the client.

Three nodes, N=3, W=2, R=2, fsync on, values of 100 bytes, no encryption. Concurrent requests share
messages and commits, so the cost is measured with one caller and with many. The nodes' time
includes their background work. Figures are medians of rounds, each on a new cluster.
"""

import time
from collections import defaultdict
from itertools import product
from statistics import median

from benchmarks.store import store
from benchmarks.support.cluster import cluster, nodes_cpu_s

CALLERS = (1, 100)
REQUESTS = {"put": store.puts, "get": store.gets}


def main(rounds: int = 3) -> None:
    costs: dict[tuple[str, int], list[tuple[float, float]]] = defaultdict(list)
    for _ in range(rounds):
        with cluster() as running:
            for callers, name in product(CALLERS, REQUESTS):
                nodes_before_s = nodes_cpu_s(running.client)
                client_before_s = time.process_time()
                count = len(REQUESTS[name](running, callers))
                client_s = time.process_time() - client_before_s
                nodes_s = nodes_cpu_s(running.client) - nodes_before_s
                costs[name, callers].append((nodes_s / count, client_s / count))

    print("| request | callers | all three nodes, CPU ms | client, CPU ms |")
    print("|---|---:|---:|---:|")
    for (name, callers), samples in costs.items():
        nodes_ms, client_ms = (1000 * median(seconds) for seconds in zip(*samples))
        print(f"| {name} | {callers} | {nodes_ms:.2f} | {client_ms:.2f} |")


if __name__ == "__main__":
    main()
