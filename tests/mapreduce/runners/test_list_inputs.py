"""Lists as input, plain functions, and the automatic number of reducers."""

import asyncio
import functools
import subprocess
import sys
from collections import Counter
from collections.abc import AsyncIterator, Iterator
from pathlib import Path
from typing import Any

import pytest

from mapreduce import Input, Items, Job, Mapper, Step
from mapreduce.api import Pair
from mapreduce.errors import JobError

LINES = ["to be or", "not to be", "", "be"]
COUNTS = sorted(Counter(" ".join(LINES).split()).items())


def words(key: int, line: str) -> Iterator[Pair]:
    for word in line.split():
        yield word, 1


def map_tasks(result: Any) -> int:
    return int(result.summary["steps"][0]["map"]["tasks"])


@pytest.mark.parametrize(
    ("count", "per_task", "tasks"), [(0, None, 1), (3, None, 3), (1000, None, 32), (10, 4, 3)]
)
def test_list_items_become_numbered_records_in_order(
    count: int, per_task: int | None, tasks: int
) -> None:
    items = [{"number": number} for number in range(count)]
    result = Job("copy").run(Items(iter(items), per_task), runner="inline")
    assert list(result) == list(enumerate(items))
    assert map_tasks(result) == tasks


@pytest.mark.slow
def test_list_input_is_read_as_items_unless_it_contains_paths(tmp_path: Path) -> None:
    (tmp_path / "a").write_text("x\n")
    (tmp_path / "b").write_text("y\n")
    copy = functools.partial(Job("copy").run, runner="inline")
    assert list(copy([5, None])) == [(0, 5), (1, None)]
    assert list(copy([])) == []
    assert list(copy([str(tmp_path / "a"), tmp_path / "b"])) == [(0, "x"), (0, "y")]
    with pytest.raises(JobError, match=r"(?s)no input 'to be or'.*Items\("):
        copy(LINES[:1])
    with pytest.raises(JobError, match=r"(?s)an empty path.*Items\("):
        copy(LINES)
    with pytest.raises(JobError, match=r"Items\(...\).* not 5"):
        copy(["a", 5])


def test_two_identical_list_inputs_are_both_read() -> None:
    assert [item for _, item in Job("copy").run([1, 2], [1, 2], runner="inline")] == [1, 2, 1, 2]


@pytest.mark.slow
def test_input_path_of_items_is_determined_by_their_content() -> None:
    def paths(items: list[int]) -> list[str]:
        spec, _ = Job("copy")._pickled(items, output="out", as_objects=True)
        return [one.path for one in spec.inputs]

    assert paths([1, 2]) == paths([1, 2]) != paths([1, 3])


def test_items_combine_with_other_inputs_and_are_not_listed_as_side_files() -> None:
    class Names(Mapper):
        def map(self, key: int, value: int) -> Iterator[Pair]:
            yield key, list(self.context.file_names)

    step = Step(inputs=[Input(Items([7]), mapper=Names), "range:1"], reducer="list")
    assert list(Job("join", steps=[step]).run(runner="inline")) == [(0, [[], 0])]


def test_map_table_receives_list_items_as_a_table() -> None:
    class Tables(Mapper):
        def map_table(self, table: Any) -> Any:
            return table.select(["value", "key"])

    result = Job("swap", mapper=Tables).run(Items(["a", "b"], 2), runner="inline")
    assert list(result) == [("a", 0), ("b", 1)]


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (("to be",), "takes a list"),
        (([1], 0), "per_task must be"),
        (([lambda: 1],), "can't be pickled"),
    ],
)
def test_bad_items_are_refused(arguments: tuple[Any, ...], message: str) -> None:
    with pytest.raises(JobError, match=message):
        Items(*arguments)


POINTS = """
import dataclasses
from mapreduce import Items, Job

@dataclasses.dataclass
class Point:
    x: int

job = Job("points", inputs=Items([Point(1), Point(2)]))
if __name__ == "__main__":
    print(list(job.run()))
"""


@pytest.mark.slow
def test_items_may_be_objects_of_a_script_or_a_job_file(tmp_path: Path) -> None:
    (tmp_path / "points.py").write_text(POINTS)
    run = functools.partial(subprocess.check_output, cwd=tmp_path, text=True)
    assert run([sys.executable, "points.py"]) == "[(0, Point(x=1)), (1, Point(x=2))]\n"
    run([sys.executable, "-m", "mapreduce", "run", "points.py", "-o", "out", "--runner", "inline"])
    assert (tmp_path / "out/part-00001").read_text() == "1\tPoint(x=2)\n"


# Plain functions as mappers and reducers ---------------------------------------------------------


class Words(Mapper):
    def __init__(self, weight: int) -> None:
        self.weight = weight

    def map(self, key: int, value: str) -> list[Pair]:
        return [(word, self.weight) for word in value.split()]


