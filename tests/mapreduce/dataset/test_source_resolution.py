"""An action reads each file of its sources once: overlapping paths, pipes and earlier results."""

import os
import uuid
from contextlib import contextmanager
from pathlib import Path

import pytest

from mapreduce import Dataset, Items, Job, Mapper
from mapreduce.data.outputs import commit_locking
from mapreduce.data.outputs.tree import TreeOutput
from mapreduce.engine.plan import plan_version
from mapreduce.errors import JobError, JobFailed
from mapreduce.runners import result_inputs

pytestmark = pytest.mark.slow

INLINE = {"runner": "inline"}


@pytest.fixture(autouse=True)
def in_empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


@pytest.fixture
def overlapping():
    for name in "ax", "ay", "bx", "by":
        Path(f"{name}.txt").write_text(f"{name}\n")
    return Dataset.read("a*", "*x.txt")


def write(numbers, per_task=1, folder="out", **options):
    rows = Dataset.from_items([{"n": n} for n in numbers], per_task=per_task)
    return rows.write(folder, **{"format": "jsonlines", **INLINE, **options})


def numbers_in(*sources):
    return sorted(row["n"] for row in Dataset.read(*sources).collect(**INLINE))


@contextmanager
def pipe(content):
    reading, writing = os.pipe()
    os.write(writing, content)
    os.close(writing)
    try:
        yield f"/dev/fd/{reading}"
    finally:
        os.close(reading)


# Overlapping paths -------------------------------------------------------------------------------


def test_file_that_matches_two_paths_is_read_once(overlapping):
    assert overlapping.collect(**INLINE) == overlapping.take(9, **INLINE) == ["ax", "ay", "bx"]
    pairs = overlapping.map(lambda line: (line, 1))
    assert sorted(pairs.join(pairs).collect(**INLINE)) == [
        (line, (1, 1)) for line in ("ax", "ay", "bx")
    ]


def test_union_repeats_the_files_of_both_sides(overlapping):
    assert overlapping.union(overlapping).collect(**INLINE) == ["ax", "ay", "bx"] * 2
    separate = Dataset.read("a*").union(Dataset.read("*x.txt"))
    assert separate.collect(**INLINE) == ["ax", "ay", "ax", "bx"]


def test_result_between_overlapping_paths_keeps_its_own_format(overlapping):
    mixed = Dataset.read("a*", write([1]), "*x.txt")
    assert mixed.collect(**INLINE) == ["ax", "ay", {"n": 1}, "bx"]


@pytest.mark.parametrize(("version", "mappers"), [(3, 2), (plan_version.LATEST, 1)])
def test_stored_job_keeps_its_mapper_for_each_path(overlapping, version, mappers):
    with plan_version.recorded_in({plan_version.KEY: version}):
        [step] = overlapping.to_job().steps
    assert len({source.mapper for source in step.inputs}) == mappers


@pytest.mark.parametrize(("version", "steps"), [(4, 3), (plan_version.LATEST, 2)])
def test_stored_job_keeps_its_steps_for_overlapping_scans(version, steps):
    with plan_version.recorded_in({plan_version.KEY: version}):
        users = Dataset.read("scan:user:1", "scan:user:")
        assert len(users.map(str).union(users.map(repr)).to_job().steps) == steps


# Pipes -------------------------------------------------------------------------------------------


def test_all_runs_of_take_read_the_same_copy_of_a_pipe(tmp_path, monkeypatch):
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))
    with pipe(b"".join(b"%d\n" % n for n in range(1000))) as path:
        late = Dataset.read(path).filter(lambda line: int(line) > 990)
        assert late.take(2, split_bytes=500, **INLINE) == ["991", "992"]
        assert list(tmp_path.glob("mapreduce-input-*")) == []
        with pytest.raises(JobError, match="can't be read again"):
            late.count(**INLINE)


def test_schema_reads_the_header_of_a_pipe_without_rows():
    pytest.importorskip("pyarrow")
    with pipe(b"town,price\n") as path:
        assert Dataset.read(path, format="csv").schema(**INLINE).names == ["town", "price"]


# Results -----------------------------------------------------------------------------------------


@pytest.mark.parametrize(("old", "new"), [(1, 3), (3, 2), (2, 1)])
def test_replaced_result_is_refused_and_its_folder_can_be_read(old, new):
    result = write(range(old))
    write(range(10, 10 + new), overwrite=True)
    for use in list, numbers_in, lambda source: Job("copy").run(source, **INLINE):
        with pytest.raises(JobError, match=r"another run has written .*read\(result.output\)"):
            use(result)
    assert numbers_in(result.output) == list(range(10, 10 + new))


def test_result_that_is_replaced_after_the_job_was_built_is_read_whole(monkeypatch):
    result = write([0])
    resolved = result_inputs.resolve(result)
    monkeypatch.setattr(result_inputs, "resolve", lambda _: resolved)
    write([1, 2, 3], overwrite=True)
    assert numbers_in(result) == [1, 2, 3]


def test_result_that_was_replaced_in_another_format_is_refused(monkeypatch):
    result = write([0, 1])
    resolved = result_inputs.resolve(result)
    monkeypatch.setattr(result_inputs, "resolve", lambda _: resolved)
    write([2, 3], format="csv", overwrite=True)
    with pytest.raises(JobError, match="replaced by files of another format"):
        numbers_in(result)


