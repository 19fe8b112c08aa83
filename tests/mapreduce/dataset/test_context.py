"""A pipeline's functions reach their input file, counters and rejects via `mapreduce.context()`."""

import json
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

import mapreduce
from mapreduce import Dataset, Job
from mapreduce.errors import JobError

pytestmark = pytest.mark.slow

INLINE = {"runner": "inline"}


@pytest.fixture
def lines(tmp_path):
    """Return a dataset of two files that are small enough for one task to read both."""
    (tmp_path / "in").mkdir()
    (tmp_path / "in/a").write_text("1\n2\n")
    (tmp_path / "in/b").write_text("3\n")
    return Dataset.read(tmp_path / "in")


def file_of(_):
    return Path(mapreduce.context().input).name


async def awaited_file_of(item):
    return file_of(item)


def test_context_input_names_the_file_of_the_current_item(lines):
    assert lines.flat_map(list).map(file_of).collect(**INLINE) == ["a", "a", "b"]
    assert lines.map(file_of).map_batches(list).collect(**INLINE) == ["a", "a", "b"]
    assert lines.count_by(file_of).sort().collect(**INLINE) == [("a", 2), ("b", 1)]


UNKNOWN = {
    "in a batch": lambda lines: lines.map_batches(file_of),
    "in a table": lambda lines: lines.map_batches(file_of, format="arrow"),
    "after a batch": lambda lines: lines.map_batches(list).map(file_of),
    "between batches": lambda lines: lines.map_batches(list).map(file_of).map_batches(list),
    "awaited": lambda lines: lines.map(awaited_file_of),
    "after a shuffle": lambda lines: lines.distinct().map(file_of),
    "after a join": lambda lines: lines.map(lambda x: (x, x)).join(lines.count_by()).map(file_of),
    "persisted": lambda lines: lines.persist(**INLINE).map(file_of),
    "used twice": lambda lines: (both := lines.map(str)).union(both.map(file_of)),
    "a range": lambda lines: Dataset.range(1).map(file_of),
    "a list": lambda lines: Dataset.from_items([1]).map(file_of),
}


@pytest.mark.parametrize("place", UNKNOWN)
def test_context_input_raises_where_the_source_file_is_unknown(lines, place):
    with pytest.raises(JobError, match="file is not known"):
        UNKNOWN[place](lines).collect(**INLINE)


def test_context_provides_side_files_params_and_counting_from_threads(lines, tmp_path):
    (tmp_path / "rate.txt").write_text("30")

    def priced(line):
        context = mapreduce.context()
        with ThreadPoolExecutor(1) as pool:
            pool.submit(lambda: mapreduce.context().count("priced")).result()
        return int(line) * int(context.file("rate.txt").read_text()) + int(context.params["fee"])

    options = {"files": [tmp_path / "rate.txt"], "params": {"fee": 1}, **INLINE}
    result = lines.map(priced).sort(reducers=2).write(tmp_path / "out", **options)
    assert list(result) == ["31", "61", "91"]
    assert result.counters["priced"] == 3  # calls made while the sort samples keys don't count


def test_context_is_available_in_mapper_function_of_a_job(lines, tmp_path):
    def mapper(_, line):
        yield file_of(line), line

    result = Job("files", mapper=mapper).run(tmp_path / "in", **INLINE)
    assert list(result) == [("a", "1"), ("a", "2"), ("b", "3")]


def test_context_raises_outside_a_task():
    with pytest.raises(JobError, match="only inside"):
        mapreduce.context()


def rejecting(item):
    return item == 1 or mapreduce.context().reject(item, type(item).__name__)


def test_rejected_items_are_saved_separately_from_the_output(tmp_path):
    items = [1, {"a": 2}, "\ud800", {(1, 2): 3}, 2]
    result = Dataset.from_items(items).filter(rejecting).write(tmp_path, rejects=True, **INLINE)
    assert result.rejected == {"dict": 2, "int": 1, "str": 1}
    assert Dataset.read(tmp_path).collect(**INLINE) == list(result) == ["1"]
    text = "".join(path.read_text() for path in sorted(tmp_path.glob("_rejected-*.jsonl")))
    rejected = [json.loads(line)["item"] for line in text.splitlines()]
    assert rejected == [{"a": 2}, r"'\ud800'", "{(1, 2): 3}", 2]


def test_count_prints_reject_counts_and_refuses_rejects_option(capsys):
    assert Dataset.range(4).filter(rejecting).count(**INLINE) == 1
    assert capsys.readouterr().err == "rejected: int 3\n"
    with pytest.raises(JobError, match="option of `write`"):
        Dataset.range(4).count(rejects=True)
