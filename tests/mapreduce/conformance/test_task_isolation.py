"""What a task changes of its code and its process is not there for the next."""

import os
import random
import signal
import sys
from collections import Counter
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest

from dynamo.cli.jobs.job_description import describe
from mapreduce import Job, Mapper
from mapreduce.job import Runner
from mapreduce.runners.local import inline
from mapreduce.runners.local import runner as local
from tests.mapreduce.conformance import traces


@pytest.mark.slow
@pytest.mark.parametrize("runner", ["inline", "local"])
def test_each_task_finds_what_the_first_has_found(runner: Runner, tmp_path: Path) -> None:
    (tmp_path / "in").write_bytes(traces.TEXT)
    traces.check(traces.job.run(tmp_path / "in", runner=runner, processes=1))


@pytest.mark.slow
@pytest.mark.parametrize("run", [inline.run, local.run])
def test_so_it_does_in_a_source_file(run: Any, tmp_path: Path) -> None:
    (tmp_path / "in").write_bytes(traces.TEXT)
    spec, code = describe(
        "job", Path(traces.__file__), (str(tmp_path / "in"),), str(tmp_path / "out"),
        output_format="pickle", reducers=None,
    )  # fmt: skip
    traces.check(run(spec, code))


@pytest.mark.slow
def test_after_an_inline_run_program_and_process_are_as_before(tmp_path: Path) -> None:
    def state() -> list[Any]:
        held = (traces.number, traces.table, traces.words, traces.Traces.counts, traces.point)
        own = {name: value for name, value in vars(traces).items() if name != "__builtins__"}
        process = (Path.cwd(), dict(os.environ), sys.path.copy(), sys.stdout, random.getstate())
        return [
            repr(held),
            own,
            dict(vars(traces.Traces)),
            process,
            signal.getsignal(signal.SIGUSR1),
        ]

    before = state()
    (tmp_path / "in").write_bytes(traces.TEXT)
    traces.job.run(tmp_path / "in", runner="inline")
    assert state() == before


class Counted(Mapper):
    counts = Counter[str]()  # noqa: RUF012

    def map(self, key: int, value: str) -> None:
        self.counts[value] += 1
        if value == "bad":
            raise ValueError(value)

    def cleanup(self) -> Any:
        return self.counts.items()


@pytest.mark.slow
def test_tries_that_look_for_a_bad_record_leave_nothing_to_each_other(tmp_path: Path) -> None:
    (tmp_path / "in").write_text("a\nb\na\nbad\na\n")
    job = Job("counted", mapper=Counted, skip_bad_records=1, max_attempts=2)
    result = job.run(tmp_path / "in", processes=1)
    assert list(result) == [("a", 3), ("b", 1)]
    assert result.counters["skipped_records"] == 1


def fetch(value: str) -> int:
    raise NotImplementedError


class Fetched(Mapper):
    def map(self, key: int, value: str) -> Any:
        yield value, fetch(value)


class Refused(Exception):
    pass


def test_a_mock_tells_what_inline_tasks_did_with_it(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "in").write_text("a\nb\n")
    mock = Mock(side_effect=[1, Refused("no")])
    monkeypatch.setattr(sys.modules[__name__], "fetch", mock)
    with pytest.raises(Refused):
        Job("fetched", mapper=Fetched).run(tmp_path / "in", runner="inline")
    assert [call.args for call in mock.call_args_list] == [("a",), ("b",)]
