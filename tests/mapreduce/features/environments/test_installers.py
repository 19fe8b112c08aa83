"""Choosing between pip and uv, and reading pip's settings."""

import subprocess
import sys

import pytest

from mapreduce.errors import JobError
from mapreduce.features.environments import installers
from tests.mapreduce.wheels import hide_installer_settings


@pytest.fixture(autouse=True)
def machine(monkeypatch, tmp_path):
    hide_installer_settings(monkeypatch)
    for name in "HOME", "XDG_CONFIG_HOME", "XDG_CONFIG_DIRS":
        monkeypatch.setenv(name, str(tmp_path / name))


@pytest.mark.parametrize(
    ("variables", "name"),
    [
        ({}, "uv"),
        ({"PIP_TIMEOUT": "5", "PIP_NO_INDEX": "false"}, "uv"),
        ({"PIP_INDEX_URL": "file:///private"}, "pip"),
        ({"PIP_NO_INDEX": "1"}, "pip"),
        ({"PIP_FIND_LINKS": "/a", "UV_DEFAULT_INDEX": "file:///private"}, "uv"),
    ],
)
def test_installer_configured_for_the_private_index_is_chosen(variables, name, monkeypatch):
    for variable, value in variables.items():
        monkeypatch.setenv(variable, value)
    assert installers.for_machine("greet").name == name


def test_uv_uses_pips_index_unless_the_requirements_name_an_index(monkeypatch):
    monkeypatch.setattr(installers, "_pip", lambda: None)
    monkeypatch.setenv("PIP_INDEX_URL", "file:///private")
    assert installers.for_machine("greet").variables == {"UV_INDEX_URL": "file:///private"}
    assert installers.for_machine("-i file:///other\ngreet").variables == {}


@pytest.mark.max_cases(slow=1)
@pytest.mark.slow
@pytest.mark.parametrize("folder", ["HOME/.pip", "XDG_CONFIG_HOME/pip", "XDG_CONFIG_DIRS/pip"])
def test_settings_come_from_the_same_config_files_that_pip_reads(folder, tmp_path, monkeypatch):
    monkeypatch.delenv("PIP_CONFIG_FILE")
    (tmp_path / folder).mkdir(parents=True)
    (tmp_path / folder / "pip.conf").write_text("[install]\nindex_url = file:///private")
    listed = subprocess.check_output([sys.executable, "-m", "pip", "config", "list"], text=True)
    assert "install.index-url='file:///private'" in listed
    assert installers.pip_settings()["index-url"] == "file:///private"


def test_malformed_pip_config_is_an_error(tmp_path, monkeypatch):
    (tmp_path / "pip.conf").write_text("index-url = file:///private")
    monkeypatch.setenv("PIP_CONFIG_FILE", str(tmp_path / "pip.conf"))
    with pytest.raises(JobError, match=r"(?s)settings of pip.*pip\.conf"):
        installers.for_machine("greet")
