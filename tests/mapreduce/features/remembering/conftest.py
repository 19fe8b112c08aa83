import pytest

from mapreduce.features.remembering import decorator


@pytest.fixture(autouse=True)
def in_own_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(decorator, "SAVE_DELAYS_S", (0, 0))
