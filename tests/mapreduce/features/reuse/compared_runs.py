"""Run a job with and without reuse, and compare the outputs."""

import itertools
import os
import random
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from mapreduce import Job, Mapper, Reducer
from tests.mapreduce.features.reuse.here import read
from tests.mapreduce.features.reuse.rows import RunResult


class Telling(Mapper):
    """A mapper whose output reveals everything it can observe, except its task number."""

    def map(self, key: Any, line: Any) -> Iterator[tuple[str, str]]:
        context = self.context
        context.count("lines")
        seen = context.input, dict(context.params), os.environ.get("COLOUR"), random.random()
        if "extra" in context.params:
            context.emit(str(line), 1, to="extra")
        for word in str(line).split():
            yield word, repr(seen)


class InOrder(Reducer):
    def reduce(self, key: Any, values: Any) -> Iterator[tuple[Any, str]]:
        yield key, f"{list(values)} {random.random()}"


class Runs:
    def __init__(self, folder: Path) -> None:
        self.books = folder / "books"
        self.books.mkdir()
        for name in ("b0", "b1", "b2"):
            self.add(name)
        self._outputs = (folder / f"out-{number}" for number in itertools.count())

    def add(self, name: str) -> None:
        (self.books / f"{name}.txt").write_text(f"to be\t{name}\nor not\tto be\n")

    def run(self, *inputs: Any, **options: Any) -> RunResult:
        """Run the job with and without reuse, and assert that the results are equal."""
        job, ran = self.job(**options), []
        for reuse in (True, False):
            output = next(self._outputs)
            random.seed(0)
            job.run(*inputs or [self.books], output=output, runner="inline", reuse=reuse)
            ran.append(read(output))
        assert ran[0].files == ran[1].files
        for name in ("lines", "skipped_records", "map_input_records", "output_bytes"):
            assert ran[0].summary["counters"].get(name) == ran[1].summary["counters"].get(name)
        assert ran[0].summary.get("skipped") == ran[1].summary.get("skipped")
        return ran[0]

    def job(self, **options: Any) -> Job:
        step = {} if "steps" in options else {"mapper": Telling, "reducer": InOrder, "reducers": 2}
        return Job("job", **{"combine_files": False, **step, **options})


NAMED = {"params": {"extra": 1}, "outputs": {"extra": "text"}}
