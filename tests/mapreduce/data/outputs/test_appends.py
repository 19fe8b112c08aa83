"""A reader receives one committed state of a table, however appends overlap its listing."""

import contextlib
import itertools
from pathlib import Path

import pytest

from dynamo.cli.store.file_transfer import plan_downloads
from dynamo.errors import DynamoError
from dynamo.store import MemoryStore
from mapreduce.cluster.records import describe_output
from mapreduce.data import inputs
from mapreduce.data.inputs import InputSpec, publishing
from mapreduce.data.outputs import appends, commit_locking, is_main, snapshots
from mapreduce.data.outputs.parts import tag_for, tag_in
from mapreduce.errors import JobError
from tests.mapreduce.data.outputs.places import place_of
from tests.mapreduce.data.outputs.table_updates import (
    OLD,
    commit,
    folder_for,
    with_old_rows,
    written,
)

KINDS = ["store", "folder", "file", "memory"]
ROWS = [("day=1", b"more"), ("day=2", b"more"), ("day=3", b"new")]
REFUSAL = "is publishing its output"


@pytest.fixture(autouse=True)
def without_waiting(monkeypatch):
    monkeypatch.setattr(publishing, "WAIT_S", 0.0)
    monkeypatch.setattr(publishing, "POLL_S", 0.0)


def as_input(place, below=""):
    kind, path, store = "store", "/out", getattr(place, "store", MemoryStore())
    if place.kind != "store":
        kind, path = "local", place.path
    path = path.removesuffix("out") + (below or "out")
    return [file.path for file in inputs.find(kind, InputSpec(path), store, None, False)]


def as_snapshot(place):
    folder = folder_for(place)
    return list(filter(is_main, snapshots.committed(folder, lambda _: snapshots.sizes_in(folder))))


def as_download(place):
    paths = [download.path for download in plan_downloads(place.store, "/out", Path("copy"))]
    assert [path for path in paths if "=" not in path] == ["/out/_SUCCESS"]
    return [path for path in paths if "=" in path]


def as_description(place):
    return [file["path"] for file in describe_output(place.store, "/out")["files"]]


def append(place, run, rows=ROWS):
    commit(folder := folder_for(place, run), written(folder, rows), replaces=False)


class Stopped(BaseException):
    """The death of a process, after which it undoes nothing."""


def begin(place, run, rows=ROWS, *, replaces=False, published=1):
    """Leave a table as it is in the middle of a commit, with `published` new parts."""
    folder = folder_for(place, run)
    parts = written(folder, rows)

    def stop(*_):
        raise Stopped

    with pytest.MonkeyPatch.context() as patch, contextlib.suppress(Stopped):
        if place.kind == "store":
            patch.setattr(folder, "unmark", stop)
        else:
            patch.setattr(folder, "_roll_back", stop)
            patch.setattr(folder, "_write", stop_at_success(folder._write))
        commit(folder, parts, replaces)
    for name in ("_SUCCESS", *(part.name for part in parts[published:])):
        folder.remove(name)
    assert folder.exists("_PUBLISHING")
    return folder


def stop_at_success(write):
    def stopping(name, *arguments):
        if name == "_SUCCESS":
            raise Stopped
        write(name, *arguments)

    return stopping


@contextlib.contextmanager
def at_each_listing(place, action):
    """Call `action` whenever a reader is about to list the table, and when it has done so."""
    if place.kind == "store":
        owner, name, folder = place.store, "list", "/out/"
    elif place.kind in ("folder", "file"):
        owner, name, folder = Path, "iterdir", "day=2"
    else:
        owner, name, folder = type(place.fs), "ls", "day=2"
    original = getattr(owner, name)
    is_acting = False

    def act():
        nonlocal is_acting
        is_acting = True
        action()
        is_acting = False

    def listing(*arguments, **options):
        if is_acting or not any(str(argument).endswith(folder) for argument in arguments):
            return original(*arguments, **options)
        act()
        entries = list(original(*arguments, **options))
        act()
        return iter(entries) if place.kind == "store" else entries

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(owner, name, listing)
        yield


def assert_committed(paths, runs, folders=3):
    """Assert that `paths` are the first rows and the complete files of some first `runs`."""
    tags = [tag_in(path) for path in paths]
    count = len(set(tags)) - 1
    expected = [""] * min(folders, len(OLD)) + [tag_for(run) for run in runs[:count]] * folders
    assert sorted(tags) == sorted(expected)
    return count


READERS = [(kind, read) for kind in KINDS for read in (as_input, as_snapshot)]
READERS += [("store", as_description)]


