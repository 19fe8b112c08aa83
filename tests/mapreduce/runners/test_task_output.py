"""Lines that tasks print are shown once, labelled with their task, and limited in number."""

import pytest

from dynamo.store import MemoryStore
from mapreduce import Job, Mapper
from mapreduce.engine.plan import store_keys
from mapreduce.engine.scheduling.events import AttemptId, TaskId
from mapreduce.runners import task_output
from mapreduce.runners.cluster import logs
from mapreduce.runners.task_output import Printed
from tests.mapreduce.features.report.records import record


class Talkative(Mapper):
    def map(self, key, value):
        print("mapping", value)
        yield value, 1


def shown(capsys: pytest.CaptureFixture[str]) -> list[str]:
    out, err = capsys.readouterr()
    assert out == ""
    return err.splitlines()


def test_printed_lines_are_shown_once_when_they_are_complete(capsys):
    lines = Printed(1, "")
    lines.show("1", "map-00003.1", "one\ntw", has_ended=False)
    assert shown(capsys) == ["map-00003: one"]
    lines.show("1", "map-00003.1", "one\ntwo\n10 %\r20 %", has_ended=True)
    assert shown(capsys) == ["map-00003: two", "map-00003: 20 %"]


def test_lines_repeated_by_a_second_attempt_are_not_shown_again(capsys):
    lines = Printed(2, "")
    lines.show("2", "map-00003.1", "one\ntwo\n", has_ended=True)
    shown(capsys)
    lines.show("2", "map-00003.2", "one\n", has_ended=False)
    lines.show("2", "map-00003.2", "one\ntwo\nthree\n", has_ended=True)
    assert shown(capsys) == ["2/map-00003: three"]


@pytest.mark.parametrize(
    "attempts",
    [
        [("1", 1, "refused\n"), ("1", 2, "refused\n"), ("1", 3, "done\n")],
        [("1.sample", 1, "refused\n"), ("1", 1, "done\n")],
    ],
)
def test_logs_that_are_read_again_are_not_shown_again(capsys, attempts):
    lines = Printed(1, "")
    for step, number, output in 2 * attempts:
        lines.show(step, f"map-00000.{number}", output, has_ended=True)
    assert shown(capsys) == ["map-00000: refused", "map-00000: done"]


def test_printed_lines_are_limited_per_task_and_per_job(capsys, monkeypatch):
    monkeypatch.setattr(task_output, "JOB_LINES", task_output.TASK_LINES + 3)
    lines = Printed(1, "see `mapreduce logs wc`")
    lines.show("1", "map-00000.1", "x\n" * 1_000_000, has_ended=False)
    lines.show("1", "map-00000.1", "x\n" * 1_000_001, has_ended=True)
    *first, notice = shown(capsys)
    assert first == ["map-00000: x"] * task_output.TASK_LINES
    assert notice == "map-00000 has printed more than 100 lines; see `mapreduce logs wc`"
    lines.show("1", "map-00001.1", "a\nb\nc\nd\n", has_ended=True)
    assert shown(capsys) == [
        "map-00001: a",
        "map-00001: b",
        "the tasks have printed more than 103 lines; see `mapreduce logs wc`",
    ]
    lines.show("1", "map-00002.1", "e\n", has_ended=True)
    assert shown(capsys) == []


@pytest.mark.slow
def test_local_run_shows_the_lines_that_tasks_print(tmp_path, capsys):
    (tmp_path / "in.txt").write_text("a\nb\n")
    Job("talk", mapper=Talkative).run(tmp_path / "in.txt")
    assert shown(capsys) == ["map-00000: mapping a", "map-00000: mapping b"]


RECORD = record("running", "map-00000.1")
LOG = store_keys.log(AttemptId(TaskId("wc-1.1", "map", 0), 1))
TRACEBACK = b"Traceback (most recent call last):\n  File\nValueError: no\n"


@pytest.fixture
def store(monkeypatch: pytest.MonkeyPatch) -> MemoryStore:
    monkeypatch.setattr(logs, "READ_AGAIN_S", 0)
    monkeypatch.setattr(logs, "PAUSE_FACTOR", 0)
    return MemoryStore()


def test_cluster_job_shows_all_printed_lines_from_its_logs(capsys, store):
    show = logs.ShownLogs(store)
    for text in (b"one\n", b"one\ntwo\n"):
        store.put(LOG, text)
        show(RECORD)
    assert shown(capsys) == ["map-00000: one", "map-00000: two"]
    store.put(LOG, b"one\ntwo\nthree")
    show(record("succeeded"))
    assert shown(capsys) == ["map-00000: three"]


def test_traceback_of_a_failed_attempt_is_not_shown_as_printed_output(capsys, store):
    show = logs.ShownLogs(store)
    store.put(LOG, b"one\n" + TRACEBACK)
    show(RECORD)
    show(record("running"))
    show(record("failed", first_error="map-00000 on w1: ..."))
    assert shown(capsys) == ["map-00000: one"]


def test_a_traceback_that_the_task_itself_prints_is_shown(capsys, store):
    lines = ["one", *TRACEBACK.decode().splitlines(), "two"]
    store.put(LOG, b"one\n" + TRACEBACK + b"two\n")
    show = logs.ShownLogs(store)
    show(RECORD)
    show(RECORD)  # the attempt still runs, so it has not failed
    assert shown(capsys) == [f"map-00000: {line}" for line in lines]
    show = logs.ShownLogs(store)
    show(record("running"))
    show(record("succeeded"))  # no attempt failed, so the task printed the traceback itself
    assert shown(capsys) == [f"map-00000: {line}" for line in lines]
