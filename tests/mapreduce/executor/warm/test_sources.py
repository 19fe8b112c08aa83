"""Tests that a `per_process(keep=True)` result is recomputed when its files change."""

import contextlib
import inspect
import os
import pickle
import sqlite3
from pathlib import Path

import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from mapreduce.engine.usercode.file_use import sources
from mapreduce.engine.usercode.file_use.sources import Sources
from tests.mapreduce.executor.warm.notebook import Notebook

HIDDEN_PATH = "bytes([113, 122]).decode()"
"""An expression for the path `qz` that does not contain the path as a string literal."""


def define(notebook: Notebook, imports: str, value: str) -> None:
    body = f"import time, {imports}; path = {HIDDEN_PATH}; return time.monotonic_ns(), ({value})"
    notebook.cell(f"@per_process(keep=True)\ndef load(): {body}")


def kept_value(notebook: Notebook):
    first = notebook.run("load()")
    assert notebook.run("load()") == first, "it is not kept"
    return first[1][1]


@pytest.mark.long
def test_creating_or_deleting_a_checked_path_invalidates_a_kept_result(notebook: Notebook):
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
def test_change_to_file_read_by_a_native_library_invalidates_a_kept_result(
    notebook: Notebook, library, call, file
):
    define(notebook, library, f"str({library}.{call}['v'][0])")
    Path(file).parent.mkdir(parents=True, exist_ok=True)
    for value in "12":
        pq.write_table(pa.table({"v": [value]}), file)
        assert kept_value(notebook) == value


@pytest.mark.slow
def test_creating_a_path_passed_to_ctypes_invalidates_a_kept_result(notebook: Notebook):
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


@pytest.mark.slow
@pytest.mark.parametrize("mode", ["wal", "delete"])
def test_change_to_sqlite_database_invalidates_a_kept_result(notebook: Notebook, mode):
    connect = "sqlite3.connect(f'file:{path}?mode=ro', uri=True)"
    define(notebook, "sqlite3", f"{connect}.execute('select count(*) from t').fetchone()")
    with contextlib.closing(sqlite3.connect("qz", isolation_level=None)) as database:
        database.executescript(f"pragma journal_mode={mode}; create table t(a)")
        assert kept_value(notebook) == (0,)
        database.execute("insert into t values (1)")
        assert kept_value(notebook) == (1,)


def test_change_to_file_with_lock_suffix_invalidates_a_kept_result(tmp_path):
    (path := tmp_path / "uv.lock").write_text("old")
    with (noted := Sources()).noted():
        path.read_text()
    path.write_text("new")
    assert not noted.is_current()


@pytest.mark.slow
def test_written_and_unrelated_files_do_not_invalidate_a_kept_result(notebook: Notebook):
    define(notebook, "pathlib", "(pathlib.Path.cwd().resolve() / 'log').write_text('loaded')")
    first = notebook.run("load()")
    for name in ("log", "other"):
        Path(name).write_text("more")
    assert notebook.run("load()") == first


def test_tracking_too_many_paths_invalidates_a_kept_result(tmp_path, monkeypatch):
    monkeypatch.setattr(sources, "MAX_PATHS", 1)
    noted = Sources()
    for name, is_current in [("a", True), ("b", False)]:
        noted.use(str(tmp_path / name), "tested")
        assert noted.copy().is_current() is is_current


def test_loading_a_folder_with_too_many_files_invalidates_a_kept_result(tmp_path, monkeypatch):
    monkeypatch.setattr(sources, "MAX_PATHS", 3)
    for name, is_current in [("a", True), ("b", False)]:
        (tmp_path / name).touch()
        (noted := Sources()).use(str(tmp_path), "loaded")
        assert noted.is_current() is is_current


def test_path_tracking_wrappers_mimic_os_functions_and_are_removed_afterwards():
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
