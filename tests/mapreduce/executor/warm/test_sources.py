"""A result of `per_process(keep=True)` is made again when its files have changed."""

import contextlib
import inspect
import os
import pickle
import sqlite3
from pathlib import Path

import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from mapreduce.executor.warm import sources
from mapreduce.executor.warm.sources import Sources
from tests.mapreduce.executor.warm.notebook import Notebook

pytestmark = pytest.mark.slow

UNNAMED = "bytes([113, 122]).decode()"
"""The path `qz`, which no text of the code spells."""


def define(notebook: Notebook, imports: str, value: str) -> None:
    body = f"import time, {imports}; path = {UNNAMED}; return time.monotonic_ns(), ({value})"
    notebook.cell(f"@per_process(keep=True)\ndef load(): {body}")


def kept_value(notebook: Notebook):
    first = notebook.run("load()")
    assert notebook.run("load()") == first, "it is not kept"
    return first[1][1]


@pytest.mark.long
def test_a_path_that_was_tested_counts(notebook: Notebook):
    for test in ("os.path.exists(path)", "pathlib.Path(path).is_file()", "os.access(path, 0)"):
        define(notebook, "pathlib", test)
        assert kept_value(notebook) is False
        Path("qz").touch()
        assert kept_value(notebook) is True
        Path("qz").unlink()
        assert kept_value(notebook) is False


@pytest.mark.long
@pytest.mark.parametrize(
    ("library", "call", "file"),
    [
        ("pyarrow.parquet", "read_table(path)", "qz"),
        ("pyarrow.parquet", "read_table(path)", "qz/a/b"),
        ("polars", "read_parquet(path + '*')", "qza"),
    ],
)
def test_so_does_one_that_a_library_reads_in_c(notebook: Notebook, library, call, file):
    define(notebook, library, f"str({library}.{call}['v'][0])")
    Path(file).parent.mkdir(parents=True, exist_ok=True)
    for value in "12":
        pq.write_table(pa.table({"v": [value]}), file)
        assert kept_value(notebook) == value


def test_so_does_one_that_goes_straight_to_c(notebook: Notebook):
    for path, file in [
        ("os.path.join(os.getcwd(), path)", "qz"),
        ("str(pathlib.Path(path))", "qz"),
        ("f'ck{len(path)}'", "ck2"),
    ]:
        define(notebook, "ctypes, pathlib", f"ctypes.CDLL(None).access({path}.encode(), 0)")
        assert kept_value(notebook) == -1
        Path(file).touch()
        assert kept_value(notebook) == 0
        Path(file).unlink()


@pytest.mark.parametrize("mode", ["wal", "delete"])
def test_so_does_a_database(notebook: Notebook, mode):
    connect = "sqlite3.connect(f'file:{path}?mode=ro', uri=True)"
    define(notebook, "sqlite3", f"{connect}.execute('select count(*) from t').fetchone()")
    with contextlib.closing(sqlite3.connect("qz", isolation_level=None)) as database:
        database.executescript(f"pragma journal_mode={mode}; create table t(a)")
        assert kept_value(notebook) == (0,)
        database.execute("insert into t values (1)")
        assert kept_value(notebook) == (1,)


def test_so_does_a_file_that_is_named_like_a_lock(tmp_path):
    (path := tmp_path / "uv.lock").write_text("old")
    with (noted := Sources()).noted():
        path.read_text()
    path.write_text("new")
    assert not noted.is_current()


def test_its_log_and_other_files_do_not_count(notebook: Notebook):
    define(notebook, "pathlib", "(pathlib.Path.cwd().resolve() / 'log').write_text('loaded')")
    first = notebook.run("load()")
    for name in ("log", "other"):
        Path(name).write_text("more")
    assert notebook.run("load()") == first


def test_too_many_paths_count_as_changed(tmp_path, monkeypatch):
    monkeypatch.setattr(sources, "MAX_PATHS", 1)
    noted = Sources()
    for name, is_current in [("a", True), ("b", False)]:
        noted.use(str(tmp_path / name), "tested")
        assert noted.copy().is_current() is is_current


def test_a_folder_with_too_many_files_counts_as_changed(tmp_path, monkeypatch):
    monkeypatch.setattr(sources, "MAX_PATHS", 3)
    for name, is_current in [("a", True), ("b", False)]:
        (tmp_path / name).touch()
        (noted := Sources()).use(str(tmp_path), "loaded")
        assert noted.is_current() is is_current


def test_wrapped_functions_pass_for_the_real_ones_and_are_taken_away():
    real = os.stat, os.path.join
    with pytest.raises(FileNotFoundError), Sources().noted():
        with Sources().noted():
            stat, join = os.stat, os.path.join
        assert os.stat is stat is not real[0]
        stat("/no such file")
    assert os.stat is real[0] is pickle.loads(pickle.dumps(stat))
    assert os.path.join is real[1] is pickle.loads(pickle.dumps(join))
    assert (inspect.isbuiltin(stat), inspect.isfunction(join)) == (True, True)
    assert stat in os.supports_fd
    assert type("Accessor", (), {"stat": stat})().stat("/").st_ino == real[0]("/").st_ino
