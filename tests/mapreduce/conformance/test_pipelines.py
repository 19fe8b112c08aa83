"""Pipelines on the inline and local runners give the results that plain Python computes.

The cluster and Spark tests run the same pipelines.
"""

from pathlib import Path

import pytest

from tests.mapreduce.conformance import pipelines
from tests.mapreduce.conformance.pipelines import PIPELINES, Pipeline

pytestmark = pytest.mark.parametrize(
    "runner", ["inline", pytest.param("local", marks=pytest.mark.slow)]
)


@pytest.mark.parametrize("pipeline", PIPELINES, ids=lambda pipeline: pipeline.name)
def test_pipeline_output_matches_plain_python(
    pipeline: Pipeline, runner: str, tmp_path: Path
) -> None:
    (tmp_path / "given").write_bytes(pipelines.TEXT)
    pipelines.check(pipeline, f"{tmp_path}/given", f"{tmp_path}/out", runner=runner, processes=2)


@pytest.mark.slow
def test_take_sample_and_shuffle_give_reproducible_results(runner: str, tmp_path: Path) -> None:
    (tmp_path / "given").write_bytes(pipelines.TEXT)
    pipelines.check_actions(f"{tmp_path}/given", runner=runner, processes=2)


@pytest.mark.slow
def test_cleaning_pipeline_writes_kept_rows_and_rejects(runner: str, tmp_path: Path) -> None:
    (tmp_path / "given").write_bytes(pipelines.TEXT)
    pipelines.check_cleaning(f"{tmp_path}/given", f"{tmp_path}/out", runner=runner, processes=2)
