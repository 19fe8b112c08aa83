"""A partition that has lost all its copies is compacted, however large the rest of the disk is."""

from contextlib import closing

import pytest

from dynamo.disk.compaction import EMPTIED_BYTES, Compaction
from dynamo.disk.contract import Write, copies_range, copy_key, index_key, index_range
from dynamo.disk.conversion import stored_bytes
from dynamo.values.hashtree import SEGMENTS
from tests.dynamo.disk.engines import ENGINES, engine_named

LARGE = EMPTIED_BYTES


def test_each_emptied_partition_is_compacted_once():
    compaction = Compaction()
    assert compaction.emptied_ranges(0, {1: LARGE, 2: LARGE, 3: LARGE - 1}) == []
    assert compaction.emptied_ranges(LARGE, {1: 100, 2: LARGE, 3: 0}) == []
    ranges = [copies_range(1, 2), index_range(1, 0, SEGMENTS)]
    assert compaction.emptied_ranges(LARGE, {1: 0, 2: LARGE}) == ranges
    assert compaction.emptied_ranges(LARGE, {1: 0, 2: LARGE}) == []


def test_deleting_value_files_causes_no_compaction():
    compaction = Compaction()
    compaction.emptied_ranges(0, {1: LARGE})
    assert compaction.emptied_ranges(200, {1: 0}) == []


@pytest.mark.slow
@pytest.mark.parametrize("engine", ENGINES)
def test_an_emptied_partition_frees_its_space_and_keeps_its_neighbours(engine, tmp_path):
    def keys_of(partition):
        keys = [f"key {number}" for number in range(150)]
        return [copy_key(partition, k) for k in keys] + [index_key(partition, 0, k) for k in keys]

    def tidy():
        while disk.tidy():
            pass

    value = b"x" * 10_000
    with closing(engine_named(engine)(tmp_path, fsync=False)) as disk:
        disk.commit([Write(key, value) for p in range(4) for key in keys_of(p)], sync=True)
        tidy()
        disk.commit([Write(key, None) for key in keys_of(1)], sync=True)
        tidy()
        assert all(disk.get(key) == value for p in (0, 2, 3) for key in keys_of(p))
    assert stored_bytes(tmp_path) < 3.2 * len(keys_of(0)) * len(value)
