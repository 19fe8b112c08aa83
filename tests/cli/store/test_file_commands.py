"""`dynamo mv`, `cp`, `du`, `delete`, `undelete` and `check`."""

import json
import re
import shlex

import pytest
from click.testing import _NamedTextIOWrapper

from dynamo import files
from dynamo.errors import Unreachable
from dynamo.files.catalog import calls, keys, leases, moves, naming
from dynamo.files.smallfiles import write_many
from tests.cli.conftest import done, failed
from tests.dynamo.backup.stores import with_own_crc
from tests.dynamo.file_system.file_systems import collected, contents
from tests.support.interleaving import after_first_call

A, B, C = b"a" * 5000, b"b" * 10_000, b"c"
TREE = {"/d/a": A, "/d/sub/b": B, "/c": C}


@pytest.fixture(autouse=True)
def tree(store):
    write_many(store, TREE)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("command", "expected"),
    [
        ("mv /c /e", {"/d/a": A, "/d/sub/b": B, "/e": C}),
        ("mv /c /d", {"/d/a": A, "/d/sub/b": B, "/d/c": C}),
        ("mv /c /d/a", {"/d/a": C, "/d/sub/b": B}),
        ("mv /d /e", {"/e/a": A, "/e/sub/b": B, "/c": C}),
        ("mv /d/sub/ /d", {"/d/a": A, "/d/b": B, "/c": C}),
        ("mv /c /d/sub /e", {"/d/a": A, "/e/sub/b": B, "/e/c": C}),
        ("mv /c /c", TREE),
        ("mv /d/s* /e/", {"/d/a": A, "/e/sub/b": B, "/c": C}),
        ("mv /d/s*/ /e", {"/d/a": A, "/e/sub/b": B, "/c": C}),
        ("mv /d/*/b /e", {"/d/a": A, "/e/sub/b": B, "/c": C}),
        ("mv /d/* /", {"/a": A, "/sub/b": B, "/c": C}),
        ("mv /d/s* /[c] /e", {"/d/a": A, "/e/sub/b": B, "/e/c": C}),
        ("cp -r /d/*/b /c /e/", TREE | {"/e/sub/b": B, "/e/c": C}),
        ("cp /d/* /e", TREE | {"/e/a": A}),
        ("cp /d/? /e", TREE | {"/e/a": A}),
        ("cp -r /[d] /e", TREE | {"/e/d/a": A, "/e/d/sub/b": B}),
        ("cp /d/a /e/", TREE | {"/e/a": A}),
        ("cp -r /d /e", TREE | {"/e/a": A, "/e/sub/b": B}),
    ],
)
def test_moves_and_copies_write_no_chunk(dynamo, store, command, expected):
    chunks = list(store.list(keys.CHUNKS))
    done(dynamo(*command.split()))
    assert list(store.list(keys.CHUNKS)) == chunks
    assert contents(collected(store)) == expected


@pytest.mark.slow
@pytest.mark.parametrize(
    ("command", "complaint"),
    [
        ("mv /none /e", "no file '/none'"),
        ("mv /c /none /e", "no file '/none'"),
        ("cp -r /c /none /e", "no file '/none'"),
        ("mv /d /d/sub", "into itself"),
        ("mv /d /c", "is a file"),
        ("mv c /e", "a path begins with /"),
        ("cp /c /d/../e", "a path begins with /"),
        ("cp /d /e", "dynamo cp -r"),
        ("delete /d", "dynamo delete -r"),
        ("delete --purge key", "--purge is for files"),
        ("undelete /c", "no deleted file is kept"),
        ("du /none", "no file '/none'"),
    ],
)
def test_invalid_file_command_changes_nothing(dynamo, store, command, complaint):
    before = list(store.list(""))
    failed(dynamo(*command.split()), 2, complaint)
    assert list(store.list("")) == before


@pytest.mark.slow
@pytest.mark.parametrize("error", [KeyboardInterrupt, Unreachable])
@pytest.mark.parametrize(
    ("command", "copy"),
    [
        ("cp -r /d /e", "/e"),
        ("cp -r /d /e/", "/e/d"),
        ("cp -r /d/ '/e f' --config cluster.ini", "/e f"),
        ("cp -r /[d] /e", "/e/d"),
        ("mv /d /e", "/e"),
        ("mv /d /e/", "/e/d"),
        ("mv /[d] /e/", "/e/d"),
    ],
)
def test_interrupted_copy_or_move_prints_the_command_that_completes_it(
    dynamo, store, monkeypatch, error, command, copy
):
    def interrupt():
        raise error("stopped")

    monkeypatch.setattr(calls, "BATCH_KEYS", 1)
    after_first_call(monkeypatch, moves, "_link_batch", interrupt)
    result = dynamo(*shlex.split(command))
    assert result.exit_code == 1
    completion = re.search("finish with `dynamo (.*)`", result.stderr)[1]
    assert ("--config" in completion) == ("--config" in command)
    done(dynamo(*shlex.split(completion)))
    kept = TREE if command.startswith("cp") else {"/c": C}
    assert contents(store) == kept | {f"{copy}/a": A, f"{copy}/sub/b": B}


@pytest.mark.parametrize("sources", ["/d/s*", "/d/s*/", "/d/*", "/d/**", "/c /d/s*", "/c /d/sub"])
def test_moved_folder_replaces_no_file(dynamo, store, sources):
    write_many(store, {"/e/sub/b": b"kept"})
    failed(dynamo("mv", *sources.split(), "/e/"), 2, "'/e/sub/b' exists already")
    assert contents(store) == TREE | {"/e/sub/b": b"kept"}