@pytest.mark.parametrize("count", [1, 3])
def test_result_does_not_include_later_appends(count, capsys):
    first = write(range(count))
    second = write([10, 11], append=True)
    write([20], append=True)
    assert (numbers_in(first), numbers_in(second)) == (list(range(count)), [10, 11])
    assert capsys.readouterr().err == ""


def test_types_are_inferred_only_from_the_files_of_a_result():
    result = write([1, 2], format="csv")
    write(["many"], format="csv", append=True)
    assert Dataset.read(result, infer_types=True).collect(**INLINE) == [{"n": 1}, {"n": 2}]


@pytest.mark.parametrize("options", [{}, {"append": True}, {"partition_by": "n", "append": True}])
def test_result_that_has_lost_a_file_is_refused(options):
    rows = Dataset.from_items([{"n": n, "m": n} for n in range(3)], per_task=1)
    result = rows.write("out", format="jsonlines", **options, **INLINE)
    Path("out", result.parts[1]).unlink()
    with pytest.raises(JobError, match="has only 2 of its 3 files"):
        numbers_in(result)


def test_result_is_found_after_a_change_of_directory(monkeypatch):
    result = write([1, 2])
    Path("other").mkdir()
    monkeypatch.chdir("other")
    write([3, 4])
    assert numbers_in(result) == [1, 2]


@pytest.mark.parametrize("count", [1, 2])
def test_result_has_the_same_seeds_as_its_files(count):
    result = write(range(200), per_task=200 // count)
    path = f"out/{result.parts[0]}" if count == 1 else "out/part-*"
    samples = [Dataset.read(source).sample(0.5).collect(**INLINE) for source in (result, path)]
    assert samples[0] == samples[1]


# Named outputs -----------------------------------------------------------------------------------


def write_with_bad_rows(bad, **options):
    class Check(Mapper):
        def map(self, key, n):
            self.context.emit(None, {"day": 1, "n": n}, to="bad" if n in bad else "")

    rows = "jsonlines:keys=no"
    job = Job("check", mapper=Check, output_format=rows, outputs={"bad": rows}, **options)
    return job.run(Items([0, 1, 2]), output="out", **INLINE)


@pytest.mark.parametrize("path", ["out", "."])
@pytest.mark.parametrize(
    ("options", "main"), [({}, "part-*"), ({"partition_by": "day"}, "**/part-*")]
)
def test_named_output_is_not_mixed_with_the_main_output(path, options, main):
    result = write_with_bad_rows([2], **options)
    with pytest.raises(JobError, match="has both a job's main output") as refusal:
        numbers_in(path)
    assert f"read {main!r} for the main output, or 'bad-*'" in str(refusal.value)
    assert numbers_in(result) == numbers_in(f"out/{main}") == [0, 1]
    assert numbers_in(f"out/{main}", "out/bad-*") == [0, 1, 2]
    assert "bad-m-" in str(Dataset.read("out", format="whole").collect(**INLINE))


@pytest.mark.parametrize("bad", [[], [0, 1, 2]])
def test_folder_is_read_if_only_one_output_has_records(bad):
    write_with_bad_rows(bad)
    assert numbers_in("out") == [0, 1, 2]


def test_stored_job_still_reads_named_outputs(monkeypatch):
    write_with_bad_rows([2])
    monkeypatch.setattr(plan_version, "LATEST", 5)
    assert numbers_in("out") == [0, 1, 2]


# The empty path ----------------------------------------------------------------------------------


def test_result_with_one_part_can_be_read_twice_in_one_job():
    result = Dataset.from_items([{"n": 1}]).write("out", format="jsonlines", **INLINE)
    rows = Dataset.read(result)
    assert rows.union(rows).collect(**INLINE) == [{"n": 1}] * 2


def test_result_whose_partition_was_replaced_is_refused():
    options = {"format": "jsonlines", "partition_by": "day", **INLINE}
    result = Dataset.from_items([{"day": day, "n": 0} for day in (1, 2)]).write("out", **options)
    Dataset.from_items([{"day": 2, "n": 9}]).write("out", overwrite="partitions", **options)
    with pytest.raises(JobError, match="another run has written"):
        numbers_in(result)
    assert numbers_in(result.output) == [0, 9]


def test_job_does_not_replace_its_input_while_an_append_is_committing(monkeypatch):
    def stop(*arguments):
        raise KeyboardInterrupt

    table = f"memory:///{uuid.uuid4().hex}"
    options = {"format": "jsonlines", **INLINE}
    Dataset.from_items([{"n": 1}]).write(table, append=True, **options)
    with monkeypatch.context() as patch, pytest.raises(KeyboardInterrupt):
        patch.setattr(TreeOutput, "_commit", stop)
        patch.setattr(commit_locking, "recover", stop)
        Dataset.from_items([{"n": 2}]).write(table, append=True, **options)
    assert Dataset.read(table).collect(**INLINE) == [{"n": 1}]
    with pytest.raises(JobFailed, match="is publishing its output"):
        Dataset.read(table).write(table, overwrite=True, **options)
