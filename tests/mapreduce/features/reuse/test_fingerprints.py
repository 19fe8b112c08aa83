"""Ingredients of a map task's fingerprint that whole jobs rarely change one at a time."""

from typing import Any

import pytest
from msgspec.structs import replace

from mapreduce.data.inputs import InputSpec, Slice, Split
from mapreduce.engine.plan.specs import JobSpec, StepSpec
from mapreduce.engine.runs.run import Run
from mapreduce.engine.runs.subjob import Subjob, SubjobResult, TaskLayout
from mapreduce.engine.scheduling.scheduler import Scheduler
from mapreduce.engine.usercode.fingerprints.prints import CodePrint, StepPrints
from mapreduce.features.reuse import fingerprints

SPLIT = Split((Slice("/work/step-1/a", 0, 9),), name="a 0")


def fingerprint(
    split: Split = SPLIT,
    before: int = 0,
    subjob: str = "job.2",
    partitions: int = 2,
    content: str = "1f",
    never: str = "",
    combiner: str | None = None,
    **options: Any,
) -> str:
    """Return the fingerprint of a second-step map task that follows `before` other map tasks."""
    steps = StepSpec(), StepSpec(reducers="auto", total_order=True, combiner=combiner)
    spec = JobSpec(name="job", inputs=(InputSpec("/in"),), output="/out", steps=steps, **options)
    run = Run("job", spec, Scheduler(), "store", "/work")
    run.of_step(0).result = SubjobResult(versions={"a": content, "b": content})
    recipes: dict[Subjob, fingerprints.Recipe] = {}
    for one in run.subjobs.values():
        code = StepPrints({0: CodePrint(never="" if one.step else never)})
        recipes[one] = fingerprints.recipe(run, one, code, {}, recipes)
    layout = TaskLayout([*[SPLIT] * before, split], ((),) * partitions, partitions)
    own = run.subjobs[subjob]
    prints = fingerprints.TaskPrints(run, own, layout, recipes[own], {}, b"")
    return prints.maps(recipes[own].code)[-1]


SAMPLING = {"subjob": "job.2.sample"}
UNNAMED = {"split": replace(SPLIT, name="")}


@pytest.mark.parametrize(
    ("common", "change"),
    [
        ({}, {"partitions": 4}),
        ({}, {"content": "c3"}),
        ({}, {"params": {"least": "3"}}),
        ({"combiner": "Sum"}, {"memory_bytes": 1 << 20}),
        (SAMPLING, {"memory_bytes": 1 << 20}),
        ({}, {"requirements": "numpy"}),
        ({}, {"split": replace(SPLIT, slices=(Slice("/work/step-1/b", 0, 9),))}),
        ({"split": UNNAMED["split"]}, SAMPLING),
        (UNNAMED, {"before": 1}),
        (SAMPLING, {"before": 1}),
        (SAMPLING, {"split": replace(SPLIT, share=0.5)}),
        (SAMPLING, {"split": replace(SPLIT, is_sparse=True)}),
    ],
    ids=lambda values: ",".join(values),
)
def test_map_fingerprint_changes_with_each_ingredient(
    common: dict[str, Any], change: dict[str, Any]
) -> None:
    assert fingerprint(**common) != fingerprint(**common | change)


def test_map_fingerprint_ignores_the_task_number_and_data_location() -> None:
    moved = replace(SPLIT, slices=(replace(SPLIT.slices[0], nodes=("n2",), version="new"),))
    assert fingerprint() == fingerprint(moved, before=3) != ""


def test_map_fingerprint_ignores_the_memory_size_without_a_combiner() -> None:
    assert fingerprint() == fingerprint(memory_bytes=1 << 20) != ""


def test_map_has_no_fingerprint_after_a_step_that_cannot_be_reused() -> None:
    assert fingerprint(never="it reads context.run") == ""
