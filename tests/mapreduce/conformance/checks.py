"""Compare the output of a runner with that of the sequential evaluation."""

import gzip
from collections.abc import Mapping, Sequence
from functools import cache
from pathlib import Path
from typing import Any

from mapreduce import Input, Job
from mapreduce.api import Pair
from mapreduce.data import formats
from mapreduce.job import Runner
from mapreduce.runners.result import RunResult
from tests.mapreduce.conformance import sequential
from tests.mapreduce.conformance.jobs import BATTERY
from tests.mapreduce.conformance.jobs.common import SPILLING, Case
from tests.mapreduce.conformance.sequential import Expected


@cache
def expected_of(name: str) -> Expected:
    case = next(case for case in BATTERY if case.name == name)
    return sequential.evaluate(case.job, sequential.read(case.job, case.inputs, case.files))


def content(case: Case, path: str) -> bytes:
    """Return the bytes of one of the case's input files."""
    given = case.files[path]
    if isinstance(given, bytes):
        return given
    return b"".join(block for block, _ in formats.encode("pickle", given))


def inputs_under(folder: str, case: Case) -> list[Input]:
    """Return the case's inputs with their paths placed under `folder`."""
    return [Input(f"{folder}/{g.path}", g.format, g.mapper) for g in case.inputs]


def check(case: Case, result: RunResult, written: Mapping[str, bytes]) -> None:
    """Compare a run's file names, file contents and counters with the sequential evaluation.

    `written` contains the files of the output folder, except `_SUCCESS`.
    """
    expected, job = expected_of(case.name), case.job
    left = dict(written)
    for (name, kind), by_task in expected.named.items():
        written_format = formats.writing(job.outputs[name.partition("-")[0]])
        names = [found for found in sorted(left) if found.startswith(f"{name}-{kind}-")]
        parts = [left.pop(found) for found in names]
        if kind == "r":
            assert names == [
                f"{name}-r-{task:05d}{written_format.extension}" for task in sorted(by_task)
            ]
            whole = [by_task[task] for task in sorted(by_task)]
        else:
            # The number of map tasks depends on the runner, so compare the concatenated files.
            parts, whole = [b"".join(parts)], [by_task[0]]
        for part, pairs in zip(parts, whole, strict=True):
            assert_file_contains(job.outputs[name.partition("-")[0]], part, pairs)
    check_main(job, expected, left)
    assert result.summary["state"] == "succeeded"
    assert {name: result.counters.get(name) for name in expected.counters} == expected.counters
    assert job.memory_bytes > SPILLING or result.counters["spills"] > 1


def check_main(job: Job, expected: Expected, written: Mapping[str, bytes]) -> None:
    names = sorted(written)
    extension = formats.writing(job.output_format).extension
    if job.merged:
        assert names == [f"merged{extension}"]
    else:
        assert names == [f"part-{task:05d}{extension}" for task in range(len(names))]
    if expected.parts_are_known and not job.merged:
        assert len(names) == len(expected.main)
        for name, pairs in zip(names, expected.main):
            assert_file_contains(job.output_format, written[name], pairs)
    else:
        pairs = [pair for part in expected.main for pair in part]
        assert_file_contains(job.output_format, b"".join(written[name] for name in names), pairs)
        if job.steps[-1].reducer is not None and not job.merged:
            assert len(names) == job.steps[-1].reducers


def assert_file_contains(output_format: str, data: bytes, pairs: Sequence[Pair]) -> None:
    """Assert that an output file contains exactly `pairs`.

    Pickle and Parquet files are decoded first, because equal content can have different bytes.
    """
    if output_format in ("pickle", "parquet"):
        found = list(formats.decode_output(output_format, [data], "part"))
        assert found == list(pairs)
        assert list(map(typed_repr, found)) == list(map(typed_repr, pairs))
    else:
        unpacked = gzip.decompress(data) if "compress=gzip" in output_format else data
        assert unpacked == sequential.written_file(output_format, pairs)


def typed_repr(value: Any) -> str:
    """Return a representation of a value that distinguishes 1, 1.0 and True.

    Set members are sorted, because a copy of a set may iterate in a different order.
    """
    kind = type(value).__name__
    if isinstance(value, frozenset):
        return f"{kind}{sorted(map(typed_repr, value))}"
    if isinstance(value, tuple | list):
        return f"{kind}{list(map(typed_repr, value))}"
    return repr(value)


def check_here(case: Case, folder: Path, runner: Runner) -> None:
    for path in case.files:
        (folder / "given" / path).parent.mkdir(parents=True, exist_ok=True)
        (folder / "given" / path).write_bytes(content(case, path))
    out = folder / "out"
    result = case.job.run(
        *inputs_under(f"{folder}/given", case), output=out, runner=runner, processes=2
    )
    written = {path.name: path.read_bytes() for path in out.iterdir()}
    assert written.pop("_SUCCESS")
    check(case, result, written)
    assert sorted(path.name for path in folder.iterdir()) == ["given", "out"]
