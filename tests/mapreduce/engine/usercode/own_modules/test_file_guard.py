"""A repeated import changes no file that exists already."""

import builtins
import bz2
import contextlib
import gzip
import logging
import mmap
import os
import shutil
import sqlite3
import tempfile
from pathlib import Path

import pytest

from mapreduce.engine.plan.task_errors import FinalError
from mapreduce.engine.usercode import stopping
from mapreduce.engine.usercode.own_modules import file_guard

OLD = Path("out/old.txt")


@pytest.fixture(autouse=True)
def folder(notebook):
    OLD.parent.mkdir()
    OLD.write_text("old\n")
    Path("other.txt").write_text("other\n")


@contextlib.contextmanager
def importing():
    usual = builtins.open, os.replace
    with stopping.checked(), file_guard.guarded():
        yield
    assert (builtins.open, os.replace) == usual


def write(mode, opener=None):
    with (opener or open)(OLD, mode) as file:
        file.write("new\n")


def write_atomically():
    with tempfile.NamedTemporaryFile("w", dir="out", delete=False) as file:
        file.write("new\n")
    Path(file.name).replace(OLD)


WRITES = {
    **{mode: lambda mode=mode: write(mode) for mode in ("w", "a", "r+", "w+", "a+")},
    "pathlib": lambda: OLD.write_text("new\n"),
    "gzip": lambda: write("wt", gzip.open),
    "copy": lambda: shutil.copy("other.txt", OLD),
    "atomic": write_atomically,
    "touch": OLD.touch,
    "bz2": lambda: write("wt", bz2.open),
}


@pytest.mark.parametrize("change", WRITES.values(), ids=WRITES)
def test_write_to_an_existing_file_is_discarded(change):
    with importing():
        change()
    assert {path: path.read_text() for path in OLD.parent.iterdir()} == {OLD: "old\n"}


def test_file_that_is_opened_for_an_update_can_be_read():
    with importing(), OLD.open("r+") as file:
        assert file.read() == "old\n"


def test_later_writes_to_an_open_file_are_appended():
    with importing():
        handler = logging.FileHandler(OLD, mode="w")
        handler.stream.write("header\n")
    handler.emit(logging.makeLogRecord({"msg": "task"}))
    handler.close()
    assert OLD.read_text() == "old\ntask\n"


def test_memory_map_belongs_to_the_real_file():
    with importing(), OLD.open("r+b") as file:
        shared = mmap.mmap(file.fileno(), 0)
    with shared:
        shared[:3] = b"new"
    assert OLD.read_text() == "new\n"


DELETIONS = {
    "unlink": OLD.unlink,
    "rmtree": lambda: shutil.rmtree("out", ignore_errors=True),
    "rename": lambda: OLD.rename("out/older.txt"),
    "move a folder": lambda: shutil.move("out", "earlier"),
    "truncate": lambda: os.truncate(OLD, 0),
    "descriptor": lambda: os.open(OLD, os.O_WRONLY | os.O_TRUNC),
}


@pytest.mark.parametrize("delete", DELETIONS.values(), ids=DELETIONS)
def test_deletion_fails_before_it_happens_even_if_the_module_catches_everything(delete):
    refusal = pytest.raises(FinalError, match=r"line \d+ of .*test_file_guard.py would .* function")
    with refusal, importing(), contextlib.suppress(BaseException):
        delete()
    assert OLD.read_text() == "old\n"


def test_import_may_change_and_delete_its_own_files():
    with importing():
        for text in ("first", "second"):
            Path("new.txt").write_text(text)
        Path("new.txt").rename("kept.txt")
        Path("kept.txt").write_text("third")
        with tempfile.TemporaryDirectory() as folder:
            shutil.copy(OLD, folder)
        Path("gone.txt").touch()
        Path("gone.txt").unlink()
        with contextlib.closing(sqlite3.connect("gone.db")) as database:
            database.execute("create table t (a)")
        Path("gone.db").unlink()
        with pytest.raises(FileExistsError):
            OLD.open("x")
    assert Path("kept.txt").read_text() == "third"
    assert not Path(folder).exists()


def test_library_manages_its_own_files(notebook):
    notebook.install("caching", "def refresh(path): path.unlink(); path.write_text('new')")
    with importing():
        __import__("caching").refresh(OLD)
    assert OLD.read_text() == "new"
