"""Fixtures for the dataset tests."""

from collections.abc import Iterator

import pytest

from mapreduce.data.formats.delimited import item_tables
from mapreduce.dataset.csv_types import csv_sample
from mapreduce.engine.usercode.isolation import installed


@pytest.fixture(scope="module", autouse=True)
def index_library_objects() -> Iterator[None]:
    """List the objects of all imported libraries once, as a template process does.

    Otherwise each inline run would list the objects again, which is slow because pytest has
    imported the libraries of all tests.
    """
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(installed, "_noted_modules", set())
        patch.setattr(installed, "_noted_objects", {})
        installed.note_for_forks()
        yield


@pytest.fixture
def in_empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


@pytest.fixture(params=["rows", "tables"])
def both_paths(request, monkeypatch):
    """Run a test twice: its small CSV files are parsed by Python, and then by pyarrow."""
    if request.param == "tables":
        monkeypatch.setattr(item_tables, "MIN_BYTES", 0)
        monkeypatch.setattr(csv_sample, "MIN_TABLE_BYTES", 0)
