"""Chooses the program that installs requirements.

uv is faster than pip, but reads none of pip's settings. If those settings name a private
index, uv would look up a private package on the public index, and install whatever has that
name. So pip is preferred where only pip is configured. Otherwise pip's settings are passed on
to uv.
"""

import configparser
import importlib.util
import os
import re
import shutil
import sys
from pathlib import Path
from typing import NamedTuple, NoReturn

from mapreduce.errors import JobError

_IN_UV = {
    # pip's settings for package sources, and the equivalent environment variables for uv.
    "index-url": "UV_INDEX_URL",
    "extra-index-url": "UV_EXTRA_INDEX_URL",
    "find-links": "UV_FIND_LINKS",
    "constraint": "UV_CONSTRAINT",
    "trusted-host": "UV_INSECURE_HOST",
    "cert": "SSL_CERT_FILE",
    "client-cert": "SSL_CLIENT_CERT",
    "proxy": "ALL_PROXY",
}
_NO_INDEX = "no-index"
_UV_SOURCES = (
    *("UV_INDEX", "UV_DEFAULT_INDEX", "UV_INDEX_URL", "UV_EXTRA_INDEX_URL"),
    *("UV_FIND_LINKS", "UV_CONFIG_FILE"),
)
_NAMES_INDEX = re.compile(r"^(-i|--index-url)\b", re.MULTILINE)


class Installer(NamedTuple):
    name: str
    command: list[str]
    """The install command, without the target folder and the requirements."""
    variables: dict[str, str]
    """Default environment variables for the command."""


def for_machine(required: str) -> Installer:
    """Choose uv or pip for the requirements text `required`.

    Raises:
        JobError: Neither uv nor pip is installed, or pip's settings can't be read.
    """
    settings = pip_settings()
    if settings and not _uv_has_sources() and (pip := _pip()):
        return pip
    if _NAMES_INDEX.search(required):  # as in pip, an index in the requirements takes precedence
        settings.pop("index-url", None)
    return _uv(settings) or _pip() or _fail()


def offline() -> Installer:
    """Return an installer that uses no index and no cache. Raises `JobError` if there is none."""
    installer = _uv({}) or _pip() or _fail()
    options = ["--offline", "--no-cache"] if installer.name == "uv" else ["--no-cache-dir"]
    return installer._replace(command=[*installer.command, "--no-index", *options])


def pip_settings() -> dict[str, str]:
    """Read pip's settings for package sources from its config files and the environment."""
    files = configparser.RawConfigParser(strict=False)
    try:
        files.read(_pip_files())
    except (configparser.Error, UnicodeDecodeError) as error:
        raise JobError(f"the settings of pip on this machine can't be read: {error}") from None
    items = [item for name in ("global", "install") if name in files for item in files.items(name)]
    items += [(name[4:], value) for name, value in os.environ.items() if name.startswith("PIP_")]
    config = {name.lower().replace("_", "-").lstrip("-"): value for name, value in items if value}
    if config.get(_NO_INDEX, "").lower() in ("0", "n", "no", "f", "false", "off"):
        del config[_NO_INDEX]
    return {name: value for name, value in config.items() if name in (*_IN_UV, _NO_INDEX)}


def _pip_files() -> list[Path]:
    """Return the paths of pip's config files. Later files override earlier ones."""
    named = os.environ.get("PIP_CONFIG_FILE", "")
    if named == os.devnull:
        return []
    system, user = _config_folders()
    home = Path(os.path.expanduser("~"))  # noqa: PTH111 - it never raises
    on_macos = Path("Library/Application Support/pip")
    folders = [*(folder / "pip" for folder in system), Path("/etc"), "/" / on_macos]
    if not os.path.exists(named):  # noqa: PTH110 - Path("") exists
        folders += [home / ".pip", user / "pip", home / on_macos]
    files = [folder / "pip.conf" for folder in (*folders, Path(sys.prefix))]
    return [*files, Path(named)] if named else files


def _uv_has_sources() -> bool:
    system, user = _config_folders()
    files = (folder / "uv/uv.toml" for folder in (*system, Path("/etc"), user))
    return any(map(os.environ.get, _UV_SOURCES)) or any(map(os.path.exists, files))


def _config_folders() -> tuple[list[Path], Path]:
    """Return the system's XDG config folders and the user's XDG config folder."""
    system = (os.environ.get("XDG_CONFIG_DIRS") or "/etc/xdg").split(os.pathsep)
    user = os.environ.get("XDG_CONFIG_HOME") or os.path.expanduser("~/.config")  # noqa: PTH111
    return list(map(Path, system)), Path(user)


def _uv(settings: dict[str, str]) -> Installer | None:
    """Return a uv installer that applies these pip settings, or None if uv is not found."""
    folders = os.pathsep.join([str(Path(sys.executable).parent), *os.get_exec_path()])
    if not (program := shutil.which("uv", path=folders)):
        return None
    command = [program, "pip", "install", "--no-progress", "--python", sys.executable]
    variables = {
        variable: ("," if name == "find-links" else " ").join(settings[name].split())
        for name, variable in _IN_UV.items()
        if name in settings
    }
    if _NO_INDEX in settings:
        command.append("--no-index")
    return Installer("uv", command, variables)


def _pip() -> Installer | None:
    if not importlib.util.find_spec("pip"):
        return None
    quiet = "--disable-pip-version-check", "--no-input", "--progress-bar=off"
    return Installer("pip", [sys.executable, "-P", "-u", "-m", "pip", "install", *quiet], {})


def _fail() -> NoReturn:
    raise JobError(
        f"the job has requirements, but {sys.executable} has no pip, and uv is not in the PATH: "
        "install one of them there"
    )
