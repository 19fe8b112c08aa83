"""Measures how much a word count slows down when a worker, a node or the leader is killed.

The cluster has three nodes (N=3), three masters and two workers with one slot each. The victim
receives SIGKILL when half of the map tasks are done, and is restarted after the job has ended.
"""

import signal
import statistics
import sys
import time
from collections.abc import Callable

from benchmarks.data import zipf
from benchmarks.programs import our_jobs
from benchmarks.support.cluster import Running, cluster
from dynamo import files
from mapreduce.cluster.connection import Connection
from mapreduce.cluster.launch.cluster_processes import Server, servers
from mapreduce.runners.cluster.client import Cluster
from mapreduce.runners.cluster.handle import JobHandle

SIZE_BYTES = 128 << 20
SPLIT_BYTES = 4 << 20
ROUNDS = 3
POLL_S = 0.02

Victim = Callable[[Running], Server]
"""A function that chooses the server to kill. It is called just before the kill."""


def main() -> None:
    with cluster(masters=3, workers=2, slots=1) as running:
        source = zipf.text(SIZE_BYTES)
        with source.open("rb") as file:
            files.write(running.client, "/text", file)
        run(running, None)  # warm up
        report(rounds(running))


VICTIMS: dict[str, Victim | None] = {
    "undisturbed": None,
    "a worker dies": lambda running: _server(running, "worker", "w2"),
    "a store node dies": lambda running: _server(running, "node", "n2"),
    "the leading master dies": lambda running: _server(running, "master", leader(running)),
}


def rounds(running: Running) -> dict[str, list[float]]:
    """Return the job's duration in each round, for each kind of victim."""
    took: dict[str, list[float]] = {name: [] for name in VICTIMS}
    for _ in range(ROUNDS):
        for name, victim in VICTIMS.items():
            took[name].append(run(running, victim))
            print(f"  {name}: {took[name][-1]:.1f} s", file=sys.stderr)
    return took


def report(took: dict[str, list[float]]) -> None:
    calm_s = statistics.median(took["undisturbed"])
    print("| | seconds | ÷ undisturbed |")
    print("|---|---:|---:|")
    for name, some in took.items():
        seconds = statistics.median(some)
        print(f"| {name} | {seconds:.1f} | {seconds / calm_s:.2f} |")


def run(running: Running, victim: Victim | None) -> float:
    """Time a word count during which the victim is killed, and then restart the victim."""
    with Cluster(running.config.path) as ours:
        job = our_jobs.JOBS["words"]("/text")
        job.split_bytes = SPLIT_BYTES
        began = time.perf_counter()
        handle = ours.submit(job, output="/out")
        if victim:
            _await_half(handle)
            running.processes.running()[victim(running)].signal(signal.SIGKILL)
        handle.results()
        seconds = time.perf_counter() - began
        for path in files.paths_under(ours.store, "/out"):
            files.remove(ours.store, path, purge=True)
    running.processes.up(say=lambda line: None)
    return seconds


def _await_half(handle: JobHandle) -> None:
    """Wait until half of the map tasks are done."""
    while (status := handle.status()).map.done * 2 < status.map.total and not status.state.ended:
        time.sleep(POLL_S)


def leader(running: Running) -> str:
    """Return the name of the leading master, or "" if no leader answers."""
    masters = Connection(running.config.master_addresses.values())
    try:
        answers = masters.leader_infos().values()
        return next((str(answer["master"]) for answer in answers if answer["leads"]), "")
    finally:
        masters.close()


def _server(running: Running, kind: str, name: str) -> Server:
    [found] = [s for s in servers(running.config) if (s.kind, s.name) == (kind, name)]
    return found


if __name__ == "__main__":
    main()
