"""The state of an imported function: its default arguments and its `singledispatch` cases."""

import inspect
from types import FunctionType, MappingProxyType
from typing import Any, NoReturn

from mapreduce.engine.usercode.shipping.ownership import is_own
from mapreduce.engine.usercode.stopping import stop


def parts_of(function: FunctionType) -> dict[str, Any]:
    """Return a function's state, by labels that are the same in every process."""
    inner = inspect.unwrap(function)
    positional = dict(enumerate(getattr(inner, "__defaults__", None) or ()))
    defaults = positional | (getattr(inner, "__kwdefaults__", None) or {})
    parts: dict[str, Any] = {
        f"default {key}": value for key, value in defaults.items() if _is_data(value)
    }
    if type(registry := vars(function).get("registry")) is MappingProxyType:
        for kind, case in registry.items():
            line = getattr(getattr(case, "__code__", None), "co_firstlineno", 0)
            place = f"{getattr(case, '__module__', '')} {getattr(case, '__name__', '')} {line}"
            parts[f"case {kind.__module__} {kind.__qualname__} {place}"] = kind, case
    return parts


def _is_data(value: Any) -> bool:
    """Return False for code, and for a library's object that has an identity, like a sentinel."""
    kind: Any = type(value)
    has_contents = value is None or kind.__hash__ is not object.__hash__ or is_own(kind.__module__)
    return has_contents and not callable(value)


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
