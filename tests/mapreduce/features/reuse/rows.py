"""Tests, for any runner, of the table in docs/guides/reuse.md that says which tasks rerun.

A test module subclasses `Rows` and provides a `place` fixture. The job has two steps, and is
written both with classes and as a pipeline. After each run with reuse, its output and counters are
compared with a plain Python computation.
"""

import os
from collections import Counter
from collections.abc import Sequence
from pathlib import Path
from typing import Any, NamedTuple, Protocol

import pytest

FILES = 6


class RunResult(NamedTuple):
    """A run's result: the `summary` from `_SUCCESS`, and the output's other `files`."""

    summary: dict[str, Any]
    files: dict[str, bytes]

    @property
    def tasks(self) -> list[int]:
        """The number of tasks in each stage that ran instead of being reused."""
        stages = (stage for step in self.summary["steps"] for stage in _in_order(step))
        return [stage["tasks"] - stage.get("reused", 0) for stage in stages]

    @property
    def notes(self) -> str:
        return "\n".join(note["text"] for note in self.summary.get("notes", ()))


def _in_order(step: dict[str, Any]) -> list[dict[str, Any]]:
    return [step[name] for name in ("sample", "map", "reduce") if name in step]


class Failed(Exception):
    """Raised when a job fails. The message is the command's output."""


class Place(Protocol):
    def run(self, source: Path, inputs: Path, flags: Sequence[str]) -> RunResult:
        """Run a job file on a local folder, and return its new output or raise `Failed`.

        Tasks run one at a time, in order. Each test has its own reuse cache.
        """


COMMON = """
import os
from pathlib import Path
import mapreduce

def tokenize(line):
    if "last" in line and {outage}:
        raise OSError("outage")
    return line.split()

def total(counts):
    return sum(counts)

def listed(words):
    return " ".join(sorted(words))
"""
CLASSES = """
class Words(mapreduce.Mapper):
    def map(self, key, line):
        self.context.count("lines")
        return [(word, 1) for word in tokenize(line)]

class Sum(mapreduce.Reducer):
    def reduce(self, word, counts):
        yield word, total(counts)

class Swap(mapreduce.Mapper):
    def map(self, word, count):
        yield count, word

class Listed(mapreduce.Reducer):
    def reduce(self, count, words):
        yield count, listed(words)

job = mapreduce.Job(
    "words",
    steps=[
        mapreduce.Step(mapper=Words, reducer=Sum, reducers=2),
        mapreduce.Step(mapper=Swap, reducer=Listed),
    ],
)
"""
PIPELINE = """
job = (
    mapreduce.Dataset.read()
    .flat_map(lambda line: [(word, 1) for word in tokenize(line)])
    .group_by_key(reducers=2)
    .map(lambda group: (total(group[1]), group[0]))
    .group_by_key(reducers=1)
    .map_values(listed)
)
"""
SOURCES = {"classes": CLASSES, "pipeline": PIPELINE}
ALL = [FILES, 2, 1, 1]
NONE = [0, 0, 0, 0]


class Project:
    """A job file and a folder of inputs, which a test edits between runs."""

    def __init__(self, folder: Path, place: Place, source: str) -> None:
        self.place = place
        self.outage = folder / "outage"
        self.source = folder / "words.py"
        self.source.write_text(COMMON.format(outage=exists(self.outage)) + source)
        self.inputs = folder / "books"
        self.inputs.mkdir()
        for number in range(FILES):
            last = "last\n" * (number == FILES - 1)
            self.book(f"b{number}").write_text(f"to be w{number}\n" * (number + 1) + last)
        self.times, self.separator = 1, " "
        """The multiplier and separator that the job's code currently uses."""

    def book(self, name: str) -> Path:
        return self.inputs / f"{name}.txt"

    def edit(self, old: str, new: str) -> None:
        text = self.source.read_text()
        assert old in text
        self.source.write_text(text.replace(old, new))

    def run(self, *flags: str) -> RunResult:
        """Run with reuse, and check the result."""
        return self.checked(self.run_plainly("--reuse", *flags))

    def run_plainly(self, *flags: str) -> RunResult:
        flags = "--no-combine-files", "--max-attempts", "1", *flags
        return self.place.run(self.source, self.inputs, flags)

    def checked(self, ran: RunResult) -> RunResult:
        lines = [line for book in self.inputs.iterdir() for line in book.read_text().splitlines()]
        words: dict[int, list[str]] = {}
        for word, count in sorted(Counter(" ".join(lines).split()).items()):
            words.setdefault(count * self.times, []).append(word)
        rows = (f"{count}\t{self.separator.join(words[count])}\n" for count in sorted(words))
        assert ran.files == {"part-00000": "".join(rows).encode()}
        assert ran.summary["counters"].get("lines", len(lines)) == len(lines)
        return ran


