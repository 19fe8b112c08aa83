"""Reuse detects changes that reach a task through C code or through a library's state."""

import contextlib
import json
import os
import sqlite3
import subprocess
import sys
from pathlib import Path

import duckdb
import pytest

from mapreduce import Dataset


def by_variable(_):
    return duckdb.connect().read_csv(os.environ["RATES"]).fetchall()[0][0]


def by_query_file(_):
    return duckdb.connect().sql(Path("rates.sql").read_text()).fetchall()[0][0]


def by_settings(_):
    path = json.loads(Path("settings.json").read_text())["rates"]
    return duckdb.connect().read_csv(path).fetchall()[0][0]


def from_sqlite(_):
    with contextlib.closing(sqlite3.connect("rates.db")) as database:
        return database.execute("select rate from rates").fetchone()[0]


@pytest.mark.slow
@pytest.mark.parametrize("rate", [by_variable, by_query_file, by_settings, from_sqlite])
def test_reuse_detects_a_changed_table_read_by_duckdb_or_sqlite(rate, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("RATES", "r.csv")
    Path("rates.sql").write_text("select rate from 'r.csv'")
    Path("settings.json").write_text('{"rates": "r.csv"}')
    with contextlib.closing(sqlite3.connect("rates.db", isolation_level=None)) as database:
        database.executescript("pragma journal_mode=wal; create table rates as select 0 rate")
        for value in 1, 22:
            Path("r.csv").write_text(f"rate\n{value}\n")
            database.execute("update rates set rate = ?", [value])
            assert Dataset.range(1).map(rate).collect(runner="inline", reuse=True) == [value]


PROGRAM = """
import multiprocessing, numpy
from mapreduce import Dataset

DIGITS = {}
numpy.set_printoptions(precision=DIGITS)  # {}
thirds = Dataset.range(1).map(lambda _: str(numpy.array([1 / 3])))
result = thirds.persist(runner="inline", reuse=True).to_job().run(runner="inline", reuse=True)
print(*result, result.summary["steps"][0]["map"].get("reused", 0))
"""


@pytest.mark.long
def test_inline_tasks_rerun_if_program_settings_change_but_not_comments(tmp_path):
    def printed(*edits):
        (tmp_path / "program.py").write_text(PROGRAM.format(*edits))
        return subprocess.check_output([sys.executable, "program.py"], cwd=tmp_path, text=True)

    assert printed(2, "") == "[0.33] 0\n"
    assert printed(2, "a comment") == "[0.33] 1\n"
    assert printed(3, "") == "[0.333] 0\n"


@pytest.mark.long
def test_editing_a_module_that_only_the_program_imports_causes_no_rerun(tmp_path):
    (tmp_path / "shop").mkdir()
    (tmp_path / "shop/__init__.py").touch()
    (tmp_path / "shop/rates.py").write_text("def doubled(n): return 2 * n")
    (tmp_path / "program.py").write_text(
        "import mapreduce, shop.pages, shop.rates\n"
        "job = mapreduce.Dataset.range(1).map(shop.rates.doubled).to_job(reuse=True)\n"
        "print(job.run(runner='inline').summary['steps'][0]['map']['reused'])"
    )
    for reused, title in enumerate(["Shop", "The shop"]):
        (tmp_path / "shop/pages.py").write_text(f"TITLE = {title!r}")
        printed = subprocess.check_output([sys.executable, "program.py"], cwd=tmp_path)
        assert int(printed) == reused
