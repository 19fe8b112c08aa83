"""Job records from earlier releases can be loaded and displayed, with unchanged summaries."""

import json
from typing import Any

import msgspec
import pytest

from dynamo.cli.ui import job_page
from dynamo.cli.views import job_view
from mapreduce.features.report.record import JobRecord, as_summary, of_reply
from mapreduce.features.report.reporter import FullSubjobResult
from mapreduce.runners.cluster import notebook

STAGE = {"tasks": 2, "seconds": 1.5, "failed_attempts": 0, "lost_attempts": 0, "localities": {}}
USED = STAGE | {"usage": {"cpu_seconds": 0.0, "peak_memory_bytes": 1024, "records": 0}}
HEAVY = {"heavy_keys": [{"key": "'a'", "share": 0.5}]}
STEPS: dict[str, dict[str, Any]] = {
    "the first version": {"map": STAGE, "reduce": STAGE},
    "only a sampling": {"sample": STAGE},
    "heavy keys": {"map": STAGE, "reduce": STAGE, "sample": STAGE | HEAVY},
    "usage and shuffle": {"map": USED, "reduce": USED | {"shuffle": {"python": 4}}},
    "reuse": {
        "map": USED | {"reused": 2, "saved_seconds": 3.0, "reused_despite_changes": 1},
        "reduce": USED | {"reused": 0, "saved_seconds": 0.0},
    },
}
SKIPPED = [{"step": 1, "input": "/in", "position": "7", "error": "ValueError: no"}]
RECORD = {
    "name": "wc",
    "state": "succeeded",
    "inputs": ["/in"],
    "output": "/out",
    "output_format": "text",
    "created_at": 1.0,
    "started_at": 1.0,
    "ended_at": 3.0,
}


@pytest.mark.parametrize("step", STEPS.values(), ids=STEPS)
def test_stored_step_summary_round_trips_and_is_displayed(step: dict[str, Any]) -> None:
    stored = json.dumps(RECORD | {"told": [step], "skipped": SKIPPED})
    reply = msgspec.to_builtins(msgspec.json.decode(stored, type=JobRecord))
    assert json.dumps([reply["told"], reply["skipped"]]) == json.dumps([[step], SKIPPED])
    result = msgspec.msgpack.decode(
        msgspec.msgpack.encode({"summary": step}), type=FullSubjobResult
    )
    assert msgspec.to_builtins(result.summary) == step

    record = of_reply(reply)
    assert "2 of 2 tasks in 1.50 s" in job_view.details(record)[1]
    assert job_page.stages(record)[0].done == 100
    assert "succeeded (2.0 s)" in notebook.job(record)


def test_a_summary_leaves_out_empty_lists_but_not_its_steps_and_counters() -> None:
    summary = msgspec.to_builtins(as_summary(of_reply(RECORD)))
    assert summary == {"job": "wc", "state": "succeeded", "seconds": 2, "steps": [], "counters": {}}
