"""Measures the benefit of backup tasks when one of eight workers is ten times slower.

The job runs on eight equal workers, and then on a cluster with a slow worker, with and without
backup tasks. Each task only sleeps for two seconds, so eight workers can run in parallel on two
cores. The slow worker's tasks take ten times as long, as if its disk were bad. The scheduler is not
told which worker is slow.

In the paper, a sort on 1,746 workers took 44% longer without backup tasks (Dean & Ghemawat,
"MapReduce", OSDI 2004, section 5.4).
"""

import io
import statistics
import sys
import time
from typing import NamedTuple

import psutil

from benchmarks.support.cluster import Running, cluster
from dynamo import files
from mapreduce import Job, Mapper, Reducer
from mapreduce.cluster.launch.cluster_processes import servers
from mapreduce.runners.cluster.client import Cluster

WORKERS, SLOTS = 8, 2
MAPS, REDUCES = 48, 16
RECORDS = 20
"""The number of lines per map task, and of keys per reduce task."""
LINES = "".join(f"line {number}\n" for number in range(RECORDS)).encode()
TASK_S = 2.0
SLOWER = 10.0
SLOW = "w8"
ROUNDS = 2
PAPER_SLOWDOWN = 0.44


class Paced:
    def setup(self):
        """Slow this task down if its process descends from the slow worker."""
        ancestors = [str(one.pid) for one in psutil.Process().parents()]
        is_slow = self.context.params["slow"] in ancestors
        self.record_s = float(self.context.params["record_s"]) * (SLOWER if is_slow else 1.0)
        self.context.count("slow_tasks", int(is_slow))


class Lines(Paced, Mapper):
    def map(self, key, value):
        time.sleep(self.record_s)
        yield from (((reduce, value), 1) for reduce in range(self.context.reducers))


class Counts(Paced, Reducer):
    def reduce(self, key, values):
        time.sleep(self.record_s)
        yield key, sum(values)


def to_its_reduce(key, partitions):
    return key[0]


class Case(NamedTuple):
    slow: bool
    backups: bool


CASES = {
    "eight equals": Case(slow=False, backups=True),
    "one is ten times slower": Case(slow=True, backups=True),
    "the same, `--no-backups`": Case(slow=True, backups=False),
}


class Timing(NamedTuple):
    """A job's duration, and the number of backup tasks that it ran."""

    seconds: float
    copies: int


def main() -> None:
    with cluster(masters=1, workers=WORKERS, slots=SLOTS) as running:
        report(rounds(running))


def rounds(
    running: Running, maps: int = MAPS, reduces: int = REDUCES, task_s: float = TASK_S
) -> dict[str, list[Timing]]:
    """Run each of the `CASES` once per round, and return the timings."""
    took: dict[str, list[Timing]] = {name: [] for name in CASES}
    with Cluster(running.config.path) as ours:
        for number in range(maps):
            files.write(ours.store, f"/lines/{number}", io.BytesIO(LINES))
        run(ours, Case(slow=False, backups=True), reduces, 0.0, "")  # warm up
        for _ in range(ROUNDS):
            for name, case in CASES.items():
                took[name].append(run(ours, case, reduces, task_s, worker_id(running)))
                print(f"  {name}: {took[name][-1].seconds:.1f} s", file=sys.stderr)
    return took


def run(ours: Cluster, case: Case, reduces: int, task_s: float, slow: str) -> Timing:
    """Run and time one job. Exit if its output is wrong or the slow worker was not slow."""
    job = Job(
        "straggler",
        mapper=Lines,
        reducer=Counts,
        partitioner=to_its_reduce,
        reducers=reduces,
        split_bytes=len(LINES),
        params={"slow": slow if case.slow else "", "record_s": task_s / RECORDS},
        backups=case.backups,
    )
    began = time.perf_counter()
    handle = ours.submit(job, "/lines")
    counts = dict(handle.results())
    seconds = time.perf_counter() - began
    if len(counts) != reduces * RECORDS or len(set(counts.values())) != 1:
        raise SystemExit(f"the output is wrong: {counts}")
    if case.slow and not case.backups and not handle.counters.get("slow_tasks"):
        raise SystemExit("no task was slow")
    return Timing(seconds, int(handle.record()["backups"]))


def worker_id(running: Running) -> str:
    """Return the process ID of the slow worker."""
    known = {server.name: server for server in servers(running.config) if server.kind == "worker"}
    process = running.processes.process(known.get(SLOW) or list(known.values())[-1])
    assert process
    return str(process.pid)


def report(took: dict[str, list[Timing]]) -> None:
    equals, copied, alone = took.values()
    print("| | seconds | lost, s | ratio | copies |")
    print("|---|---:|---:|---:|---:|")
    for name, some in took.items():
        seconds = statistics.median(each.seconds for each in some)
        lost = statistics.median(a.seconds - b.seconds for a, b in zip(some, equals))
        copies = ", ".join(str(each.copies) for each in some)
        print(f"| {name} | {seconds:.1f} | {lost:.1f} | {ratio(some, equals):.2f} | {copies} |")
    gain = ratio(alone, copied) - 1
    print(f"\nwithout backups it takes {gain:.0%} longer (the paper: {PAPER_SLOWDOWN:.0%})")


def ratio(some: list[Timing], others: list[Timing]) -> float:
    """Return the median ratio of the times in `some` to those in `others`, round by round."""
    return statistics.median(a.seconds / b.seconds for a, b in zip(some, others))


if __name__ == "__main__":
    main()
