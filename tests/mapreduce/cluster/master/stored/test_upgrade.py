"""A job that was started by a master of an earlier version starts again under the current version.

`half_done_8ca54fd.json` contains the store as that version left it, with two of three map tasks in
the journal. To record another version, run this file with that version's Python, from its root
folder.
"""

import base64
import io
import json
import tempfile
from collections import Counter
from pathlib import Path

import pytest

from dynamo import files
from dynamo.store import MemoryStore
from mapreduce.cluster import records
from mapreduce.engine.scheduling.events import JobState
from mapreduce.engine.tasks import attempt_context, attempts
from mapreduce.engine.usercode.shipping import loading
from mapreduce.engine.usercode.shipping.sidefiles import SideFiles
from mapreduce.features.outcomes import FullResult, Outcome
from tests.mapreduce.cluster.master.succession import TaskServer, parts, succession
from tests.mapreduce.specs import job_spec
from tests.support.waiting import yield_until

SOURCE = b"""
import random
from mapreduce import Mapper, Reducer

class MyMapper(Mapper):
    def map(self, key, value):
        for word in value.split():  # the pieces of "large" are stored, the others attached
            yield word, random.Random(0).randbytes(4200 if word == "large" else 1)

class MyReducer(Reducer):
    def reduce(self, key, values):
        yield key, len(list(values))
"""
TEXTS = ["to be large\n", "or not to b\n", "be or to be\n"]


def outcome(store, reply, task, scratch: Path) -> Outcome:
    """Run a task as a worker would."""
    [subjob] = reply.phases
    side_files = SideFiles(subjob.spec, subjob.run, "store", store, scratch)
    environment = attempt_context.AttemptEnvironment(store, store, "store", scratch, side_files)
    program = loading.load(subjob.spec, SOURCE, subjob.run)
    with attempts.open_attempt(subjob, task, program, environment) as opened:
        result = attempts.run_attempt(opened)
    full = FullResult(pieces=result.pieces, parts=result.parts, counters=result.counters)
    return Outcome(attempt=task.attempt, result=full)


def half_done(folder: Path) -> dict[str, str]:
    store, worker = MemoryStore(), TaskServer(slots=3)
    for number, text in enumerate(TEXTS):
        files.write(store, f"/books/{number}", io.BytesIO(text.encode()))
    with succession(store, folder) as masters:
        term = masters.lead()
        term.requests.new_job(job_spec(reducers=2, split_bytes=12, slow_start=1.0), SOURCE)
        worker.report(term)
        term.requests.run_job("wc")
        reply = worker.report(term)
        first = [task for task in reply.run if task.attempt.task.index < 2]
        worker.report(term, *(outcome(store, reply, task, folder) for task in first))
        term.dispatcher.journal.flush()
        return {key: base64.b64encode(store.get(key).value).decode() for key in store.list("")}


@pytest.mark.slow
def test_job_started_by_an_earlier_version_finishes_after_the_upgrade(tmp_path, monkeypatch):
    monkeypatch.setattr("mapreduce.cluster.master.calls.worker_service.HOLD_S", 0.02)
    stored = json.loads(Path(__file__).with_name("half_done_8ca54fd.json").read_text())
    assert any(key.startswith("piece:") for key in stored)
    store, worker, ran, finished = MemoryStore(), TaskServer(), [], []
    for key, value in stored.items():
        lifetime = {"ttl_s": 3600, "ephemeral": True} if key.startswith("piece:") else {}
        store.put(key, base64.b64decode(value), **lifetime)
    with succession(MemoryStore(), tmp_path) as masters:
        masters.lead()  # use up the term in which the earlier version was the leader
        term = masters.lead(store)

        def has_ended() -> bool:
            reply = worker.report(term, *finished)
            ran.extend(str(task.attempt.task) for task in reply.run)
            finished[:] = [outcome(store, reply, task, tmp_path) for task in reply.run]
            return records.load(store)["wc"].state is not JobState.RUNNING

        yield_until(has_ended, "the end")
    assert sorted(ran) == ["map-00000", "map-00001", "map-00002", "reduce-00000", "reduce-00001"]
    expected = [f"{word}\t{count}" for word, count in Counter("".join(TEXTS).split()).items()]
    assert sorted(b"".join(parts(store)).decode().splitlines()) == sorted(expected)
    assert list(store.list("piece:{")) == []


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as name:
        print(json.dumps(half_done(Path(name)), indent=1))
