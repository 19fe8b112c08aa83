import contextlib
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.mapreduce.executor.warm.notebook import Notebook


@pytest.fixture
def notebook(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Notebook]:
    with contextlib.closing(Notebook(tmp_path, monkeypatch)) as opened:
        yield opened
