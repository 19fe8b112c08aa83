"""Paths of the fields in an expression: `Items[1].sku` is `("items", ITEM, "sku")`."""

import difflib
import functools
import string
from collections.abc import Iterable, Mapping
from typing import Any

from mapreduce.data.formats import tabular

Path = tuple[str, ...]
"""The lower-case names that lead to a nested field. The empty path is the whole value."""
Paths = tuple[Path, ...]

ITEM = "ITEM"
"""The path step into a list's items. It can't clash with names, which are in lower case."""
MAX_NAMES = 1000
"""The number of field names after which no more are collected for spelling suggestions."""
_LOWER = str.maketrans(string.ascii_uppercase, string.ascii_lowercase)


@functools.lru_cache(maxsize=4096)
def lower(name: object) -> str:
    """Lower-case only the ASCII letters of a name, as DuckDB does when it compares names."""
    return str(name).translate(_LOWER)


@functools.lru_cache(maxsize=1024)
def branches(paths: Paths) -> Mapping[str, Paths]:
    """Group paths by their first step, and remove that step from each.

    >>> branches((("id",), ("who", "age"), ("who", "name")))
    {'id': ((),), 'who': (('age',), ('name',))}
    """
    rests: dict[str, list[Path]] = {}
    for path in filter(None, paths):
        rests.setdefault(path[0], []).append(path[1:])
    return {first: tuple(tails) for first, tails in rests.items()}


class NameIndex:
    """Field names, indexed by their lower-case form so that a wide row is not searched."""

    def __init__(self, names: Iterable[str]) -> None:
        self._by_lower: dict[str, list[str]] = {}
        for name in names:
            self._by_lower.setdefault(lower(name), []).append(name)

    def of(self, lower_names: Iterable[str]) -> list[str]:
        """Return the field names that these lower-case names of an expression refer to."""
        return [name for sought in lower_names for name in self._by_lower.get(sought, ())]


def spelling(name: str, names: Iterable[str]) -> str | None:
    """Return the entry of `names` that matches the lower-case `name`, or None.

    Raises ValueError if several match, because DuckDB would silently use the first.
    """
    matches = [candidate for candidate in names if lower(candidate) == name]
    if len(matches) > 1:
        raise ValueError(
            f"the fields {matches[0]!r} and {matches[1]!r} differ only in case: rename one"
        )
    return matches[0] if matches else None


def dotted(path: Path) -> str:
    return ".".join(step for step in path if step != ITEM)


def _quoted(name: str) -> str:
    return name if name.isidentifier() else '"' + name.replace('"', '""') + '"'


class Search:
    """Looks for paths in rows, to tell a misspelt name from a field that only some rows have.

    >>> search = Search([("id",), ("who", "nmae")])
    >>> search.look_at([{"ID": None}, {"who": {"name": "Ann"}}])
    >>> [search.nearest(path) for path in search.missing]
    ['who.name']
    """

    def __init__(self, paths: Iterable[Path]) -> None:
        self.missing: dict[Path, set[Path]] = {path: set() for path in paths}
        """Maps each path not yet seen in any row to the paths seen instead, for suggestions."""

    def look_at(self, rows: Iterable[tabular.Row]) -> None:
        for row in rows:
            if not self.missing:
                return
            index = NameIndex(row)
            for path in list(self.missing):
                matching = {name: row[name] for name in index.of(path[:1])}
                if self._has(matching or row, path, 0):
                    del self.missing[path]

    def nearest(self, path: Path) -> str | None:
        """Return the existing field most similar to a missing `path`, in SQL syntax, if any."""
        names = {
            lower(dotted(seen)): dotted(tuple(map(_quoted, seen)))
            for seen in sorted(self.missing[path])
        }
        return next(map(names.get, difflib.get_close_matches(dotted(path), names)), None)

    def _has(self, value: Any, path: Path, depth: int) -> bool:
        if set(path[depth:]) <= {ITEM}:
            return True
        if path[depth] == ITEM and isinstance(value, list | tuple):
            return any(self._has(item, path, depth + 1) for item in value)
        if (fields := tabular.fields_of(value)) is None:
            # Keys of a map or JSON string are data, so they can't be called misspelt.
            return value is not None
        for name in fields:
            if lower(name) == path[depth]:
                return self._has(fields[name], path, depth + 1)
        if len(others := self.missing[path]) < MAX_NAMES:
            others.update((*path[:depth], str(name), *path[depth + 1 :]) for name in fields)
        return False