def test_move_with_a_pattern_continues_if_a_file_is_at_both_paths(dynamo, store):
    moves.link(store, moves.moves_of(store, {"/e/d/a": "/d/a"}))
    done(dynamo("mv", "/[d]", "/e/"))
    assert contents(store) == {"/e/d/a": A, "/e/d/sub/b": B, "/c": C}


def test_file_that_a_pattern_moves_replaces_its_target(dynamo, store):
    write_many(store, {"/e/c": b"old"})
    done(dynamo("mv", "/[c]", "/e/"))
    assert contents(store) == {"/d/a": A, "/d/sub/b": B, "/e/c": C}


def test_cp_advises_recursion_if_a_pattern_matches_only_folders(dynamo):
    failed(dynamo("cp", "/d/s*", "/e"), 2, "`dynamo cp -r`")


def test_cp_names_the_matched_folders_that_it_leaves_out(dynamo, store):
    assert "warning: '/d/sub' is a folder" in done(dynamo("cp", "/d/*", "/e/")).stderr
    assert list(store.list("/e/")) == ["/e/a"]
    assert "warning" not in done(dynamo("cp", "/d/**", "/f/")).stderr
    assert list(store.list("/f/")) == ["/f/a", "/f/sub/b"]


def test_du_adds_up_each_entry_of_a_folder(dynamo):
    done(dynamo("delete", "/d/a"))
    assert json.loads(done(dynamo("du", "--json")).stdout) == {
        "path": "/",
        "size_bytes": 10_001,
        "files": 2,
        "entries": [
            {"path": "/c", "size_bytes": 1, "files": 1},
            {"path": "/d/", "size_bytes": 10_000, "files": 1},
        ],
        "deleted": {"size_bytes": 5000, "files": 1},
    }
    assert "9.8 KiB" in done(dynamo("du", "-s", "/d")).stdout


def test_everything_can_be_deleted_and_restored(dynamo, store):
    done(dynamo("delete", "-r", "/"))
    assert contents(store) == {}
    listed = json.loads(done(dynamo("undelete", "--list", "--json", "/d")).stdout)
    assert [entry["path"] for entry in listed] == ["/d/a", "/d/sub/b"]
    assert "restored 3 files" in done(dynamo("undelete", "/")).stderr
    assert contents(collected(store)) == TREE


def test_each_replaced_version_can_be_restored(dynamo, store):
    for data in (b"second", b"third"):
        done(dynamo("put", "-", "/d/a", stdin=data))
    assert "--replace" in done(dynamo("undelete", "/d")).stderr
    assert contents(store)["/d/a"] == b"third"
    failed(dynamo("undelete", "/d/a", "--version", "3"), 2, "no version 3")
    done(dynamo("undelete", "/d/a", "--version", "2"))
    assert contents(store)["/d/a"] == A
    done(dynamo("undelete", "/d", "--replace"))
    assert contents(store)["/d/a"] == b"third"


def test_undelete_restores_the_file_that_replaced_a_folder_of_the_same_name(dynamo, store):
    done(dynamo("delete", "-r", "/d"))
    done(dynamo("mv", "/c", "/d"))
    failed(dynamo("undelete", "/d/a"), 2, "'/d' is a file")
    done(dynamo("delete", "/d"))
    done(dynamo("undelete", "/"))
    assert contents(store) == {"/d": C}


def test_purge_also_frees_previously_deleted_files(dynamo, store):
    done(dynamo("delete", "/d/a"))
    done(dynamo("delete", "-r", "--purge", "/d"))
    assert list(store.list("")) == ["/c"]


def test_a_recursive_delete_asks_on_a_terminal(dynamo, store, monkeypatch):
    monkeypatch.setattr(_NamedTextIOWrapper, "isatty", lambda self: True, raising=False)
    refused = dynamo("delete", "-r", "/d", stdin=b"n\n")
    assert "Delete /d (2 files, 14.6 KiB)?" in refused.stderr
    assert (refused.exit_code, contents(store)) == (1, TREE)
    done(dynamo("delete", "-r", "/d", stdin=b"y\n"))
    done(dynamo("delete", "-r", "--yes", "/"))
    assert contents(store) == {}


def test_check_reports_missing_and_unnamed_chunks(dynamo, store):
    assert "checked 3 files" in done(dynamo("check")).stdout
    for is_killed in (False, True):
        with files.Writer(store) as writer:
            writer.write(A)
        if is_killed:
            leases.release(store, naming.leases_of(store, writer.manifest))
    done(dynamo("delete", "/d/sub/b"))
    lost = files.stat(store, "/d/a").chunk_keys
    store.multi_delete(lost)
    result = dynamo("check", "--json")
    assert result.exit_code == 1
    counts = {"of_files": 0, "of_deleted_files": 1, "in_progress": 1, "unnamed": 1, "missing": 1}
    assert json.loads(result.stdout) == {
        "files": 2,
        "chunks": counts | {"of_cache": 0, "corrupt": 0},
        "damaged": {"/d/a": lost},
        "corrupt_keys": [],
    }
    assert "/d/a" in dynamo("check").stdout


def test_check_with_read_finds_a_chunk_with_other_contents_and_the_same_crc(dynamo, store):
    write_many(store, {"/state": with_own_crc(b"good" * 1500)})
    done(dynamo("check", "--read"))
    (key,) = files.stat(store, "/state").chunk_keys
    store.put(key, with_own_crc(b"junk" * 1500))
    result = dynamo("check", "--read", "--json")
    assert (result.exit_code, json.loads(result.stdout)["damaged"]) == (1, {"/state": [key]})


def test_a_plain_value_in_a_folder_does_not_keep_its_files_from_being_deleted(dynamo, store):
    store.put("/d/plain", b"text")
    failed(dynamo("delete", "-r", "/d"), 1, "holds a plain value")
    assert list(store.list("/")) == ["/c", "/d/plain"]
