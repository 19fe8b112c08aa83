"""Writes and verifies sample data in the current folder's cluster, for upgrade tests.

    python sample_cluster.py STEP...    # the names of functions, in order

This script runs under several releases, so it uses only APIs that all of them provide, and imports
nothing from `tests`.
"""

import io
import random
import sys
from collections import Counter
from pathlib import Path

from dynamo import files
from mapreduce import Cluster

CHANCE = random.Random(1)
VALUES = {f"key:{n}": CHANCE.randbytes(n) for n in range(200)} | {
    "large": CHANCE.randbytes(1 << 20)
}
SIBLINGS = {b"tea", b"milk"}
TEXTS = {
    "/in/1": b"to be or not to be\n",
    "/in/2": b"that is the question\n",
    "/in/3": b"to wait\n",
}
FILES = TEXTS | {f"/files/{n}": CHANCE.randbytes(n) for n in (0, 100, 5000, 300_000, 5 << 20)}
WORDS = Counter(b" ".join(TEXTS.values()).decode().split())
JOB = """
import os, time
from mapreduce import Mapper, Reducer
class MyMapper(Mapper):
    def map(self, key, value):
        while "wait" in value and os.path.exists(os.environ["HOLD"]):
            open(os.environ["HOLD"] + ".reached", "w").close()
            time.sleep(0.05)
        yield from ((word, 1) for word in value.split())
class MyReducer(Reducer):
    def reduce(self, key, values):
        yield key, sum(values)
"""
"""A word count whose last map task waits while the file $HOLD exists.

The variable's value is stored only in the masters' data folders.
"""


def fill(cluster):
    cluster.store.multi_put(VALUES)
    for value in SIBLINGS:
        cluster.store.put("cart", value, context={})
    for path, data in FILES.items():
        files.write(cluster.store, path, io.BytesIO(data))


def change(cluster):
    cluster.store.delete("key:7")
    cluster.store.delete("/files/300000")


def check(cluster):
    store = cluster.store
    assert {key: read.value for key, read in store.multi_get(VALUES).items()} == VALUES
    assert set(store.list("key:")) == VALUES.keys() - {"large"}
    assert set(store.get("cart").values) == SIBLINGS
    assert {path: b"".join(files.read(store, path)) for path in FILES} == FILES


def check_finished(cluster):
    _check_job(cluster, "finished")


def check_unfinished(cluster):
    _check_job(cluster, "unfinished")


def _check_job(cluster, name):
    job = cluster.job(name)
    job.wait()
    parts = [path for path in cluster.store.list(f"/out/{name}/") if "/part-" in path]
    lines = b"".join(block for path in parts for block in files.read(cluster.store, path))
    assert sorted(lines.decode().splitlines()) == sorted(f"{w}\t{n}" for w, n in WORDS.items())


if __name__ == "__main__":
    with Cluster("cluster.ini", key=Path("ann.key")) as cluster:
        for step in sys.argv[1:]:
            globals()[step](cluster)
