"""Reading task logs, and following them while the tasks print."""

from collections.abc import Iterator

import pytest

from dynamo.store import MemoryStore
from mapreduce.engine.plan import store_keys
from mapreduce.engine.scheduling.events import AttemptId, TaskId
from mapreduce.features.report.record import TASKS_LIMIT, JobRecord
from mapreduce.runners.cluster import logs
from mapreduce.runners.cluster.logs import Log
from tests.mapreduce.features.report.records import record


def key(kind: str, index: int, step: int = 1) -> str:
    return store_keys.log(AttemptId(TaskId(f"wc-1.{step}", kind, index), 1))


def test_task_logs_are_read_in_order_and_unrelated_keys_are_skipped(monkeypatch):
    monkeypatch.setattr(logs, "READ_AT_ONCE", 2)
    store = MemoryStore()
    for number in range(3):
        store.put(key("map", number), b"%d\n" % number)
    store.put(key("reduce", 0, step=2), b"end\n")
    store.put(store_keys.run_keys("wc-1") + "1:plan", b"no log")
    store.put(key("map", 0).replace("wc-1", "wc-10"), b"another run's\n")
    assert [(log.step, log.attempt, log.text) for log in logs.read(store, "wc-1")] == [
        ("1", "map-00000.1", "0\n"),
        ("1", "map-00001.1", "1\n"),
        ("1", "map-00002.1", "2\n"),
        ("2", "reduce-00000.1", "end\n"),
    ]
    assert [log.text for log in logs.read(store, "wc-1", "map-00001")] == ["1\n"]


def test_follow_yields_every_log_line_exactly_once(monkeypatch):
    monkeypatch.setattr(logs, "POLL_S", 0)
    store = MemoryStore()

    def steps() -> Iterator[JobRecord]:
        yield record("running", "map-00000.1")  # `follow` takes the run id from this record
        store.put(key("map", 0), b"one\n")
        yield record("running", "map-00000.1")
        store.put(key("map", 0), b"one\ntwo\n")
        store.put(key("map", 1), b"other\n")
        yield record("running", "map-00001.1")
        yield record("running", "map-00001.1")
        yield record("succeeded")
        # This line is stored just after the job has ended.
        store.put(key("map", 1), b"other\nlast\n")
        yield record("succeeded")

    moments = steps()
    told = list(logs.follow(store, lambda: next(moments)))
    assert told == [
        Log("1", "map-00000.1", "one\n"),
        Log("1", "map-00000.1", "two\n"),
        Log("1", "map-00001.1", "other\n"),
        Log("1", "map-00001.1", "last\n"),
    ]


@pytest.mark.parametrize(
    ("before", "now", "new"),
    [
        ("", "a\n", "a\n"),
        ("a\n", "a\n", ""),
        ("a\nb\n", "b\nc\n", "c\n"),
        ("a\n", "x\ny\n", "x\ny\n"),
    ],
)
def test_new_lines_are_found_in_a_log_whose_start_was_truncated(before, now, new):
    assert logs.news(before, now) == new


@pytest.mark.parametrize("listed", [0, 1, TASKS_LIMIT])
def test_follow_shows_late_lines_of_an_attempt_that_the_record_omits(monkeypatch, listed):
    monkeypatch.setattr(logs, "POLL_S", 0)
    store = MemoryStore()

    def steps() -> Iterator[JobRecord]:
        store.put(key("map", 500), b"first\n")
        yield from [record("running", *(f"map-{index:05d}.1" for index in range(listed)))] * 5
        store.put(key("map", 500), b"first\nlast\n")
        yield from [record("succeeded")] * 2

    assert [log.text for log in logs.follow(store, steps().__next__)] == ["first\n", "last\n"]
