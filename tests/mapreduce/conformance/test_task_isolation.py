"""Changes that a task makes to its code's state or its process are invisible to later tasks."""

import itertools
import os
import random
import signal
import sys
from collections import Counter
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest
from msgspec.structs import replace

from dynamo.cli.jobs.job_description import describe
from mapreduce import Dataset, Job, Mapper
from mapreduce.engine.plan import plan_version
from mapreduce.job import Runner
from mapreduce.runners.local import inline
from mapreduce.runners.local import runner as local
from tests.mapreduce.conformance import traces


@pytest.mark.slow
@pytest.mark.parametrize("runner", ["inline", "local"])
def test_tasks_do_not_see_state_changed_by_earlier_tasks(runner: Runner, tmp_path: Path) -> None:
    (tmp_path / "in").write_bytes(traces.TEXT)
    traces.check_job(tmp_path / "in", runner=runner, processes=1)


@pytest.mark.slow
@pytest.mark.parametrize("run", [inline.run, local.run])
def test_job_file_tasks_do_not_see_state_changed_by_earlier_tasks(run: Any, tmp_path: Path) -> None:
    (tmp_path / "in").write_bytes(traces.TEXT)
    spec, code = describe(
        "job", Path(traces.__file__), (str(tmp_path / "in"),), str(tmp_path / "out"),
        output_format="pickle", reducers=None,
    )  # fmt: skip
    traces.check(run(spec, code))


def test_job_file_of_plan_version_4_draws_the_numbers_of_its_release(tmp_path: Path) -> None:
    (tmp_path / "in").write_bytes(traces.TEXT)
    spec, code = describe(
        "job", Path(traces.__file__), (str(tmp_path / "in"),), str(tmp_path / "out"),
        output_format="pickle", reducers=None,
    )  # fmt: skip
    stored = replace(spec, code=replace(spec.code, pipeline={plan_version.KEY: "4"}))
    _, numbers = dict(inline.run(stored, code))["random_number"]
    assert numbers[:2] == ["0.14967632628429106", "0.37640101414611826"]


@pytest.mark.slow
def test_inline_run_leaves_program_and_process_state_unchanged(tmp_path: Path) -> None:
    def state() -> list[Any]:
        held = (traces.number, traces.table, traces.words, traces.Traces.counts, traces.point)
        own = {name: value for name, value in vars(traces).items() if name != "__builtins__"}
        process = (Path.cwd(), dict(os.environ), sys.path.copy(), sys.stdout)
        return [
            repr(held),
            own,
            dict(vars(traces.Traces)),
            process,
            signal.getsignal(signal.SIGUSR1),
        ]

    before = state()
    random.seed(0)
    (tmp_path / "in").write_bytes(traces.TEXT)
    traces.job.run(tmp_path / "in", runner="inline")
    assert state() == before
    advanced = random.Random(0)
    advanced.getrandbits(64)  # Tasks have drawn, so the program's generator advances once.
    assert random.getstate() == advanced.getstate()


COUNTERS = [itertools.count(), itertools.count(-5, 2), itertools.count(0.1, 0.5)]


def next_numbers(_: int) -> list[float]:
    return [next(counter) for counter in COUNTERS for _ in range(2)]


def test_inline_tasks_receive_copies_of_itertools_counters() -> None:
    two_tasks = Dataset.range(1).union(Dataset.range(1))
    assert two_tasks.map(next_numbers).collect(runner="inline") == [[0, 1, -5, -3, 0.1, 0.6]] * 2
    assert repr(COUNTERS) == "[count(0), count(-5, 2), count(0.1, 0.5)]"


class Counted(Mapper):
    counts = Counter[str]()  # noqa: RUF012

    def map(self, key: int, value: str) -> None:
        self.counts[value] += 1
        if value == "bad":
            raise ValueError(value)

    def cleanup(self) -> Any:
        return self.counts.items()


@pytest.mark.slow
def test_attempts_that_search_for_a_bad_record_share_no_state(tmp_path: Path) -> None:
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


def test_mock_records_calls_made_by_inline_tasks(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "in").write_text("a\nb\n")
    mock = Mock(side_effect=[1, Refused("no")])
    monkeypatch.setattr(sys.modules[__name__], "fetch", mock)
    with pytest.raises(Refused):
        Job("fetched", mapper=Fetched).run(tmp_path / "in", runner="inline")
    assert [call.args for call in mock.call_args_list] == [("a",), ("b",)]
