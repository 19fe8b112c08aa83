"""Tests that a step's data is deleted when its last reader has finished, and no sooner."""

import tempfile
from pathlib import Path

import pytest

from dynamo.errors import DynamoError
from dynamo.store import Dropped, MemoryStore
from mapreduce import JOB_INPUTS, Job, Mapper, Step
from mapreduce.engine.plan import store_keys
from mapreduce.engine.runs import piece_deletion
from mapreduce.features.reuse import reuser


class LogsStepFiles(Mapper):
    """A mapper that logs which steps still have files, and how many piece pack files exist."""

    def map(self, key, value):
        yield "key", 1

    def cleanup(self):
        folder, step = Path(self.context.params["folder"]), self.context.step
        steps = {path.parent.name for path in folder.glob("mapreduce-*/step-*/part-*")}
        packs = len(list(folder.glob("mapreduce-*/pieces/pack-*")))
        with (folder / "log").open("a") as log:
            print(step, *sorted(steps), packs, file=log)


@pytest.fixture
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    (tmp_path / "in").write_text("a line\n")
    return tmp_path


def step(**options: object) -> Step:
    return Step(mapper=LogsStepFiles, reducer="sum", reducers=1, **options)


@pytest.mark.slow
def test_step_files_exist_only_until_their_last_reader_finishes(folder):
    first, sent = step(), step(inputs=[JOB_INPUTS])
    third = step(inputs=[first], broadcast=[sent])
    steps = [first, sent, third, step(), step(broadcast=[first]), step()]
    job = Job("looks", steps=steps, params={"folder": folder})
    assert list(job.run(folder / "in", runner="local", processes=1)) == [("key", 1)]
    assert (folder / "log").read_text().splitlines()[2:] == [
        "3 step-1 step-2 0",
        "4 step-1 step-3 0",
        "5 step-1 step-4 0",
        "6 step-5 0",
    ]


class FailsInStep4(Mapper):
    def map(self, key, value):
        if self.context.step == 4 and Path(self.context.params["folder"], "outage").exists():
            raise OSError("an outage")
        yield "key", 1


@pytest.mark.slow
def test_rerun_reuses_finished_steps_although_intermediate_data_was_deleted(folder, monkeypatch):
    monkeypatch.setattr(reuser, "WORTH_KEEPING_S", 0)
    monkeypatch.setenv("XDG_CACHE_HOME", str(folder / "cache"))
    steps = [Step(mapper=FailsInStep4, reducer="sum", reducers=1) for _ in range(4)]
    options = {"steps": steps, "params": {"folder": folder}}
    (folder / "outage").touch()
    with pytest.raises(OSError, match="an outage"):
        Job("notes", **options).run(folder / "in", runner="inline")
    (folder / "outage").unlink()
    result = Job("notes", reuse=True, **options).run(folder / "in", runner="inline")
    assert list(result) == [("key", 1)]
    assert [one["map"].get("reused", 0) for one in result.summary["steps"]] == [1, 1, 1, 0]


# Deleting pieces from a cluster's store ----------------------------------------------------------

KEYS = [store_keys.block("run.1", index % 3, index, 1, 0, 0) for index in range(25)]


@pytest.fixture
def store(monkeypatch: pytest.MonkeyPatch) -> MemoryStore:
    monkeypatch.setattr(piece_deletion, "SLICE_KEYS", 10)
    store = MemoryStore()
    store.multi_put(dict.fromkeys(KEYS, b"x"), ttl_s=600, ephemeral=True)
    return store


def test_pieces_are_deleted_in_batches_and_a_failed_batch_is_retried(store, monkeypatch):
    multi_delete, calls = store.multi_delete, []

    def fails_later(keys, **options):
        calls.append(len(keys))
        if len(calls) > 2:
            raise DynamoError("no quorum")
        return multi_delete(keys, **options)

    with monkeypatch.context() as patch, pytest.raises(DynamoError):
        patch.setattr(store, "multi_delete", fails_later)
        piece_deletion.delete(store, iter(KEYS))
    assert max(calls) == 10
    piece_deletion.repeat_pending(store)
    assert set(store.list("piece:")) == set(KEYS[20:])


@pytest.mark.parametrize("remove", [piece_deletion.drop, piece_deletion.delete_listed])
def test_pieces_are_deleted_from_a_store_that_is_full(store, monkeypatch, remove):
    put = store._write

    def only_deletes(key, value, options):
        if value is not None:
            raise DynamoError("the disks are full")
        return put(key, value, options)

    monkeypatch.setattr(store, "_write", only_deletes)
    remove(store, store_keys.pieces_of_subjob("run.1"))
    assert list(store.list("piece:")) == []


def test_unconfirmed_piece_deletion_raises_if_no_retry_can_be_recorded(store, monkeypatch):
    def no_quorum(*arguments):
        raise DynamoError("no quorum")

    monkeypatch.setattr(store, "_drop_ephemeral", lambda _: Dropped(0, is_confirmed=False))
    monkeypatch.setattr(store, "_write", no_quorum)
    with pytest.raises(DynamoError, match="no quorum"):
        piece_deletion.drop(store, store_keys.pieces("run"))
