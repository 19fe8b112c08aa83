"""Measures the cost of empty tasks on a warm cluster, and compares it with other frameworks.

Three nodes, a master and a worker with two slots run on this machine. Each task maps one number of
`range:10000` and emits nothing. PySpark runs fewer tasks, because each of its tasks is slow.
"""

import tempfile
from pathlib import Path
from typing import NamedTuple

import psutil

from benchmarks.baselines import warm
from benchmarks.baselines.warm import OTHERS
from benchmarks.support.measured import process_tree
from dynamo.config import ClusterConfig
from mapreduce import Job, Mapper, Reducer
from mapreduce.cluster.launch.cluster_processes import ClusterProcesses, servers
from mapreduce.cluster.launch.loopback import write_config

TASKS = 10_000
FEW = 500
SLOTS = 2


class Nothing(Mapper):
    def map(self, key: int, value: int) -> None:
        pass


class Timing(NamedTuple):
    """Wall time, and CPU seconds by kind of process."""

    seconds: float
    processor_s: dict[str, float]


def main() -> None:
    with tempfile.TemporaryDirectory() as name:
        config = write_config(Path(name), nodes=3, workers=1, slots=SLOTS)
        processes = ClusterProcesses(config)
        processes.up(say=lambda line: None)
        try:
            run(config, processes, 100)  # warm up
            took = run(config, processes, TASKS)
        finally:
            processes.down(say=lambda line: None)
    compare(took.seconds, TASKS)
    report(took, TASKS)


def compare(seconds: float, tasks: int) -> None:
    """Measure the other frameworks, and print their task rates next to ours."""
    ours = tasks / seconds
    print("| | tasks | tasks a second | our time ÷ theirs |")
    print("|---|---:|---:|---:|")
    print(f"| ours, on the cluster | {tasks:,} | {ours:,.0f} | 1.00 |")
    for other in OTHERS:
        number = FEW if other.name == "PySpark" else tasks
        if other.missing:
            print(warm.not_installed(other, 4))
        else:
            rate = number / min(warm.reported_seconds(other, "tasks", number))
            print(f"| {other.name} | {number:,} | {rate:,.0f} | {rate / ours:.2f} |")
    print()


def run(config: ClusterConfig, processes: ClusterProcesses, tasks: int) -> Timing:
    """Run a job with `tasks` empty tasks. The returned wall time covers only its map stage."""
    before = cpu_seconds(config, processes)
    job = Job("empty", mapper=Nothing, reducer=Reducer)
    result = job.run(f"range:{tasks}", runner="cluster", cluster=config.path)
    after = cpu_seconds(config, processes)
    [step] = result.summary["steps"]
    return Timing(
        step["map"]["seconds"], {kind: after[kind] - before.get(kind, 0.0) for kind in after}
    )


def report(took: Timing, tasks: int) -> None:
    print(f"{tasks:,} empty tasks in {took.seconds:.1f} s: {tasks / took.seconds:,.0f} a second")
    print("CPU time for each task, in microseconds:")
    for kind, seconds in took.processor_s.items():
        print(f"  {kind:8} {seconds / tasks * 1e6:7.0f}")
    print(f"  {'all':8} {sum(took.processor_s.values()) / tasks * 1e6:7.0f}")


def cpu_seconds(config: ClusterConfig, processes: ClusterProcesses) -> dict[str, float]:
    """Return the cluster's CPU time so far by kind of process. Task processes are "child"."""
    used = {"node": 0.0, "master": 0.0, "worker": 0.0, "child": 0.0}
    for server in servers(config):
        if process := processes.process(server):
            used[server.kind] += processor_s(process.pid)
            if server.kind == "worker":
                used["child"] += sum(processor_s(pid) for pid in process_tree(process.pid))
                used["child"] -= processor_s(process.pid)
    return used


def processor_s(pid: int) -> float:
    """Return the CPU time of a process and its terminated children, or 0 if it has ended."""
    try:
        used = psutil.Process(pid).cpu_times()
    except psutil.Error:
        return 0.0
    return used.user + used.system + used.children_user + used.children_system
