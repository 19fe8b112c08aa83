"""How the commands present a job record from the master."""

from typing import Any

import msgspec

from dynamo.cli.ui import job_page
from dynamo.cli.views import job_view, show
from mapreduce.engine.plan.notes import Note
from mapreduce.engine.scheduling.events import JobState
from mapreduce.features.report.record import (
    StageRecord,
    StepRecord,
    of_reply,
    of_summary,
)
from mapreduce.features.report.summary import StageSummary, StepSummary
from tests.cli.views.job_records import RUNNING


def summary(**changes: Any) -> list[str]:
    return job_view.details(of_reply(msgspec.to_builtins(RUNNING) | msgspec.to_builtins(changes)))


def test_running_job_shows_waiting_tasks_rate_and_failures() -> None:
    head, *lines = summary()
    assert head.startswith("job wc: running for ")
    assert lines == [
        "  map      4 of 10 tasks in 8.00 s; 2 running; "
        "4 waiting (3 for a free slot, 1 for another try after it failed); "
        "0.5 a second, 12.00 s left; 3 node-local, 1 remote; 1 attempt failed",
        "  running  map-00004.1 on w1 for 3.00 s, 25%",
        "  slowest  1/map-00002.1 on w2: 1 min 10 s",
        "  backups  1 slow task started a second time",
        "  excluded after too many failures: w2",
        "  first error, of a task that was retried",
        "    map-00001 on w2: Traceback (most recent call last):",
        "    ValueError: my own",
    ]


def test_failed_job_shows_its_error_once_and_no_waiting_tasks() -> None:
    error = "map-00001 failed in all 4 attempts; the last error:\n"
    said = "Traceback (most recent call last):\nValueError: my own"
    lines = summary(state=JobState.FAILED, error=error + said, ended_at=20.0, tasks=())
    assert sum("ValueError: my own" in line for line in lines) == 1
    assert not any("waiting" in line for line in lines)
    assert lines[0] == "job wc: failed in 10.00 s"


def test_paused_job_is_shown_as_paused() -> None:
    assert summary(paused=True)[0].startswith("job wc: running, paused, for ")
    record = msgspec.structs.replace(RUNNING, paused=True)
    assert show.row(job_view.CELLS, record)[:2] == ("wc", "paused")


def test_only_the_first_ten_skipped_records_are_shown() -> None:
    skipped = [
        {"step": 1, "input": "/in", "position": str(n), "error": "ValueError: no"}
        for n in range(12)
    ]
    lines = summary(skipped=tuple(skipped))
    start = lines.index("  skipped")
    assert lines[start + 1] == "    /in 0: ValueError: no"
    assert lines[start + 11] == "    and 2 more: `_SUCCESS` lists them"
    lines = summary(skipped=tuple(skipped), steps=2, run="wc-1", counters={"skipped_records": 50})
    assert "    step 1: /in 0: ValueError: no" in lines
    assert "    and 40 more: `mapreduce status wc --json` lists the first 12" in lines


def test_parallel_step_is_listed_and_included_in_the_progress() -> None:
    half, none = StageRecord(total=2, done=1), StageRecord()
    beside = StepRecord(3, False, StageRecord(total=2, done=2), none)
    forked = msgspec.structs.replace(
        RUNNING, run="wc-1", step=2, steps=5, map=half, reduce=none, parallel=(beside,)
    )
    assert [row[2] for row in job_view.table([forked]).rows] == ["2 of 5, beside 3"]
    assert job_page.share_done(forked) == (1 + 0.5 + 1) / 5


def test_the_list_of_jobs_says_to_which_step_the_tasks_belong() -> None:
    later = msgspec.structs.replace(RUNNING, run="wc-1", step=5, steps=8)
    columns, rows = job_view.table([later, RUNNING])
    assert list(columns[2:4]) == ["step", "map"]
    assert [row[2] for row in rows] == ["5 of 8", ""]
    assert "step" not in job_view.table([RUNNING]).columns


def test_heavy_keys_of_a_total_order_are_reported_for_local_and_cluster_jobs() -> None:
    counts = {"tasks": 3, "seconds": 1.0, "failed_attempts": 0, "lost_attempts": 0}
    stage = {**counts, "localities": {}}
    heavy = [{"key": "'GET /'", "share": 0.62}, {"key": "None", "share": 0.31}]
    step = {"sample": {**stage, "heavy_keys": heavy}, "map": stage, "reduce": stage}
    record = summary(told=(step,), state=JobState.SUCCEEDED, ended_at=20.0)
    told = {"job": "sort", "state": "succeeded", "seconds": 1.0, "steps": [step], "counters": {}}
    here = of_summary(told, "out")
    for lines in (record, job_view.details(here), job_view.at_the_end(here)):
        start = lines.index(
            "  uneven   about 62% of the pairs have the key 'GET /': "
            "one of 3 reduce tasks gets them all"
        )
        assert "31% of the pairs have the key None" in lines[start + 1]
        assert "use a finer key" in lines[start + 2]


def test_final_summary_of_a_successful_job_omits_details_by_default() -> None:
    stage = StageSummary(10, 8.0, failed_attempts=1, lost_attempts=0, localities={})
    done = msgspec.structs.replace(
        RUNNING,
        state=JobState.SUCCEEDED,
        run="wc-1",
        ended_at=20.0,
        told=(StepSummary(stage),),
        counters={"bad_lines": 3, "map_input_records": 9, "skipped_records": 1},
        notes=(Note(topic="warning", text="mind the gap"),),
        output_records=5,
        output_bytes=20,
    )
    assert [" ".join(line.split()) for line in job_view.at_the_end(done)] == [
        "job wc: succeeded in 10.00 s",
        "retried 1 attempt failed: `mapreduce status wc` shows why",
        "excluded after too many failures: w2",
        "counters",
        "bad_lines 3",
        "skipped_records 1",
        "warning mind the gap",
        "output /out/wc: 5 records, 20 B",
    ]
    assert job_view.at_the_end(done, with_details=True) == job_view.details(done)
    failed = msgspec.structs.replace(done, state=JobState.FAILED, error="boom")
    assert job_view.at_the_end(failed) == job_view.details(failed)
