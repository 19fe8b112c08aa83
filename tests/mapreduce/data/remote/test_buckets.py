"""Object stores. S3 tests use a real server, and the other services are simulated."""

import gzip
from types import SimpleNamespace

import pytest
from fsspec.asyn import get_loop
from fsspec.implementations.memory import MemoryFileSystem

from mapreduce import Input, Job
from mapreduce.data.remote import buckets, versions
from tests.mapreduce import s3


def read(url, format="text"):
    return [value for _, value in Job("read", reducers=0).run(Input(url, format), runner="inline")]


@pytest.mark.slow
def test_empty_object_named_like_a_folder_is_a_folder_marker():
    folder = s3.new_folder()
    files = {"logs": b"", "logs/a": b"a", "logs/may": b"", "logs/may/b": b"b", "logs/none": b""}
    s3.client().pipe({f"{folder}/{name}": content for name, content in files.items()})
    for given in "", "/logs", "/logs/", "/logs/**":
        assert read(folder + given, "whole") == ["a", "b", ""]
    assert read(f"{folder}/*/*/*", "whole") == ["b"]
    assert read(f"{folder}/logs/none", "whole") == [""]


@pytest.mark.slow
@pytest.mark.parametrize("name", ["a.txt", "a.txt.gz"])
@pytest.mark.parametrize("is_decoded", [True, False])
@pytest.mark.parametrize(
    "field", [{"contentEncoding": "gzip"}, {"content_settings": {"content_encoding": "gzip"}}]
)
def test_object_with_gzip_content_encoding_is_read_whole(name, is_decoded, field, monkeypatch):
    text, info = b"line\n" * 10_000, MemoryFileSystem.info
    stored = gzip.compress(text)
    told = {**field, "size": len(stored)}
    monkeypatch.setattr(MemoryFileSystem, "store", {})
    monkeypatch.setattr(MemoryFileSystem, "info", lambda fs, path: info(fs, path) | told)
    MemoryFileSystem().pipe_file(name, text if is_decoded else stored)
    assert read(f"memory://{name}") == ["line"] * 10_000


class Azure:
    """A fake Azure file system whose copy operation reports each of `states` in turn."""

    protocol = "abfs", "az"

    def __init__(self, *states):
        self.states, self.deleted_before = list(states), None
        self.loop, self.service_client = get_loop(), self

    def cp_file(self, path, to): ...

    def split_path(self, path):
        return *path.split("/", 1), None

    def get_blob_client(self, container, name):
        assert (container, name) == ("out", "part")
        return self

    async def get_blob_properties(self):
        copy = SimpleNamespace(status=self.states.pop(0), status_description="500")
        return SimpleNamespace(copy=copy)

    def rm_file(self, path):
        self.deleted_before = list(self.states)


def test_azure_move_deletes_the_original_only_after_the_copy_succeeds(monkeypatch):
    monkeypatch.setattr(buckets, "_POLL_S", 0)
    buckets.move(azure := Azure("pending", "pending", "success"), "out/new", "out/part")
    assert azure.deleted_before == []
    with pytest.raises(OSError, match="failed: 500"):
        buckets.move(azure := Azure("pending", "failed"), "out/new", "out/part")
    assert azure.deleted_before is None


@pytest.mark.parametrize("field", ["blob_id", "xet_hash"])
def test_hugging_face_file_version_depends_on_its_hash(field):
    old, new = (versions.version_of({"size": 5, "lfs": None, field: one}) for one in "ab")
    assert not versions.is_same(old, new)
