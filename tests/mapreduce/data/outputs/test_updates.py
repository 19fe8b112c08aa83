"""An interrupted table update is applied completely or not at all, and keeps all other rows."""

from concurrent.futures import ThreadPoolExecutor
from itertools import count

import pytest

from dynamo.errors import DynamoError
from mapreduce.data.outputs import commit_locking, url
from mapreduce.data.outputs.parts import is_main
from mapreduce.errors import JobError
from tests.mapreduce.data.outputs.places import FaultyTree, StorePlace, place_of
from tests.mapreduce.data.outputs.table_updates import (
    LATER,
    OLD,
    commit,
    folder_for,
    rows_in,
    update,
    with_old_rows,
    written,
)
from tests.support import lengths

NEW = [("day=2", b"corrected"), ("day=3", b"three")]


def is_interrupted_at(place, number, parts, replaces):
    """Commit as a process that dies at write `number`; return whether that write was reached."""
    faults = place.faulty(number, forever=True)
    folder = folder_for(place, "run") if place.kind == "store" else place.output
    assert place.kind == "store" or isinstance(folder, FaultyTree)
    folder.update = "run"
    try:
        commit(folder, parts, replaces)
    except (OSError, DynamoError):
        assert faults.seen
    place.healed()
    return faults.seen


@pytest.mark.max_cases(slow=2)
@pytest.mark.slow
@lengths.pairs(
    then=["repeat", "recover", "another"], replaces=[True, False], kind=["store", "folder"]
)
def test_an_update_is_complete_or_absent_wherever_its_process_dies(kind, replaces, then, tmp_path):
    updated = sorted(OLD[: 1 if replaces else 2] + NEW)
    for number in count():
        place = with_old_rows(place_of(kind, tmp_path / str(number)))
        folder = folder_for(place, "run")
        parts = written(folder, NEW)
        was_cut = is_interrupted_at(place, number, parts, replaces)
        expected = updated if folder.is_replaced_by("run") or then == "repeat" else OLD
        if folder.exists("_SUCCESS"):
            assert rows_in(place) == (updated if folder.is_replaced_by("run") else OLD)
        else:
            assert folder.exists("_PUBLISHING")
        if then == "repeat":
            commit(folder, parts, replaces)
        elif then == "recover":
            commit_locking.recover(folder, "run")
        else:
            update(place, "later", LATER)
            commit_locking.recover(folder, "run")  # Recovery after a later update has no effect.
            expected = expected + LATER
        folder.abandon()
        assert rows_in(place) == expected
        assert [name for name in folder.entries() if not is_main(name)] == ["_SUCCESS"]
        if not was_cut:
            break
    assert number > 8


@pytest.mark.slow
def test_a_master_that_pauses_before_any_write_adds_no_row_twice():
    class Pause:
        def __init__(self, place, writes):
            self.place, self.left = place, count(writes, -1)
            self.parts = written(folder_for(place, "run"), NEW)

        def check(self, operation):
            if next(self.left) == 0:
                self.append()  # A new master commits while the old master is paused.

        def append(self):
            commit(folder_for(self.place, "run"), self.parts, replaces=False)

    for writes in count():
        place = with_old_rows(StorePlace())
        pause = place.store.faults = Pause(place, writes)
        pause.append()
        assert rows_in(place) == sorted(OLD + NEW)
        if next(pause.left) >= 0:
            break
    assert writes > 8


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["folder", "file"])
def test_concurrent_updates_of_different_partitions_all_succeed(kind, tmp_path, monkeypatch):
    monkeypatch.setattr(url, "_LOCK_RETRY_S", 0.02)
    place = with_old_rows(place_of(kind, tmp_path))
    if kind == "file":  # Use local://, which is treated like any remote URL.
        place.path = place.path.replace("file://", "local://")
    days = [(f"day={day}", b"more") for day in range(3, 8)]
    with ThreadPoolExecutor(len(days)) as threads:
        list(threads.map(lambda row: update(place, row[0], [row]), days))
    assert rows_in(place) == OLD + days


def test_error_names_the_stale_lock_of_a_table_at_a_url(tmp_path, monkeypatch):
    monkeypatch.setattr(url, "LOCK_WAIT_S", 0.0)
    place = with_old_rows(place_of("memory", tmp_path))
    folder_for(place).mark("_lock-dead")
    with pytest.raises(JobError, match=r"still locked.*delete .*/out/_lock-dead"):
        update(place, "run", LATER)
    folder_for(place).unmark("_lock-dead")
    update(place, "again", LATER)
    assert rows_in(place) == OLD + LATER


def test_update_of_another_jobs_half_published_output_is_refused():
    place = with_old_rows(StorePlace())
    folder_for(place).mark()
    folder_for(place).remove("_SUCCESS")
    with pytest.raises(JobError, match="another job is publishing"):
        update(place, "run", LATER)
    assert not folder_for(place).exists("_SUCCESS")
