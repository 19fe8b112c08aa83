"""Tells the program's changes to an object from the effects of the job's `env`.

After `settings = Settings()`, a task's object may differ from the program's for either reason.
So each part is compared with the same part in a `fresh_import`, as in a three-way merge.
"""

import os
from collections.abc import Iterator, Mapping, Sized
from enum import Enum
from types import FunctionType, ModuleType
from typing import Any, NamedTuple

from mapreduce.engine.usercode.own_modules.checksums import checksum
from mapreduce.engine.usercode.own_modules.search import comes_with_use
from mapreduce.engine.usercode.shipping.ownership import is_own
from mapreduce.engine.usercode.walk import attributes_of

MAX_PARTS = 1000
"""How many attributes or entries of a value are treated separately."""
MAX_DEPTH = 4
"""How many levels of objects are treated part by part."""
ATOMS = frozenset([type(None), bool, int, float, complex, str, bytes])
CODE = type, FunctionType, ModuleType

Steps = tuple[Any, ...]
"""The attribute names and dict keys that lead from a value to one of its parts."""


class Tree(NamedTuple):
    """A description of a value: the trees of its parts, or else its checksum."""

    parts: "dict[Any, Tree] | None" = None
    checksum: int | None = None
    length: int | None = None
    strings: int | None = None
    """For a list or tuple of strings, a checksum that ignores their order."""

    def at(self, path: Steps) -> "Tree":
        """Return the tree of a part, which is empty if the part is missing."""
        return (self.parts or {}).get(path[0], Tree()).at(path[1:]) if path else self


def tree_of(value: Any) -> Tree:
    """Describe a value. The result can be compared between processes."""
    left = MAX_PARTS * MAX_DEPTH

    def describe(value: Any, depth: int) -> Tree:
        nonlocal left
        parts = parts_of(value) if depth < MAX_DEPTH and left > 0 else None
        if parts is None:
            length = len(value) if type(value) in (list, tuple, set, dict) else None
            has_strings = type(value) in (list, tuple) and set(map(type, value)) == {str}
            strings = checksum(sorted(value), {}) if has_strings else None
            return Tree(None, checksum(value, {}), length, strings)
        left -= len(parts)
        return Tree({key: describe(part, depth + 1) for key, part in parts.items()})

    return describe(value, 0)


def parts_of(value: Any) -> dict[Any, Any] | None:
    """Return the entries or attributes of a value, or None if it is only compared as a whole."""
    kind: Any = type(value)
    if issubclass(kind, dict):
        return dict(dict.items(value)) if has_plain_keys(value) else None
    if not kind.__dictoffset__ or issubclass(kind, (*CODE, *ATOMS, Enum, list, set, tuple)):
        return None
    attributes = attributes_of(value).items()
    if is_settings(value):
        return {name: part for name, part in attributes if not comes_with_use(value, name, part)}
    if issubclass(kind, Sized) or kind.__reduce__ is not object.__reduce__:
        return None
    # These are the options of a library's client. Its other attributes change with use.
    public = ((name, part) for name, part in attributes if not name.startswith("_"))
    return {name: part for name, part in public if type(part) in ATOMS} or None


def is_settings(value: Any) -> bool:
    """Return whether a value is a dict, a namespace, or an object of the user's class."""
    kind = type(value)
    return issubclass(kind, dict) or is_own(kind.__module__) or kind.__name__.endswith("Namespace")


def has_plain_keys(value: dict[Any, Any]) -> bool:
    return dict.__len__(value) <= MAX_PARTS and ATOMS.issuperset(map(type, dict.keys(value)))


def differences(one: Tree, other: Tree) -> Iterator[Steps]:
    """Yield the paths to the smallest parts in which two values differ.

    >>> list(differences(tree_of({"a": {"b": 1, "c": 2}}), tree_of({"a": {"b": 1}, "d": 3})))
    [('a', 'c'), ('d',)]
    """
    if one.parts is not None and other.parts is not None:
        for key in one.parts | other.parts:
            yield from ((key, *path) for path in differences(one.at((key,)), other.at((key,))))
    elif one != other:
        yield ()


def is_immutable(value: Any) -> bool:
    """Return whether a value is code, or is hashed by its contents."""
    kind: Any = type(value)
    return kind in ATOMS or issubclass(kind, CODE) or kind.__hash__ not in (None, object.__hash__)


def is_constant(value: Any) -> bool:
    """Return whether a value is a number, string, date or other immutable value without parts."""
    is_simple = is_immutable(value) and not callable(value) and not is_table(value)
    return is_simple and parts_of(value) is None


def is_table(value: Any) -> bool:
    """Return whether a value is a mutable container, or a mutable object of the user's class.

    A tuple that contains such a value is one too.
    """
    kind = type(value)
    if issubclass(kind, tuple):
        return any(map(is_table, value))
    return not is_immutable(value) and (issubclass(kind, Sized) or is_own(kind.__module__))


def shows_env(key: object, value: object, env: Mapping[str, str]) -> bool:
    """Return whether a part is named after one of the variables, or contains such a value.

    >>> env = {"APP_DEBUG": "1", "PLACE": "live"}
    >>> [shows_env(*part, env) for part in [("debug", True), ("url", "//live/"), ("limit", 1)]]
    [True, True, False]
    """
    is_text = isinstance(value, str | bytes | os.PathLike | tuple | frozenset)
    has_value = is_text and any(text and text in str(value) for text in env.values())
    return has_value or bool(namesakes(key, env))


def namesakes(key: object, env: Mapping[str, str]) -> list[str]:
    """Return the values of the variables after which a part is named, as "host" after DB_HOST."""
    return [env[name] for name in env if f"_{name}".lower().endswith(f"_{key}".lower())]
