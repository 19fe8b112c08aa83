"""Tests that a node's status always includes complete disk statistics."""

from contextlib import closing

import gevent
import pytest

from dynamo.disk.contract import MemoryDisk, Write
from dynamo.disk.engines import default_engine, disk_class
from dynamo.net.server import resources
from dynamo.net.server.resources import Resources


def disk_status(measured):
    return measured.status(partitions=4, is_full=False)["disk"]


def test_status_during_the_first_disk_measurement_is_complete():
    measured = Resources(MemoryDisk())
    callers = [gevent.spawn(disk_status, measured) for _ in range(3)]
    gevent.joinall(callers)
    assert [caller.get()["partition_bytes"] for caller in callers] == [[0] * 4] * 3


def test_failed_first_disk_measurement_is_retried(tmp_path):
    folder = tmp_path / "data"
    with closing(disk_class(default_engine())(folder)) as disk:
        measured = Resources(disk)
        away = folder.rename(tmp_path / "away")
        with pytest.raises(FileNotFoundError):
            disk_status(measured)
        away.rename(folder)
        assert disk_status(measured)["partition_bytes"] == [0] * 4


@pytest.mark.parametrize(("refresh_s", "used_bytes"), [(3600, 0), (0, len(b"keyvalue"))])
def test_disk_usage_is_measured_again_only_when_stale(monkeypatch, refresh_s, used_bytes):
    monkeypatch.setattr(resources, "REFRESH_S", refresh_s)
    disk = MemoryDisk()
    measured = Resources(disk)
    disk_status(measured)
    disk.commit([Write(b"key", b"value")], sync=True)
    assert disk_status(measured)["used_bytes"] == used_bytes
