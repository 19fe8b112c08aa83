"""What a death costs: a word count in whose middle a worker, a store node or the leading master is
killed (SIGKILL), beside the same job undisturbed.

Three nodes, N=3, three masters, two workers with a slot each. The victim is killed when half of the
map tasks are done, and started again only when the job has ended.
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
LOOK_S = 0.02

Victim = Callable[[Running], Server]
"""Who is to die, looked up at the last moment."""


def main() -> None:
    with cluster(masters=3, workers=2, slots=1) as running:
        source = zipf.text(SIZE_BYTES)
        with source.open("rb") as file:
            files.write(running.client, "/text", file)
        run(running, None)  # warm
        report(rounds(running))


VICTIMS: dict[str, Victim | None] = {
    "undisturbed": None,
    "a worker dies": lambda running: _server(running, "worker", "w2"),
    "a store node dies": lambda running: _server(running, "node", "n2"),
    "the leading master dies": lambda running: _server(running, "master", leader(running)),
}


def rounds(running: Running) -> dict[str, list[float]]:
    """The seconds of each case in each round."""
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
    """The seconds of one word count. Afterwards the victim is started again."""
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
    """Return when half of the map tasks are done."""
    while (status := handle.status()).map.done * 2 < status.map.total and not status.state.ended:
        time.sleep(LOOK_S)


def leader(running: Running) -> str:
    """The name of the master that leads and answers, "" if there is none."""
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
