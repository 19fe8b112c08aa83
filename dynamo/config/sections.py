"""Reads the sections of a cluster.ini, and checks their kinds and keys."""

from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from dynamo import inifile
from dynamo.config.keys import KEYS, REQUIRED, name_of
from dynamo.errors import ConfigError
from dynamo.inifile import Setting


@dataclass(eq=False)
class Section:
    """One section, [kind name] or [cluster], with the line numbers of its keys."""

    path: Path
    kind: str
    name: str
    line: int
    _entries: Mapping[str, Setting]

    @property
    def title(self) -> str:
        return f"[{self.kind} {self.name}]" if self.name else f"[{self.kind}]"

    def has(self, key: str) -> bool:
        return key in self._entries

    def get(self, key: str) -> Any:
        """Return the parsed value of `key` or its default; None if `load` computes the default."""
        row = next(row for row in KEYS[self.kind] if row.name == key)
        if key not in self._entries:
            if row.default is REQUIRED:
                raise ConfigError(
                    f"{self.path}:{self.line}: {self.title} lacks the key {key!r}: {row.meaning}"
                )
            return row.read(row.default) if isinstance(row.default, str) else None
        text = self._entries[key].text
        try:
            return row.read(text)
        except ValueError as error:
            hint = "; write it without quotes" if text[:1] in ("'", '"') else ""
            raise self.error(key, f"{error}{hint}") from None

    def error(self, key: str, reason: str) -> ConfigError:
        """Return an error with the line number of `key`, or of the section if `key` is absent."""
        if key not in self._entries:
            return ConfigError(f"{self.path}:{self.line}: {self.title}: {reason}")
        text, line = self._entries[key]
        shown = " ".join(text.split())
        return ConfigError(f"{self.path}:{line}: {key} = {shown} in {self.title}: {reason}")


def read_sections(path: Path) -> dict[str, list[Section]]:
    """Return the file's sections, grouped by kind. Unknown kinds and keys raise `ConfigError`."""
    sections: dict[str, list[Section]] = {kind: [] for kind in KEYS}
    keys = {row.name for rows in KEYS.values() for row in rows}
    for header, line, entries in inifile.read(path, keys):
        section = _section(path, header, line, entries)
        if any(section.name == other.name for other in sections[section.kind]):
            raise ConfigError(f"{path}:{line}: {section.title} appears twice")
        sections[section.kind].append(section)
    return sections


def _section(path: Path, header: str, line: int, entries: Mapping[str, Setting]) -> Section:
    kind, name = [*header.split(maxsplit=1), "", ""][:2]
    name = name.strip()
    if kind not in KEYS or (kind == "cluster") != (name == ""):
        raise ConfigError(
            f"{path}:{line}: unknown section [{header}]; there are [cluster], [node NAME], "
            "[master NAME], [worker NAME], [s3 NAME] and [host NAME]"
        )
    try:
        section = Section(path, kind, name and name_of(name), line, entries)
    except ValueError as error:
        raise ConfigError(f"{path}:{line}: section [{header}]: {error}") from None
    known = [row.name for row in KEYS[kind]]
    for key, (_, key_line) in entries.items():
        if key not in known:
            raise ConfigError(
                f"{path}:{key_line}: unknown key {key!r} in {section.title}; "
                f"it can have {', '.join(known)}"
            )
    return section
