"""Which damage makes a database outdated, and how long the findings about a database last."""

import random
import shutil
from contextlib import closing

import pytest

from dynamo.disk import losses, outdated, torn_logs
from dynamo.disk.contract import CLUSTER, Write
from dynamo.disk.folder import CORRUPT_BLOCK, database_files
from dynamo.errors import CorruptData, NodeFailed
from tests.dynamo.disk.engines import SORTED

pytestmark = pytest.mark.slow

SIZES = {"small": 300, "several blocks": 3 * torn_logs.BLOCK_BYTES}


def crashed(engine, tmp_path, size_bytes=300):
    """Return the folder of a crashed database with a sorted file, and 20 writes in its log."""
    running = tmp_path / "running"
    with closing(engine(running)) as disk:
        disk.commit([Write(b"old", b"value")], sync=True)
    with closing(engine(running)) as disk:
        for number in range(20):
            disk.commit(
                [Write(b"%02d" % number, random.Random(number).randbytes(size_bytes))], sync=True
            )
        return shutil.copytree(running, tmp_path / "n1")


def overwrite(folder, offset, data):
    [log] = folder.glob("*.log")
    with log.open("r+b") as file:
        file.seek(offset if offset >= 0 else log.stat().st_size + offset)
        file.write(data)


@pytest.mark.max_cases(slow=2)
@pytest.mark.parametrize("size_bytes", SIZES.values(), ids=SIZES)
@pytest.mark.parametrize("filler", [bytes, random.Random(1).randbytes], ids=["zeros", "garbage"])
def test_torn_end_of_the_log_is_not_a_loss(engine, tmp_path, size_bytes, filler):
    folder = crashed(engine, tmp_path, size_bytes)
    overwrite(folder, -size_bytes // 2, filler(size_bytes // 2 + 4096))
    with closing(engine(folder)) as disk:
        assert disk.is_torn and not disk.is_outdated
        assert disk.get(b"18") and not disk.get(b"19")


@pytest.mark.parametrize("has_earlier_loss", [False, True])
def test_torn_end_is_remembered_and_hides_no_other_loss(engine, tmp_path, has_earlier_loss):
    folder = crashed(engine, tmp_path)
    overwrite(folder, -100, b"torn")
    if has_earlier_loss:
        losses.MARKER.create(folder)
    engine(folder).close()
    with closing(engine(folder)) as disk:
        assert (disk.needs_rebuild, disk.is_torn) == (True, not has_earlier_loss)
        disk.confirm_rebuild()
    with closing(engine(folder)) as disk:
        assert not disk.needs_rebuild and not disk.is_torn


@pytest.mark.max_cases(slow=1)
def test_last_write_may_be_torn_in_its_middle(engine, tmp_path):
    folder = crashed(engine, tmp_path, SIZES["several blocks"])
    overwrite(folder, -2 * torn_logs.BLOCK_BYTES, bytes(4096))
    with closing(engine(folder)) as disk:
        assert not disk.is_outdated


@pytest.mark.max_cases(slow=2)
@pytest.mark.parametrize("size_bytes", SIZES.values(), ids=SIZES)
@pytest.mark.parametrize("write", [0, 18])
def test_damage_before_an_intact_write_makes_the_database_outdated(
    engine, tmp_path, size_bytes, write
):
    folder = crashed(engine, tmp_path, size_bytes)
    [log] = folder.glob("*.log")
    overwrite(folder, log.read_bytes().index(random.Random(write).randbytes(8)), b"damage")
    for _ in range(2):  # the first opening replaces the log
        with closing(engine(folder)) as disk:
            assert disk.is_outdated and disk.needs_rebuild and not disk.is_torn


@pytest.mark.max_cases(slow=1)
def test_flipped_bit_in_the_type_of_a_fragment_does_not_hang_the_engine(engine, tmp_path):
    folder = crashed(engine, tmp_path, SIZES["several blocks"])
    overwrite(folder, 6, b"\x06")  # was 2; RocksDB takes 6 for a part of a recycled log
    with pytest.raises(NodeFailed, match="its log contains garbage"):
        engine(folder, strict=True)
    with closing(engine(folder)) as disk:
        assert disk.is_outdated
        assert disk.get(b"01") and not disk.get(b"00")


def test_new_database_is_not_outdated_even_if_the_marker_is_left(engine, tmp_path):
    folder = crashed(engine, tmp_path)
    outdated.MARKER.create(folder)
    for path in database_files(folder):
        path.unlink()
    with closing(engine(folder)) as disk:
        assert not disk.is_outdated
    assert not outdated.MARKER.is_in(folder)


def test_cluster_state_is_synced_even_without_fsync(engine, tmp_path):
    synced = []

    class Recording(engine):
        def _write(self, writes, *, sync):
            synced.append(sync)
            super()._write(writes, sync=sync)

    with closing(Recording(tmp_path, fsync=False)) as disk:
        synced.clear()
        disk.commit([Write(b"other", b"1")], sync=True)
        disk.commit([Write(CLUSTER, b"1")], sync=True)
    assert synced == [False, True]


def test_corrupt_block_is_reported_until_the_database_is_replaced(engine, tmp_path):
    values = {b"%04d" % number: random.Random(number).randbytes(100) for number in range(2000)}
    with closing(engine(tmp_path)) as disk:
        disk.commit([Write(*pair) for pair in values.items()], sync=True)
    engine(tmp_path).close()
    path = max(tmp_path.glob(SORTED), key=lambda path: path.stat().st_size)
    path.write_bytes(path.read_bytes().replace(values[b"1000"], bytes(100)))
    with closing(engine(tmp_path)) as disk, pytest.raises(CorruptData):
        disk.get(b"1000")
    with closing(engine(tmp_path)) as disk:
        assert disk.usage().damaged
    for path in database_files(tmp_path):
        if path.name != CORRUPT_BLOCK.name:
            path.unlink()
    for _ in range(2):
        with closing(engine(tmp_path)) as disk:
            assert not disk.usage().damaged
