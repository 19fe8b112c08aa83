"""A folder changes its storage engine whole or not at all, whenever it is interrupted."""

import os
import sys
from collections.abc import Callable
from contextlib import suppress
from itertools import count
from pathlib import Path

import pytest

from dynamo.disk import conversion, record
from dynamo.disk.contract import LARGE_BYTES, Write
from dynamo.disk.engines import default_engine, disk_class, engine_of, open_disk
from dynamo.disk.local import LocalDisk
from dynamo.errors import NodeFailed
from dynamo.values.versions import EMPTY, update
from tests.dynamo.disk.engines import ENGINES, engine_named
from tests.dynamo.disk.records import large

ITEMS = [(b"v%04d" % number, b"%d" % number * 3000) for number in range(1000)]
"""More than one batch of a conversion."""


@pytest.fixture
def target() -> str:
    for name in ENGINES:
        engine_named(name)  # both are needed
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
    """What a node finds that starts with this engine."""
    disk = open_disk(folder, engine, node="n1", fsync=True, reserve_bytes=0)
    items = list(disk.scan(b"", b"\xff"))
    disk.close()
    return items


def nothing(size_bytes: int) -> None:
    pass


@pytest.mark.slow
def test_all_is_copied_there_and_back_and_nothing_is_left_beside_it(folder: Path) -> None:
    sizes: list[int] = []
    assert conversion.convert(folder, "rocksdb", sizes.append)
    assert sum(sizes) == sum(len(key) + len(value) for key, value in ITEMS)
    assert (engine_of(folder), held(folder, "rocksdb")) == ("rocksdb", ITEMS)
    assert not conversion.convert(folder, "rocksdb", nothing)
    assert conversion.convert(folder, "leveldb", nothing)
    assert (engine_of(folder), held(folder, "leveldb")) == ("leveldb", ITEMS)
    assert list(folder.parent.iterdir()) == [folder]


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
    assert conversion.convert(folder, "rocksdb", nothing)
    assert held(folder, "rocksdb") == [(b"v0000", b"newer"), *ITEMS[1:]]
    assert list(folder.parent.iterdir()) == [folder]


@pytest.mark.slow
@pytest.mark.parametrize("then", [held, conversion.convert])
def test_a_crash_before_each_rename_loses_nothing(
    target: str, tmp_path: Path, then: Callable[..., object], monkeypatch: pytest.MonkeyPatch
) -> None:
    items, rename = (
        [
            (b"v0000", b"small"),
            (b"v0001", record.of_siblings(update(EMPTY, None, "", bytes(LARGE_BYTES), 1.0))),
        ],
        Path.rename,
    )
    for crash_at in count(1):  # before the first rename the old database counts
        folder, renames = tmp_path / f"n{crash_at}", count()
        write(folder, "leveldb", items)

        def crashing(path, to, renames=renames, crash_at=crash_at):
            if next(renames) == crash_at:
                raise KeyboardInterrupt
            return rename(path, to)

        with monkeypatch.context() as patch, suppress(KeyboardInterrupt):
            patch.setattr(Path, "rename", crashing)
            conversion.convert(folder, "rocksdb", nothing)
            break
        if then is held:
            assert held(folder, "rocksdb") == items
        assert not conversion.convert(folder, "rocksdb", nothing)
        assert held(folder, "rocksdb") == items
        assert [path.name for path in folder.iterdir() if path.is_dir()] == ["values"]
    assert crash_at > 4


def test_a_conversion_of_an_earlier_release_that_crashed_is_finished(folder: Path) -> None:
    write(folder.with_name("n1.converting"), "rocksdb", ITEMS)
    folder.rename(folder.with_name("n1.replaced"))
    assert held(folder, "rocksdb") == ITEMS
    assert list(folder.parent.iterdir()) == [folder]


def test_the_folder_itself_and_other_files_in_it_stay_as_on_a_mount_point(folder: Path) -> None:
    (folder / "lost+found").mkdir()
    (folder / "notes.log").write_text("mine")
    before = folder.stat()
    assert conversion.convert(folder, "rocksdb", nothing)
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
        conversion.convert(folder, "rocksdb", nothing)
    assert held(folder, "leveldb") == ITEMS
    assert notes.exists()


def test_conversion_keeps_foreign_file_among_value_files(folder: Path) -> None:
    write(folder, "leveldb", [(b"v9999", large("a"))])
    notes = add_notes(folder / "values/0")
    assert conversion.convert(folder, "rocksdb", nothing)
    assert held(folder, "rocksdb") == [*ITEMS, (b"v9999", large("a"))]
    assert notes.exists()


def test_finishing_an_earlier_releases_conversion_keeps_foreign_file(folder: Path) -> None:
    write(folder.with_name("n1.converting"), "rocksdb", ITEMS)
    notes = add_notes(folder.rename(folder.with_name("n1.replaced")))
    assert held(folder, "rocksdb") == ITEMS
    assert list(notes.parent.iterdir()) == [notes]


def test_damaged_data_is_not_copied_in_part(folder: Path) -> None:
    disk_class("leveldb")(folder).close()  # writes the log out
    path = next(folder.glob("*.ldb"))
    data = bytearray(path.read_bytes())
    data[len(data) // 2] ^= 1
    path.write_bytes(data)
    with pytest.raises(NodeFailed, match=r"can't read its data.*start the node with engine"):
        conversion.convert(folder, "rocksdb", nothing)
    assert engine_of(folder) == "leveldb"


def test_a_folder_in_use_is_not_converted(folder: Path) -> None:
    disk = disk_class("leveldb")(folder)
    with pytest.raises(NodeFailed, match="stop it first"):
        conversion.convert(folder, "rocksdb", nothing)
    disk.close()


def test_a_node_without_data_has_nothing_to_convert(tmp_path: Path) -> None:
    with pytest.raises(NodeFailed, match="has no data"):
        conversion.convert(tmp_path / "n1", "rocksdb", nothing)


# Which engine ------------------------------------------------------------------------------------


def test_a_folder_tells_its_engine(engine: type[LocalDisk], tmp_path: Path) -> None:
    assert engine_of(tmp_path / "n1") is None
    engine(tmp_path / "n1").close()
    assert engine_of(tmp_path / "n1") == engine.engine


def test_the_default_is_the_first_that_is_installed(monkeypatch: pytest.MonkeyPatch) -> None:
    for installed, expected in [
        (("plyvel", "rocksdict"), "leveldb"),
        (("rocksdict",), "rocksdb"),
        ((), "leveldb"),
    ]:
        monkeypatch.setattr(
            "importlib.util.find_spec", lambda name, there=installed: name in there or None
        )
        assert default_engine() == expected


def test_an_engine_that_is_not_installed_is_one_clear_error(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setitem(sys.modules, "dynamo.disk.rocksdb", None)
    with pytest.raises(NodeFailed, match="pip install rocksdict"):
        disk_class("rocksdb")
