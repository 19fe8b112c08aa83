"""`readable` returns all records before and after a corrupt block."""

from bisect import bisect_left
from contextlib import closing

import pytest
from hypothesis import given
from hypothesis import strategies as st

from dynamo.disk.contract import COPIES, MemoryDisk, Write, copy_key
from dynamo.disk.readable import MAX_PROBES, readable
from dynamo.errors import CorruptData
from dynamo.simulation.bad_blocks import BadBlocks
from tests.dynamo.disk.engines import ENGINES, engine_named

pytestmark = pytest.mark.slow

KEYS = st.binary(min_size=1, max_size=4)


@given(st.sets(KEYS, min_size=1), KEYS, KEYS, st.integers(0, 9), st.integers(1, 4))
def test_readable_skips_only_the_keys_of_the_corrupt_block(keys, start, stop, first, length):
    disk = BadBlocks(MemoryDisk())
    disk.commit([Write(key, b"value") for key in keys], sync=True)
    block = sorted(keys)[first % len(keys) :][:length]
    disk.corrupt(block)
    expected = sorted(key for key in keys if start <= key < stop and key not in block)
    assert [key for key, _ in readable(disk.scan, start, stop)] == expected


@given(st.lists(st.tuples(KEYS, st.booleans()), min_size=3, unique_by=lambda pair: pair[0]))
def test_readable_returns_the_keys_between_nearby_corrupt_blocks(keys_and_damage):
    def scan(start, stop):
        for key, is_corrupt in sorted(keys_and_damage):
            if start <= key < stop:
                if is_corrupt:
                    raise CorruptData(f"checksum mismatch in the block of {key!r}")
                yield key, b"value"

    intact = sorted(key for key, is_corrupt in keys_and_damage if not is_corrupt)
    assert [key for key, _ in readable(scan, b"", b"\xff" * 5)] == intact


def test_readable_crosses_a_million_adjacent_corrupt_blocks_with_few_scans():
    blocks = range(10**6)
    behind = len(blocks).to_bytes(4)
    starts = []

    def scan(start, stop):
        starts.append(start)
        assert len(starts) < 2 * MAX_PROBES
        block = bisect_left(blocks, start, key=lambda number: number.to_bytes(4))
        if block in blocks:
            raise CorruptData(f"checksum mismatch in block {block}.")
        yield behind, b"value"

    assert list(readable(scan, bytes(4), b"\xff")) == [(behind, b"value")]


def can_get(disk, key):
    try:
        return disk.get(key) is not None
    except CorruptData:
        return False


@pytest.mark.max_cases(slow=5)
@pytest.mark.parametrize("name", ENGINES)
@pytest.mark.parametrize(
    "corrupt", [[1500], [2999], [700, 1500, 2300], range(1100, 1900, 45), range(1500, 1600)]
)
def test_scan_of_an_engine_returns_all_keys_that_can_be_read(name, corrupt, tmp_path):
    engine = engine_named(name)
    keys = [copy_key(number // 1000, f"key {number:04}") for number in range(3000)]
    values = [(b"value %04d" % number).ljust(200) for number in range(3000)]
    with closing(engine(tmp_path)) as disk:
        disk.commit([*map(Write, keys, values), Write(b"w", bytes(100_000))], sync=True)
    engine(tmp_path).close()  # reopening flushes the log to a sorted file
    [table] = [*tmp_path.glob("*.ldb"), *tmp_path.glob("*.sst")]
    content = bytearray(table.read_bytes())
    for number in corrupt:
        content[content.index(values[number])] ^= 1
    table.write_bytes(content)
    with closing(engine(tmp_path)) as disk:
        intact = [key for key in keys if can_get(disk, key)]
        assert len(keys) / 2 < len(intact) < len(keys)
        assert [key for key, _ in readable(disk.outlines, *COPIES)] == intact


@pytest.mark.parametrize("name", ENGINES)
def test_corrupt_blocks_of_a_newer_file_hide_only_their_range_and_reveal_no_old_value(
    name, tmp_path
):
    engine = engine_named(name)
    keys = [copy_key(0, f"key {number:04}") for number in range(1000)]
    values = [(b"new %04d" % number).ljust(200) for number in range(1000)]
    for contents in [b"old"] * len(keys), values:
        with closing(engine(tmp_path)) as disk:
            disk.commit([*map(Write, keys, contents), Write(b"w", bytes(100_000))], sync=True)
    engine(tmp_path).close()
    table = max([*tmp_path.glob("*.ldb"), *tmp_path.glob("*.sst")])
    content = bytearray(table.read_bytes())
    for number in range(300, 700, 45):
        content[content.index(values[number])] ^= 1
    table.write_bytes(content)
    with closing(engine(tmp_path)) as disk:
        intact = [(key, value) for key, value in zip(keys, values) if can_get(disk, key)]
        assert len(keys) / 2 < len(intact) < len(keys)
        assert list(readable(disk.scan, *COPIES)) == intact
        with pytest.raises(CorruptData):
            list(disk.scan(*COPIES))
