"""Tests for conditional file writes that succeed, fail or have an unknown outcome."""

import io
import pickle

import pytest

from dynamo import files
from dynamo.errors import OutcomeUnknown, Overloaded, RequestError, Unreachable
from dynamo.fencing import FencedStore
from dynamo.files import targets
from dynamo.files.catalog import conditional, keys, leases, moves, parts, trash
from dynamo.files.catalog.conditional import ABSENT, Condition, Unmet
from dynamo.files.streams import FileWriter
from dynamo.store import MemoryStore
from tests.dynamo.file_system.file_systems import collected, contents, unused_chunks

OLD, MINE, THEIRS = (letter * 5000 for letter in (b"o", b"m", b"t"))


class Contested(MemoryStore):
    """A store that calls the next function in `rivals` before each compare-and-set.

    While `is_silent` is true, a compare-and-set remains an open proposal.
    """

    def __init__(self):
        super().__init__()
        self.rivals, self.is_silent, self.open = [], False, []

    def _swap(self, key, version, value, options):
        if self.rivals:
            self.rivals.pop(0)()
        if self.is_silent:
            self.open.append((key, version, value, options))
            raise OutcomeUnknown("compare-and-set", key, reason="no answer")
        return super()._swap(key, version, value, options)

    def _proposed_values(self, prefix):
        return (value for _, _, value, _ in self.open)

    def finish(self):
        super()._swap(*self.open.pop())


@pytest.fixture
def store():
    return Contested()


def write(store, data, path="/a"):
    return files.write(store, path, io.BytesIO(data))


def upload(store, condition):
    with files.Writer(store, keep_small=True) as writer:
        writer.write(MINE)
    writer.publish("/a", condition=condition)


def copy(store, condition):
    write(store, MINE, "/source")
    try:
        moves.link(store, moves.copies_of(store, {"/a": "/source"}), condition=condition)
    finally:
        files.remove(store, "/source", purge=True)


def join(store, condition):
    part = write(store, MINE, "/part")
    joined = parts.join(store, part, store.multi_get(["/part"]))
    files.remove(store, "/part", purge=True)
    parts.publish(store, joined, "/a", condition)


def deleted(store):
    kept = (record.manifest for _, record in trash.records_under(store))
    return sorted(b"".join(files.read_range(store, one, 0, one.size_bytes)) for one in kept)


def unchanged_from(manifest):
    return Condition(lambda file: file == manifest)


each_write_method = pytest.mark.parametrize("put", [upload, copy, join])


@each_write_method
def test_conditional_write_moves_the_replaced_file_to_the_trash(store, put):
    put(store, unchanged_from(write(store, OLD)))
    assert (contents(store), deleted(store)) == ({"/a": MINE}, [OLD])
    assert not unused_chunks(collected(store))


@each_write_method
def test_failed_conditional_write_leaves_no_chunks_leases_or_trash(store, put):
    condition = unchanged_from(write(store, OLD))
    store.rivals = [lambda: write(store, THEIRS)]
    with pytest.raises(Unmet) as caught:
        put(store, condition)
    assert caught.value.found == files.stat(store, "/a")
    assert (contents(store), deleted(store)) == ({"/a": THEIRS}, [OLD])
    assert list(store.list(keys.LEASES)) == []
    assert not unused_chunks(store if put is upload else collected(store))


def test_conditional_write_retries_a_conflict_if_its_condition_still_holds(store):
    write(store, OLD)
    store.rivals = [lambda: write(store, THEIRS)]
    upload(store, Condition(bool))
    assert (contents(store), deleted(store)) == ({"/a": MINE}, [OLD, THEIRS])


def test_contended_conditional_write_times_out_as_overloaded(store):
    store.rivals = [lambda: write(store, THEIRS)]
    with pytest.raises(Overloaded, match="other writers"):
        upload(store, Condition(lambda file: True, patience_s=1e-9))


@each_write_method
def test_chunks_referenced_only_by_an_open_proposal_are_kept(store, put):
    store.is_silent = True
    with pytest.raises(OutcomeUnknown):
        put(store, ABSENT)
    store.multi_delete([*store.list(keys.LEASES), *store.list("/")])
    collected(store).finish()
    assert contents(store) == {"/a": MINE}


def test_chunks_of_a_rejected_proposal_are_collected(store):
    store.is_silent = True
    with pytest.raises(OutcomeUnknown):
        upload(store, ABSENT)
    store.multi_delete(store.list(keys.LEASES))
    store.open.clear()
    assert list(collected(store).list("")) == []


def test_successful_write_with_an_expired_lease_reports_possible_data_loss(store, monkeypatch):
    monkeypatch.setattr(leases, "_is_young", lambda lease: False)
    store.rivals = [lambda: store.multi_delete(store.list(keys.LEASES))]
    with pytest.raises(Unreachable, match="was written, but may lose"):
        upload(store, ABSENT)


def test_exclusive_create_fails_if_another_writer_commits_first(store):
    store.rivals = [lambda: write(store, THEIRS)]
    with (
        pytest.raises(FileExistsError, match="'/a' was not") as caught,
        FileWriter(store, "/a", "xb"),
    ):
        pass
    assert contents(store) == {"/a": THEIRS}
    # The error must be picklable, because Dask sends errors between processes.
    assert str(pickle.loads(pickle.dumps(caught.value))) == str(caught.value)


def test_fenced_store_checks_conditions_but_refuses_conditional_writes(store):
    fenced = FencedStore(store, lambda written_at: None)
    old = write(store, OLD)
    assert conditional.check(fenced, "/a", unchanged_from(old))[0] == [old]
    with pytest.raises(RequestError, match="can't be fenced"):
        upload(fenced, unchanged_from(old))
    assert contents(store) == {"/a": OLD}


@pytest.mark.parametrize("exists", [False, True])
def test_of_two_simultaneous_appends_one_fails_instead_of_being_lost(exists, monkeypatch):
    store = MemoryStore()
    if exists:
        files.write(store, "/log", io.BytesIO(b""))
    first, second = (FileWriter(store, "/log", "ab") for _ in range(2))
    first.write(b"first")
    second.write(b"second")
    publish = targets.publish

    def publish_after_the_other(*arguments, **options):
        monkeypatch.setattr(targets, "publish", publish)
        first.close()
        publish(*arguments, **options)

    monkeypatch.setattr(targets, "publish", publish_after_the_other)
    with pytest.raises(FileExistsError, match="another writer changed it while it was open"):
        second.close()
    assert b"".join(files.read(store, "/log")) == b"first"
