"""What a program can add to an imported function: mutable defaults, and `singledispatch` cases."""

import inspect
from collections import deque
from types import FunctionType, MappingProxyType
from typing import Any, NoReturn

from mapreduce.engine.usercode.stopping import stop

_COLLECTIONS = list, dict, set, deque


def parts_of(function: FunctionType) -> dict[str, Any]:
    """Return a function's state, by labels that are the same in every process."""
    inner = inspect.unwrap(function)
    positional = dict(enumerate(getattr(inner, "__defaults__", None) or ()))
    defaults = positional | (getattr(inner, "__kwdefaults__", None) or {})
    parts: dict[str, Any] = {
        f"default {key}": value
        for key, value in defaults.items()
        if isinstance(value, _COLLECTIONS)
    }
    if type(registry := vars(function).get("registry")) is MappingProxyType:
        for kind, case in registry.items():
            line = getattr(getattr(case, "__code__", None), "co_firstlineno", 0)
            place = f"{getattr(case, '__module__', '')} {getattr(case, '__name__', '')} {line}"
            parts[f"case {kind.__module__} {kind.__qualname__} {place}"] = kind, case
    return parts


def is_case(label: str) -> bool:
    """Return whether a part is a case, which is unchanged if a function has its label."""
    return label.startswith("case ")


def put(function: Any, label: str, value: Any) -> None:
    """Replace or add the part of a function's state that `label` names."""
    inner = inspect.unwrap(function)
    key = label.partition(" ")[2]
    if is_case(label):
        function.register(*value)
    elif key.isdigit():
        defaults = enumerate(inner.__defaults__)
        inner.__defaults__ = tuple(value if at == int(key) else old for at, old in defaults)
    else:
        inner.__kwdefaults__[key] = value


def refuse(place: str, kind: str, /, *arguments: Any, **keywords: Any) -> NoReturn:
    """Stand in for a case that can't be pickled."""
    stop(
        f"the program has registered a case of {place.replace(':', '.')} for {kind}, which can't "
        "be pickled for tasks: create its locks and connections in a function with "
        "@mapreduce.per_process"
    )
