"""How many of 64 slots a slow function gets with `per_task`, and what a portion costs.

    python -m benchmarks.cluster_jobs.cores --work-s 2560 --portions 10000 --shuffle-mb 500
        [--only PROGRAM...]

The calls sleep, so any machine can pretend to have 64 cores. The figure is the time of all calls,
divided by that of the action. The aims: 50 slots locally and 45 under `mapreduce cluster`, and at
most 15 ms of CPU time for a portion, in all processes.

Also how many cores the nodes of `mapreduce cluster` can serve in a shuffle: see `busiest_server`.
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
from benchmarks.support.measured import ROOT, family
from mapreduce import Dataset

PRETENCE = """import os
os.cpu_count = lambda: {slots}
os.sched_getaffinity = lambda pid: set(range({slots}))
"""
LAUNCHERS = {"local": (), "cluster": (sys.executable, "-m", "mapreduce", "cluster", "--")}
WITH_ONE_NODE = """from mapreduce.cluster.allocation import layout
layout.MAX_NODES = 1
import mapreduce.__main__
"""


def figures(folder: Path, launcher: Sequence[str], *program: str) -> list[float]:
    """Run a module with its arguments in a `prepared` folder, and return what it prints."""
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
    (folder / "site/sitecustomize.py").write_text(PRETENCE.format(slots=slots))
    return folder


def portion_ms(count: int) -> float:
    """The CPU time for each of so many portions whose function does nothing."""

    def used_s() -> float:
        return sum(map(processor_s, family(os.getpid())))

    before_s = used_s()
    if Dataset.range(count).map(abs, per_task=1).collect(progress=False) != list(range(count)):
        raise SystemExit("the portions have given other items")
    return (used_s() - before_s) / count * 1000


def main(arguments: Sequence[str] = ()) -> None:
    programs = list(slow_functions.PROGRAMS)
    parser = argparse.ArgumentParser(description="A size of 0 leaves its part out.")
    parser.add_argument("--work-s", type=float, default=2560, help="of all calls of a program")
    parser.add_argument("--portions", type=int, default=10_000)
    parser.add_argument("--shuffle-mb", type=int, default=500)
    parser.add_argument("--jobs", type=int, default=busiest_server.JOBS, help="of each shuffle")
    parser.add_argument("--slots", type=int, default=64)
    parser.add_argument("--only", nargs="+", choices=programs, default=programs)
    parser.add_argument("--runners", nargs="+", choices=LAUNCHERS, default=list(LAUNCHERS))
    given = parser.parse_args(arguments)
    if count := given.portions:
        print(f"{count:,} portions: {portion_ms(count):.1f} ms of CPU time each\n")
    if given.shuffle_mb:
        print_cores_served(given.shuffle_mb, given.slots, given.jobs)
    if not given.work_s:
        return
    with tempfile.TemporaryDirectory(prefix="bench-cores-") as name:
        folder = prepared(Path(name), given.slots)
        columns = [slots_used(folder, one, given.work_s, given.only) for one in given.runners]
    print(f"| the items are | {' | '.join(given.runners)} |\n|---|{'---:|' * len(columns)}")
    for program, *slots in zip(given.only, *columns, strict=True):
        cells = " | ".join(f"{one:.0f}" for one in slots)
        print(f"| {slow_functions.PROGRAMS[program].about} | {cells} |")


if __name__ == "__main__":
    main(sys.argv[1:])
