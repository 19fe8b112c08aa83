"""Measures whether the same work costs more in a store with ten times as many keys.

    python -m benchmarks.store.many_keys [--keys 1000000 10000000] [--join 2000000]
        [--folder FOLDER]

Three nodes with fsync start on prefilled databases (`benchmarks.data.filled`). An application
continuously sends 100 requests a second, half gets and half puts of random stored keys. The phases
run in this order:

    steady     the application's 99th percentile, and a node's CPU time, writes and memory
    repair     the mean time until a node recovers 100 missing keys that no client reads
    merge      like `steady`, after all nodes have flushed their buffers, as they do every 16 MiB
    restart    like `repair`, timed from the node's start after a clean stop
    crash      like `restart`, but after SIGKILL

Finally, a fourth node joins a separate store, whose size is set by --join.
"""

import argparse
import os
import random
import secrets
import statistics
import sys
import tempfile
import time
from collections.abc import Callable, Sequence
from concurrent.futures import Future
from functools import partial
from pathlib import Path
from typing import Any

import psutil

from benchmarks.data import filled
from benchmarks.faults import failures
from benchmarks.programs.neighbours import SPARE
from benchmarks.store import serving
from benchmarks.support.cluster import Running, node_processes, nodes_cpu_s
from dynamo.config import ClusterConfig, load
from dynamo.disk import record
from dynamo.disk.conversion import stored_bytes
from dynamo.net.client import Client, inspect
from dynamo.protocol.messages import FetchCopies, FetchCopiesReply, StoreCopies, StoreCopiesReply
from dynamo.protocol.settings import Settings
from dynamo.values import versions
from mapreduce.cluster.launch.cluster_processes import ClusterProcesses
from mapreduce.cluster.launch.ports import free_ports

MISSED_KEYS = 100
VICTIM, OTHERS = failures.VICTIM, ("n1", "n2")
POLL_S = 0.25
TIMEOUT_S = 60.0
PATIENCE_S = 3600.0
AIM = "aim: with ten times the keys, 99%, CPU time and repair grow at most 1.5 times"

Figures = dict[str, float]
"""Measured values, keyed by the title of their table row."""


def main(arguments: Sequence[str] = ()) -> None:
    options = _parser().parse_args(arguments)
    with tempfile.TemporaryDirectory(prefix="benchmark-") as temporary:
        fill = partial(filled.fill, options.folder or Path(temporary), engine=options.engine)
        if options.keys:
            report({keys: measure(fill(keys), keys, options) for keys in options.keys})
        if options.join:
            join(fill(options.join), options.join)


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--keys", type=int, nargs="*", default=[1_000_000, 10_000_000])
    parser.add_argument("--join", type=int, default=2_000_000, help="keys at the join; 0 skips it")
    parser.add_argument("--only", nargs="+", choices=PHASES, default=list(PHASES))
    parser.add_argument("--seconds", type=float, default=60.0, help="length of `steady`, `merge`")
    parser.add_argument("--rounds", type=int, default=10, help="number of `repair` rounds")
    parser.add_argument("--engine", choices=("leveldb", "rocksdb"))
    parser.add_argument("--folder", type=Path, help="where to keep the databases for later runs")
    return parser


def report(found: dict[int, Figures]) -> None:
    few, many = found[min(found)], found[max(found)]
    print("| keys |", *(f"{keys:,} |" for keys in found), "ratio |")
    print("|---|" + "---:|" * (len(found) + 1))
    for row in few:
        cells = (f"{figures[row]:,.1f} |" for figures in found.values())
        print(f"| {row} |", *cells, f"{many[row] / few[row]:.2f} |")
    print(f"\n{AIM}", flush=True)


def measure(database: Path, keys: int, options: argparse.Namespace) -> Figures:
    figures = {"disk of a node, bytes a key": stored_bytes(database) / keys}
    with filled.cluster(database) as running:
        for name in options.only:
            if name == "merge":  # a restart flushes the engine's write buffer
                running.processes.down(say=lambda line: None)
                running.processes.up(say=lambda line: None)
            _seconds_until(partial(have_compared, running.client))
            phase = _beside_application(
                running, keys, name, partial(PHASES[name], running, options)
            )
            print(f"  {keys:,} keys: {phase}", file=sys.stderr)
            figures |= phase
    return figures


def _beside_application(
    running: Running, keys: int, name: str, work: Callable[[], Figures]
) -> Figures:
    """Run `work` under the application's load, and add the request latency to its figures."""

    def request(number: int) -> "Future[Any]":
        key = filled.key_of(random.randrange(keys))
        if number % 2:
            return running.client.get_async(key)
        return running.client.put_async(key, os.urandom(len(filled.VALUE)))

    figures: Figures = {}
    latencies, _ = serving.at_rate(request, lambda: figures.update(work()))
    figures["99%, ms"] = 1000 * latencies[int(0.99 * len(latencies))]
    return {f"{name}: {row}": figure for row, figure in figures.items()}


