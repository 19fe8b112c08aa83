"""The bulk work of `benchmarks.store.serving`. It runs in the folder of the cluster.

python -m benchmarks.programs.neighbours NAME SCALE
"""

import os
import shutil
import subprocess
import sys
from collections.abc import Callable
from multiprocessing import get_context

from mapreduce import Cluster, Dataset, Job

CONFIG = "cluster.ini"
SPARE = "n4"
LINES = "lines.txt"
"""The name of a local input file with incompressible content."""


def dynamo(*arguments: str) -> None:
    subprocess.run([sys.executable, "-m", "dynamo.cli.dynamo", *arguments], check=True)


def upload(scale: float) -> None:
    for _ in range(2):
        dynamo("put", LINES, "/upload")
        dynamo("delete", "/upload")


def backup(scale: float) -> None:
    dynamo("backup", "saved")
    shutil.rmtree("saved")


def scan(scale: float) -> None:
    with Cluster(CONFIG) as cluster:
        cluster.store.multi_get(list(cluster.store.list("user:")))


def sort(scale: float) -> None:
    Dataset.read("/lines").sort().write("/sorted", overwrite=True, runner="cluster")


def job(scale: float) -> None:
    keys = int(200_000 * scale)
    numbers, output = f"range:{keys}:each={keys // 4}", f"keys:made:{os.getpid()}:"
    made = Job("keys", mapper=lambda _, number: [(str(number), b"x" * 100)])
    made.run(numbers, output=output, runner="cluster")


def load(scale: float) -> None:
    items = {f"load:{os.getpid()}:{n}": os.urandom(100) for n in range(int(200_000 * scale))}
    with Cluster(CONFIG) as cluster:
        cluster.store.multi_put(items)


def loaders(scale: float) -> None:
    with get_context("fork").Pool(8, maxtasksperchild=1) as pool:
        pool.map(load, [scale / 8] * 8, chunksize=1)


def join(scale: float) -> None:
    dynamo("join", SPARE)
    dynamo("commit")
    dynamo("transfers", "--watch")


PROGRAMS: dict[str, Callable[[float], None]] = {
    one.__name__: one for one in (upload, backup, scan, sort, job, load, loaders, join)
}

if __name__ == "__main__":
    PROGRAMS[sys.argv[1]](float(sys.argv[2]))
