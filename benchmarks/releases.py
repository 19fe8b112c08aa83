"""Compares cluster jobs and store requests between this release and another release.

    python -m benchmarks.releases PYTHON [--scale 0.1] [--rounds 2] [--only ROW...]

PYTHON is the interpreter of an environment with the other release. The releases take turns, each
time on a new cluster: three nodes with encryption and fsync, three masters, and a worker with two
slots. The sort's CPU time covers the servers, the tasks and the client, until the sort's pieces are
deleted. The sorted outputs are compared. The row `deletion` comes from
`benchmarks.cluster_jobs.pieces`.
"""

import argparse
import io
import json
import shutil
import statistics
import subprocess
import sys
import tempfile
import time
import zlib
from collections.abc import Sequence
from pathlib import Path
from timeit import timeit

from benchmarks.baselines import warm
from benchmarks.cluster_jobs import pieces, tasks, tiny
from benchmarks.data import tables
from benchmarks.programs import our_jobs
from benchmarks.store import store
from benchmarks.support import cache
from benchmarks.support.cluster import Running, cluster
from dynamo import files
from mapreduce.runners.cluster.client import Cluster

RECORDS = 2_000_000
ACTIONS = 30
TASKS = 5_000
KEYS = 50_000
CALLERS = 500
DELETION_S = 60.0

Figures = dict[str, float]

ROWS = {
    "sort": "a sort, CPU seconds",
    "action": "a tiny `collect()`, median ms",
    "tasks": "empty tasks a second",
    "deletion": f"{pieces.TITLE}, %",
    "upload": "an upload, seconds",
    "load": "`multi_put`, seconds",
    "callers": f"puts a second from {CALLERS} callers",
}
RATES = ("tasks", "callers")
"""The rows whose figures are rates. Their ratios are inverted, so that above 1 means slower."""
AIM = "aim: nothing takes more than 1.05 times as long as in the last release"


def main(arguments: Sequence[str] = ()) -> None:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("python", help="a Python interpreter with the other release installed")
    parser.add_argument("--scale", type=float, default=1.0, help="size factor; 1 sorts 200 MB")
    parser.add_argument("--rounds", type=int, default=2)
    parser.add_argument("--only", nargs="+", choices=ROWS, default=list(ROWS))
    options = parser.parse_args(arguments)
    other = shutil.which(options.python) or parser.error(f"{options.python} is not a program")
    source = tables.records(int(RECORDS * options.scale), folder=cache.FOLDER)
    ours: list[Figures] = []
    theirs: list[Figures] = []
    turns = [(Path(sys.executable), ours), (Path(other).absolute(), theirs)]
    for _ in range(options.rounds):
        for python, found in turns:
            found.append(take_turn(python, source, options.scale, options.only))
            print(f"  {python}: {found[-1]}", file=sys.stderr)
        turns.reverse()  # so that a drift in the machine's speed favors neither release
    report(ours, theirs)


def report(ours: Sequence[Figures], theirs: Sequence[Figures]) -> None:
    if len({figures.get("checksum") for figures in (*ours, *theirs)}) > 1:
        raise SystemExit("the outputs of the sorts differ")
    print("| | this release | the other | time ratio |")
    print("|---|---:|---:|---:|")
    for name, title in ROWS.items():
        if name in ours[0]:
            new, old = (statistics.median(turn[name] for turn in side) for side in (ours, theirs))
            ratio = old / new if name in RATES else new / old
            print(f"| {title} | {new:,.1f} | {old:,.1f} | {ratio:.2f} |")
    print(f"\n{AIM}")


def take_turn(python: Path, source: Path, scale: float, names: Sequence[str]) -> Figures:
    """Run `measure` in the interpreter `python`, and return its figures.

    The interpreter runs a copy of the benchmarks, because inside this checkout it would import this
    release.
    """
    call = f"releases.measure({str(source.absolute())!r}, {scale}, {names})"
    program = f"import json; from benchmarks import releases; print(json.dumps({call}))"
    with tempfile.TemporaryDirectory(prefix="benchmark-") as folder:
        hidden = shutil.ignore_patterns(".*", "__pycache__")
        shutil.copytree(Path(__file__).parent, Path(folder, "benchmarks"), ignore=hidden)
        return dict(json.loads(subprocess.check_output([python, "-c", program], cwd=folder)))


def measure(source: str, scale: float, names: Sequence[str]) -> Figures:
    """Measure the table rows `names` for the release that this process has imported."""
    found: Figures = {}
    with cluster(masters=3, workers=1, slots=tasks.SLOTS, settings="keys = keys") as running:
        tasks.run(running.config, running.processes, 10)  # warm up
        if "action" in names:
            files.write(running.client, "/tiny.txt", io.BytesIO("\n".join(warm.LINES).encode()))
            seconds = tiny.actions(running.config.path, max(int(ACTIONS * scale), 3))
            found["action"] = warm.tail(seconds).median_ms
        if "tasks" in names:
            count = max(int(TASKS * scale), 10)
            found["tasks"] = count / tasks.run(running.config, running.processes, count).seconds
        if "sort" in names:
            found |= measure_sort(running, Path(source))
        if "deletion" in names:
            put_us, delete_us = pieces.measure(running, max(int(pieces.MAPS * scale), 2))
            found["deletion"] = 100 * delete_us / put_us
        found |= measure_store(running, Path(source), scale, names)
    return {name: round(figure, 4) for name, figure in found.items()}


def measure_store(running: Running, source: Path, scale: float, names: Sequence[str]) -> Figures:
    """Measure the store. Concurrent puts come last, because they would throttle the bulk work."""
    found: Figures = {}
    if "upload" in names:
        with source.open("rb") as file:
            found["upload"] = timeit(lambda: files.write(running.client, "/up", file), number=1)
    if "load" in names:
        items = {f"user:{number}": store.VALUE for number in range(int(KEYS * scale))}
        found["load"] = timeit(lambda: running.client.multi_put(items), number=1)
    if "callers" in names:
        found["callers"] = len(store.puts(running, CALLERS)) / store.SECONDS
    return found


def measure_sort(running: Running, source: Path) -> Figures:
    """Run a sort. Return its CPU seconds, in total and by kind of process, and its checksum."""
    with source.open("rb") as file:
        files.write(running.client, "/records", file)
    with Cluster(running.config.path) as ours:
        before = _cpu_seconds(running)
        output = ours.run(our_jobs.sort("/records"), output="/sorted").output
        _wait_for_deletion(running)
        used = {kind: now - before[kind] for kind, now in _cpu_seconds(running).items()}
    checksum = 0
    for path in sorted(files.paths_under(running.client, output)):
        if Path(path).name.startswith("part-"):
            for block in files.read(running.client, path):
                checksum = zlib.crc32(block, checksum)
    return {"sort": sum(used.values()), **used, "checksum": checksum}


def _cpu_seconds(running: Running) -> Figures:
    servers = tasks.cpu_seconds(running.config, running.processes)
    return servers | {"client": time.process_time()}


def _wait_for_deletion(running: Running) -> None:
    deadline = time.monotonic() + DELETION_S
    while any(running.client.list("piece:{")):
        if time.monotonic() > deadline:
            raise SystemExit(f"pieces are left {DELETION_S:.0f} s after the sort")
        time.sleep(0.5)


if __name__ == "__main__":
    main(sys.argv[1:])
