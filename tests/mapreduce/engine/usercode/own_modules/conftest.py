import contextlib

import pytest

from tests.mapreduce.executor.warm.notebook import Notebook


@pytest.fixture
def notebook(tmp_path, monkeypatch):
    with contextlib.closing(Notebook(tmp_path, monkeypatch)) as opened:
        yield opened
