"""The requests that an output folder sends to the store."""

import io
import json

import pytest

from dynamo import files
from dynamo.errors import CorruptData, NotPermitted
from dynamo.fencing import FencedStore
from dynamo.store import MemoryStore
from mapreduce.data import inputs
from mapreduce.data.inputs import InputSpec
from mapreduce.data.outputs import appends
from mapreduce.data.outputs.store import StoreOutput
from mapreduce.errors import TermOver
from tests.mapreduce.data.outputs.commits import SUMMARY


class RecordingStore(MemoryStore):
    """A store that lists its reads and its batches of writes."""

    def __init__(self):
        super().__init__()
        self.requests = []
        self.is_forbidden = False

    def _read(self, key, options):
        if self.is_forbidden:
            raise NotPermitted("this key may not read there")
        self.requests.append(("read", key))
        return super()._read(key, options)

    def _write_many(self, items, options):
        self.requests.append(("write", *sorted(items)))
        return super()._write_many(items, options)


@pytest.fixture
def store():
    return RecordingStore()


@pytest.fixture
def output(store):
    return StoreOutput(store, "/out", "wc-1")


def test_summary_takes_one_read(store, output):
    assert output.summary() is None
    output.commit([], SUMMARY)
    store.requests.clear()
    assert output.summary() == SUMMARY
    assert store.requests == [("read", "/out/_SUCCESS")]


@pytest.mark.parametrize("content", [b"", b"done", b"[1]", b"\xff"])
def test_summary_of_another_programs_success_file_is_empty(store, output, content):
    files.write(store, "/out/_SUCCESS", io.BytesIO(content))
    assert output.summary() == {}


@pytest.mark.slow
def test_summary_raises_if_the_success_file_is_unreadable(store, output):
    long_summary = {"job": "wc", "counters": list(range(50_000))}
    files.write(store, "/out/_SUCCESS", io.BytesIO(json.dumps(long_summary).encode()))
    assert output.summary() == long_summary

    store.multi_delete(files.stat(store, "/out/_SUCCESS").chunk_keys)
    with pytest.raises(CorruptData):
        output.summary()

    store.is_forbidden = True
    with pytest.raises(NotPermitted):
        output.summary()


CONTENTS = {"part-00000": b"first\n", "part-00001": b"second\n"}
PATHS = ["/out/_SUCCESS", "/out/part-00000", "/out/part-00001"]


@pytest.fixture
def parts(output):
    return [output.write(name, "a", [(data, 1)]) for name, data in CONTENTS.items()]


def read_by_next_step(store):
    splits = inputs.plan("store", [InputSpec("/out")], store, split_bytes=None)
    paths = [part.path for split in splits for part in split.slices]
    return {path.removeprefix("/out/"): b"".join(files.read(store, path)) for path in paths}


def test_intermediate_commit_is_one_confirmed_write(store, parts):
    confirmations = []
    store.requests.clear()
    StoreOutput(FencedStore(store, confirmations.append), "/out").commit_intermediate(
        parts, SUMMARY
    )
    assert store.requests == [("write", *PATHS)]
    assert len(confirmations) == 1
    assert read_by_next_step(store) == CONTENTS


def test_intermediate_commit_without_parts_is_an_empty_input(store, output):
    output.commit_intermediate([], SUMMARY)
    assert read_by_next_step(store) == {}


@pytest.mark.parametrize("lost", PATHS)
def test_intermediate_commit_completes_a_partly_stored_batch(store, output, parts, lost):
    output.commit_intermediate(parts, SUMMARY)
    store.delete(lost)
    output.commit_intermediate(parts, SUMMARY)
    assert read_by_next_step(store) == CONTENTS
    assert output.summary() == SUMMARY


def test_intermediate_commit_completes_that_of_an_earlier_release(store, output, parts):
    output.mark(content=appends.marker(SUMMARY))
    output.commit_intermediate(parts, SUMMARY)
    assert read_by_next_step(store) == CONTENTS
    output.retract()
    assert output.names() == []


@pytest.mark.parametrize("is_freed", [False, True])
def test_late_intermediate_commit_of_a_former_leader_changes_nothing(store, parts, is_freed):
    expected = {}

    def pause_until_the_successor_has_committed(written_at):
        if expected:
            raise TermOver(1)
        successor = StoreOutput(FencedStore(store, lambda _: None, after=written_at), "/out")
        successor.commit_intermediate(parts, SUMMARY)
        if is_freed:
            successor.retract()
        expected.update({path: store.get(path).values for path in PATHS})

    former = StoreOutput(FencedStore(store, pause_until_the_successor_has_committed), "/out")
    with pytest.raises(TermOver):
        former.commit_intermediate(parts, SUMMARY)
    assert {path: store.get(path).values for path in PATHS} == expected
    assert former.names() == ([] if is_freed else ["_SUCCESS", *CONTENTS])
