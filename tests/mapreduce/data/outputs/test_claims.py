"""In a shared output folder, dead runs' files are removed and live runs' files are kept."""

import errno
import fcntl
import shutil

import pytest

from dynamo.store import MemoryStore
from mapreduce import Dataset
from mapreduce.data.outputs import open_output
from mapreduce.errors import OutputExists
from tests.support.hosts import on_another_host


def output_of_run(path, writer, update=""):
    return open_output("local", str(path), MemoryStore(), writer=writer, update=update)


def part_of(output):
    return output.write("part-00000", "map-00000.1", [(output.writer.encode(), 1)])


def write(folder, **how):
    Dataset.range(1).map(str).write(folder, runner="inline", **how)
    return sorted(path.name[:10] for path in folder.iterdir())


def folder_of_dead_run(tmp_path, update=""):
    """Return the output folder of a simulated dead run.

    A copy of a running job's folder contains the job's files, but its lock is not held.
    """
    with (output := output_of_run(tmp_path / "living", "old", update)).claimed():
        part_of(output)
        return shutil.copytree(tmp_path / "living", tmp_path / "dead")


@pytest.mark.parametrize("update", ["", "old"])
@pytest.mark.parametrize("how", [{}, {"overwrite": True}, {"append": True}], ids=str)
def test_the_files_of_a_dead_run_are_removed(tmp_path, update, how):
    assert write(folder_of_dead_run(tmp_path, update), **how) == ["_SUCCESS", "part-00000"]


@pytest.mark.parametrize("other", ["notes.txt", "_PUBLISHING", "_temporary/map-00000.1-0a1b"])
def test_dead_runs_folder_with_other_files_is_refused_and_unchanged(tmp_path, other):
    ((folder := folder_of_dead_run(tmp_path)) / other).touch()
    before = set(folder.rglob("*"))
    with pytest.raises(OutputExists):
        write(folder)
    assert set(folder.rglob("*")) == before


@pytest.mark.slow
def test_a_run_that_may_be_alive_keeps_its_files(tmp_path):
    part = part_of(output := output_of_run(tmp_path, "first"))
    with pytest.raises(OutputExists):  # The run has no claim yet, like a run on a standing cluster.
        write(tmp_path)
    with output.claimed():
        with pytest.raises(OutputExists):
            write(tmp_path)
        write(tmp_path, overwrite=True)
        assert list(output.read_part(part)) == [b"first"]


@pytest.mark.slow
@pytest.mark.parametrize("update", ["", "first"])
@pytest.mark.parametrize("how", [{}, {"overwrite": True}, {"append": True}], ids=str)
def test_unlocked_claim_of_another_host_keeps_its_files_and_blocks_no_run(
    tmp_path, update, how, capsys
):
    with (output := output_of_run(tmp_path, "first", update)).claimed():
        part = part_of(output)
        with on_another_host():
            assert write(tmp_path, **how) == ["_SUCCESS", "_temporary", "part-00000"]
        assert f"{tmp_path / output.temporary} contains unfinished" in capsys.readouterr().err
        assert list(output.read_part(part)) == [b"first"]
        assert Dataset.read(tmp_path).collect(runner="inline") == ["0"]


@pytest.mark.slow
def test_later_commit_fails_when_two_hosts_create_the_same_output(tmp_path):
    with (output := output_of_run(tmp_path, "first")).claimed():
        part = part_of(output)
        with on_another_host(shares_locks=True), pytest.raises(OutputExists):
            write(tmp_path)
        with on_another_host():
            write(tmp_path)
        with pytest.raises(OutputExists):
            output.commit([part], {})


def test_unlocked_claim_of_release_0_4_without_a_host_is_deleted(tmp_path):
    [claim] = (folder := folder_of_dead_run(tmp_path)).rglob("*.lock")
    claim.write_bytes(b"")
    assert write(folder) == ["_SUCCESS", "part-00000"]


def test_without_locks_jobs_run_and_leftovers_are_refused(tmp_path, monkeypatch):
    def refuse(*_):
        raise OSError(errno.ENOSYS, "no locks")

    folder = folder_of_dead_run(tmp_path)
    monkeypatch.setattr(fcntl, "flock", refuse)
    with pytest.raises(OutputExists):
        write(folder)
    assert write(tmp_path / "new") == ["_SUCCESS", "part-00000"]


@pytest.mark.parametrize("scheme", ["file://", "local://", "memory://"])
@pytest.mark.parametrize("began_by", ["new", ""], ids=["this release", "0.3.0"])
def test_late_cleanup_of_a_killed_run_does_not_break_a_new_runs_commit(tmp_path, scheme, began_by):
    killed, tasks, master = (
        output_of_run(f"{scheme}{tmp_path}", one) for one in ("old", began_by, "new")
    )
    part_of(killed)
    _, winner = part_of(tasks), part_of(tasks)
    if began_by:
        killed.abandon()
        killed.check_writable()
    master.commit([winner], {})
    assert set(master.entries()) == {"_SUCCESS", "part-00000"}
    assert b"".join(master.read("part-00000")) == began_by.encode()
    master.retract()
