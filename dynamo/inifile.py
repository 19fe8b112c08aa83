"""Reads an INI file: its sections and keys, with their line numbers.

configparser keeps no line numbers, so this module finds them with configparser's own expressions.
It accepts what editors write: byte-order marks, any line endings, indented keys. It raises
`ConfigError` with the file and the line of a mistake.
"""

import configparser
import re
from collections.abc import Collection, Mapping
from pathlib import Path
from typing import NamedTuple

from dynamo.errors import ConfigError

_COMMENT = re.compile(r"(^|\s)[#;].*")


class Setting(NamedTuple):
    """A key's unparsed value and its line number."""

    text: str
    line: int


class Section(NamedTuple):
    """An INI section: its name, its header's line number, and its settings by lower-case key."""

    header: str
    line: int
    entries: Mapping[str, Setting]


def read(path: Path, keys: Collection[str] = ()) -> list[Section]:
    """Return the sections of an INI file in order, or raise `ConfigError`.

    An indented line continues the value of the key above it, unless it begins with one of `keys` or
    with a section.
    """
    names = "|".join(map(re.escape, keys)) or "(?!)"
    begins = re.compile(rf"^[^\S\n]+(?=\[.+\]|(?:{names})\s*[=:])", re.MULTILINE | re.IGNORECASE)
    text = begins.sub("", _text(path))
    parser = _parse(path, text)
    lines = _line_numbers(text)
    return [
        Section(
            header,
            lines[header, None],
            {key: Setting(value, lines[header, key]) for key, value in parser.items(header)},
        )
        for header in parser.sections()
    ]


def _parse(path: Path, text: str) -> configparser.RawConfigParser:
    # Disable the default section: it would add its keys to all other sections.
    parser = configparser.RawConfigParser(default_section="\n", inline_comment_prefixes=("#", ";"))
    try:
        parser.read_string(text)
    except configparser.DuplicateSectionError as error:
        raise ConfigError(f"{path}:{error.lineno}: [{error.section}] appears twice") from None
    except configparser.DuplicateOptionError as error:
        raise ConfigError(
            f"{path}:{error.lineno}: key {error.option!r} appears twice in [{error.section}]"
        ) from None
    except configparser.MissingSectionHeaderError as error:
        raise ConfigError(
            f"{path}:{error.lineno}: {error.line.strip()!r} is before the first section; "
            "begin with [cluster]"
        ) from None
    except configparser.ParsingError as error:
        line = error.errors[0][0]
        raise ConfigError(
            f"{path}:{line}: {text.splitlines()[line - 1].strip()!r} is neither [SECTION] "
            "nor KEY = VALUE"
        ) from None
    return parser


def _line_numbers(text: str) -> dict[tuple[str, str | None], int]:
    """Return the line number of each (header, key). The key None stands for the header itself."""
    numbers: dict[tuple[str, str | None], int] = {}
    header = ""
    for number, line in enumerate(text.split("\n"), start=1):
        content = _COMMENT.sub("", line).strip()
        if match := configparser.RawConfigParser.SECTCRE.match(content):
            header = match["header"]
            numbers.setdefault((header, None), number)
        elif match := configparser.RawConfigParser.OPTCRE.match(content):
            numbers.setdefault((header, match["option"].strip().lower()), number)
    return numbers


def _text(path: Path) -> str:
    """Read and decode a file, removing byte-order marks and normalizing line endings."""
    try:
        data = path.read_bytes()
    except FileNotFoundError:
        raise ConfigError(
            f"{path}: no such file; name a cluster.ini with --config, or write one with "
            "`mapreduce init`"
        ) from None
    except OSError as error:
        raise ConfigError(f"{path}: can't be read: {error.strerror}") from None
    try:
        text = data.decode()
    except UnicodeDecodeError as error:
        line = len(re.findall(rb"\r\n?|\n", data[: error.start])) + 1
        raise ConfigError(
            f"{path}:{line}: not valid UTF-8 (byte {error.start:,}); save it as UTF-8"
        ) from None
    if "\0" in text:
        raise ConfigError(f"{path}: not valid UTF-8, it has zero bytes; save it as UTF-8")
    return re.sub(r"\r\n?", "\n", text.replace("\ufeff", ""))
