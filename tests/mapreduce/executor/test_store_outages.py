"""An attempt reports an outage only if the store has failed one of the engine's own calls."""

import contextlib
import functools
import io
from queue import SimpleQueue

import pytest
from msgspec.structs import replace

from dynamo import files
from dynamo.errors import BatchFailed, NotPermitted, QuorumFailed, ReadOnly, Unreachable
from mapreduce.data.inputs import Slice
from mapreduce.engine.scheduling.events import OutageKind
from mapreduce.executor.executor import Executor
from mapreduce.runners.local.folderstore import FolderStore
from tests.mapreduce.task_specs import map_order
from tests.support.waiting import DEADLINE_S

TEXT = b"a line of text\n" * 20_000
SOURCE = """
import os, dynamo.errors, mapreduce
class MyMapper(mapreduce.Mapper):
    def map(self, key, value):
        {}
        yield key, os.urandom(20).hex()
class MyReducer(mapreduce.Reducer): ...
"""
REFUSED = QuorumFailed("put", "k", 2, ["n1"], [], 0.1, "n2 is read-only: the disk is full")
ERRORS = {
    "down": lambda: Unreachable("no node answers"),
    "full": lambda: ReadOnly("the disk is full"),
    "replica full": lambda: BatchFailed("put", {}, {"k": REFUSED}),
    "corrupt": lambda: QuorumFailed("get", "k", 2, [], [], 0.1, "corrupt on n1"),
    "forbidden": lambda: NotPermitted("the key may only read"),
}


class FailingStore(FolderStore):
    """A store that raises `ERRORS[error]()` for calls with the prefix `call`, e.g. "get job:"."""

    def __init__(self, folder, call, error):
        super().__init__(folder)
        self._call = call
        self._error = error

    def _read(self, key, options):
        if f"get {key}".startswith(self._call):
            raise ERRORS[self._error]()
        return super()._read(key, options)

    def _write(self, key, value, options):
        if f"put {key}".startswith(self._call):
            raise ERRORS[self._error]()
        return super()._write(key, value, options)


def failed_attempt(folder, call, error, statement="pass", **options):
    store = FolderStore(folder)
    files.write(store, "/in", io.BytesIO(TEXT))
    slices = (Slice("/in", 0, len(TEXT), source="store"),)
    subjob, task = map_order(store, SOURCE.format(statement), slices=slices, **options)
    outcomes = SimpleQueue()
    open_store = functools.partial(FailingStore, folder, call, error)
    with contextlib.closing(Executor(1, open_store, outcomes.put, files="store")) as executor:
        executor.start(subjob, replace(task, failures=2))
        outcome = outcomes.get(timeout=DEADLINE_S)
    assert str(ERRORS[error]()) in outcome.error
    return outcome


@pytest.mark.max_cases(slow=1)
@pytest.mark.slow
@pytest.mark.parametrize(
    ("call", "error", "options", "expected"),
    [
        ("get job:", "down", {}, OutageKind.UNAVAILABLE),
        ("get file:", "down", {}, OutageKind.UNAVAILABLE),
        ("get file:", "down", {"skip_bad_records": 1}, OutageKind.UNAVAILABLE),
        ("put piece:", "replica full", {}, OutageKind.FULL),
        ("put", "full", {"reducers": 0}, OutageKind.FULL),
        ("get file:", "corrupt", {}, None),
        ("put piece:", "forbidden", {}, None),
    ],
)
def test_failed_store_call_of_the_engine_reports_the_outage_kind(
    tmp_path, call, error, options, expected
):
    assert failed_attempt(tmp_path, call, error, **options).outage is expected


@pytest.mark.slow
def test_store_error_of_user_code_is_not_an_outage(tmp_path):
    statement = "raise dynamo.errors.Unreachable('no node answers')"
    assert failed_attempt(tmp_path, "no call", "down", statement).outage is None
