"""Converting a folder to another storage engine is atomic, wherever it is interrupted."""

import os
import sys
from collections.abc import Callable
from contextlib import closing, suppress
from itertools import count
from pathlib import Path

import pytest

from dynamo.disk import conversion, engines, record
from dynamo.disk.contract import LARGE_BYTES, Write
from dynamo.disk.engines import default_engine, disk_class, engine_of, open_disk
from dynamo.disk.local import LocalDisk
from dynamo.errors import NodeFailed
from dynamo.values.versions import EMPTY, update
from tests.dynamo.disk.engines import ENGINES, engine_named
from tests.dynamo.disk.records import large

ITEMS = [(b"v%04d" % number, b"%d" % number * 3000) for number in range(1000)]
"""Enough records to fill more than one conversion batch."""


@pytest.fixture
def target() -> str:
    for name in ENGINES:
        engine_named(name)  # skips the test unless both engines are installed
    return "rocksdb"


@pytest.fixture
def folder(target: str, tmp_path: Path) -> Path:
    write(tmp_path / "n1", "leveldb", ITEMS)
    return tmp_path / "n1"


def write(folder: Path, engine: str, items: list[tuple[bytes, bytes]]) -> None:
    disk = disk_class(engine)(folder)
    disk.commit([Write(*item) for item in items], sync=True)
    disk.close()


def held(folder: Path, engine: str) -> list[tuple[bytes, bytes]]:
    """Open `folder` as a node with `engine` would, and return all records."""
    disk = open_disk(folder, engine, node="n1", fsync=True, reserve_bytes=0)
    items = list(disk.scan(b"", b"\xff"))
    disk.close()
    return items


def ignore_progress(size_bytes: int) -> None:
    pass


@pytest.mark.slow
def test_round_trip_conversion_keeps_all_data_and_leaves_no_extra_folder(folder: Path) -> None:
    sizes: list[int] = []
    assert conversion.convert(folder, "rocksdb", sizes.append)
    assert sum(sizes) == sum(len(key) + len(value) for key, value in ITEMS)
    assert (engine_of(folder), held(folder, "rocksdb")) == ("rocksdb", ITEMS)
    assert not conversion.convert(folder, "rocksdb", ignore_progress)
    assert conversion.convert(folder, "leveldb", ignore_progress)
    assert (engine_of(folder), held(folder, "leveldb")) == ("leveldb", ITEMS)
    assert list(folder.parent.iterdir()) == [folder]


@pytest.mark.slow
def test_a_node_does_not_start_on_the_data_of_the_other_engine(folder: Path) -> None:
    with pytest.raises(NodeFailed, match=r"written by .* leveldb.* `dynamo convert n1`"):
        held(folder, "rocksdb")
    assert held(folder, "leveldb") == ITEMS


@pytest.mark.slow
def test_an_interrupted_conversion_changes_nothing_and_can_be_repeated(folder: Path) -> None:
    def interrupt(size_bytes: int) -> None:
        raise KeyboardInterrupt

    with pytest.raises(KeyboardInterrupt):
        conversion.convert(folder, "rocksdb", interrupt)
    write(folder, "leveldb", [(b"v0000", b"newer")])
    assert conversion.convert(folder, "rocksdb", ignore_progress)
    assert held(folder, "rocksdb") == [(b"v0000", b"newer"), *ITEMS[1:]]
    assert list(folder.parent.iterdir()) == [folder]


@pytest.mark.slow
@pytest.mark.parametrize("then", [held, conversion.convert])
def test_conversion_loses_no_data_in_a_crash_between_renames(
    target: str, tmp_path: Path, then: Callable[..., object], monkeypatch: pytest.MonkeyPatch
) -> None:
    items, rename = (
        [
            (b"v0000", b"small"),
            (b"v0001", record.of_siblings(update(EMPTY, None, "", bytes(LARGE_BYTES), 1.0))),
        ],
        Path.rename,
    )
    for crash_at in count(1):  # until the first rename, the old database is still in use
        folder, renames = tmp_path / f"n{crash_at}", count()
        write(folder, "leveldb", items)

        def crashing(path, to, renames=renames, crash_at=crash_at):
            if next(renames) == crash_at:
                raise KeyboardInterrupt
            return rename(path, to)

        with monkeypatch.context() as patch, suppress(KeyboardInterrupt):
            patch.setattr(Path, "rename", crashing)
            conversion.convert(folder, "rocksdb", ignore_progress)
            break
        if then is held:
            assert held(folder, "rocksdb") == items
        assert not conversion.convert(folder, "rocksdb", ignore_progress)
        assert held(folder, "rocksdb") == items
        assert [path.name for path in folder.iterdir() if path.is_dir()] == ["values"]
    assert crash_at > 4


@pytest.mark.slow
def test_a_conversion_of_an_earlier_release_that_crashed_is_finished(folder: Path) -> None:
    write(folder.with_name("n1.converting"), "rocksdb", ITEMS)
    folder.rename(folder.with_name("n1.replaced"))
    assert held(folder, "rocksdb") == ITEMS
    assert list(folder.parent.iterdir()) == [folder]


@pytest.mark.slow
def test_conversion_keeps_the_folder_inode_and_unrelated_files(folder: Path) -> None:
    (folder / "lost+found").mkdir()
    (folder / "notes.log").write_text("mine")
    before = folder.stat()
    assert conversion.convert(folder, "rocksdb", ignore_progress)
    assert os.path.samestat(before, folder.stat())
    assert (folder / "lost+found").is_dir()
    assert (folder / "notes.log").read_text() == "mine"


