"""Tests that the S3 gateway's benchmark runs to completion with little data."""

import pytest

from benchmarks.files import objects

pytestmark = pytest.mark.long


def rows_in(text):
    return [[cell.strip() for cell in line.split("|")[1:-1]] for line in text.splitlines()[2:]]


def test_objects_benchmark_runs_when_garage_is_not_installed(monkeypatch, capsys):
    monkeypatch.setattr(objects.garage, "installed", lambda: False)
    objects.main(16)
    rows = {row[0]: row[1:] for row in rows_in(capsys.readouterr().out)}
    assert len(rows) == 4
    assert rows["HEAD, 16 clients"][2:5] == ["1", "", ""]
