"""Which logs a page shows: those of running tasks first, or those of the chosen task."""

from contextlib import closing

import pytest

from dynamo.cli.ui import cached_queries
from dynamo.cli.ui.cached_queries import log_end, log_keys
from dynamo.store import MemoryStore
from mapreduce.cluster.launch.loopback import write_config
from mapreduce.features.report.record import StageRecord, StepRecord, TaskRecord
from mapreduce.runners.cluster import logs
from tests.cli.ui.fake_cluster import record
from tests.support.waiting import DEADLINE_S

RECORD = record(step=2)


@pytest.fixture
def store() -> MemoryStore:
    store = MemoryStore()
    for step in ("1", "2", "2.sample"):
        for attempt in ("map-00000.1", "map-00000.2", "map-00001.1", "reduce-00000.1"):
            store.put(f"job:wc-1.{step}:log:{attempt}", b"hello")
    return store


@pytest.mark.parametrize(
    ("task", "found"),
    [
        ("map-00000", ["2:map-00000.1", "2:map-00000.2"]),
        ("map-00000.2", ["2:map-00000.2"]),
        ("1/reduce", ["1:reduce-00000.1"]),
        ("2.sample/map-00001.1", ["2.sample:map-00001.1"]),
        ("map-0000", []),
        ("nothing", []),
    ],
)
def test_task_filter_selects_the_matching_logs(
    store: MemoryStore, task: str, found: list[str]
) -> None:
    keys = [key.removeprefix("job:wc-1.") for key in log_keys(store, RECORD, task)]
    assert [key.replace(":log", "") for key in keys] == found


def test_logs_of_running_tasks_come_first(
    store: MemoryStore, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(cached_queries, "LOGS_LIMIT", 3)
    running = record(step=2, tasks=(TaskRecord(attempt="map-00001.1", worker="w1", seconds=1.0),))
    attempts = [key.rpartition(":")[2] for key in log_keys(store, running, "")]
    assert attempts == ["map-00001.1", "map-00000.1", "map-00000.2"]


def test_logs_of_parallel_steps_are_shown(store: MemoryStore) -> None:
    beside = StepRecord(2, False, StageRecord(), StageRecord())
    running = TaskRecord(attempt="map-00001.1", worker="w1", seconds=1.0, step="2")
    keys = log_keys(store, record(step=1, parallel=(beside,), tasks=(running,)), "")
    assert keys[0] == "job:wc-1.2:log:map-00001.1"
    assert sorted(keys) == [key for key in store.list("") if "sample" not in key]


def test_logs_of_all_steps_are_read_unless_the_filter_names_a_step(store: MemoryStore) -> None:
    counts = {None: 12, "map": 9, "map-00000": 6, "map-00000.2": 3, "map-0000": 0, "2/map": 3}
    assert {task: len(list(logs.read(store, "wc-1", task))) for task in counts} == counts


def test_long_log_is_truncated_at_a_line_boundary() -> None:
    assert log_end("a\nb\n") == "a\nb\n"
    assert log_end("first\n" + 4000 * "line\n" + "last\n").startswith("...\nline\n")


@pytest.mark.parametrize("end", ["", "\n"])
def test_end_of_a_very_long_last_line_is_shown(end: str) -> None:
    progress_bar = "".join(f"\r{number} of 9999" for number in range(10_000))
    assert log_end(progress_bar + end).endswith(f"9999 of 9999{end}")


def test_logs_follow_the_job_to_its_next_step(store: MemoryStore, tmp_path, monkeypatch) -> None:
    monkeypatch.setattr(cached_queries, "FIRST_WAIT_S", DEADLINE_S)
    with (
        closing(cached_queries.Questions(write_config(tmp_path))) as cache,
        monkeypatch.context() as m,
    ):
        m.setattr(cache, "store", store)
        for step in (1, 2):
            assert {log.step for log in cache.logs(record(step=step), "").value} == {str(step)}
