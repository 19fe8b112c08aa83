"""How the commands present real runs of jobs with several steps."""

import operator
import re
from pathlib import Path
from typing import Any

import pytest

from dynamo.cli.views import job_view
from mapreduce import Dataset
from mapreduce.errors import JobFailed
from mapreduce.features.report.record import JobRecord, of_summary


def three_steps(folder: Path) -> Dataset[Any]:
    (folder / "in").write_text("to\nbe\n")
    pairs: Dataset[Any] = Dataset.read(folder / "in").map(lambda word: (word, 1))
    for _ in range(3):
        pairs = pairs.reduce_by_key(operator.add).map(lambda pair: (pair[0] + "s", pair[1]))
    return pairs


@pytest.mark.slow
def test_an_error_names_its_step(tmp_path: Path) -> None:
    failing = three_steps(tmp_path).map(lambda pair: 1 / 0)
    with pytest.raises(JobFailed, match="step 3: reduce-00000 failed in its only attempt"):
        failing.collect(processes=1, max_attempts=1)


@pytest.mark.slow
def test_final_summary_merges_the_reuse_notes_of_all_steps(tmp_path: Path) -> None:
    def run(output: str) -> JobRecord:
        result = pairs.write(tmp_path / output, name="steps", reuse=True, processes=1)
        return of_summary(result.summary, output)

    def of_reuse(lines: list[str]) -> list[str]:
        return [line.removeprefix("  reuse    ") for line in lines if line.startswith("  reuse")]

    pairs = three_steps(tmp_path)
    first, second = run("first"), run("second")
    [line] = of_reuse(job_view.at_the_end(first))
    assert line.startswith("each of steps 1-3: 2 tasks had to run: ")
    [line] = of_reuse(job_view.at_the_end(second))
    assert line.startswith("steps 1-3: all 6 tasks reused, which saved ")
    details = job_view.details(second)
    assert len(of_reuse(details)) == 3
    stages = [line for line in details if re.match(r"  \d/3 ", line)]
    assert [line.index("1 of 1") for line in stages] == [len("  1/3 reduce ")] * 6
