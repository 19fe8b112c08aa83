"""Finding the variable that makes a job's code unpicklable, for the error message."""

import contextlib
from collections.abc import Callable, Iterator, Sequence
from types import FunctionType, ModuleType
from typing import Any

from mapreduce.engine.usercode.isolation.namespaces import Parts, names_in
from mapreduce.engine.usercode.shipping.ownership import is_own


def culprit(sent: Sequence[Any], can_pickle: Callable[[Any], bool]) -> str:
    """Describe the variable that can't be pickled, or return "" if none is found.

    `sent` lists the objects that the pickler visited before it failed, in order. `can_pickle`
    must skip functions, classes and modules.
    """
    for owner in reversed(sent):
        for name, value in _variables(owner):
            if not can_pickle(value):
                return _described(owner, name, sent)
    return ""


def decorated(sent: Sequence[Any], can_pickle: Callable[[Any], bool]) -> str:
    """Describe the decorator whose wrapper can't be pickled, or return "" if none is found.

    This is the fallback for `culprit`. Here `can_pickle` must not skip code.
    """
    wrappers = (f for f in sent if isinstance(f, FunctionType) and "__wrapped__" in vars(f))
    failing = [f for f in wrappers if not can_pickle(f)]
    return f"the decorator of {_name_of(failing[-1])}" if failing else ""


def _variables(owner: Any) -> Iterator[tuple[str, Any]]:
    """Yield the name and value of each variable of a user's function, module, class or object."""
    if isinstance(owner, FunctionType):
        if is_own(owner.__globals__.get("__name__", "")):
            for name in sorted(names_in(owner.__code__) & owner.__globals__.keys()):
                yield name, owner.__globals__[name]
            yield from Parts(owner).items()
            yield from (owner.__kwdefaults__ or {}).items()
    elif isinstance(owner, ModuleType) or is_own(_class_of(owner).__module__):
        with contextlib.suppress(TypeError):  # `vars` fails for an object with `__slots__`.
            names = vars(owner)
            yield from ((name, names[name]) for name in list(names) if not _is_of_python(name))


def _is_of_python(name: str) -> bool:
    return name.endswith("__") or name == "_abc_impl"


def _class_of(owner: Any) -> type:
    return owner if isinstance(owner, type) else type(owner)


def _described(owner: Any, name: str, sent: Sequence[Any]) -> str:
    if isinstance(owner, FunctionType):
        if name == "__defaults__":
            return f"a default argument of {_name_of(owner)}"
        return f"`{name}`, which {_name_of(owner)} uses"
    space = owner if isinstance(owner, ModuleType) else _class_of(owner)
    functions = [f for f in (*sent, *vars(space).values()) if isinstance(f, FunctionType)]
    users = (f for f in functions if f.__name__ != "__init__")
    user = next((f for f in users if name in names_in(f.__code__)), None)
    variable = f"`{space.__name__}.{name}`"
    if user:
        return f"{variable}, which {_name_of(user)} uses"
    if space is not owner or not isinstance(owner, ModuleType):
        return variable
    user = next((f for f in functions if _names_module(f, owner)), None)
    return f"{variable}, whose whole module {_name_of(user) if user else 'the job'} uses"


def _names_module(function: FunctionType, module: ModuleType) -> bool:
    return any(value is module for _, value in _variables(function))


def _name_of(function: FunctionType) -> str:
    if function.__name__ == "<lambda>":
        return f"the lambda in line {function.__code__.co_firstlineno}"
    return f"`{function.__qualname__.rpartition('<locals>.')[2]}`"
