"""The files in which attempts on Spark report their usage. These tests need no Spark."""

import shutil
from pathlib import Path

import pytest

from mapreduce.runners.spark import usage_reports
from mapreduce.runners.spark.usage_reports import (
    NOTED,
    UsageFolder,
    UsageReport,
    UsageReporter,
    about_losers,
)
from mapreduce.scheduling.events import AttemptId, TaskId
from mapreduce.scheduling.usage import Usage
from mapreduce.tasks.metering import Meter
from tests.mapreduce import s3
from tests.waiting import FOREVER_S

USAGE = Usage(cpu_seconds=1.5, peak_memory_bytes=80 << 20, records=3)
USED = "1.50 s of processor time and 80 MiB of memory at its peak; records: 3"


def attempt(index: int, number: int) -> AttemptId:
    return AttemptId(TaskId("wc.1", "map", index), number)


def created(path: Path | str) -> UsageFolder:
    folder = UsageFolder(str(path))
    folder.create()
    return folder


@pytest.mark.parametrize("at_url", [False, True])
def test_each_attempt_but_the_winner_has_a_sentence(at_url: bool, tmp_path: Path) -> None:
    folder = created(s3.new_folder() if at_url else tmp_path)
    folder.write(11, UsageReport(attempt(0, 2), Usage()))
    folder.write(11, UsageReport(attempt(0, 2), USAGE, has_failed=True))
    folder.write(12, UsageReport(attempt(0, 3), USAGE))
    folder.write(13, UsageReport(attempt(0, 4), USAGE))
    assert list(about_losers(UsageFolder(folder.path), {12: attempt(0, 3)})) == [
        "map-00000.1 ended before it could tell what it had used",
        f"map-00000.2 failed, and had used {USED}",
        f"map-00000.4 was killed or lost to another attempt, and had used at least {USED}",
    ]


def test_an_attempt_of_a_repeated_stage_does_not_hide_its_namesake(tmp_path: Path) -> None:
    folder = created(tmp_path)
    for spark_id in (1, 2):
        folder.write(spark_id, UsageReport(attempt(0, 1), USAGE))
    assert len(list(about_losers(folder, {2: attempt(0, 1)}))) == 1


def test_many_attempts_are_summed(tmp_path: Path) -> None:
    folder = created(tmp_path)
    for index in range(NOTED + 2):
        folder.write(index, UsageReport(attempt(index, 1), USAGE))
    assert list(about_losers(folder, {}))[NOTED:] == [
        "the other map attempts that did not win, 2 in all, had used at least 3.00 s of processor "
        "time and 80 MiB of memory at its peak; records: 6"
    ]


def test_a_late_report_does_not_bring_the_folder_back(tmp_path: Path) -> None:
    folder = created(tmp_path / "usage")
    shutil.rmtree(folder.path)
    folder.write(1, UsageReport(attempt(0, 1), USAGE))
    assert not list(tmp_path.iterdir())


@pytest.mark.parametrize("path", ["{}", "{}/unfinished/below", "unknown://usage"])
def test_a_folder_that_does_not_work_fails_nothing(path: str, tmp_path: Path) -> None:
    (tmp_path / "unfinished").touch()
    (tmp_path / "2").write_text("not a report")
    folder = created(path.format(tmp_path))
    reporter = UsageReporter(folder, 1, attempt(0, 2), Meter(owns_process=False))
    reporter.start()
    reporter.report_failure()
    assert not list(about_losers(folder, {}))


@pytest.mark.parametrize("number", [1, 2])
def test_only_a_later_attempt_reports_at_once(
    number: int, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(usage_reports, "FIRST_S", FOREVER_S)
    folder = created(tmp_path)
    reporter = UsageReporter(folder, 1, attempt(0, number), Meter(owns_process=False))
    reporter.start()
    reporter.stop()
    assert (folder.read(1) is not None) == (number == 2)
