"""The requests that an output folder sends to the store."""

import io
import json

import pytest

from dynamo import files
from dynamo.errors import CorruptData, NotPermitted
from dynamo.store import MemoryStore
from mapreduce.data.outputs.store import StoreOutput
from tests.mapreduce.data.outputs.commits import SUMMARY


class RecordingStore(MemoryStore):
    """A store that lists the requests that it receives."""

    def __init__(self):
        super().__init__()
        self.requests = []
        self.is_forbidden = False

    def _read(self, key, options):
        if self.is_forbidden:
            raise NotPermitted("this key may not read there")
        self.requests.append(("read", key))
        return super()._read(key, options)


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
