"""The requests with which a folder in the store saves an answer."""

import io

import pytest

from dynamo import files
from dynamo.errors import NotAFolder
from dynamo.store import MemoryStore
from mapreduce.features.remembering.folders import StoreFolder


class RecordingStore(MemoryStore):
    def __init__(self):
        super().__init__()
        self.requests = []

    def _read(self, *arguments):
        self.requests.append("get")
        return super()._read(*arguments)

    def _write(self, *arguments):
        self.requests.append("put")
        return super()._write(*arguments)

    def list(self, *arguments, **options):
        self.requests.append("list")
        return super().list(*arguments, **options)


def save(store, name, content):
    folder = StoreFolder(store, "/lab/ask.answers")
    assert folder.read(name) is None
    folder.prepare(name)
    folder.write(name, content)


def test_new_answer_costs_one_get_and_one_put():
    store = RecordingStore()
    save(store, "00/first", b"yes")
    store.requests.clear()
    save(store, "01/second", b"no")
    assert store.requests == ["get", "put"]


@pytest.mark.parametrize("size_bytes", [1, 4096, 4097])
def test_answer_is_an_ordinary_file(size_bytes):
    store = MemoryStore()
    save(store, "00/name", b"x" * size_bytes)
    assert b"".join(files.read(store, "/lab/ask.answers/00/name")) == b"x" * size_bytes


@pytest.mark.parametrize("path", ["/lab", "/lab/ask.answers"])
def test_file_in_place_of_the_folder_is_refused_before_the_call_is_paid(path):
    store = MemoryStore()
    files.write(store, path, io.BytesIO(b"a file"))
    for _ in range(2):
        with pytest.raises(NotAFolder):
            StoreFolder(store, "/lab/ask.answers").prepare("00/name")
