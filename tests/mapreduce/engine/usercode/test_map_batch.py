"""Each call of `map_batch` receives records of the file that `context.input` names."""

from pathlib import Path

import pytest

from mapreduce import Context, Job, Mapper
from mapreduce.data.formats import Batch
from mapreduce.engine.usercode import calling


class Locate(Mapper):
    def map_batch(self, records):
        before = Path(self.context.input).name
        values = [value for _, value in records]
        yield (before, Path(self.context.input).name), values


@pytest.mark.parametrize("input_format", ["text", "whole"])
def test_small_files_of_one_task_are_mapped_separately(tmp_path, input_format):
    for name in "abcdef":
        (tmp_path / name).write_text(name)
    result = Job("locate", mapper=Locate, input_format=input_format).run(tmp_path, runner="inline")
    assert len(result.parts) == 1
    assert list(result) == [((name, name), [name]) for name in "abcdef"]


def test_batches_of_one_file_are_joined():
    context = Context()

    def read():
        for name, count in {"a": 6, "empty": 0, "b": 4, "c": 1, "also empty": 0}.items():
            context.input = name
            yield from (Batch([(None, number)]) for number in range(count))

    assert list(calling.map_pairs(calling.instantiate(Locate, context), read())) == [
        (("a", "a"), [0, 1, 2, 3]),
        (("a", "a"), [4, 5]),
        (("b", "b"), [0, 1, 2, 3]),
        (("c", "c"), [0]),
    ]
