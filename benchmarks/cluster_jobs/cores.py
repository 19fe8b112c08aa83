"""Estimates how many cores the nodes of `mapreduce cluster` can serve in a shuffle.

    python -m benchmarks.cluster_jobs.cores [--shuffle-mb 500] [--jobs 3] [--slots 64]

All processes are told that the machine has `--slots` cores, so the jobs are planned as they would
be on a large machine. The module `busiest_server` runs the jobs, and explains the estimate.
"""

import argparse
import os
import subprocess
import sys
import tempfile
from collections.abc import Sequence
from pathlib import Path

from benchmarks.programs import busiest_server
from benchmarks.support.measured import ROOT

FAKE_CPU_COUNT = """import os
os.cpu_count = lambda: {slots}
os.sched_getaffinity = lambda pid: set(range({slots}))
"""
WITH_ONE_NODE = """from mapreduce.cluster.allocation import layout
layout.MAX_NODES = 1
import mapreduce.__main__
"""
LAUNCHERS = (
    (sys.executable, "-c", WITH_ONE_NODE, "cluster"),
    (sys.executable, "-m", "mapreduce", "cluster", "--"),
)


def measure(folder: Path, launcher: Sequence[str], jobs: int) -> list[float]:
    """Run `busiest_server` in `folder`, and return the numbers that it prints."""
    env = {**os.environ, "PYTHONPATH": f"{folder / 'site'}{os.pathsep}{ROOT}"}
    command = *launcher, sys.executable, "-m", busiest_server.__name__, str(jobs)
    return list(map(float, subprocess.check_output(command, cwd=folder, env=env).split()))


def main(arguments: Sequence[str] = ()) -> None:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--shuffle-mb", type=int, default=500)
    parser.add_argument("--jobs", type=int, default=busiest_server.JOBS, help="jobs per shuffle")
    parser.add_argument("--slots", type=int, default=64)
    options = parser.parse_args(arguments)
    rows = options.shuffle_mb * busiest_server.ROWS_PER_MB
    titles = f"sort of {options.shuffle_mb} MB", f"join of {rows:,} rows"
    print("| nodes | job | cores | bytes of the busiest node ÷ mean |\n|---:|---|---:|---:|")
    with tempfile.TemporaryDirectory(prefix="bench-cores-") as name:
        folder = Path(name)
        (folder / "site").mkdir()
        (folder / "site/sitecustomize.py").write_text(FAKE_CPU_COUNT.format(slots=options.slots))
        busiest_server.write_inputs(folder, options.shuffle_mb)
        for launcher in LAUNCHERS:
            nodes, *medians = measure(folder, launcher, options.jobs)
            for title, cores, share in zip(titles, medians[::2], medians[1::2], strict=True):
                print(f"| {nodes:.0f} | {title} | {cores:.0f} | {share:.2f} |", flush=True)


if __name__ == "__main__":
    main(sys.argv[1:])
