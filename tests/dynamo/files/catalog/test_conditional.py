"""Conditional writes of files: what a winner, a loser and an unknown outcome leave behind."""

import io
import pickle

import pytest

from dynamo import files
from dynamo.errors import OutcomeUnknown, Overloaded, RequestError, Unreachable
from dynamo.fencing import FencedStore
from dynamo.files.catalog import conditional, keys, leases, moves, parts, trash
from dynamo.files.catalog.conditional import ABSENT, Condition, Unmet
from dynamo.files.streams import FileWriter
from dynamo.store import MemoryStore
from tests.dynamo.file_system.file_systems import collected, contents, unused_chunks

OLD, MINE, THEIRS = (letter * 5000 for letter in (b"o", b"m", b"t"))


class Contested(MemoryStore):
    """Before each compare-and-set it runs the next of `rivals`. While it `is_silent`, a
    compare-and-set stays an open proposal."""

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


def still(manifest):
    return Condition(lambda file: file == manifest)


each_way = pytest.mark.parametrize("put", [upload, copy, join])


@each_way
def test_a_winner_keeps_the_file_that_it_replaces(store, put):
    put(store, still(write(store, OLD)))
    assert (contents(store), deleted(store)) == ({"/a": MINE}, [OLD])
    assert not unused_chunks(collected(store))


@each_way
def test_a_loser_leaves_nothing_and_changes_nothing_in_the_trash(store, put):
    condition = still(write(store, OLD))
    store.rivals = [lambda: write(store, THEIRS)]
    with pytest.raises(Unmet) as caught:
        put(store, condition)
    assert caught.value.found == files.stat(store, "/a")
    assert (contents(store), deleted(store)) == ({"/a": THEIRS}, [OLD])
    assert list(store.list(keys.LEASES)) == []
    assert not unused_chunks(store if put is upload else collected(store))


def test_a_conflict_is_no_loss_if_the_condition_still_holds(store):
    write(store, OLD)
    store.rivals = [lambda: write(store, THEIRS)]
    upload(store, Condition(bool))
    assert (contents(store), deleted(store)) == ({"/a": MINE}, [OLD, THEIRS])


def test_a_contest_ends_with_the_patience(store):
    store.rivals = [lambda: write(store, THEIRS)]
    with pytest.raises(Overloaded, match="other writers"):
        upload(store, Condition(lambda file: True, patience_s=1e-9))


@each_way
def test_an_open_proposal_keeps_its_chunks_when_all_other_names_have_ended(store, put):
    store.is_silent = True
    with pytest.raises(OutcomeUnknown):
        put(store, ABSENT)
    store.multi_delete([*store.list(keys.LEASES), *store.list("/")])
    collected(store).finish()
    assert contents(store) == {"/a": MINE}


def test_a_proposal_that_was_not_chosen_loses_its_chunks(store):
    store.is_silent = True
    with pytest.raises(OutcomeUnknown):
        upload(store, ABSENT)
    store.multi_delete(store.list(keys.LEASES))
    store.open.clear()
    assert list(collected(store).list("")) == []


def test_a_winner_whose_lease_has_ended_is_not_told_that_it_has_lost(store, monkeypatch):
    monkeypatch.setattr(leases, "_is_young", lambda lease: False)
    store.rivals = [lambda: store.multi_delete(store.list(keys.LEASES))]
    with pytest.raises(Unreachable, match="was written, but may lose"):
        upload(store, ABSENT)


def test_mode_x_loses_to_a_writer_in_the_last_moment(store):
    store.rivals = [lambda: write(store, THEIRS)]
    with (
        pytest.raises(FileExistsError, match="'/a' was not") as caught,
        FileWriter(store, "/a", "xb"),
    ):
        pass
    assert contents(store) == {"/a": THEIRS}
    assert str(pickle.loads(pickle.dumps(caught.value))) == str(caught.value)  # as in Dask


def test_a_fenced_store_reads_the_current_state_and_refuses_to_set_it(store):
    fenced = FencedStore(store, lambda written_at: None)
    old = write(store, OLD)
    assert conditional.check(fenced, "/a", still(old))[0] == [old]
    with pytest.raises(RequestError, match="can't be fenced"):
        upload(fenced, still(old))
    assert contents(store) == {"/a": OLD}
