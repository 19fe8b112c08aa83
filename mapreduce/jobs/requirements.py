"""Reads the libraries that a job requires, in the format of pip's requirements files.

A job has the text, not the path, as workers have other files than the user.
"""

import os
import re
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path

from mapreduce.errors import JobError

Declared = str | os.PathLike[str] | Sequence[str]
"""The path of a requirements file, or its lines."""

_COMMENT = re.compile(r"(^|\s)#.*")
_INCLUDE = re.compile(r"(?:-r\s*|--requirement[=\s]\s*)(\S+)")


def read(declared: Declared) -> str:
    """The requirements without comments, and with the files that `-r` includes. Raises `JobError`.

    >>> read(["numpy==2.1  # for arrays", "", "tokenizers"])
    'numpy==2.1\\ntokenizers'
    """
    if isinstance(declared, str | os.PathLike):
        return "\n".join(_of_file(Path(declared), ()))
    return "\n".join(_cleaned(declared, Path(), ()))


def _of_file(path: Path, including: tuple[Path, ...]) -> Iterator[str]:
    if path.resolve() in including:
        raise JobError(f"the requirements file {path} includes itself")
    try:
        text = path.read_text(encoding="utf-8-sig")
    except (OSError, UnicodeDecodeError) as error:
        reason = getattr(error, "strerror", "it is not text in UTF-8")
        raise JobError(f"the requirements file {path} can't be read: {reason}") from None
    lines = text.replace("\\\n", " ").splitlines()
    return _cleaned(lines, path.parent, (*including, path.resolve()))


def _cleaned(lines: Iterable[str], folder: Path, including: tuple[Path, ...]) -> Iterator[str]:
    for line in filter(None, (_COMMENT.sub("", line).strip() for line in lines)):
        if included := _INCLUDE.fullmatch(line):
            yield from _of_file(folder / included[1], including)
        else:
            yield line
