"""Reads the libraries that a job requires, in the format of pip's requirements files.

A job contains the text of its requirements, because workers can't read the user's files.
Local packages, and relative paths after `--find-links` and `-c`, are sent as side files. A
line that names a local file receives a comment with the file's digest, so the text changes
whenever the file does.

    sent line = ["--find-links " | "--constraint "] path comment
              | name [extras] " @ file://" quoted-path [fragment] [marker] [options] comment
"""

import hashlib
import os
import re
import shlex
from collections.abc import Callable, Iterable, Iterator, Sequence
from pathlib import Path
from urllib.parse import quote, unquote

from dynamo.system import lookup
from mapreduce.data.locations import with_home
from mapreduce.engine.plan.specs import Task
from mapreduce.errors import JobError

Declared = str | os.PathLike[str] | Sequence[str]
"""The path of a requirements file, or its lines."""

# The patterns are not precompiled, because every job imports this module but few use it.
_COMMENT = r"(^|\s)#.*"
_INCLUDE = r"(?:-r\s*|--requirement[=\s]\s*)(.+)"
_LOCAL_OPTION = r"(-f|--find-links|-c|--constraint)[=\s]\s*(?!.*\$\{)(\S+)"
_PACKAGE = r"""(?x)
    (?!-) (?: (?P<name>[\w.-]+) \s* (?P<extras>\[[^]]*\])? \s*@\s* )?
    (?P<place>[^;]+? (?:\.whl|\.tar\.gz|\.zip)) (?P<later_extras>\[[^]]*\])? (?P<fragment>\#\S+)?
    \s* (?P<rest>;.*|(?<=\s)--.*)?"""
_FILE_URL = r"file:(?://(?:localhost)?(?=/)|(?!//))(.*)"
_FIND_LINKS = "--find-links "
_CONSTRAINT = "--constraint "
_SENT = (
    rf"(?m)^(?:(?P<option>{_FIND_LINKS}|{_CONSTRAINT}|)(?P<path>/.*)"
    r"|(?P<name>\S+ @ file://)(?P<quoted>[^\s#]+)(?P<rest>.*))(?=  # sent, sha256 )"
)
_PACKAGES = (".whl", ".tar.gz", ".zip")
_PROJECT = r"-e\b.*|--editable\b.*|[./].*"


class InstallTask(Task, frozen=True, kw_only=True):
    """A task that only installs the job's requirements. A worker runs it in a sandbox."""


def read(declared: Declared) -> str:
    """Return the requirements without comments and with `-r` expanded. Raises `JobError`.

    >>> read(["numpy==2.1  # for arrays", "", "tokenizers"])
    'numpy==2.1\\ntokenizers'
    """
    try:
        if isinstance(declared, str | os.PathLike):
            return "\n".join(_of_file(Path(with_home(os.fspath(declared))), ()))
        return "\n".join(_cleaned(declared, Path(), ()))
    except OSError as error:
        raise JobError(
            f"the job's requirements can't be read: {error.filename}: {error.strerror}"
        ) from None


def sent_files(text: str) -> list[str]:
    """Return the local files that must be sent with the requirements that `read` returned."""
    return list(dict.fromkeys(map(_sent_path, re.finditer(_SENT, text))))


def has_local_files(text: str) -> bool:
    return " sha256 " in text


def with_files_at(text: str, path_of: Callable[[str], str | os.PathLike[str]]) -> str:
    """Replace the path of each sent file in the requirements with `path_of(file name)`.

    >>> print(with_files_at("--find-links /here/a.whl  # sent, sha256 1f", "/there/{}".format))
    --find-links /there  # sent, sha256 1f
    """

    def moved(line: re.Match[str]) -> str:
        option = line["option"]
        path = Path(path_of(Path(_sent_path(line)).name))
        if line["name"]:
            return line["name"] + quote(str(path)) + line["rest"]
        if not option:
            return str(path)
        return option + shlex.quote(str(path.parent if option == _FIND_LINKS else path))

    return re.sub(_SENT, moved, text)


