from pathlib import Path

import pytest

from tests.mapreduce.features.reuse.here import LocalPlace
from tests.mapreduce.features.reuse.rows import PIPELINE, Project, Rows

pytestmark = pytest.mark.slow


class TestInline(Rows):
    @pytest.fixture
    def place(self) -> LocalPlace:
        return LocalPlace("--runner", "inline")


@pytest.mark.long
class TestInProcesses(Rows):
    @pytest.fixture
    def place(self) -> LocalPlace:
        return LocalPlace("--processes", "1")

    @pytest.fixture
    def project(self, tmp_path: Path, place: LocalPlace) -> Project:  # type: ignore[override]
        return Project(tmp_path, place, PIPELINE)
