"""Compares the CPU time that nodes and client need to delete small pieces and to store them.

    python -m benchmarks.cluster_jobs.pieces [MAPS]

The deletion is the master's cleanup of a run, including all retries. To compare with another
release, use `python -m benchmarks.releases PYTHON --only deletion`.
"""

import os
import sys
import time

# These modules are imported by their old names, because `releases` also runs this file on 0.2.0.
from mapreduce.data.pieces import PIECE_TTL_S
from mapreduce.jobs import store_keys
from mapreduce.runs import piece_deletion

from benchmarks.store.growth import processor_s
from benchmarks.support.cluster import Running, cluster
from mapreduce.cluster import records

MAPS, REDUCERS, PIECE_BYTES = 200, 512, 200
RUN = "pieces-1a2b"
REPETITIONS = 10
TITLE, AIM = "deleting pieces ÷ putting them, CPU time", 0.35


def measure(running: Running, maps: int) -> tuple[float, float]:
    """Return the CPU microseconds needed to store one piece, and to delete it."""
    store, subjob = running.client, store_keys.subjob(RUN, 0)

    def used_us() -> float:
        return (processor_s(store) + time.process_time()) * 1e6 / (maps * REDUCERS)

    at_start = used_us()
    for index in range(maps):
        keys = (store_keys.block(subjob, reducer, index, 1, 0, 0) for reducer in range(REDUCERS))
        blocks = {key: os.urandom(PIECE_BYTES) for key in keys}
        store.multi_put(blocks, ttl_s=PIECE_TTL_S, ephemeral=True)
    when_put = used_us()
    records.clean_up(store, RUN)
    for _ in range(REPETITIONS):
        piece_deletion.repeat_pending(store)
        when_deleted = used_us()
        if not any(store.list("piece:", limit=1, r=running.config.replicas)):
            return when_put - at_start, when_deleted - when_put
    raise SystemExit(f"pieces are left, or pending, after {REPETITIONS} repetitions")


def main(maps: int = MAPS) -> None:
    with cluster(settings="keys = keys") as running:
        put_us, delete_us = measure(running, maps)
    print(f"{maps * REDUCERS:,} pieces: {put_us:.0f} µs to put one, {delete_us:.0f} µs to delete")
    print(f"{TITLE}: {delete_us / put_us:.2f} (aim: {AIM})")


if __name__ == "__main__":
    main(*map(int, sys.argv[1:]))
