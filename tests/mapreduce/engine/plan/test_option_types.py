"""Options reach a job's specification with their declared types, whatever type the user passed."""

import enum
from fractions import Fraction
from pathlib import Path

import msgspec
import numpy
import pytest

from mapreduce import Dataset, Items, Job, Step, context
from mapreduce.engine.plan import options
from mapreduce.engine.plan.specs import Code, JobSpec
from mapreduce.errors import JobError
from mapreduce.runners.local import process_count

DECLARED = [*options.declared(options.JobOptions), *options.declared(options.StepOptions)]


def each(*kinds):
    chosen = [o for o in DECLARED if o.kind in kinds and o.name != "overwrite_partitions"]
    return pytest.mark.parametrize("option", chosen, ids=lambda option: option.name)


async def once(word):
    return [(word, 1)]


def stored(name, value):
    """Return an option's value as a task process decodes it."""
    spec = Job("job", mapper=once, reducer="sum", **{name: value})._spec(Code(), ["in"], "out")
    spec = msgspec.msgpack.decode(msgspec.msgpack.encode(spec), type=JobSpec)
    return getattr(spec if hasattr(spec, name) else spec.steps[0], name)


@each(int, float)
def test_numeric_option_accepts_a_whole_number_of_any_type(option):
    number = 2**29 if "memory" in option.name else 1
    for kind in int, float, Fraction, numpy.int64, numpy.uint32, numpy.float32, numpy.float64:
        assert stored(option.name, kind(number)) == number


@each(bool)
def test_flag_accepts_numbers_and_words(option):
    for value in 1, numpy.True_, "yes", "True":
        assert stored(option.name, value) is True
    for value in 0, numpy.False_, "no", "False", "0", "":
        assert stored(option.name, value) is False


@pytest.mark.parametrize(
    ("name", "value", "expected"),
    [
        ("memory_bytes", 0.3 * 2**30, 322_122_548),
        ("split_bytes", 1001 / 4, 251),
        ("max_running", 0.5, 1),  # 0 would remove the limit
        ("concurrency", 1.5, 2),
        ("skip_bad_records", 1.9, 1),
        ("gpus", True, 1),
        ("backups", None, None),
    ],
)
def test_sizes_and_limits_are_rounded(name, value, expected):
    assert stored(name, value) == expected


@pytest.mark.parametrize("name", ["reducers", "max_splits", "cpus", "gpus", "max_rejects"])
def test_fraction_of_an_exact_count_is_refused(name):
    with pytest.raises(JobError, match=rf"{name} must be a whole number, not 0\.5"):
        stored(name, 0.5)


@pytest.mark.parametrize("value", [True, False])
def test_max_rejects_is_not_a_flag(value):
    with pytest.raises(JobError, match="max_rejects must be a number of items"):
        stored("max_rejects", value)


def test_subclasses_of_str_are_converted():
    formats = enum.StrEnum("Format", ["csv"])
    assert stored("output_format", numpy.str_("csv")) == "csv"
    assert stored("outputs", {numpy.str_("more"): formats.csv}) == {"more": "csv"}
    assert stored("params", {numpy.str_("town"): 1}) == {"town": "1"}


@pytest.mark.slow
def test_task_processes_receive_converted_options():
    step = Step(mapper=once, reducer="sum", reducers=1.0, concurrency=2.0, descending="no")
    job = Job(numpy.str_("job"), steps=[step], memory_bytes=256e6)
    job.max_attempts = numpy.int8(2)
    assert list(job.run(Items(["b", "a", "b"]), reuse=0, processes=1)) == [("a", 1), ("b", 2)]


@pytest.mark.slow
def test_dataset_accepts_whole_floats(tmp_path):
    counts = Dataset.from_items(["b", "a", "b"]).flat_map(once, concurrency=2.0, cpus=1.0)
    counts = counts.count_by(reducers=2.0).sort(reducers=2.0)
    assert counts.collect(runner="inline") == [(("a", 1), 1), (("b", 1), 2)]
    assert len(counts.write(tmp_path / "out", files=2.0, merged="no", runner="inline").parts) == 2


@pytest.mark.slow
@pytest.mark.parametrize("two", [2.0, numpy.int64(2)])
def test_counts_outside_the_specification_accept_whole_numbers_of_any_type(two):
    assert repr(Items(["a", "b", "c"], per_task=two)) == "<Items: 3, 2 per task>"
    assert repr(process_count.requested(two)) == "2"
    numbers = Dataset.from_items([1, 2, 3], per_task=two).map(abs, per_task=two)
    assert numbers.collect(runner="inline") == [1, 2, 3]
    sums = Dataset.range(two * 4, per_task=two * 2).map_batches(
        lambda batch: [sum(batch)], size=two, retries=two
    )
    assert sums.limit(two).take(two, runner="inline") == [1, 5]
    assert list(sums.top(two).iter_batches(size=two, runner="inline")) == [[13, 9]]


@pytest.mark.slow
def test_params_with_other_keys_than_strings_work_only_inline():
    job = Job("job", mapper=lambda key: [(key, context().params[key])], params={1: "one"})
    assert list(job.run(Items([1]), runner="inline")) == [(1, "one")]
    with pytest.raises(JobError, match="keys of `params` must be strings, not 1"):
        job.run(Items([1]))


@pytest.mark.slow
@pytest.mark.parametrize("kind", [str, Path])
def test_single_path_names_one_file_or_module(kind, tmp_path):
    path = tmp_path / "towns.py"
    path.write_text("# Oslo")
    spec = Job("job", modules=kind(path))._spec(Code(), ["in"], "out")
    assert [module.name for module in spec.modules] == ["towns.py"]
    texts = Dataset.from_items(["towns.py"]).map(lambda name: context().file(name).read_text())
    assert texts.collect(files=kind(path), runner="inline") == ["# Oslo"]
