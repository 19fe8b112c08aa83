"""Chooses the program that installs requirements.

uv is faster than pip, but reads none of pip's settings. On a machine whose private index is named
there, it would ask the public one for a private name, and install whatever has that name. So pip
is used where only pip is configured. Where uv has to be used, it is given pip's settings.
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
    # The settings of pip for where packages come from, and the variable that tells uv the same.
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
    """It lacks the target and the requirements."""
    variables: dict[str, str]
    """Defaults for its environment."""


def for_machine(required: str) -> Installer:
    """The installer for the requirements `required`. Raises `JobError` if there is none."""
    settings = pip_settings()
    if settings and not _uv_has_sources() and (pip := _pip()):
        return pip
    if _NAMES_INDEX.search(required):  # for pip that overrides its settings
        settings.pop("index-url", None)
    return _uv(settings) or _pip() or _fail()


def offline() -> Installer:
    """An installer that uses no index and no cache. Raises `JobError` if there is none."""
    installer = _uv({}) or _pip() or _fail()
    options = ["--offline", "--no-cache"] if installer.name == "uv" else ["--no-cache-dir"]
    return installer._replace(command=[*installer.command, "--no-index", *options])


def pip_settings() -> dict[str, str]:
    """What pip's files and variables say about where packages come from."""
    files = configparser.RawConfigParser(strict=False)
    try:
        files.read(_pip_files())
    except (configparser.Error, UnicodeDecodeError) as error:
        raise JobError(f"the settings of pip on this machine can't be read: {error}") from None
    given = [item for name in ("global", "install") if name in files for item in files.items(name)]
    given += [(name[4:], value) for name, value in os.environ.items() if name.startswith("PIP_")]
    found = {name.lower().replace("_", "-").lstrip("-"): value for name, value in given if value}
    if found.get(_NO_INDEX, "").lower() in ("0", "n", "no", "f", "false", "off"):
        del found[_NO_INDEX]
    return {name: value for name, value in found.items() if name in (*_IN_UV, _NO_INDEX)}


def _pip_files() -> list[Path]:
    """In pip's order: later ones override earlier ones."""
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
    """Those of the system and that of the user, as XDG specifies."""
    system = (os.environ.get("XDG_CONFIG_DIRS") or "/etc/xdg").split(os.pathsep)
    user = os.environ.get("XDG_CONFIG_HOME") or os.path.expanduser("~/.config")  # noqa: PTH111
    return list(map(Path, system)), Path(user)


def _uv(settings: dict[str, str]) -> Installer | None:
    """uv with these settings of pip."""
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
