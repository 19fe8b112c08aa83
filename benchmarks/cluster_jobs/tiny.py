"""Measures a tiny job on a warm cluster, from `submit` until the client has the results.

Three nodes (N=3, fsync on), three masters and a worker with two slots run on this machine. The job
counts the words of a ten-line file in the store, with one map task and one reduce task. Its output
is committed to the store and read from there. Jobs run one at a time through
`mapreduce.runners.cluster.client.Cluster`, and each job's cleanup overlaps with the next job.

The measured action is `Dataset.read(path).collect(cluster=...)` on the same file, with the path of
cluster.ini. It runs one task, whose result is included in the master's reply.

The other frameworks count the same ten lines in memory, and store nothing.
"""

import io
import time
from collections import Counter
from itertools import pairwise
from pathlib import Path

from benchmarks.baselines import warm
from benchmarks.baselines.warm import LINES, OTHERS, Tail
from benchmarks.support.cluster import cluster
from dynamo import files
from mapreduce import Dataset, Job, Mapper, Reducer
from mapreduce.runners.cluster.client import Cluster

JOBS = 200
TURNS = 10
AIM_MS = 40
ACTION_AIM = 1.2
STEPS = ("submit", "wait", "results")


class Words(Mapper):
    def map(self, key, value):
        for word in value.split():
            yield word, 1


class Sum(Reducer):
    def reduce(self, key, values):
        yield key, sum(values)


def main() -> None:
    with cluster(masters=3, workers=1, slots=2) as running:
        took, actions_s = [], []
        for _ in range(TURNS):
            took += run(running.config.path, JOBS // TURNS)
            actions_s += actions(running.config.path, JOBS // TURNS)
    action = warm.tail(actions_s)
    ours = warm.tail([sum(steps) for steps in took])
    print("| | median, ms | 99%, ms | ours ÷ this median |")
    print("|---|---:|---:|---:|")
    print(row("ours, on the cluster", ours, ours))
    print(row("ours, an action of a `Dataset`", action, ours))
    for other in OTHERS:
        if other.missing:
            print(warm.not_installed(other, 4))
        else:
            print(row(other.name, warm.tail(warm.reported_seconds(other, "tiny", JOBS)), ours))
    print()
    for number, step in enumerate(STEPS):
        part = warm.tail([steps[number] for steps in took])
        print(f"of ours {step}: median {part.median_ms:.0f} ms, 99% {part.tail_ms:.0f} ms")
    print(f"ours: {ours.median_ms:.0f} ms (aim: {AIM_MS} ms)")
    print(f"an action: {action.median_ms / ours.median_ms:.2f} of that (aim: {ACTION_AIM})")


def row(name: str, found: Tail, ours: Tail) -> str:
    share = ours.median_ms / found.median_ms
    return f"| {name} | {found.median_ms:.0f} | {found.tail_ms:.0f} | {share:.2f} |"


def run(path: Path, jobs: int) -> list[list[float]]:
    """Run tiny jobs after a warm-up, and return the seconds of each step of each job."""
    with Cluster(path) as ours:
        text = "".join(line + "\n" for line in LINES).encode()
        files.write(ours.store, "/tiny.txt", io.BytesIO(text))
        return [time_job(ours) for _ in range(jobs + warm.WARM)][warm.WARM :]


def actions(path: Path, count: int) -> list[float]:
    """Collect the file that `run` has stored `count` times, and return each duration."""
    seconds = []
    for _ in range(count + warm.WARM):
        began = time.perf_counter()
        found = Dataset.read("/tiny.txt").collect(cluster=path)
        seconds.append(time.perf_counter() - began)
        assert found == list(LINES)
    return seconds[warm.WARM :]


def time_job(ours: Cluster) -> list[float]:
    """Run one job, and return the duration of each of the `STEPS` in seconds."""
    job = Job("tiny", mapper=Words, reducer=Sum)
    times = [time.perf_counter()]
    handle = ours.submit(job, "/tiny.txt")
    times.append(time.perf_counter())
    handle.wait(progress=False)
    times.append(time.perf_counter())
    found = dict(handle.results())
    times.append(time.perf_counter())
    assert found == Counter(word for line in LINES for word in line.split())
    return [later - earlier for earlier, later in pairwise(times)]


if __name__ == "__main__":
    main()
