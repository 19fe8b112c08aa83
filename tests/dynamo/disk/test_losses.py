"""A disk remembers that it has lost records, and keeps the value files of those records."""

import subprocess
import sys
from contextlib import closing

import pytest

from dynamo.disk import conversion
from dynamo.disk.contract import Write, copy_key
from dynamo.errors import NodeFailed
from tests.dynamo.disk.engines import ENGINES, engine_named
from tests.dynamo.disk.records import large

pytestmark = pytest.mark.slow

OLD = copy_key(1, "old")
NEW = copy_key(1, "new")


@pytest.fixture
def folder(engine, tmp_path):
    """Return a database folder with `OLD` in a sorted file, and `NEW` in the log."""
    for key, letter in (OLD, "o"), (NEW, "n"):
        with closing(engine(tmp_path)) as disk:
            disk.commit([Write(key, large(letter))], sync=True)
            disk.commit([Write(b"padding", bytes(99_000))], sync=True)
    return tmp_path


def delete_log(folder):
    for log in folder.glob("[0-9]*.log"):
        log.unlink()


def corrupt_log(folder):
    [log] = folder.glob("*.log")
    log.write_bytes(log.read_bytes().replace(b"new", b"wen"))


def delete_current(folder):
    (folder / "CURRENT").unlink()


def delete_engine_files(folder):
    for path in folder.iterdir():
        if path.is_file():
            path.unlink()


@pytest.mark.parametrize("damage", [delete_log, corrupt_log, delete_current, delete_engine_files])
def test_data_loss_is_remembered_until_the_rebuild_is_confirmed(engine, folder, damage):
    damage(folder)
    with closing(engine(folder)) as disk:
        disk.commit([Write(b"name", b"n1")], sync=True)
    with closing(engine(folder)) as disk:
        assert disk.needs_rebuild
        disk.confirm_rebuild()
    with closing(engine(folder)) as disk:
        assert not disk.needs_rebuild
    assert large("n") in [path.read_bytes() for path in folder.rglob("1")]


@pytest.mark.parametrize("damage", [delete_log, corrupt_log])
def test_data_loss_is_remembered_after_a_crash_during_opening(engine, folder, damage):
    class Crashing(engine):
        def _open_database(self, **options):
            super()._open_database(**options)
            self._close_database()
            raise KeyboardInterrupt

    damage(folder)
    with pytest.raises(KeyboardInterrupt):
        Crashing(folder)
    with closing(engine(folder)) as disk:
        assert disk.needs_rebuild


def test_data_loss_is_remembered_after_an_engine_conversion(engine, folder):
    [other] = [engine_named(name) for name in ENGINES if name != engine.engine]
    delete_log(folder)
    conversion.convert(folder, other.engine, int)
    with closing(other(folder)) as disk:
        assert disk.needs_rebuild


def test_only_orphaned_value_files_are_moved_aside(engine, folder, caplog):
    foreign = [folder / "values/0" / name for name in ("007", "20240101", "notes.txt")]
    for path in foreign:
        path.touch()
    delete_log(folder)
    with closing(engine(folder)) as disk:
        assert (disk.get(OLD), disk.get(NEW)) == (large("o"), None)
        set_aside = disk.usage().set_aside
    [orphan] = folder.glob("orphaned-*/*")
    assert set_aside == (str(orphan.parent),)
    assert orphan.read_bytes() == large("n")
    assert f"0.1 MiB of value files to {orphan.parent}" in caplog.text
    assert all(path.exists() for path in foreign)


def test_interrupted_leveldb_creation_is_not_treated_as_data_loss(tmp_path):
    engine = engine_named("leveldb")  # RocksDB would choose another name for its log
    engine(tmp_path / "model").close()
    [log] = (tmp_path / "model").glob("*.log")

    class Interrupted(engine):
        def _open_database(self, **options):
            # The engine fails when it creates its first log, which is after it writes CURRENT.
            (tmp_path / log.name).mkdir()
            try:
                super()._open_database(**options)
            finally:
                (tmp_path / log.name).rmdir()

    with pytest.raises(NodeFailed):
        Interrupted(tmp_path)
    assert (tmp_path / "CURRENT").exists()
    with closing(engine(tmp_path)) as disk:
        assert not disk.needs_rebuild


CREATE_WITH_FEW_FILES = """
import contextlib, pathlib, resource, sys
from dynamo.disk.rocksdb import RocksDisk
from dynamo.errors import NodeFailed

_, hard_limit = resource.getrlimit(resource.RLIMIT_NOFILE)
for limit in range(3, 20):
    resource.setrlimit(resource.RLIMIT_NOFILE, (limit, hard_limit))
    with contextlib.suppress(NodeFailed):
        RocksDisk(pathlib.Path(sys.argv[1], str(limit))).close()
"""


def test_interrupted_rocksdb_creation_is_not_treated_as_data_loss(tmp_path):
    engine = engine_named("rocksdb")
    # Each limit on open files stops the creation at a different step.
    subprocess.run([sys.executable, "-c", CREATE_WITH_FEW_FILES, tmp_path], check=True)
    assert any(not any(path.parent.glob("*.log")) for path in tmp_path.glob("*/CURRENT"))
    for folder in tmp_path.iterdir():
        with closing(engine(folder)) as disk:
            assert not disk.needs_rebuild


@pytest.mark.parametrize("damage", [delete_log, delete_current])
def test_recovery_leaves_foreign_files_in_place(engine, folder, damage):
    names = ("RECORDS-LOST.txt", "CURRENT.bak", "node.log", "000003.log.gz")
    for name in names:
        (folder / name).write_text("mine")
    damage(folder)
    with closing(engine(folder)) as disk:
        assert disk.needs_rebuild
        assert bool(disk.moved_aside) == (damage is delete_current)
        disk.confirm_rebuild()
    assert not (folder / "RECORDS-LOST").exists()
    assert all((folder / name).read_text() == "mine" for name in names)


def test_write_probe_keeps_a_foreign_file(engine, folder):
    (folder / "probe").write_text("mine")
    with closing(engine(folder)) as disk:
        disk._probe()
    assert (folder / "probe").read_text() == "mine"


def test_recount_after_a_loss_is_not_logged_as_an_upgrade(engine, folder, caplog):
    caplog.set_level("INFO", "dynamo.disk")
    delete_log(folder)
    with closing(engine(folder)) as disk:
        while disk.tidy():
            pass
    assert "upgraded" not in caplog.text
    assert "finished counting the records" in caplog.text
