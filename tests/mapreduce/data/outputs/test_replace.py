"""An interrupted replacement leaves either the old output or the new output, and nothing else."""

import signal
import sys
import threading
import traceback
from itertools import count

import pytest

from dynamo.errors import DynamoError
from dynamo.files.manifest import SMALL_BYTES
from mapreduce import Items, Job
from mapreduce.data.outputs import tree
from mapreduce.data.outputs.store import StoreOutput
from mapreduce.errors import JobError, OutputExists
from tests.dynamo.file_system.file_systems import collected
from tests.mapreduce.data.outputs.commits import SUMMARY, is_interrupted_at, written
from tests.mapreduce.data.outputs.places import (
    KINDS,
    QUICK_KINDS,
    StorePlace,
    place_of,
    served_place,
)
from tests.support import lengths
from tests.support.waiting import DEADLINE_S, wait_until

OLD = {"part-00000": b"o" * 2 * SMALL_BYTES, "part-00002": b"old", "bad-m-00000": b"x"}
NEW = {"part-00000": b"n" * 2 * SMALL_BYTES, "part-00001": b"new"}
EXPECTED = {"": NEW, "merged": {"merged": b"".join(NEW.values())}}


def prepared(place):
    """Commit the old output, and return the parts of the new one."""
    place.output.commit(written(place, OLD), SUMMARY)
    return written(place, NEW)


def complete(place):
    visible = place.visible()
    assert visible.pop("_SUCCESS")
    return visible


@pytest.mark.max_cases(slow=2)
@pytest.mark.slow
@lengths.pairs(
    then=["repeat", "recover"], forever=[False, True], merged=list(EXPECTED), kind=QUICK_KINDS
)
def test_replacement_failing_at_any_write_leaves_the_old_or_the_new_output(
    kind, merged, forever, then, tmp_path
):
    place = place_of(kind, tmp_path)
    for number in count():
        parts = prepared(place)
        was_cut = is_interrupted_at(
            place, number, forever, "replace", "run", parts, SUMMARY, merged
        )
        if place.output.summary() is not None:
            assert complete(place) in (OLD, EXPECTED[merged])
        is_new = then == "repeat" or place.output.is_replaced_by("run")
        if then == "repeat":
            place.output.replace("run", parts, SUMMARY, merged)
        else:
            next(n for n in count() if not is_interrupted_at(place, n, True, "recover", "run"))
        for part in () if is_new else parts:
            place.output.discard(part)
        place.output.abandon()
        if kind == "store":
            collected(place.store)
        assert complete(place) == (EXPECTED[merged] if is_new else OLD)
        place.output.retract()
        if kind == "store":
            collected(place.store)
        assert place.held() == 0
        if not was_cut:
            break
    assert number > 8


@pytest.fixture(params=KINDS)
def place(request, tmp_path):
    with served_place(request.param, tmp_path) as place:
        yield place


@pytest.mark.max_cases(slow=2)
@pytest.mark.slow
def test_replacement_keeps_unrelated_files_and_refuses_another_jobs_output(place):
    parts = prepared(place)
    place.occupy()
    with pytest.raises(OutputExists):
        place.output.replace("run", parts, {"job": "other"})
    place.output.back_up("run")
    place.output.recover("run")
    assert complete(place) == {**OLD, "old": b"old"}
    place.output.replace("run", parts, SUMMARY)
    assert complete(place) == {**NEW, "old": b"old"}


@pytest.mark.max_cases(slow=2)
@pytest.mark.slow
@pytest.mark.parametrize("merged", EXPECTED)
def test_undone_replacement_keeps_a_users_merged_file(place, merged):
    parts = prepared(place)
    place.output.back_up("run", merged=merged)
    place.output.commit(parts, SUMMARY, merged)
    place.output.remove("_SUCCESS")
    place.output.mark("merged.csv", b"mine")
    place.output.recover("run")
    assert complete(place) == {**OLD, "merged.csv": b"mine"}


def test_undoing_the_replacement_of_an_earlier_release_deletes_its_merged_file():
    place = StorePlace()
    prepared(place)
    place.output.back_up("run")
    place.store.put("job:run.backup:", b"")
    place.output.mark("merged.csv", b"new")
    place.output.recover("run")
    assert complete(place) == OLD


