import contextlib

import pandas  # noqa: F401 - `restored` must find its options
import pytest

from tests.mapreduce.engine.usercode.settings.changed import restored
from tests.mapreduce.executor.warm.notebook import Notebook


@pytest.fixture
def notebook(tmp_path, monkeypatch):
    with contextlib.closing(Notebook(tmp_path, monkeypatch)) as opened, restored():
        yield opened
