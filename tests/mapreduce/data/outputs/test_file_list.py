"""An interrupted commit of user-named files leaves either the old files or the new files."""

from itertools import count

import pytest

from dynamo import files
from dynamo.errors import DynamoError
from mapreduce.data.inputs.store import StoreSource
from mapreduce.data.outputs import file_list
from tests.mapreduce.data.outputs.commits import SUMMARY, written
from tests.mapreduce.data.outputs.places import StorePlace, place_of

OLD = {"a/b.png": b"old", "c": b"old", "same": b"old"}
NEW = {"a": b"new", "c/_d.png": b"new", "same": b"new"}


def is_interrupted_at(place, number, method, *arguments):
    """Call an output method with faults from write `number` on; return whether any occurred."""
    faults = place.faulty(number, forever=True)
    place.output.file_list = file_list.encoded(NEW)
    try:
        getattr(place.output, method)(*arguments)
    except (OSError, DynamoError):
        assert faults.seen
    place.healed()
    return faults.seen


@pytest.mark.max_cases(slow=2)
@pytest.mark.slow
@pytest.mark.parametrize("then", ["repeat", "recover"])
@pytest.mark.parametrize("kind", ["store", "folder"])
def test_commit_failing_at_any_write_leaves_the_old_or_the_new_files(kind, then, tmp_path):
    for number in count():
        place = place_of(kind, tmp_path / str(number))
        place.output.file_list = file_list.encoded(OLD)
        place.output.commit(written(place, OLD), SUMMARY)
        place.output.mark(".mine", b"mine")
        replace = "replace", "run", written(place, NEW), SUMMARY
        was_cut = is_interrupted_at(place, number, *replace)
        expected = NEW if then == "repeat" or place.output.is_replaced_by("run") else OLD
        call = replace if then == "repeat" else ("recover", "run")
        next(n for n in count() if not is_interrupted_at(place, n, *call))
        (output := place.output).abandon()
        assert set(output.all_entries()) == {*expected, ".mine", "_FILES", "_SUCCESS"}
        assert {name: b"".join(output.read(name)) for name in output.listed_names()} == expected
        output.retract()
        assert output.all_entries() == [".mine"]
        if not was_cut:
            break
    assert number > 8


def commit(place, run, contents):
    place.output.file_list = file_list.encoded(contents)
    place.output.replace(run, written(place, contents), SUMMARY)


def test_listing_during_a_commit_returns_the_files_of_a_single_run(monkeypatch):
    commit(place := StorePlace(), "first", {"a/1": b"old"})

    def after_a_commit(*arguments):
        monkeypatch.undo()
        commit(place, "second", {"a/1": b"new", "a/2": b"new"})
        return files.stat_many(*arguments)

    monkeypatch.setattr(files, "stat_many", after_a_commit)
    assert [one.name for one in StoreSource(place.store).find("/out", 1)] == ["a/1", "a/2"]
