import pytest

from tests.mapreduce.reuse.here import Here
from tests.mapreduce.reuse.rows import Rows


class TestInline(Rows):
    @pytest.fixture
    def place(self) -> Here:
        return Here("--runner", "inline")


@pytest.mark.slow
class TestInProcesses(Rows):
    @pytest.fixture
    def place(self) -> Here:
        return Here("--processes", "1")
