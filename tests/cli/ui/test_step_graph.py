"""The graph of a job's steps: its states, and a layout without overlaps."""

import itertools
import random
import re

import pytest

from dynamo.cli.ui import graph_layout, step_graph
from mapreduce.engine.plan.notes import Note
from mapreduce.engine.plan.specs import Read, StepSpec
from mapreduce.engine.scheduling.events import JobState
from mapreduce.features.report.record import StageRecord, StepRecord
from mapreduce.features.report.summary import StageSummary, StepSummary
from tests.cli.ui.fake_cluster import record
from tests.mapreduce.specs import job_spec

DIAMOND = job_spec(
    inputs=("/logs",),
    steps=(
        StepSpec(mapper="map(parse) > filter(is_page)", reads=(Read(input=0),)),
        StepSpec(reads=(Read(step=0),)),
        StepSpec(reads=(Read(step=0),)),
        StepSpec(reads=(Read(step=1), Read(step=2))),
    ),
)
HALF = StageRecord(total=4, done=2, running=1)


def step_summary(maps: int, **others: object) -> StepSummary:
    return StepSummary(StageSummary(maps, 1.0, 0, 0, {}, **others))


def steps_of(state: JobState, **fields: object) -> list[step_graph.Box]:
    in_the_middle = {
        "steps": 4,
        "step": 2,
        "map": HALF,
        "parallel": (StepRecord(3, False, HALF, StageRecord()),),
        "told": (step_summary(3), step_summary(4), step_summary(4)),
    }
    graph = step_graph.of_job(record(state, **{**in_the_middle, **fields}), DIAMOND)
    assert graph
    assert [len(column.arrows) for column in graph.drawing.columns] == [0, 1, 2, 2]
    first, *steps = graph.boxes.values()
    assert first.title == "/logs"
    return steps


@pytest.mark.slow
@pytest.mark.parametrize(
    ("state", "fields", "states"),
    [
        (JobState.NEW, {"step": 1, "map": StageRecord(), "parallel": (), "told": ()}, "wwww"),
        (JobState.RUNNING, {}, "srrw"),
        (JobState.RUNNING, {"paused": True}, "sppw"),
        (JobState.KILLED, {}, "skkw"),
        (JobState.FAILED, {"error": "step 3: map-00001 failed"}, "skfw"),
        (
            JobState.FAILED,
            {"error": "map-00001 failed", "parallel": (), "told": (step_summary(3),)},
            "sfww",
        ),
        (JobState.SUCCEEDED, {}, "ssss"),
    ],
)
def test_step_graph_shows_the_state_of_each_step(
    state: JobState, fields: dict, states: str
) -> None:
    assert "".join(box.state[0] for box in steps_of(state, **fields)) == states


def test_a_step_shows_its_operations_and_its_progress() -> None:
    first, second, *_ = steps_of(JobState.RUNNING)
    assert first.names == ["map(parse)", "filter(is_page)"]
    assert (second.details, second.percent) == (["2 of 4 tasks"], 50.0)


def test_reuse_is_shown_with_the_saved_time_and_the_reason_to_run() -> None:
    first, second, *_ = steps_of(
        JobState.RUNNING,
        told=(
            step_summary(3, reused=3, saved_seconds=75.0),
            step_summary(4, reused=1, saved_seconds=2.0),
        ),
        notes=(Note(topic="reuse", text="tokenize in text.py changed", step=2),),
    )
    assert (first.state, first.details[1]) == ("reused", "3 reused, 1 min 15 s saved")
    assert (second.state, second.details[1]) == ("running", "1 reused, 2.00 s saved")
    assert "tokenize in text.py changed" in second.text


@pytest.mark.parametrize("seed", range(30))
def test_layout_has_continuous_left_to_right_edges_and_no_overlaps(seed: int) -> None:
    chance = random.Random(seed)
    nodes = range(chance.randrange(2, 15))
    reads: dict[int, list[int]] = {node: [] for node in nodes}
    for node in nodes[:-1]:
        for reader in {chance.choice(nodes[node + 1 :]) for _ in range(2)}:
            reads[reader].append(node)
    heights = {node: chance.randrange(30, 120) for node in nodes}
    drawing = graph_layout.draw(reads, heights)
    place = {node: index for index, one in enumerate(drawing.columns) for node in one.tops}
    assert all(place[one] < place[node] for node in nodes for one in reads[node])
    leaving: set[int] = set()
    for column in drawing.columns:
        spans = sorted((top, top + heights[node]) for node, top in column.tops.items())
        assert all(top >= 0 and bottom <= drawing.height for top, bottom in spans)
        assert all(upper[1] < lower[0] for upper, lower in itertools.pairwise(spans))
        assert len(column.arrows) == sum(len(reads[node]) for node in column.tops)
        passing = heights_in(r"C.* (\d+)h", column.lines)
        assert not any(top <= y <= bottom for y in passing for top, bottom in spans)
        assert heights_in(r"M0 (\d+)", column.arrows + column.lines) == leaving
        leaving = heights_in(r"(\d+)h", column.lines)
    assert not leaving


def heights_in(pattern: str, paths: list[str]) -> set[int]:
    return {int(y) for path in paths for y in re.findall(pattern, path)}
