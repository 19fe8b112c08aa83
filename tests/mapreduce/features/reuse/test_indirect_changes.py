"""Changes that reach a map task although its file, its code and its own options stay the same."""

import sys
from pathlib import Path

import pytest

from mapreduce import Dataset
from tests.mapreduce.features.reuse.compared_runs import NAMED, Runs

pytestmark = pytest.mark.slow


def test_a_new_file_may_change_the_number_of_automatic_reducers(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    runs = Runs(tmp_path)
    size_bytes = sum(book.stat().st_size for book in runs.books.iterdir())
    monkeypatch.setattr("mapreduce.engine.plan.auto_reducers.MIB", size_bytes)
    assert runs.run(reducers="auto").tasks == [3, 1]
    runs.add("b3")
    assert runs.run(reducers="auto").tasks == [4, 2]


def test_reuse_rewrites_named_outputs_when_merging_is_turned_on(tmp_path: Path) -> None:
    runs, named = Runs(tmp_path), {**NAMED, "outputs": {"extra": "csv:header=a,b"}}
    assert runs.run(**named).files != runs.run(**named, merged=True).files


def test_reuse_note_names_a_changed_parameter(tmp_path: Path) -> None:
    runs = Runs(tmp_path)
    runs.run(params={"least": 1})
    assert "run: the parameter least changed" in runs.run(params={"least": 2}).notes


def test_changed_argv_reruns_inline_tasks_and_reaches_local_tasks(monkeypatch) -> None:
    arguments = Dataset.range(1).flat_map(lambda _: sys.argv[1:])
    for word in ("one", "two"):
        monkeypatch.setattr(sys, "argv", ["program", word])
        assert arguments.collect(runner="inline", reuse=True) == [word]
    assert arguments.collect(runner="local") == ["two"]
