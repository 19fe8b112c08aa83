"""Compares word count and sort on a three-node cluster with the `local` runner.

The cluster keeps three replicas of the input and the output in its store, while the local runner
uses plain files. Both run tasks in two processes: the cluster has two workers with one slot each.
The runners take turns for three rounds, and their outputs are compared. The cluster's CPU time
covers all processes except the client, and is reported by kind of process.
"""

import resource
import statistics
import sys
import tempfile
import time
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

from benchmarks.cluster_jobs.tasks import cpu_seconds
from benchmarks.data import tables, zipf
from benchmarks.local_jobs.sort import RECORDS
from benchmarks.local_jobs.words import SIZE_BYTES
from benchmarks.programs import our_jobs
from benchmarks.support.cluster import Running, cluster
from benchmarks.support.contest import PROCESSES, Answer, any_order, in_order
from dynamo import files
from mapreduce import end_processes
from mapreduce.runners.cluster.client import Cluster

ROUNDS = 3
AIM = 1.5
KINDS = ("child", "worker", "master", "node")


class Workload(NamedTuple):
    """A job in `our_jobs`, with functions that generate its input and check its output."""

    job: str
    make: Callable[[], Path]
    check: Callable[[Path], Answer]


class Timing(NamedTuple):
    """Wall time, and CPU seconds by kind of process."""

    seconds: float
    processor_s: dict[str, float]

    @property
    def all_s(self) -> float:
        return sum(self.processor_s.values())


WORKLOADS = (
    Workload("words", lambda: zipf.text(SIZE_BYTES), any_order),
    Workload("sort", lambda: tables.records(RECORDS), in_order),
)


def main() -> None:
    with cluster(masters=3, workers=PROCESSES, slots=1) as running:
        held = [(load, *rounds(running, load)) for load in WORKLOADS]
    report(held)


def report(held: list[tuple[Workload, list[Timing], list[Timing]]]) -> None:
    print("| | local, s | cluster, s | ratio | local, CPU s | cluster, CPU s | ratio |")
    print("|---|---:|---:|---:|---:|---:|---:|")
    for load, here, there in held:
        print(_row(load.job, here, there))
    print()
    for load, here, there in held:
        shares = (
            f"{kind} {statistics.median(took.processor_s[kind] for took in there):.1f}"
            for kind in KINDS
        )
        print(f"{load.job}: CPU seconds on the cluster: {', '.join(shares)}")
        times = statistics.median(b.seconds / a.seconds for a, b in zip(here, there))
        print(f"{load.job}: {times:.2f} times the `local` runner (aim: at most {AIM})")


def _row(name: str, here: list[Timing], there: list[Timing]) -> str:
    cells = []
    for measure in (lambda took: took.seconds, lambda took: took.all_s):
        ones, others = list(map(measure, here)), list(map(measure, there))
        times = statistics.median(b / a for a, b in zip(ones, others))
        cells += [f"{statistics.median(ones):.1f}", f"{statistics.median(others):.1f}"]
        cells += [f"{times:.2f}"]
    return f"| {name} | {' | '.join(cells)} |"


def rounds(running: Running, load: Workload) -> tuple[list[Timing], list[Timing]]:
    """Return the timings of each round on the local runner and on the cluster."""
    source = load.make()
    with source.open("rb") as file:
        files.write(running.client, f"/{source.name}", file)
    here, there = [], []
    with Cluster(running.config.path) as ours:
        for _ in range(ROUNDS):
            with tempfile.TemporaryDirectory(prefix="benchmark-") as name:
                folder = Path(name)
                here.append(locally(load, source, folder / "local"))
                there.append(on_the_cluster(running, ours, load, source, folder / "cluster"))
                print(
                    f"  {load.job}: local {here[-1].seconds:.1f} s, "
                    f"cluster {there[-1].seconds:.1f} s",
                    file=sys.stderr,
                )
                if load.check(folder / "local") != load.check(folder / "cluster"):
                    raise SystemExit(f"{load.job}: the cluster's output is not the local one")
    return here, there


def locally(load: Workload, source: Path, output: Path) -> Timing:
    before, began = own_cpu_s(), time.perf_counter()
    our_jobs.run(load.job, output, source, processes=PROCESSES)
    end_processes()  # a child's CPU time is only reported after it exits
    return Timing(time.perf_counter() - began, {"all": own_cpu_s() - before})


def own_cpu_s() -> float:
    """Return the CPU time of this process and its terminated children."""
    of_all = map(resource.getrusage, (resource.RUSAGE_SELF, resource.RUSAGE_CHILDREN))
    return sum(used.ru_utime + used.ru_stime for used in of_all)


def on_the_cluster(
    running: Running, ours: Cluster, load: Workload, source: Path, output: Path
) -> Timing:
    """Time a job on the cluster, and then move its output from the store to `output`."""
    before = cpu_seconds(running.config, running.processes)
    began = time.perf_counter()
    result = ours.run(our_jobs.JOBS[load.job](f"/{source.name}"), output=f"/out/{load.job}")
    seconds = time.perf_counter() - began
    after = cpu_seconds(running.config, running.processes)
    output.mkdir()
    for path in files.paths_under(ours.store, result.output):
        (output / Path(path).name).write_bytes(b"".join(files.read(ours.store, path)))
        files.remove(ours.store, path, purge=True)
    return Timing(seconds, {kind: after[kind] - before[kind] for kind in KINDS})


if __name__ == "__main__":
    main()