@pytest.mark.slow
@pytest.mark.parametrize(("kind", "read"), [*READERS, ("store", as_download)])
def test_appends_around_every_listing_leave_one_committed_state(kind, read, tmp_path):
    place = with_old_rows(place_of(kind, tmp_path))
    runs = []

    def append_more():
        runs.append(f"run-{len(runs)}")
        append(place, runs[-1])

    append_more()
    with at_each_listing(place, append_more):
        paths = read(place)
    assert 1 <= assert_committed(paths, runs) < len(runs)


@pytest.mark.parametrize("earlier", [[], ["earlier"]])
@pytest.mark.parametrize(("kind", "read"), READERS)
def test_append_that_is_still_committing_is_left_out(kind, read, earlier, tmp_path):
    place = with_old_rows(place_of(kind, tmp_path))
    for run in earlier:
        append(place, run)
    begin(place, "slow")
    assert assert_committed(read(place), earlier) == len(earlier)


@pytest.mark.parametrize("kind", KINDS)
def test_append_in_progress_is_left_out_of_partitions_globs_and_enclosing_folders(kind, tmp_path):
    place = with_old_rows(place_of(kind, tmp_path))
    begin(place, "slow", published=3)
    assert assert_committed(as_input(place, "out/day=1"), [], folders=1) == 0
    for pattern in "out/*/part-*", "**":
        assert assert_committed(as_input(place, pattern), []) == 0
    with pytest.raises(JobError, match="no input"):
        as_input(place, "out/day=3")


@pytest.mark.parametrize("kind", KINDS)
def test_table_without_rows_is_empty_during_its_next_append(kind, tmp_path):
    place = place_of(kind, tmp_path)
    append(place, "nothing", [])
    begin(place, "slow")
    assert as_input(place) == []


@pytest.mark.parametrize(("kind", "read"), READERS)
def test_other_commits_in_progress_are_still_refused(kind, read, tmp_path):
    place = with_old_rows(place_of(kind, tmp_path))
    append(place, "earlier")
    begin(place, "correction", replaces=True)
    with pytest.raises(JobError, match=REFUSAL):
        read(place)


@pytest.mark.parametrize(("kind", "read"), READERS)
def test_overwrite_after_a_dead_append_is_not_taken_for_that_append(kind, read, tmp_path):
    place = with_old_rows(place_of(kind, tmp_path))
    begin(place, "dead")
    folder_for(place).mark()
    with pytest.raises(JobError, match=REFUSAL):
        read(place)


@pytest.mark.parametrize(("kind", "read"), READERS)
def test_marker_of_an_append_in_a_restored_backup_is_refused(kind, read, tmp_path):
    place = with_old_rows(place_of(kind, tmp_path))
    begin(place, "saved").unmark("_UPDATE")
    with pytest.raises(JobError, match=REFUSAL):
        read(place)


@pytest.mark.max_cases(slow=6)
@pytest.mark.slow
@pytest.mark.parametrize("moment", range(4))
@pytest.mark.parametrize(("kind", "read"), READERS)
def test_partition_replaced_between_appends_is_not_mixed(kind, read, moment, tmp_path):
    place = with_old_rows(place_of(kind, tmp_path))
    append(place, "earlier")
    folder = folder_for(place, "correction")
    moments = itertools.count()

    def commit_next():
        if (now := next(moments)) == moment:
            commit(folder, written(folder, ROWS))
        append(place, f"run-{now}", [("day=9", b"late")])

    with at_each_listing(place, commit_next), contextlib.suppress(DynamoError):
        tags = [tag_in(path) for path in read(place) if "day=9" not in path]
        assert sorted(tags) in (["", "", *[tag_for("earlier")] * 3], [tag_for("correction")] * 3)


def test_repeated_commit_records_the_same_log():
    place = with_old_rows(place_of("store", Path()))
    append(place, "earlier")
    folder = begin(place, "slow")
    commit(folder, written(folder, ROWS), replaces=False)
    tags = [tag_for("earlier"), tag_for("slow")]
    assert appends.log_in(folder.summary()) == appends.Log({"job": "first"}, tags)


def test_repeated_replacement_of_partitions_is_not_recorded_as_an_append():
    place = with_old_rows(place_of("store", Path()))
    folder = begin(place, "correction", replaces=True)
    commit(folder, written(folder, ROWS))
    assert appends.log_in(folder.summary()) is None
    assert commit_locking.begun_in(folder) is None


@pytest.mark.slow
def test_success_records_only_the_latest_appends(monkeypatch):
    monkeypatch.setattr(appends, "MAX_TAGS", 2)
    place = with_old_rows(place_of("store", Path()))
    for run in "abc":
        append(place, run)
    assert appends.log_in(folder_for(place).summary()).tags == [tag_for("b"), tag_for("c")]
    assert assert_committed(as_input(place), "abc") == 3