def add_notes(folder: Path) -> Path:
    folder.mkdir(parents=True, exist_ok=True)
    (folder / "notes.txt").write_text("mine")
    return folder / "notes.txt"


@pytest.mark.slow
@pytest.mark.parametrize("name", ["converting", "converted", "arriving"])
def test_foreign_subfolder_is_not_taken_for_a_conversion(folder: Path, name: str) -> None:
    notes = add_notes(folder / name)
    with pytest.raises(NodeFailed, match=f"{name}, which contains other data"):
        conversion.convert(folder, "rocksdb", ignore_progress)
    assert held(folder, "leveldb") == ITEMS
    assert notes.exists()


@pytest.mark.slow
def test_conversion_keeps_foreign_file_among_value_files(folder: Path) -> None:
    write(folder, "leveldb", [(b"v9999", large("a"))])
    notes = add_notes(folder / "values/0")
    assert conversion.convert(folder, "rocksdb", ignore_progress)
    assert held(folder, "rocksdb") == [*ITEMS, (b"v9999", large("a"))]
    assert notes.exists()


@pytest.mark.slow
def test_finishing_an_earlier_releases_conversion_keeps_foreign_file(folder: Path) -> None:
    write(folder.with_name("n1.converting"), "rocksdb", ITEMS)
    notes = add_notes(folder.rename(folder.with_name("n1.replaced")))
    assert held(folder, "rocksdb") == ITEMS
    assert list(notes.parent.iterdir()) == [notes]


@pytest.mark.slow
def test_conversion_of_corrupt_data_fails_and_keeps_the_old_engine(folder: Path) -> None:
    disk_class("leveldb")(folder).close()  # reopening flushes the log to a sorted file
    path = next(folder.glob("*.ldb"))
    data = bytearray(path.read_bytes())
    data[len(data) // 2] ^= 1
    path.write_bytes(data)
    with pytest.raises(NodeFailed, match=r"can't read its data.*start the node with engine"):
        conversion.convert(folder, "rocksdb", ignore_progress)
    assert engine_of(folder) == "leveldb"


@pytest.mark.slow
def test_a_folder_in_use_is_not_converted(folder: Path) -> None:
    disk = disk_class("leveldb")(folder)
    with pytest.raises(NodeFailed, match="stop it first"):
        conversion.convert(folder, "rocksdb", ignore_progress)
    disk.close()


def test_a_node_without_data_has_nothing_to_convert(tmp_path: Path) -> None:
    with pytest.raises(NodeFailed, match="has no data"):
        conversion.convert(tmp_path / "n1", "rocksdb", ignore_progress)


# Choosing the storage engine ---------------------------------------------------------------------


def test_engine_is_detected_from_the_folder_contents(
    engine: type[LocalDisk], tmp_path: Path
) -> None:
    assert engine_of(tmp_path / "n1") is None
    engine(tmp_path / "n1").close()
    assert engine_of(tmp_path / "n1") == engine.engine


def test_default_engine_is_the_first_installed_engine(monkeypatch: pytest.MonkeyPatch) -> None:
    for installed, expected in [
        (("plyvel", "rocksdict"), "leveldb"),
        (("rocksdict",), "rocksdb"),
        ((), "leveldb"),
    ]:
        monkeypatch.setattr(
            "importlib.util.find_spec", lambda name, there=installed: name in there or None
        )
        assert default_engine() == expected


def test_missing_engine_raises_an_error_with_the_install_command(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setitem(sys.modules, "dynamo.disk.rocksdb", None)
    monkeypatch.setattr(engines, "NEWEST_WITH_WHEELS", sys.version_info[:2])
    with pytest.raises(NodeFailed, match="pip install rocksdict"):
        disk_class("rocksdb")


def test_unconfigured_node_uses_the_engine_that_wrote_its_folder(
    engine: type[LocalDisk], tmp_path: Path
) -> None:
    with closing(engine(tmp_path)) as disk:
        disk.commit([Write(b"vcolour", b"green")], sync=False)
    engines.check_installed(tmp_path, "")
    with closing(open_disk(tmp_path, "", node="n1", fsync=False, reserve_bytes=0)) as disk:
        assert (disk.engine, disk.get(b"vcolour")) == (engine.engine, b"green")


def test_rocksdb_is_recognized_by_its_sorted_files(target: str, tmp_path: Path) -> None:
    write(tmp_path, target, ITEMS[:1])
    write(tmp_path, target, ITEMS[1:2])  # Reopening writes the log to a sorted file.
    for path in (tmp_path / "IDENTITY", *tmp_path.glob("OPTIONS-*")):  # RocksDB needs neither.
        path.unlink()
    assert held(tmp_path, "") == ITEMS[:2]


@pytest.mark.parametrize("configured", ["", "leveldb", "rocksdb"])
def test_rocksdb_data_on_a_python_without_rocksdict_must_be_converted_first(
    configured: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setitem(sys.modules, "dynamo.disk.rocksdb", None)
    monkeypatch.setattr(engines, "NEWEST_WITH_WHEELS", (3, 10))
    (tmp_path / "IDENTITY").touch()
    with pytest.raises(NodeFailed, match=r"convert it under the older Python.*dynamo convert"):
        engines.check_installed(tmp_path, configured)
