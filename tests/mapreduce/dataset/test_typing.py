"""A type checker infers each dataset's item type, and reports functions of the wrong type."""

import inspect
import subprocess
import sys
import typing
from pathlib import Path

import pytest

from mapreduce import Dataset, Job
from tests.support.paths import ROOT

pytestmark = pytest.mark.slow

PROGRAM = """
from collections.abc import AsyncIterator
from typing import Any, assert_type

from mapreduce import Dataset, Job, Mapper

async def fetch(word: str) -> bytes:
    return word.encode()

async def letters(word: str) -> AsyncIterator[int]:
    yield len(word)

words = Dataset.from_items(["to be"]).flat_map(lambda line: line.split())
counts = words.count_by(str.lower)
halves = counts.map_values(lambda count: count / 2)

assert_type(words.filter(str.isalpha).distinct().sort(len).sample(0.1).persist(), Dataset[str])
assert_type(counts.top(3, key=lambda pair: pair[1]).collect(), list[tuple[str, int]])
assert_type(words.count_by().reduce_by_key("sum").take(1), list[tuple[str, int]])
assert_type(words.group_by(len), Dataset[tuple[int, list[str]]])
assert_type(halves.group_by_key(), Dataset[tuple[str, list[float]]])
assert_type(counts.map_groups(lambda word, counts: [word * max(counts)]), Dataset[str])
assert_type(words.map_batches(lambda batch: [len(batch)]), Dataset[int])
assert_type(words.map_batches(lambda table: table, format="arrow"), Dataset[dict[str, Any]])
assert_type(words.map(fetch, concurrency=4), Dataset[bytes])
assert_type(words.flat_map(letters), Dataset[int])
assert_type(words.union(Dataset.range(3)), Dataset[str | int])
assert_type(counts.join(halves), Dataset[tuple[str, tuple[int, float]]])
assert_type(counts.join(halves, "left"), Dataset[tuple[str, tuple[int, float | None]]])
assert_type(counts.join(halves, "outer"), Dataset[tuple[str, tuple[int | None, float | None]]])
assert_type(counts.join(halves, "right"), Dataset[tuple[str, tuple[int | None, float]]])
assert_type(counts.join(halves, "anti"), Dataset[tuple[str, int]])
assert_type(counts.group_by("value"), Dataset[tuple[Any, list[tuple[str, int]]]])
assert_type([word for word in words.shuffle().limit(3).split([0.5, 0.5])[0]], list[str])

# In strict mode, an ignore without its error is an error.
Dataset.range(3).map(str.lower)  # type: ignore[arg-type]
words.group_by_key()  # type: ignore[misc]
counts.join(words)  # type: ignore[arg-type]
words.collect(runner="remote")  # type: ignore[arg-type]
words.write("out", overwite=True)  # type: ignore[call-arg]
words.count(max_attempts="2")  # type: ignore[arg-type]
words.map(len, memroy="1GiB")  # type: ignore[call-overload]
words.map(len, memory="1GiB").write("out", overwrite=True, reuse=True, max_attempts=2)
options: dict[str, Any] = {"processes": 2, "name": "words"}
words.collect(**options)
Job("words", mapper=Mapper, reducer="sum", reducers="auto")
Job("words", mapper="sum")  # type: ignore[arg-type]
Job("words", maper=Mapper)  # type: ignore[arg-type]
"""


def test_mypy_infers_item_types_through_a_pipeline(tmp_path: Path) -> None:
    pytest.importorskip("mypy")
    (tmp_path / "program.py").write_text(PROGRAM)
    command = [sys.executable, "-m", "mypy", str(tmp_path / "program.py")]
    checked = subprocess.run(command, cwd=ROOT, capture_output=True, text=True)
    assert checked.returncode == 0, checked.stdout + checked.stderr


def test_type_hints_of_public_methods_resolve_at_run_time():
    methods = inspect.getmembers(Dataset, inspect.isfunction)
    for method in Job.run, *(method for name, method in methods if not name.startswith("_")):
        assert "return" in typing.get_type_hints(method)
