"""The benchmarks of the gateway run whole, with little data."""

import pytest

from benchmarks.files import objects, s3

pytestmark = pytest.mark.long


def rows_in(text):
    return [[cell.strip() for cell in line.split("|")[1:-1]] for line in text.splitlines()[2:]]


def test_small_requests_are_measured_without_garage(monkeypatch, capsys):
    monkeypatch.setattr(objects.garage, "installed", lambda: False)
    objects.main(16)
    rows = {row[0]: row[1:] for row in rows_in(capsys.readouterr().out)}
    assert len(rows) == 4
    assert rows["HEAD, 16 clients"][2:5] == ["1", "", ""]


def test_large_and_waiting_transfers_are_measured(capsys):
    s3.main(size_mb=2, large_mb=2, many=1, waiting=4)
    assert all(float(row[1]) > 0 for row in rows_in(capsys.readouterr().out))