# The phases --------------------------------------------------------------------------------------


def steady(running: Running, options: argparse.Namespace) -> Figures:
    before_s, before_bytes = nodes_cpu_s(running.client), _written_bytes(running)
    time.sleep(options.seconds)
    used_s = nodes_cpu_s(running.client) - before_s
    written_bytes = _written_bytes(running) - before_bytes
    nodes = node_processes(running.client)
    return {
        "a node's share of a core, %": 100 * used_s / len(nodes) / options.seconds,
        "a node's writes, kB/s": written_bytes / 1000 / len(nodes) / options.seconds,
        "a node's memory, MiB": max(node["anonymous_bytes"] for node in nodes) / 2**20,
    }


def _written_bytes(running: Running) -> int:
    nodes = (psutil.Process(node.pid) for node in running.processes.running().values())
    return sum(node.io_counters().write_chars for node in nodes)


def repair(running: Running, options: argparse.Namespace) -> Figures:
    """Measure the mean time that anti-entropy needs to restore a node's missing keys.

    Most of that time is spent waiting for the next exchange, so the rounds start at evenly spaced
    offsets within the anti-entropy interval.
    """
    interval_s, began, took_s = Settings.anti_entropy_s, time.monotonic(), []
    for number in range(options.rounds):
        time.sleep((began + interval_s * number / options.rounds - time.monotonic()) % interval_s)
        missed = put_only_on(running.config, *OTHERS)
        took_s.append(_seconds_until(partial(has, running.config, VICTIM, missed)))
    return {"seconds": statistics.mean(took_s)}


def restart(running: Running, options: argparse.Namespace) -> Figures:
    running.processes.down(say=lambda line: None, only=[f"node-{VICTIM}"])
    return _start_and_repair(running)


def crash(running: Running, options: argparse.Namespace) -> Figures:
    failures.kill(running)
    return _start_and_repair(running)


def _start_and_repair(running: Running) -> Figures:
    missed = put_only_on(running.config, *OTHERS)
    start_s = serving.timed(partial(running.processes.up, say=lambda line: None))
    return {"seconds": start_s + _seconds_until(partial(has, running.config, VICTIM, missed))}


PHASES = {"steady": steady, "repair": repair, "merge": steady, "restart": restart, "crash": crash}


def join(database: Path, keys: int) -> None:
    with filled.cluster(database) as running:
        with running.config.path.open("a") as file:
            file.write(f"[node {SPARE}]\naddress = 127.0.0.1:{free_ports(1)[0]}\n")
        ClusterProcesses(load(running.config.path)).up(say=lambda line: None)

        def work() -> Figures:
            seconds = serving.timed(partial(serving.run_program, running.folder, "join", 1.0))
            return {
                "seconds": seconds,
                "the old nodes' processor s": nodes_cpu_s(running.client),
            }

        for row, figure in _beside_application(running, keys, "join", work).items():
            print(f"{keys:,} keys, {row}: {figure:,.1f}")


# Access to individual replicas -------------------------------------------------------------------


def put_only_on(config: ClusterConfig, *names: str) -> list[str]:
    """Store new keys as if their puts had reached only these nodes, and left no hints."""
    keys = [f"missed:{secrets.token_hex(8)}" for _ in range(MISSED_KEYS)]
    siblings = versions.update(versions.EMPTY, None, "", filled.VALUE, time.time())
    copies = tuple((key, record.of_siblings(siblings)) for key in keys)
    addresses = {name: config.node_addresses[name] for name in names}
    replies = inspect.ask_each(addresses, StoreCopies(inspect.REQUEST_ID, copies), TIMEOUT_S)
    if not all(isinstance(reply, StoreCopiesReply) for reply in replies.values()):
        raise SystemExit(f"the copies were not stored: {replies}")
    return keys


def has(config: ClusterConfig, name: str, keys: Sequence[str]) -> bool:
    """Return whether the node `name` stores all `keys`. Unlike a get, this repairs nothing."""
    request = FetchCopies(inspect.REQUEST_ID, tuple(keys))
    reply = inspect.ask_each({name: config.node_addresses[name]}, request, TIMEOUT_S)[name]
    copies = reply.siblings if isinstance(reply, FetchCopiesReply) else ()
    return sum(bool(copy.values) for copy in copies) == len(keys)


def have_compared(client: Client) -> bool:
    """Return whether every node has finished an anti-entropy exchange with all its peers."""
    return all(
        not isinstance(status, str)
        and all(peer["age_s"] is not None for peer in status["anti_entropy"]["peers"].values())
        for status in client.status(TIMEOUT_S).values()
    )


def _seconds_until(condition: Callable[[], bool]) -> float:
    began = time.monotonic()
    while not condition():
        if time.monotonic() - began > PATIENCE_S:
            raise SystemExit(f"the replicas still differ after {PATIENCE_S:.0f} s")
        time.sleep(POLL_S)
    return time.monotonic() - began


if __name__ == "__main__":
    main(sys.argv[1:])
