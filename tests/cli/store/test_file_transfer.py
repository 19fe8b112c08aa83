"""Batched uploads and downloads of many files, and their errors."""

from collections.abc import Mapping
from pathlib import Path
from random import Random

import pytest

from dynamo import files
from dynamo.cli.store import file_transfer
from dynamo.errors import BatchFailed, DynamoError, Unreachable
from dynamo.files import CHUNK_BYTES, smallfiles
from dynamo.store import MemoryStore, Written
from mapreduce.runners.cluster import outages, transfers


class RefusingStore(MemoryStore):
    """A store that fails to write values that begin with `refused`."""

    def multi_put(self, items: Mapping[str, bytes], **options: object) -> dict[str, Written]:
        error = Unreachable("no node answered")
        failed: dict[str, DynamoError] = {
            key: error for key, value in items.items() if value.startswith(b"refused")
        }
        if len(failed) == len(items) == 1:
            raise error
        done = super().multi_put({key: v for key, v in items.items() if key not in failed})
        if failed:
            raise BatchFailed("put", done, failed)
        return done


@pytest.fixture(autouse=True)
def files_with_chunks(monkeypatch: pytest.MonkeyPatch) -> None:
    """Store even small files in separate chunk keys, so that a test store can refuse them."""
    monkeypatch.setattr(smallfiles, "SMALL_BYTES", -1)
    monkeypatch.setattr("dynamo.files.writing.SMALL_BYTES", -1)


@pytest.fixture(autouse=True)
def no_patience(monkeypatch: pytest.MonkeyPatch) -> None:
    """Make a failed transfer retry only once."""
    monkeypatch.setattr(outages, "PATIENCE_S", 0.0)


class FlakyStore(MemoryStore):
    """A store that loses the reply to one chunk request, whose number is `failing`."""

    failing = calls = 0

    def _count(self, keys):
        if any(key.startswith("file:") for key in keys):
            self.calls += 1
            if self.calls == self.failing:
                raise Unreachable("no node answered")

    def multi_put(self, items, **options):
        done = super().multi_put(items, **options)
        self._count(items)
        return done

    def multi_get(self, keys, **options):
        self._count(keys := list(keys))
        return super().multi_get(keys, **options)


@pytest.mark.slow
@pytest.mark.parametrize("failing", [1, 2, 3])
@pytest.mark.parametrize("sizes", [[9 * CHUNK_BYTES], [10] * 9], ids=["large", "small"])
def test_transfers_resume_after_an_outage(tmp_path, monkeypatch, sizes, failing):
    monkeypatch.setattr(smallfiles, "BATCH_FILES", 3)
    given = {str(number): Random(number).randbytes(size) for number, size in enumerate(sizes)}
    store, target = FlakyStore(), tmp_path / "down"
    store.failing = failing
    upload(store, tmp_path, given)
    assert store.calls > 3
    store.calls = 0
    file_transfer.download(store, file_transfer.plan_downloads(store, "/x", target))
    assert store.calls > 3
    assert {path.name: path.read_bytes() for path in target.iterdir()} == given


def upload(store: MemoryStore, folder: Path, contents: Mapping[str, bytes]) -> None:
    for name, data in contents.items():
        (folder / name).write_bytes(data)
    transfers.upload(store, file_transfer.plan_uploads([str(folder)], "/x", recursive=True))


@pytest.mark.slow
def test_upload_stores_both_small_and_large_files(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(smallfiles, "BATCH_FILES", 3)
    given = {str(number): bytes(number) for number in range(10)}
    given |= {"large": bytes(2 * CHUNK_BYTES), "larger": bytes(3 * CHUNK_BYTES)}
    store = MemoryStore()
    upload(store, tmp_path, given)
    found = {path.removeprefix("/x/"): files.read(store, path) for path in store.list("/x/")}
    assert {name: b"".join(blocks) for name, blocks in found.items()} == given


@pytest.mark.slow
def test_upload_names_a_failed_file_and_stores_the_other_files(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(smallfiles, "BATCH_FILES", 3)
    given = {f"{number}": b"text....." for number in range(10)} | {"5": b"refused 5"}
    store = RefusingStore()
    with pytest.raises(BatchFailed, match=r"1 of 10 files failed \('/x/5'\), 9 are done: no node"):
        upload(store, tmp_path, given)
    assert len(list(store.list("/x/"))) == 9


def test_upload_stops_after_an_entire_batch_fails(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(smallfiles, "BATCH_FILES", 2)
    monkeypatch.setattr(transfers, "BATCHES_AT_ONCE", 1)
    given = {"0": b"", "1": b"", "2": b"refused", "3": b"refused", "4": bytes(9), "5": bytes(9)}
    store = RefusingStore()
    with pytest.raises(BatchFailed, match=r"4 of 6 files failed \('/x/2', '/x/3', '/x/4' and 1"):
        upload(store, tmp_path, given)
    assert list(store.list("/x/")) == ["/x/0", "/x/1"]


def test_failed_upload_of_a_single_file_raises_the_original_error(tmp_path: Path) -> None:
    with pytest.raises(Unreachable, match=r"^no node answered$"):
        upload(RefusingStore(), tmp_path, {"0": b"refused"})
