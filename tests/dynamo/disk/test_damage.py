"""How a disk with damaged files is opened, read, or moved aside."""

import logging
import shutil
from collections.abc import Callable
from pathlib import Path

import pytest

from dynamo.disk.contract import Write
from dynamo.disk.local import LocalDisk
from dynamo.errors import CorruptData, NodeFailed
from tests.dynamo.disk.engines import SORTED

KEYS = [b"%05d" % number for number in range(3000)]


@pytest.fixture
def folder(engine: type[LocalDisk], tmp_path: Path) -> Path:
    """Return a crashed disk's folder with two sorted files, and the last 1,000 keys in its log."""
    folder = tmp_path / "disks" / "n1"
    before = tmp_path / "before"
    for first in range(0, 3000, 1000):  # each reopening flushes the log to a sorted file
        disk = engine(before)
        disk.commit([Write(key, key * 100) for key in KEYS[first : first + 500]], sync=True)
        disk.commit([Write(key, key * 100) for key in KEYS[first + 500 : first + 1000]], sync=True)
        if first == 2000:
            shutil.copytree(before, folder)
        disk.close()
    return folder


def last_file(folder: Path, pattern: str) -> Path:
    return sorted(folder.glob(pattern))[-1]


def cut(pattern: str) -> Callable[[Path], None]:
    def damage(folder: Path) -> None:
        path = last_file(folder, pattern)
        path.write_bytes(path.read_bytes()[: path.stat().st_size // 2])

    return damage


def garble(pattern: str, at: float) -> Callable[[Path], None]:
    """Return a function that corrupts a file at the fraction `at` of its length."""

    def damage(folder: Path) -> None:
        path = last_file(folder, pattern)
        data = bytearray(path.read_bytes())
        place = int(len(data) * at)
        data[place : place + 60] = bytes(byte ^ 0x5A for byte in data[place : place + 60])
        path.write_bytes(data)

    return damage


def remove(pattern: str) -> Callable[[Path], None]:
    return lambda folder: last_file(folder, pattern).unlink()


def replace_current(folder: Path) -> None:
    (folder / "CURRENT").write_bytes(b"MANIFEST-009999\n")


@pytest.mark.max_cases(slow=3)
@pytest.mark.slow
@pytest.mark.parametrize(
    "damage",
    [
        pytest.param(cut("MANIFEST-*"), id="half of the MANIFEST"),
        pytest.param(garble("MANIFEST-*", 0.0), id="a garbled MANIFEST"),
        pytest.param(remove("MANIFEST-*"), id="no MANIFEST"),
        pytest.param(cut("CURRENT"), id="half of CURRENT"),
        pytest.param(replace_current, id="a CURRENT that names nothing"),
        pytest.param(remove("CURRENT"), id="no CURRENT"),
        pytest.param(remove(SORTED), id="a sorted file is missing"),
    ],
)
def test_database_that_cannot_be_opened_is_moved_aside_and_kept(
    engine: type[LocalDisk],
    folder: Path,
    damage: Callable[[Path], None],
    caplog: pytest.LogCaptureFixture,
) -> None:
    damage(folder)
    before = {path.name: path.read_bytes() for path in folder.iterdir()}
    disk = engine(folder)
    assert list(disk.scan(b"", b"\xff")) == []
    disk.commit([Write(b"new", b"1")], sync=True)
    aside = disk.moved_aside
    assert aside is not None
    assert (aside.parent, aside.name[:9]) == (folder, "damaged-2")
    assert disk.needs_rebuild
    assert {name for name in before if not name.startswith(("LOG", "LOCK"))} <= {
        path.name for path in aside.iterdir()
    }
    assert all(
        (aside / name).read_bytes() == data
        for name, data in before.items()
        if name.endswith((".ldb", ".sst", ".log")) or name.startswith(("MANIFEST", "CURRENT"))
    )
    [warning] = [record for record in caplog.records if record.levelno == logging.WARNING]
    assert str(folder) in warning.getMessage()
    assert str(aside) in warning.getMessage()
    disk.close()
    disk = engine(folder)
    assert (disk.get(b"new"), disk.moved_aside) == (b"1", None)
    disk.close()


@pytest.mark.slow
def test_database_with_a_corrupt_log_opens_and_reports_lost_records(
    engine: type[LocalDisk], folder: Path, caplog: pytest.LogCaptureFixture
) -> None:
    garble("*.log", 0.75)(folder)
    disk = engine(folder)
    assert disk.records_lost
    assert disk.moved_aside is None
    assert disk.get(KEYS[0]) == KEYS[0] * 100
    assert "dropped damaged records" in caplog.text
    disk.close()


@pytest.mark.slow
def test_truncated_log_is_not_reported_as_data_loss(engine: type[LocalDisk], folder: Path) -> None:
    """A power failure can truncate the log, but an incomplete commit was never acknowledged."""
    path = last_file(folder, "*.log")
    path.write_bytes(path.read_bytes()[:-100])
    disk = engine(folder)
    assert not disk.records_lost
    assert disk.get(KEYS[2499]) == KEYS[2499] * 100
    assert disk.get(KEYS[2500]) is None
    disk.close()


@pytest.mark.slow
@pytest.mark.parametrize(
    "damage",
    [
        pytest.param(garble(SORTED, 0.3), id="a garbled block"),
        pytest.param(garble(SORTED, 0.999), id="a garbled footer"),
        pytest.param(cut(SORTED), id="half of a sorted file"),
    ],
)
def test_corrupt_table_raises_instead_of_returning_missing_or_wrong_values(
    engine: type[LocalDisk], folder: Path, damage: Callable[[Path], None]
) -> None:
    damage(folder)
    disk = engine(folder)
    damaged = 0
    for key in KEYS:
        try:
            assert disk.get(key) == key * 100
        except CorruptData:
            damaged += 1
    assert 0 < damaged <= 2000
    with pytest.raises(CorruptData, match="can't read its data"):
        list(disk.scan(b"", b"\xff"))
    disk.commit([Write(b"new", b"1")], sync=True)
    assert disk.get(b"new") == b"1"
    disk.close()


def test_scan_raises_if_its_last_block_is_corrupt(engine: type[LocalDisk], tmp_path: Path) -> None:
    folder = tmp_path / "n1"
    for first in range(0, 600, 300):
        disk = engine(folder)
        disk.commit([Write(key, key * 50) for key in KEYS[first : first + 300]], sync=True)
        disk.close()
    engine(folder).close()  # reopening flushes the log to a sorted file
    path = last_file(folder, SORTED)
    place = path.read_bytes().rindex(KEYS[599] * 50)
    garble(SORTED, place / path.stat().st_size)(folder)
    disk = engine(folder)
    for start, stop in [(KEYS[0], KEYS[599]), (KEYS[599], b"\xff"), (KEYS[0], b"\xff")]:
        with pytest.raises(CorruptData, match="can't read its data"):
            list(disk.scan(start, stop))
    assert len(list(disk.scan(KEYS[0], KEYS[300]))) == 300
    assert disk.usage().damaged
    disk.close()


def test_scan_of_a_fully_corrupt_disk_raises_instead_of_appearing_empty(
    engine: type[LocalDisk], tmp_path: Path
) -> None:
    folder = tmp_path / "n1"
    disk = engine(folder)
    disk.commit([Write(key, key) for key in KEYS[:9]], sync=True)
    disk.close()
    engine(folder).close()  # reopening flushes the log to a sorted file
    garble(SORTED, 0.0)(folder)
    disk = engine(folder)
    with pytest.raises(CorruptData, match="can't read its data"):
        list(disk.scan(b"", b"\xff"))
    disk.close()


@pytest.mark.slow
def test_a_folder_that_another_process_uses_is_never_moved(
    engine: type[LocalDisk], folder: Path
) -> None:
    disk = engine(folder)
    with pytest.raises(NodeFailed, match="stop it first"):
        engine(folder)
    assert [path.name for path in folder.parent.iterdir()] == ["n1"]
    disk.close()