class Rows:
    @pytest.fixture(params=list(SOURCES))
    def project(self, request: pytest.FixtureRequest, tmp_path: Path, place: Place) -> Project:
        return Project(tmp_path, place, SOURCES[request.param])

    def test_no_task_runs_if_nothing_but_comments_limits_or_the_priority_changed(
        self, project: Project
    ) -> None:
        first = project.run()
        assert first.tasks == ALL
        again = project.run()
        assert again.tasks == NONE
        assert "8 of 8 tasks reused, which saved" in again.notes
        assert _counters_without_locality(again) == _counters_without_locality(first)
        project.edit("def total", "# A comment that moves all lines.\n\ndef total")
        limits = "--time-limit", "500", "--priority", "3", "--max-attempts", "2"
        memory = "--memory-mib", "64", "--memory-limit", "4000"
        assert project.run(*limits, *memory).tasks == NONE

    def test_nothing_is_reused_without_the_reuse_option(self, project: Project) -> None:
        project.run()
        assert project.checked(project.run_plainly()).tasks == ALL

    def test_after_a_failure_only_unfinished_tasks_run(self, project: Project) -> None:
        project.outage.touch()
        with pytest.raises(Failed, match=r"outage(.|\n)*of finished work is kept"):
            project.run()
        project.outage.unlink()
        assert project.run().tasks == [1, 2, 1, 1]

    def test_edited_reducer_and_later_stages_are_rerun(self, project: Project) -> None:
        project.run()
        project.edit('" ".join', '",".join')
        project.separator = ","
        ran = project.run()
        assert ran.tasks == [0, 0, 0, 1]
        assert "`listed` in words.py changed" in ran.notes
        project.edit("sum(counts)", "2 * sum(counts)")
        project.times = 2
        assert project.run().tasks == [0, 2, 1, 1]

    def test_editing_a_function_of_the_first_mapper_reruns_all_tasks(
        self, project: Project
    ) -> None:
        project.run()
        project.edit("line.split()", "3 * line.split()")
        project.times = 3
        ran = project.run()
        assert ran.tasks == ALL
        assert "`tokenize` in words.py changed" in ran.notes

    def test_added_changed_or_removed_file_reruns_no_other_files_map(
        self, project: Project
    ) -> None:
        project.run()
        project.book("a").write_text("first of all\n")
        ran = project.run()
        assert ran.tasks == [1, 2, 1, 1]
        assert "a.txt is new" in ran.notes
        before = project.book("b0").stat()
        project.book("b0").write_text("to be xx\n")
        os.utime(project.book("b0"), ns=(before.st_atime_ns, before.st_mtime_ns))
        assert project.book("b0").stat().st_size == before.st_size
        assert project.run().tasks == [1, 2, 1, 1]
        project.book("b2").unlink()
        ran = project.run()
        assert ran.tasks == [0, 2, 1, 1]
        assert "b2.txt is gone" in ran.notes

    def test_changing_a_file_that_maps_open_reruns_them_and_later_stages(
        self, project: Project
    ) -> None:
        (times := project.outage.with_name("times.txt")).write_text("1")
        read = f"int(Path({hidden_path(times)}).read_text())"
        project.edit("line.split()", f"{read} * line.split()")
        project.run()
        assert project.run().tasks == NONE
        times.write_text("2")
        project.times = 2
        ran = project.run()
        assert ran.tasks == ALL
        assert "times.txt changed" in ran.notes

    def test_reuse_despite_changes_keeps_and_reports_tasks_of_an_old_mapper(
        self, project: Project
    ) -> None:
        project.outage.touch()
        with pytest.raises(Failed):
            project.run()
        project.edit('raise OSError("outage")', "pass")
        ran = project.run("--reuse-despite-changes")
        assert ran.tasks == [1, 2, 1, 1]
        assert ran.summary["steps"][0]["map"]["reused_despite_changes"] == FILES - 1
        ran = project.run()
        # Results of the old code are not cached as results of the new code.
        assert ran.tasks[:2] == [FILES - 1, 2]
        assert "the last run kept results of older code" in ran.notes

    def test_reuse_check_reruns_a_sample_and_detects_untracked_changes(
        self, project: Project
    ) -> None:
        unseen = exists(project.outage.with_name("unseen"))
        project.edit("return line.split()", f"return line.split() * (1 + {unseen})")
        project.run()
        assert project.run("--reuse-check").tasks == [1, 1, 1, 1]
        project.outage.with_name("unseen").touch()
        with pytest.raises(Failed, match="of step 1 gave another result"):
            project.run("--reuse-check")


def hidden_path(path: Path) -> str:
    """Return an expression for `path` that hides it from the search for paths in job code."""
    return f"bytes.fromhex({bytes(path).hex()!r}).decode()"


def exists(path: Path) -> str:
    """Return an expression that checks whether `path` exists, undetected by reuse."""
    return f"os.path.exists({hidden_path(path)})"


def _counters_without_locality(ran: RunResult) -> dict[str, int]:
    """Return a run's counters, except for the task locality counters."""
    return {name: n for name, n in ran.summary["counters"].items() if "_tasks_" not in name}
