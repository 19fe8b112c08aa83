import pytest

from tests.dynamo.backup.stores import local


@pytest.fixture
def folder(tmp_path):
    return local(tmp_path / "backups")
