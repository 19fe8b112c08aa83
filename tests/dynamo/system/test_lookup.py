"""Local lookups answer "found" or "missing", and raise any other error."""

import errno
import io
import os

import pytest

from dynamo import files
from dynamo.store import MemoryStore
from dynamo.system import lookup
from mapreduce.runners.cluster import local_inputs

LOOKUPS = [lookup.exists, lookup.lexists, lookup.is_file, lookup.is_dir, lookup.is_symlink]


def fail_stat(monkeypatch, path, number):
    real = os.stat

    def stat(name, **options):
        if str(name) == str(path):
            raise OSError(number, os.strerror(number), str(name))
        return real(name, **options)

    monkeypatch.setattr(os, "stat", stat)


@pytest.mark.parametrize("name", ["absent", "file/below", "loop/below", "null\0byte"])
def test_missing_paths_are_reported_as_missing(name, tmp_path):
    (tmp_path / "file").touch()
    (tmp_path / "loop").symlink_to("loop")
    assert not any(look(tmp_path / name) for look in LOOKUPS)


@pytest.mark.parametrize("number", [errno.EIO, errno.ESTALE, errno.EACCES])
def test_other_errors_are_raised(number, tmp_path, monkeypatch):
    fail_stat(monkeypatch, tmp_path / "file", number)
    for look in LOOKUPS:
        with pytest.raises(OSError, match=os.strerror(number)):
            look(tmp_path / "file")


def test_path_in_the_store_needs_no_rights_on_the_local_disk(monkeypatch):
    store = MemoryStore()
    fail_stat(monkeypatch, "/private/books", errno.EACCES)
    with pytest.raises(PermissionError):
        local_inputs.select_local(store, ["/private/books"])
    files.write(store, "/private/books/a.txt", io.BytesIO(b"line"))
    assert not local_inputs.select_local(store, ["/private/books"])