@pytest.mark.slow
@pytest.mark.parametrize(
    "mapper",
    [
        words,
        lambda line: [(word, 1) for word in line.split()],
        lambda line, weight=1: ((word, weight) for word in line.split()),
        functools.partial(lambda weight, _, line: [(word, weight) for word in line.split()], 1),
        lambda: Words(1),
        lambda weight=1: Words(weight),
        functools.partial(Words, 1),
    ],
)
@pytest.mark.parametrize("reducer", [sum, lambda word, counts: [(word, sum(counts))]])
def test_functions_work_as_mappers_reducers_or_mapper_factories(mapper: Any, reducer: Any) -> None:
    job = Job("wc", mapper=mapper, reducer=reducer)
    assert list(job.run(Items(LINES), runner="inline")) == COUNTS


async def awaited(number: int) -> list[Pair]:
    await asyncio.sleep(0)
    return [(number, -number)]


async def yielded(number: int) -> AsyncIterator[Pair]:
    await asyncio.sleep(0)
    yield number, -number


@pytest.mark.slow
@pytest.mark.parametrize("mapper", [awaited, yielded])
def test_async_mapper_tasks_receive_enough_items_for_their_concurrency(mapper: Any) -> None:
    result = Job("calls", mapper=mapper, concurrency=50).run(list(range(170)), runner="inline")
    assert list(result) == [(number, -number) for number in range(170)]
    assert map_tasks(result) == 4


def test_a_function_with_too_many_parameters_is_refused() -> None:
    with pytest.raises(JobError, match=r"takes \(a, b, c\).*\(key, values\) or \(values\)"):
        Job("wc", reducer=lambda a, b, c: ())


def test_function_with_a_reducers_signature_is_refused_as_combiner() -> None:
    def longest(key: str, words: Iterator[str]) -> list[Pair]:
        return [(key, max(words, key=len))]

    for combiner in longest, words:
        with pytest.raises(JobError, match="must merge two values into one"):
            Job("longest", reducer=longest, combiner=combiner)


def test_an_error_names_the_function_and_the_item() -> None:
    def inverse(number: int) -> list[Pair]:
        return [(number, 1 / number)]

    with pytest.raises(ZeroDivisionError) as raised:
        Job("inverse", mapper=inverse).run([2, 0], runner="inline")
    [note] = raised.value.__notes__
    assert f"inverse ({__file__}, line" in note
    assert "at the record (1, 0)" in note


@pytest.mark.slow
def test_job_file_may_define_mapper_and_reducer_as_functions(tmp_path: Path) -> None:
    (tmp_path / "wc.py").write_text(
        "def mapper(line):\n    return [(word, 1) for word in line.split()]\n"
        "def reducer(word, counts):\n    yield word, sum(counts)\n"
    )
    (tmp_path / "book").write_text("\n".join(LINES))
    command = "-m mapreduce run wc.py book -o out --runner inline --reducers auto"
    subprocess.run([sys.executable, *command.split()], cwd=tmp_path, check=True)
    assert (tmp_path / "out/part-00000").read_text() == "".join(f"{w}\t{n}\n" for w, n in COUNTS)


# reducers="auto" ---------------------------------------------------------------------------------


@pytest.mark.slow
@pytest.mark.parametrize("options", [{}, {"total_order": True}, {"do_hash": int}])
@pytest.mark.parametrize(("lines", "reducers"), [(0, 1), (5, 1), (250, 4)])
def test_automatic_reducer_count_scales_with_the_input_size(
    tmp_path: Path, lines: int, reducers: int, options: dict[str, Any]
) -> None:
    class Numbers(Mapper):
        def map(self, key: int, value: str) -> Iterator[Pair]:
            yield int(value.strip()), self.context.reducers

    (tmp_path / "in").write_text("".join(f"{number:10000}\n" for number in range(lines)))
    job = Job("auto", mapper=Numbers, reducer="max", reducers="auto", **options)
    result = job.run(tmp_path / "in", runner="inline")
    assert len(result.parts) == reducers
    pairs = list(result) if "total_order" in options else sorted(result)
    assert pairs == [(number, reducers) for number in range(lines)]


@pytest.mark.slow
def test_automatic_reducer_count_scales_with_the_previous_steps_output() -> None:
    grow = Step(mapper=lambda number: [(number, bytes(900_000))])
    job = Job("auto", steps=[grow, Step(reducer="count", reducers="auto")])
    assert len(job.run([1, 2], runner="inline").parts) == 2


def test_reducers_refuses_any_string_other_than_auto() -> None:
    with pytest.raises(JobError, match="""or "auto", not 'many'"""):
        Job("auto", reducer="sum", reducers="many")
