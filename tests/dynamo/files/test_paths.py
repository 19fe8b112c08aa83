"""Tests that a path cannot be both a file and a folder."""

import io
from unittest.mock import patch

import pytest
from hypothesis import given
from hypothesis import strategies as st

from dynamo import files
from dynamo.errors import IsAFolder, NotAFolder, QuorumFailed
from dynamo.files import paths
from dynamo.store import MemoryStore
from tests.dynamo.file_system.file_systems import contents, unused_chunks

NAMES = st.text("a-0", min_size=1, max_size=2)


@pytest.mark.slow
@given(st.sets(st.tuples(NAMES, NAMES)), st.sets(NAMES), st.integers(1, 3))
def test_check_writable_finds_an_existing_folder_among_any_paths(stored, new, skipped_keys):
    store = MemoryStore()
    store.multi_put({f"/{folder}/{name}": b"" for folder, name in stored})
    folders = {folder for folder, _ in stored}
    free = [f"/{name}" for name in new - folders]
    with patch.object(paths, "SKIPPED_KEYS", skipped_keys):
        paths.check_writable(store, free)
        for folder in folders:
            with pytest.raises(IsAFolder, match=f"'/{folder}'"):
                paths.check_writable(store, [*free, f"/{folder}"])


def test_checking_many_paths_needs_only_one_listing():
    store = MemoryStore()
    store.multi_put({f"/d/{number}": b"" for number in range(0, 500, 2)})
    with patch.object(store, "list", wraps=store.list) as listing:
        paths.check_writable(store, [f"/d/{number}" for number in range(50)])
    assert listing.call_count == 1


@pytest.mark.parametrize(("path", "error"), [("/d", IsAFolder), ("/d/file/x/y", NotAFolder)])
def test_write_refused_for_a_file_folder_clash_leaves_no_chunks(path, error):
    store = MemoryStore()
    files.write(store, "/d/file", io.BytesIO(b"old"))
    with pytest.raises(error):
        files.write(store, path, io.BytesIO(bytes(5000)))
    assert contents(store) == {"/d/file": b"old"}
    assert not unused_chunks(store)


def test_files_are_written_while_too_few_nodes_answer_a_listing():
    store = MemoryStore()
    with patch.object(store, "list", side_effect=QuorumFailed("list", "/", 2, [], ["n2"], 1.0)):
        files.write(store, "/d/file", io.BytesIO(b"new"))
    assert contents(store) == {"/d/file": b"new"}
