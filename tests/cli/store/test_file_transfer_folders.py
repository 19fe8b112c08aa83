"""`dynamo put -r` and `dynamo get -r` copy all files of a folder, and touch nothing else."""

import errno
import os

import pytest

from dynamo.cli.store import file_transfer
from tests.cli.conftest import done, failed
from tests.dynamo.file_system.file_systems import contents, local_contents
from tests.support.interleaving import after_first_call


@pytest.fixture
def tree(tmp_path):
    root = tmp_path / "tree"
    (root / "sub").mkdir(parents=True)
    for name in ("top", "sub/inner", "n" * 255):
        (root / name).write_text(name)
    return root


def test_folder_round_trips_through_the_root_of_the_store(dynamo, store, tree, tmp_path):
    done(dynamo("put", "-r", "tree/", "/"))
    done(dynamo("get", "-r", "/", "-o", "back"))
    assert contents(store) == local_contents(tree) == local_contents(tmp_path / "back")


def test_put_never_stores_an_uploaded_file_as_a_plain_key(dynamo, store, tree):
    failed(dynamo("put", "-r", "tree", "name"), 2, "must begin with /")
    failed(dynamo("put", "-r", "missing", "/"), 2, "no such file or folder")
    failed(dynamo("put", "tree", "/"), 2, "put -r")
    failed(dynamo("put", "-", "/", stdin=b"text"), 2, "can't name a file")
    done(dynamo("put", "tree/top", "/"))
    done(dynamo("put", "separator", "/"))
    assert list(store.list("")) == ["/top", "separator"]


@pytest.mark.parametrize("taken", ["/d", "/d/sub", "/d/top/below"])
def test_upload_refuses_to_make_a_path_both_a_file_and_a_folder(dynamo, store, tree, taken):
    done(dynamo("put", "-", taken, stdin=b"old"))
    failed(dynamo("put", "-r", "tree", "/d"), 2, "so it can't be a")
    failed(dynamo("put", "-", f"{taken}/x", stdin=b"new"), 2, "is a file")
    assert contents(store) == {taken: b"old"}


def test_upload_follows_symlinks_and_reports_loops_and_pipes(dynamo, store, tree):
    (tree / "linked").symlink_to("sub")
    (tree / "sub/loop").symlink_to("..")
    os.mkfifo(tree / "pipe")
    warnings = done(dynamo("put", "-r", "tree", "/")).stderr
    assert list(store.list("/")) == ["/linked/inner", "/" + "n" * 255, "/sub/inner", "/top"]
    assert "skipped tree/sub/loop" in warnings and "skipped tree/pipe" in warnings


def test_upload_with_a_broken_link_stores_nothing(dynamo, store, tree):
    (tree / "sub/data").symlink_to("unmounted/data")
    failed(dynamo("put", "-r", "tree", "/"), 2, "tree/sub/data is a link to unmounted/data")
    assert not list(store.list(""))


@pytest.mark.parametrize("name", ["tree", "tree/sub", "tree/sub/inner"])
def test_upload_fails_if_a_path_cannot_be_looked_up(dynamo, store, tree, monkeypatch, name):
    real_stat = os.stat

    def stat(path, **options):
        if str(path) == name:
            raise OSError(errno.EIO, os.strerror(errno.EIO), name)
        return real_stat(path, **options)

    monkeypatch.setattr(os, "stat", stat)
    failed(dynamo("put", "-r", "tree", "/"), 2, f"{name}: {os.strerror(errno.EIO)}")
    assert contents(store) == {}


@pytest.mark.slow
@pytest.mark.parametrize("key", ["/d/../x", "/d/{}/x", "/d/./fine", "/d/..", "/d/", "/d/a\0"])
def test_download_never_writes_outside_its_target_folder(dynamo, store, tmp_path, key):
    key = key.format(tmp_path)
    done(dynamo("put", "-", "/d/fine", stdin=b"text"))
    store.put(key, store.get("/d/fine").value)
    failed(dynamo("get", "-r", "/d", "-o", "down"), 2, "can't name a local file")
    failed(dynamo("get", key, "-o", "."), 2, "can't name a local file")
    assert list(local_contents(tmp_path)) == ["/cluster.ini"]
    done(dynamo("get", key, "-o", "saved"))  # the error message suggests this command
    done(dynamo("delete", key))
    done(dynamo("get", "-r", "/d", "-o", "down"))


@pytest.mark.parametrize("size_bytes", [1, 2 << 20])
@pytest.mark.parametrize("after", [(file_transfer, "_upload"), (file_transfer, "_check")])
def test_upload_stores_the_other_files_if_one_is_deleted_meanwhile(
    dynamo, store, tree, monkeypatch, size_bytes, after
):
    expected = local_contents(tree)
    (tree / "_SUCCESS").touch()
    (tree / "0.tmp").write_bytes(bytes(size_bytes))
    after_first_call(monkeypatch, *after, (tree / "0.tmp").unlink)
    failed(dynamo("put", "-r", "tree", "/"), 1, "tree/0.tmp can't be read: No such file")
    assert contents(store) == expected
