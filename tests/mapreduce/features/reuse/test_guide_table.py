from pathlib import Path

import pytest

from tests.mapreduce.features.reuse.here import Here
from tests.mapreduce.features.reuse.rows import PIPELINE, Project, Rows

pytestmark = pytest.mark.slow


class TestInline(Rows):
    @pytest.fixture
    def place(self) -> Here:
        return Here("--runner", "inline")


class TestInProcesses(Rows):
    @pytest.fixture
    def place(self) -> Here:
        return Here("--processes", "1")

    @pytest.fixture
    def project(self, tmp_path: Path, place: Here) -> Project:  # type: ignore[override]
        return Project(tmp_path, place, PIPELINE)
