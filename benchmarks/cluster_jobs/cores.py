"""Measures how many of 64 slots a slow function uses with `per_task`, and a portion's cost.

    python -m benchmarks.cluster_jobs.cores --work-s 2560 --portions 10000 --shuffle-mb 500
        [--only PROGRAM...]

The function only sleeps, so any machine can simulate 64 cores. The number of slots used is the
total time of all calls divided by the action's time. The aims are 50 slots locally, 45 slots under
`mapreduce cluster`, and at most 15 ms of CPU time per portion across all processes.

The benchmark also estimates how many cores the nodes of `mapreduce cluster` can serve in a shuffle.
See `busiest_server`.
"""

import argparse
import os
import subprocess
import sys
import tempfile
from collections.abc import Sequence
from pathlib import Path

from benchmarks.cluster_jobs.tasks import processor_s
from benchmarks.programs import busiest_server, slow_functions
from benchmarks.support.measured import ROOT, process_tree
from mapreduce import Dataset

FAKE_CPU_COUNT = """import os
os.cpu_count = lambda: {slots}
os.sched_getaffinity = lambda pid: set(range({slots}))
"""
LAUNCHERS = {"local": (), "cluster": (sys.executable, "-m", "mapreduce", "cluster", "--")}
WITH_ONE_NODE = """from mapreduce.cluster.allocation import layout
layout.MAX_NODES = 1
import mapreduce.__main__
"""


def figures(folder: Path, launcher: Sequence[str], *program: str) -> list[float]:
    """Run a module in a folder that `prepared` has set up, and return the numbers it prints."""
    env = {**os.environ, "PYTHONPATH": f"{folder / 'site'}{os.pathsep}{ROOT}"}
    command = *launcher, sys.executable, "-m", *program
    return list(map(float, subprocess.check_output(command, cwd=folder, env=env).split()))


def slots_used(folder: Path, runner: str, work_s: float, names: Sequence[str]) -> list[float]:
    program = slow_functions.__name__, str(work_s), *names
    return [work_s / seconds for seconds in figures(folder, LAUNCHERS[runner], *program)]


def print_cores_served(size_mb: int, slots: int, jobs: int) -> None:
    rows = size_mb * busiest_server.ROWS_PER_MB
    print("| nodes | job | cores | bytes of the busiest node ÷ mean |\n|---:|---|---:|---:|")
    titles = f"sort of {size_mb} MB", f"join of {rows:,} rows"
    with tempfile.TemporaryDirectory(prefix="bench-cores-") as name:
        busiest_server.write_inputs(folder := prepared(Path(name), slots), size_mb)
        for launcher in ((sys.executable, "-c", WITH_ONE_NODE, "cluster"), LAUNCHERS["cluster"]):
            nodes, *medians = figures(folder, launcher, busiest_server.__name__, str(jobs))
            for title, cores, share in zip(titles, medians[::2], medians[1::2], strict=True):
                print(f"| {nodes:.0f} | {title} | {cores:.0f} | {share:.2f} |", flush=True)
    print()


def prepared(folder: Path, slots: int) -> Path:
    slow_functions.write_inputs(folder)
    (folder / "site").mkdir()
    (folder / "site/sitecustomize.py").write_text(FAKE_CPU_COUNT.format(slots=slots))
    return folder


def portion_ms(count: int) -> float:
    """Run `count` portions of a trivial function, and return the CPU time per portion."""

    def used_s() -> float:
        return sum(map(processor_s, process_tree(os.getpid())))

    before_s = used_s()
    if Dataset.range(count).map(abs, per_task=1).collect(progress=False) != list(range(count)):
        raise SystemExit("the portions have given other items")
    return (used_s() - before_s) / count * 1000


def main(arguments: Sequence[str] = ()) -> None:
    programs = list(slow_functions.PROGRAMS)
    parser = argparse.ArgumentParser(description="Set a size to 0 to skip that measurement.")
    parser.add_argument("--work-s", type=float, default=2560, help="total sleep time per program")
    parser.add_argument("--portions", type=int, default=10_000)
    parser.add_argument("--shuffle-mb", type=int, default=500)
    parser.add_argument("--jobs", type=int, default=busiest_server.JOBS, help="jobs per shuffle")
    parser.add_argument("--slots", type=int, default=64)
    parser.add_argument("--only", nargs="+", choices=programs, default=programs)
    parser.add_argument("--runners", nargs="+", choices=LAUNCHERS, default=list(LAUNCHERS))
    options = parser.parse_args(arguments)
    if count := options.portions:
        print(f"{count:,} portions: {portion_ms(count):.1f} ms of CPU time each\n")
    if options.shuffle_mb:
        print_cores_served(options.shuffle_mb, options.slots, options.jobs)
    if not options.work_s:
        return
    with tempfile.TemporaryDirectory(prefix="bench-cores-") as name:
        folder = prepared(Path(name), options.slots)
        columns = [slots_used(folder, one, options.work_s, options.only) for one in options.runners]
    print(f"| the items are | {' | '.join(options.runners)} |\n|---|{'---:|' * len(columns)}")
    for program, *slots in zip(options.only, *columns, strict=True):
        cells = " | ".join(f"{one:.0f}" for one in slots)
        print(f"| {slow_functions.PROGRAMS[program].about} | {cells} |")


if __name__ == "__main__":
    main(sys.argv[1:])
