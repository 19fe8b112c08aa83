"""A task reads the planned version of a file for as long as the store retains that version."""

from itertools import count

import pytest

from dynamo import files
from mapreduce.data import inputs
from mapreduce.data.inputs import replaced_files
from mapreduce.errors import InputChanged
from tests.mapreduce.data.outputs.commits import SUMMARY, is_interrupted_at, written
from tests.mapreduce.data.outputs.places import StorePlace


def planned():
    """Commit an output, and return its location and a function that reads it as a task does."""
    place = StorePlace()
    place.output.commit(written(place, {"part-00000": b"a\n", "part-00001": b"b\n"}), SUMMARY)
    [split] = inputs.plan("store", [inputs.InputSpec("/out")], place.store, split_bytes=None)

    def read():
        reader = inputs.open_reader(place.store)
        reader.prepare(split.slices)
        return b"".join(block for one in split.slices for block in reader.read(one, 0, one.stop))

    return place, read


@pytest.mark.slow
def test_task_reads_its_planned_files_at_any_stage_of_a_replacement(monkeypatch):
    waits = []

    def end_commit(seconds):
        waits.append(seconds)
        place.output.recover("run")

    monkeypatch.setattr(replaced_files.time, "sleep", end_commit)
    for number in count():
        place, read = planned()
        new = written(place, {"part-00000": b"c\n"})
        was_cut = is_interrupted_at(place, number, True, "replace", "run", new, SUMMARY)
        assert read() == b"a\nb\n"
        if not was_cut:
            break
    assert len(waits) > 3


def test_waiting_for_an_unfinished_commit_times_out(monkeypatch):
    monkeypatch.setattr(replaced_files, "COMMIT_WAIT_S", 0.0)
    place, read = planned()
    place.output.mark()
    place.output.back_up("run")
    with pytest.raises(InputChanged, match="a commit that has not ended"):
        read()


def test_reading_a_purged_file_raises_input_changed():
    place, read = planned()
    files.remove(place.store, "/out/part-00001", purge=True)
    with pytest.raises(InputChanged, match=r"part-00001.*keep_deleted_s"):
        read()