def _sent_path(line: re.Match[str]) -> str:
    return line["path"] or unquote(line["quoted"])


def _of_file(path: Path, including: tuple[Path, ...]) -> Iterator[str]:
    if path.resolve() in including:
        raise JobError(f"the requirements file {path} includes itself")
    try:
        text = path.read_text(encoding="utf-8-sig")
    except UnicodeDecodeError:
        raise JobError(f"the requirements file {path} is not text in UTF-8") from None
    lines = text.replace("\\\n", " ").splitlines()
    return _cleaned(lines, path.parent, (*including, path.resolve()))


def _cleaned(lines: Iterable[str], folder: Path, including: tuple[Path, ...]) -> Iterator[str]:
    for line in filter(None, (re.sub(_COMMENT, "", line).strip() for line in lines)):
        if included := re.fullmatch(_INCLUDE, line):
            yield from _of_file(folder / included[1], including)
        elif (option := re.fullmatch(_LOCAL_OPTION, line)) and (name := _path(option[2], folder)):
            yield from _local(_FIND_LINKS if "-f" in option[1] else _CONSTRAINT, folder, name)
        elif (package := re.fullmatch(_PACKAGE, line)) and (
            name := _path(package["place"], folder)
        ):
            yield _sent_package(package, (folder / name).absolute())
        elif re.fullmatch(_PROJECT, line):
            raise JobError(
                f"the requirement {line!r} is a project in a folder, or editable: build a wheel "
                "(pip wheel --no-deps FOLDER) and name that file, or send it with --module"
            )
        else:
            yield line


def _path(place: str, folder: Path) -> str:
    """Return the local path that a requirement's path or URL refers to, or else "".

    A file: URL that does not exist here also gives "", because it may exist on the workers.
    """
    if url := re.fullmatch(_FILE_URL, place):
        return unquote(url[1]) if lookup.exists(folder / unquote(url[1])) else ""
    return "" if "://" in place or "${" in place else place


def _sent_package(line: re.Match[str], path: Path) -> str:
    """Return the normalized requirement line, with digest, for a local wheel or source archive."""
    is_wheel = path.suffix == ".whl"
    if is_wheel and line[0] == line["place"]:
        return _sent("", path)
    in_file_name = path.name.partition("-")[0] if is_wheel else path.name.rpartition("-")[0]
    if not (name := line["name"] or in_file_name):
        raise JobError(f"the requirement {line[0]!r} has no name: write `NAME @ {line['place']}`")
    extras = "".join((line["extras"] or line["later_extras"] or "").split())
    url = f"file://{quote(str(path))}{line['fragment'] or ''}"
    written = f"{name}{extras} @ {url} {line['rest'] or ''}".rstrip()
    return f"{written}  # sent, sha256 {_digest(path)}"


def _local(option: str, folder: Path, name: str) -> list[str]:
    """Return the requirement lines for `--find-links` or `--constraint` with a local path.

    Files at a relative path are sent with the job. An absolute path must exist on the workers.
    """
    path = (folder / name).absolute()
    files = [path]
    if option == _FIND_LINKS:
        files = [file for file in sorted(path.glob("*")) if file.name.endswith(_PACKAGES)]
    if files and not Path(name).is_absolute():
        return [_sent(option, file) for file in files]
    return [f"{option}{shlex.quote(str(path))}  # sha256 {_digest(path)}"]


def _sent(option: str, path: Path) -> str:
    return f"{option}{path}  # sent, sha256 {_digest(path)}"


def _digest(path: Path) -> str:
    """Return the SHA-256 digest of a file, or of the files directly inside a folder."""
    digest = hashlib.sha256()
    for entry in sorted(filter(lookup.is_file, path.iterdir())) if lookup.is_dir(path) else [path]:
        with entry.open("rb") as file:
            digest.update(os.fsencode(entry.name) + hashlib.file_digest(file, "sha256").digest())
    return digest.hexdigest()
