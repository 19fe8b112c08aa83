"""Measures latency while a node is down or catching up, and the time it needs to catch up.

The first cluster has four nodes (N=3, W=2, R=2, fsync on), so that a fallback node can keep hints.
100 callers alternately put and get 100-byte values. Under this load one node receives SIGKILL, is
restarted a few seconds later, and receives its hints. Then the callers stop, and the node is killed
again and misses 100,000 keys of a batch put. The benchmark measures the time from its restart until
all hints are delivered.

The second cluster has three nodes, so there is no fallback node. One node misses 100,000 keys, and
recovers them by comparing hash trees alone, without hints or read repair.
"""

import signal
import threading
import time
from concurrent.futures import Future
from functools import partial
from itertools import dropwhile
from typing import Any

from benchmarks.support.cluster import Latencies, Running, closed_loops, cluster, median_and_tail
from dynamo.errors import DynamoError
from dynamo.net.client import inspect
from mapreduce.cluster.launch.cluster_processes import servers

CALLERS = 100
SECONDS = 5.0
VALUE = b"x" * 100
VICTIM = "n3"
MISSED_KEYS = 134_000
"""The number of keys written while the victim is down. It is a replica for three in four."""
COMPARED_KEYS = 100_000
SAMPLED_EVERY = 299
PATIENCE_S = 120.0
COMPARING_PATIENCE_S = 900.0


def main() -> None:
    with cluster(nodes=4) as running:
        print(f"{CALLERS} callers, half puts and half gets; latency in ms (median, 99.9%)")
        _row("all nodes up", load(running, "before"))
        down = threading.Timer(0.5, kill, [running])
        down.start()
        _row("killed after 0.5 s, down", load(running, "down"))
        back = threading.Timer(0.5, _start, [running])
        back.start()
        _row("back after 0.5 s, catching up", load(running, "back"))
        back.join()
        print(f"copies still kept for it then: {_hint_count(running):,}")
        _await_agreement(running)
        _measure_catching_up(running)
    with cluster(nodes=3) as running:
        _measure_anti_entropy(running)


def load(running: Running, phase: str) -> Latencies:
    """Run the callers for `SECONDS`, and return the latency of each operation."""
    client = running.client

    def begin(caller: int, turn: int) -> "Future[Any]":
        key = f"{phase}/{caller}/{turn // 2}"
        return client.get_async(key) if turn % 2 else client.put_async(key, VALUE)

    return closed_loops(CALLERS, SECONDS, begin)


def _measure_catching_up(running: Running) -> None:
    items = {f"missed/{number:06d}": VALUE for number in range(MISSED_KEYS)}
    kill(running)
    began = time.perf_counter()
    running.client.multi_put(items)
    put_s = time.perf_counter() - began
    missed = _hint_count(running)
    began = time.perf_counter()
    _start(running)
    started_s = time.perf_counter() - began
    _await_agreement(running)
    agreed_s = time.perf_counter() - began
    print(
        f"{MISSED_KEYS:,} keys put in {put_s:.1f} s while it was down, {missed:,} of them its own;"
    )
    print(
        f"it has all of them {agreed_s:.1f} s after its start, {started_s:.1f} s until it answered "
        f"among them: {missed / agreed_s:,.0f} a second"
    )


def miss_keys(running: Running, count: int) -> list[str]:
    """Kill the victim node, put `count` keys that it misses, and return the keys."""
    keys = [f"missed/{number:06d}" for number in range(count)]
    kill(running)
    for start in range(0, count, 10_000):
        running.client.multi_put(dict.fromkeys(keys[start : start + 10_000], VALUE))
    return keys


def catch_up(running: Running, keys: list[str]) -> float:
    """Restart the victim node, and return the seconds until it stores the missed keys."""
    began = time.perf_counter()
    _start(running)
    lacking = keys[::SAMPLED_EVERY]
    while lacking := list(dropwhile(partial(_victim_has, running), lacking)):
        if time.perf_counter() - began > COMPARING_PATIENCE_S:
            raise SystemExit(f"{VICTIM} differs {COMPARING_PATIENCE_S:.0f} s after its start")
        time.sleep(0.1)
    return time.perf_counter() - began


def _measure_anti_entropy(running: Running) -> None:
    keys = miss_keys(running, COMPARED_KEYS)
    kept = _hint_count(running)
    agreed_s = catch_up(running, keys)
    rate = COMPARED_KEYS / agreed_s
    print(
        f"{COMPARED_KEYS:,} keys missed, {kept} hints kept: by comparing hash trees alone it has "
        f"all of them {agreed_s:.1f} s after its start, {rate:,.0f} a second"
    )


def _victim_has(running: Running, key: str) -> bool:
    """Return whether the victim node stores its own replica of the key."""
    address = {VICTIM: running.config.node_addresses[VICTIM]}
    copy = inspect.copies(key, address)[VICTIM]
    return not isinstance(copy, DynamoError) and copy.values == (VALUE,)


def kill(running: Running) -> None:
    process = running.processes.process(_victim(running))
    assert process is not None, "the node to kill does not run"
    process.signal(signal.SIGKILL)
    while process.alive:
        time.sleep(0.01)


def _start(running: Running) -> None:
    running.processes.up(say=lambda line: None)


def _victim(running: Running) -> Any:
    return next(server for server in servers(running.config) if server.name == VICTIM)


def _hint_count(running: Running) -> int:
    """Return the number of hints that other nodes keep for the victim node."""
    kept = 0
    for status in running.client.status().values():
        if isinstance(status, str):
            continue
        kept += status["hints"].get(VICTIM, {}).get("copies", 0)
    return kept


def _await_agreement(running: Running) -> None:
    deadline = time.monotonic() + PATIENCE_S
    while _hint_count(running):
        if time.monotonic() > deadline:
            raise SystemExit(f"{_hint_count(running):,} copies still wait after {PATIENCE_S:.0f} s")
        time.sleep(0.05)


def _row(phase: str, latencies: Latencies) -> None:
    median, tail = median_and_tail(latencies)
    rate = len(latencies) / SECONDS
    print(f"{phase:30} {rate:8,.0f}/s {median:7.1f} {tail:8.1f}", flush=True)


if __name__ == "__main__":
    main()
