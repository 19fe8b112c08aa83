"""Measures converting a folder with the "files" format, and a rerun after adding one file.

    python -m benchmarks.local_jobs.convert --slow 400 --many 20000 --on-cluster 20000
        --large-mb 2000

With a converter that takes 50 ms per file, a fresh local run should take at most 1.3 times as long
as joblib, and the rerun a tenth of the fresh run. Memory should not grow with the file size.
"""

import argparse
import os
import sys
import tempfile
from collections.abc import Sequence
from pathlib import Path
from unittest import mock

from benchmarks.support.cluster import cluster
from benchmarks.support.measured import ROOT, Measure, measure

FILE_BYTES = 4000
SLOW_MS = 50


def converted(folder: str, count: int, side: str, milliseconds: int, config: str = "") -> Measure:
    source = os.path.relpath(f"{folder}/in", ROOT)  # a cluster uploads relative paths
    arguments = side, source, f"{folder}/out", str(milliseconds), config
    with mock.patch.dict(os.environ, XDG_CACHE_HOME=f"{folder}/cache"):
        result = measure([sys.executable, "-m", "benchmarks.programs.converting", *arguments])
    if int(result.stdout) != count:
        raise SystemExit(f"{side} has written {int(result.stdout):,} of {count:,} files")
    return result


def add_file(folder: str, number: int, size_bytes: int = FILE_BYTES) -> None:
    path = Path(folder, "in", str(number % 20), f"{number}.in")
    path.parent.mkdir(parents=True, exist_ok=True)
    with path.open("wb") as file:
        file.writelines([os.urandom(FILE_BYTES)] * (size_bytes // FILE_BYTES))


def print_row(count: int, side: str, milliseconds: int, config: str = "") -> None:
    with tempfile.TemporaryDirectory(prefix="bench-convert-") as folder:
        for number in range(count):
            add_file(folder, number)
        fresh, rerun = _cell(converted(folder, count, side, milliseconds, config)), ""
        if side != "joblib":
            add_file(folder, count)
            rerun = _cell(converted(folder, count + 1, side, milliseconds, config))
    how = side + ", on a cluster" * bool(config)
    print(f"| {count:,} | {milliseconds} ms | {how} | {fresh} | {rerun} |", flush=True)


def _cell(run: Measure) -> str:
    """Format a run's wall time and CPU time. The CPU time excludes a cluster's servers."""
    return f"{run.seconds:.1f} s (processor {run.cpu_s:.1f} s)"


def print_memory(size_mb: int) -> None:
    with tempfile.TemporaryDirectory(prefix="bench-convert-") as folder:
        add_file(folder, 0, size_mb * 10**6)
        fresh, rerun = (converted(folder, 1, "per_file", 0).peak_bytes >> 20 for _ in range(2))
    print(f"a file of {size_mb:,} MB: the largest process has {fresh} MiB, in a rerun {rerun} MiB")


def main(arguments: Sequence[str] = ()) -> None:
    parser = argparse.ArgumentParser(description="Set a size to 0 to skip that measurement.")
    parser.add_argument("--slow", type=int, default=400, help="files to convert at 50 ms each")
    parser.add_argument("--many", type=int, default=20_000, help="files to copy locally")
    parser.add_argument("--on-cluster", type=int, default=20_000, help="files to copy on a cluster")
    parser.add_argument("--large-mb", type=int, default=2000, help="the size of one large file")
    parser.add_argument("--per-file", action="store_true", help="copy with task_per_file")
    options = parser.parse_args(arguments)
    copying = "per_file" if options.per_file else "combined"
    print("| files | converter | run by | fresh | one new file |\n|---:|---:|---|---:|---:|")
    for side in ("joblib", "per_file") if options.slow else ():
        print_row(options.slow, side, SLOW_MS)
    if options.many:
        print_row(options.many, copying, 0)
    if options.on_cluster:
        with cluster(1, masters=1, workers=1, slots=2) as running:
            print_row(options.on_cluster, copying, 0, str(running.config.path))
    for size_mb in (options.large_mb // 10, options.large_mb) if options.large_mb else ():
        print_memory(size_mb)


if __name__ == "__main__":
    main(sys.argv[1:])
