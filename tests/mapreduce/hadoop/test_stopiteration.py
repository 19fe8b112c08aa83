"""Tests that StopIteration in a user's class fails the job instead of truncating its data."""

import re
from pathlib import Path
from typing import Any

import pytest

from mapreduce.hadoop import (
    IntWritable,
    Job,
    Mapper,
    Partitioner,
    Reducer,
    Text,
    WritableComparator,
)
from tests.mapreduce.hadoop.jobs import counting


def stop(*given: Any) -> None:
    """Raise StopIteration through `next` if the arguments contain the word "not"."""
    next(iter(() if "not" in repr(given) else (1,)))


class StopsMapping(Mapper):
    def map(self, key, value, context):
        stop(value)


class StopsReducing(Reducer):
    def reduce(self, key, values, context):
        stop(key)
        context.write(key, next(values))


class StopsPlacing(Partitioner):
    def get_partition(self, key, value, num_partitions):
        stop(key)
        return 0


class StopsComparing(WritableComparator):
    def compare(self, one, other):
        stop(one, other)
        return one.compare_to(other)


class StopsWritten(Text):
    @classmethod
    def read_fields(cls, written):
        stop(written)
        return cls(written)


class Spelled(Mapper):
    def map(self, key, value, context):
        for word in str(value).split():
            context.write(StopsWritten(word), IntWritable(1))


class Alike(WritableComparator):
    def compare(self, one, other):
        return one.compare_to(other)


class StopsCounted(IntWritable):
    """A value class that raises StopIteration when the value 2 is deserialized for the reducer."""

    @classmethod
    def read_fields(cls, written):
        stop("not" if written == 2 else "")
        return cls(written)


class Positions(Mapper):
    def map(self, key, value, context):
        for place, _ in enumerate(str(value).split()):
            context.write(Text("word"), StopsCounted(place))


CASES: dict[str, dict[str, Any]] = {
    "mapper": {"mapper": StopsMapping},
    "reducer": {"reducer": StopsReducing},
    "combiner": {"combiner": StopsReducing},
    "partitioner": {"partitioner": StopsPlacing},
    "sort_comparator": {"sort_comparator": StopsComparing},
    "grouping_comparator": {"grouping_comparator": StopsComparing},
    "map_output_key": {
        "map_output_key": StopsWritten,
        "mapper": Spelled,
        "sort_comparator": Alike,
    },
    "map_output_value": {"map_output_value": StopsCounted, "mapper": Positions},
}
WITHOUT_CODE = {"output_key", "output_value", "input_format", "output_format"}
"""The class setters that need no StopIteration case.

Output keys and values are only serialized, which happens inside `context.write`.
"""


def test_stopiteration_cases_cover_every_class_setter_of_job() -> None:
    setters = (re.fullmatch("set_(.*)_class", name) for name in dir(Job))
    assert {found[1] for found in setters if found} == set(CASES) | WITHOUT_CODE


@pytest.mark.max_cases(slow=3)
@pytest.mark.slow
@pytest.mark.parametrize("part", CASES)
def test_stopiteration_in_a_user_class_fails_the_job(part: str, book: Path) -> None:
    job = counting(book)
    job.set_num_reduce_tasks(2)
    job.set_map_output_key_class(Text)
    job.set_map_output_value_class(IntWritable)
    for name, kind in CASES[part].items():
        getattr(job, f"set_{name}_class")(kind)
    with pytest.raises(RuntimeError) as caught:
        job.wait_for_completion()
    assert "StopIteration" in str(caught.value)
    assert any(note.startswith("in ") for note in caught.value.__notes__)
    assert not (book.parent / "out").exists()
