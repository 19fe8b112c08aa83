"""Tests that a job recovers after losing all its shuffle pieces, as it may in a power failure."""

import random
from pathlib import Path

import pytest

from mapreduce import Cluster, Job, Reducer
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow

MAPS = 20
REDUCERS = 4
PIECE_BYTES = 20 << 10


def random_pieces(number):
    return ((key, random.randbytes(PIECE_BYTES)) for key in range(REDUCERS))


class Sizes(Reducer):
    def setup(self):
        wait_until(Path(self.context.params["gate"]).exists, "the loss of the pieces")

    def reduce(self, key, values):
        yield key, sum(map(len, values))


def test_maps_whose_pieces_are_lost_run_again_together(common_cluster, tmp_path):
    gate = tmp_path / "gate"
    job = Job(
        "sizes",
        mapper=random_pieces,
        reducer=Sizes,
        reducers=REDUCERS,
        slow_start=1.0,
        backups=False,
        params={"gate": str(gate)},
    )
    with Cluster(common_cluster.path) as cluster:
        handle = cluster.submit(job, f"range:{MAPS}", output="/out")
        wait_until(lambda: handle.status().map.done == MAPS, "all map tasks")
        cluster.store.multi_delete(list(cluster.store.list("piece:{")))
        gate.touch()
        assert [int(size) for _, size in handle.results()] == [MAPS * PIECE_BYTES] * REDUCERS
        status = handle.status()
    assert status.map.lost_attempts == MAPS
    assert status.reduce.lost_attempts <= 2 * REDUCERS
