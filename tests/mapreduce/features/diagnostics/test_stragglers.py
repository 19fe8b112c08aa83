"""Straggler detection, tested on synthetic task results."""

import random

import pytest
from msgspec.structs import replace

from mapreduce.data.inputs import Slice, Split
from mapreduce.engine.scheduling.usage import Usage
from mapreduce.features.diagnostics import stragglers
from mapreduce.features.outcomes import FullResult, LargestKey


def task(seconds, records=1000, key_values=0, waited=0.0, groups=50):
    return FullResult(
        seconds=seconds + waited,
        waited_seconds=waited,
        usage=Usage(records=records),
        largest_key=LargestKey("'the'", key_values) if key_values else None,
        counters={"reduce_input_groups": groups},
    )


def file(name, size=1000, **fields):
    return Split((Slice(name, 0, size, **fields),))


def straggler_notes(maps=None, reduces=(), splits=None, step_seconds=None):
    maps = maps or [task(1)] * 4
    splits = splits or [file(f"{number}.txt") for number in range(len(maps))]
    if step_seconds is None:
        stages = (tasks for tasks in (maps, reduces) if tasks)
        step_seconds = sum(max(one.busy_seconds for one in tasks) for tasks in stages)
    return [note.text for note in stragglers.notes(splits, [*maps, *reduces], step_seconds)]


def test_straggler_note_names_the_hot_key_with_its_counts_and_a_remedy():
    [text] = straggler_notes(reduces=[task(2), task(40, 9000, key_values=8000), task(2)])
    assert text.startswith(
        "the key 'the' held the job up with 8,000 of 11,000 pairs: reduce-00001 took 40.0 s, the "
        "typical task 2.0 s."
    )
    assert "combiner" in text


def test_straggler_note_names_a_key_that_is_slow_for_its_size():
    [text] = straggler_notes(reduces=[task(40, 1200, key_values=300), task(2, key_values=20)])
    assert text.startswith("the key 'the'")


def test_note_for_a_large_partition_without_a_hot_key_blames_the_partitioner():
    [text] = straggler_notes(reduces=[task(40, 9000, key_values=200), task(2), task(2)])
    assert "9,000 of 11,000 pairs" in text
    assert "partitioner" in text


@pytest.mark.parametrize(("key_values", "remedy"), [(200, "--reducers"), (8000, "combiner")])
def test_more_reducers_are_advised_only_if_they_would_help(key_values, remedy):
    [text] = straggler_notes(reduces=[task(40, 9000, key_values)])
    assert remedy in text


@pytest.mark.parametrize(
    ("fields", "remedy"),
    [
        ({"splittable": False}, "uncompressed"),
        ({"splittable": False, "file_bytes": 9000}, "row groups"),
        ({}, "split_bytes"),
    ],
)
def test_straggler_note_names_a_large_file_with_a_suitable_remedy(fields, remedy):
    splits = [file("big", 9000, **fields), file("a"), file("b")]
    [text] = straggler_notes([task(40, 9000), task(2), task(2)], splits=splits)
    assert text.startswith("the file big ")
    assert remedy in text


def test_straggler_note_names_a_file_with_slow_records():
    [text] = straggler_notes([task(2), task(2), task(40), task(2)])
    assert text.startswith("the file 2.txt held the job up: map-00002 took 40.0 s")
    assert "--profile" in text


@pytest.mark.parametrize(
    "job",
    [
        pytest.param({"reduces": [task(0.01), task(3, 9000, 8000)]}, id="tiny"),
        pytest.param({"reduces": [task(60, 9000, 8000), task(55)]}, id="a hot key that is fast"),
        pytest.param({"reduces": [task(1), task(1, waited=60), task(1)]}, id="waited for maps"),
        pytest.param({"maps": [task(30), task(1), task(1)]}, id="one process loads a model"),
        pytest.param({"maps": [task(29), task(30), *[task(1)] * 9]}, id="two processes do"),
        pytest.param({"maps": [task(30)]}, id="one small file"),
        pytest.param({"reduces": [task(30, records=3)]}, id="one reducer of few pairs"),
        pytest.param({"maps": [task(600)] * 4, "reduces": [task(20, 9000)]}, id="short reduce"),
        pytest.param(
            {"maps": [*[task(1)] * 999, task(9, 9000)], "step_seconds": 500}, id="one of many"
        ),
    ],
)
def test_harmless_imbalance_gives_no_straggler_note(job):
    assert straggler_notes(**job) == []


def test_straggler_detection_skips_stages_with_reused_tasks():
    maps = [replace(one, reused_as="earlier") for one in (task(1), task(90, 9000), task(1))]
    [text] = straggler_notes(maps, [task(2), task(40, 9000, key_values=8000)], step_seconds=40)
    assert text.startswith("the key")


@pytest.mark.slow
def test_normal_variation_in_task_times_gives_no_straggler_note():
    chance = random.Random(1)
    for _ in range(500):
        scale = 10 ** chance.uniform(-2, 3)
        maps, reduces = (
            [
                task(scale * chance.uniform(0.6, 1.6), chance.randrange(500, 1500), 100)
                for _ in range(chance.randrange(2, 30))
            ]
            for _ in range(2)
        )
        assert straggler_notes(maps, reduces) == []