@pytest.mark.slow
def test_a_master_that_pauses_before_any_write_does_not_harm_its_successor():
    class Pause:
        def __init__(self, place, writes):
            self.place, self.parts, self.left = place, prepared(place), count(writes, -1)

        def check(self, operation):
            if next(self.left) == 0:
                self.replace()  # A new master commits while the old master is paused.

        def replace(self):
            self.place.output.replace("run", self.parts, SUMMARY)

    for writes in count():
        place = StorePlace()
        pause = place.store.faults = Pause(place, writes)
        pause.replace()
        assert complete(place) == NEW
        if next(pause.left) >= 0:
            break
    assert writes > 8


def test_output_path_below_a_stored_file_is_refused():
    place = StorePlace()
    place.occupy()
    with pytest.raises(JobError, match="can't be written"):
        StoreOutput(place.store, "/out/old/more/wc").check_absent()


def test_commit_does_not_overwrite_another_jobs_concurrent_output():
    place = StorePlace()
    parts = prepared(place)
    with pytest.raises(OutputExists):
        place.output.commit(parts, {"job": "late"})
    assert complete(place) == OLD


@pytest.mark.slow
def test_failed_replacement_keeps_a_link_to_the_output_folder(tmp_path, monkeypatch):
    (tmp_path / "target").mkdir()
    link = tmp_path / "link"
    link.symlink_to("target")
    job = Job("copy", mapper=lambda word: [(word, 1)], overwrite=True)
    job.run(Items(["old"]), output=link, runner="inline")
    before = {path.name: path.read_bytes() for path in link.iterdir()}

    def fail(*arguments):
        raise OSError("the disk is full")

    monkeypatch.setattr(tree.TreeOutput, "_publish", fail)
    with pytest.raises(DynamoError, match="the disk is full"):
        job.run(Items(["new"]), output=link, runner="inline")
    assert link.is_symlink()
    assert {path.name: path.read_bytes() for path in link.iterdir()} == before


def test_old_parts_move_in_parallel_while_the_output_has_no_success_file(tmp_path, monkeypatch):
    place = place_of("folder", tmp_path)
    prepared(place)
    all_parts_are_moving = threading.Barrier(len(OLD), timeout=DEADLINE_S)
    move = place.output.move

    def move_together(name, to):
        if name.rpartition("/")[2] in OLD:
            all_parts_are_moving.wait()
            assert not place.output.exists("_SUCCESS")
        move(name, to)

    monkeypatch.setattr(place.output, "move", move_together)
    place.output.back_up("run")
    assert place.visible() == {}
    place.output.recover("run")
    assert complete(place) == OLD


def test_second_ctrl_c_waits_for_the_moves_before_the_old_output_is_restored(
    tmp_path, monkeypatch, caplog
):
    place = place_of("folder", tmp_path)
    prepared(place)
    main = threading.main_thread().ident
    pressed = threading.Event()
    restored = threading.Event()
    moved = threading.Event()
    move = place.output.move

    def interrupt_once(*_):
        if pressed.is_set():
            pressed.clear()
            raise KeyboardInterrupt

    def press_ctrl_c_during(*functions):
        def is_waiting():
            names = [call.name for call in traceback.extract_stack(sys._current_frames()[main])]
            return set(functions) & set(names) and names[-1] in ("wait", "_wait_for_tstate_lock")

        wait_until(is_waiting, f"the main thread to wait in {functions}")
        pressed.set()
        # A thread misses a signal that arrives just before it blocks, so the signal is repeated.
        wait_until(
            lambda: not pressed.is_set() or signal.pthread_kill(main, signal.SIGINT), "the handler"
        )

    def slow_move(name, to):
        if name != "part-00000":
            move(name, to)
            return
        press_ctrl_c_during("result")
        press_ctrl_c_during("stop", "shutdown")
        wait_until(lambda: restored.is_set() or "being moved" in caplog.text, "the second Ctrl-C")
        move(name, to)
        moved.set()

    monkeypatch.setattr(place.output, "move", slow_move)
    previous_handler = signal.signal(signal.SIGINT, interrupt_once)
    try:
        with pytest.raises(KeyboardInterrupt):
            place.output.back_up("run")
        place.output.recover("run")
    finally:
        restored.set()
        signal.signal(signal.SIGINT, previous_handler)
    assert moved.wait(DEADLINE_S)
    assert complete(place) == OLD
