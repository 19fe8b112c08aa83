"""A new local output is synced to disk before the old output is deleted."""

import errno
import os

import pytest

from mapreduce import Job
from mapreduce.data.outputs.tree import TreeOutput

pytestmark = pytest.mark.slow

ROWS = [{"day": 1, "n": 1}, {"day": 2, "n": 2}]


def write(output, rows=ROWS, **how):
    job = Job("rows", output_format="jsonlines:keys=no", overwrite=True, **how)
    return job.run(rows, output=output, runner="inline")


@pytest.mark.parametrize("scheme", ["", "file://"])
@pytest.mark.parametrize("how", [{}, {"merged": True}, {"partition_by": "day"}], ids=str)
def test_all_files_and_folders_are_synced_before_the_backup_is_deleted(
    scheme, how, tmp_path, monkeypatch
):
    out, synced, unsynced = tmp_path / "out", set(), []
    write(out, **how)
    fsync, drop_backup = os.fsync, TreeOutput.drop_backup

    def noting(descriptor):
        synced.add(os.fstat(descriptor).st_ino)
        fsync(descriptor)

    def checking(self, run):
        paths = (path for path in [out, *out.rglob("*")] if "/_backup" not in str(path))
        unsynced.append([path for path in paths if path.stat().st_ino not in synced])
        drop_backup(self, run)

    monkeypatch.setattr(os, "fsync", noting)
    monkeypatch.setattr(TreeOutput, "drop_backup", checking)
    write(f"{scheme}{out}", **how)
    names = {path.name for path in unsynced[0] if path.suffix != ".lock"}
    assert names <= {"_LOCK", "_UPDATE", "_temporary"}


def test_the_old_output_stays_if_the_new_one_cannot_be_synced(tmp_path, monkeypatch):
    def failing(descriptor):
        raise OSError(errno.EIO, "Input/output error")

    write(tmp_path)
    before = {path: path.read_bytes() for path in tmp_path.iterdir()}
    monkeypatch.setattr(os, "fsync", failing)
    with pytest.raises(Exception, match="Input/output error"):
        write(tmp_path, ROWS[:1])
    assert {path: path.read_bytes() for path in tmp_path.iterdir()} == before
