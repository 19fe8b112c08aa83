"""Pipelines give what plain Python computes. The tests of clusters and Spark run them too."""

from pathlib import Path

import pytest

from tests.mapreduce.conformance import pipelines
from tests.mapreduce.conformance.pipelines import PIPELINES, Pipeline

pytestmark = pytest.mark.parametrize(
    "runner", ["inline", pytest.param("local", marks=pytest.mark.slow)]
)


@pytest.mark.parametrize("pipeline", PIPELINES, ids=lambda pipeline: pipeline.name)
def test_a_pipeline_writes_the_lines(pipeline: Pipeline, runner: str, tmp_path: Path) -> None:
    (tmp_path / "given").write_bytes(pipelines.TEXT)
    pipelines.check(pipeline, f"{tmp_path}/given", f"{tmp_path}/out", runner=runner, processes=2)


@pytest.mark.slow
def test_take_and_sample(runner: str, tmp_path: Path) -> None:
    (tmp_path / "given").write_bytes(pipelines.TEXT)
    pipelines.check_actions(f"{tmp_path}/given", runner=runner, processes=2)


@pytest.mark.slow
def test_cleaning(runner: str, tmp_path: Path) -> None:
    (tmp_path / "given").write_bytes(pipelines.TEXT)
    pipelines.check_cleaning(f"{tmp_path}/given", f"{tmp_path}/out", runner=runner, processes=2)
