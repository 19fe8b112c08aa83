"""Which uses of a library look like a change to it.

Code is suspect if it names a library's setter or mutable container, or assigns to a library's
attribute. So is a call that has no result, or whose result is dropped: whatever its name, it is
made for an effect. A false suspicion costs only a new process.
"""

import inspect
import re
import sys
from abc import ABCMeta
from collections import deque
from collections.abc import (
    Iterator,
    MutableMapping,
    MutableSequence,
    MutableSet,
    Sequence,
    Set,
)
from types import FunctionType, ModuleType
from typing import Any

from mapreduce.executor.warm.known_libraries import is_compared
from mapreduce.executor.warm.name_use import (
    MUTATORS,
    NameUse,
    mutated_globals,
    returns_nothing,
    use_of,
)
from mapreduce.usercode.isolation.namespaces import Parts
from mapreduce.usercode.shipping.ownership import is_own

_SETTER = re.compile(
    r"(_|omp_)?(set|reset|(un)?register|install|enable|disable|configure|patch|use_|add_|manual_seed).*"
    r"|use|seed|field_size_limit|putenv|unsetenv"
    r"|Config|pandas"  # of Polars and of tqdm
)
_CHANGING = re.compile(
    r"cv2\.(rand.*|kmeans|grabCut)"  # draw from a generator with a fixed seed
    r"|lxml\.etree\.FunctionNamespace|spacy\.(util\.)?registry"  # global tables
    r"|torch\.(library(\..*)?|_library\..*)"  # defines operators
    r"|(_thread|threading)\.stack_size"  # a getter and a setter
    r"|defusedxml\.defuse_stdlib|threadpoolctl\..*"
)
"""These change state that is not compared, and don't look like setters."""
_HARMLESS_EFFECT = re.compile(
    r"_?(asyncio|bisect|builtins|functools|heapq|io|os|posix|shutil|struct|subprocess|time)\..*"
    r"|(dynamo|mapreduce|numpy|torch\.(cuda|mps|nn))\..*"
    r"|logging\.(debug|info|warning|error|exception|critical|log)|collections\.deque|sys\.exit"
    r"|(_elementtree|xml\.etree\.ElementTree)\.(SubElement|indent)"
    r"|.*\.(assert|dump|load|lookup|p?print|save|urlretrieve|warn|write)\w*"
)
"""These act on their arguments or outside of the process, unless they are setters."""
CONTAINERS = (MutableMapping, MutableSequence, MutableSet)
_RESTORED = {
    *("gc", "locale", "numpy.random", "random", "signal", "warnings"),
    *("os.environ", "os.environb", "sys.argv", "sys.path", "sys.setrecursionlimit"),
    *("logging.basicConfig", "socket.setdefaulttimeout"),
    *("mapreduce.context", "mapreduce.usercode.current"),
}
"""Isolation undoes what is changed through these."""
_ONLY_READING = re.compile(
    r"copy\.deepcopy|numpy\.info|transformers\..*\.(pipeline|from_pretrained)"
)
"""These functions look as if they changed a table of their module."""
_TITLES = {"__doc__", "__name__"}
"""Every module has these, but code sets them for its own functions."""
_IMMUTABLE_TYPE = 1 << 8


def values_of(function: FunctionType) -> Iterator[tuple[str, Any]]:
    """The names that it has got, with their values."""
    yield from function.__globals__.items()
    yield from Parts(function).items()
    yield from (("", value) for value in function.__defaults__ or ())


def path_of(value: Any) -> str:
    """The full name of a module, a class or a function. "" for other values, which are copies."""
    if isinstance(value, ModuleType):
        return value.__name__
    if not (inspect.isroutine(value) or isinstance(value, type)):
        return ""
    module = getattr(value, "__module__", None) or type(getattr(value, "__self__", 0)).__module__
    return f"{module}.{getattr(value, '__name__', '')}"


def suspects(used: NameUse, given: Sequence[tuple[str, Any]]) -> Iterator[tuple[str, Any]]:
    """What code may change, or call for a change, each after its full name. Its names are followed
    from its imports and from the values that it is `given`."""
    aliases = {name for name, value in given if isinstance(value, ModuleType)}
    used = used._replace(aliases=used.aliases | aliases)
    todo = deque((name, sys.modules.get(name)) for name in used.imports)
    todo += ((path, value) for _, value in given if (path := path_of(value)))
    roots, seen = {path for path, _ in todo}, {id(None)}
    while todo:
        path, value = todo.popleft()
        if id(value) in seen or _is_restored(path) or _is_users(value):
            continue
        seen.add(id(value))
        if _CHANGING.fullmatch(path) or _is_called_for_effect(path, value, used, path in roots):
            yield path, value
        elif inspect.isroutine(value) or isinstance(value, classmethod | staticmethod):
            is_meant = path in roots or not used.pairs.isdisjoint(_spellings(path, used))
            is_setter = _SETTER.fullmatch(path.rpartition(".")[2])
            if is_setter or (is_meant and _changes_its_module(value)):
                yield path, value
        elif isinstance(value, type) and value is not set and _SETTER.fullmatch(value.__name__):
            yield path, value  # such as torch.set_grad_enabled
        elif isinstance(value, CONTAINERS) or _is_changed(value, used):
            yield path, value
        else:
            todo += ((f"{path}.{name}", part) for name, part in _parts(value, used.loads))


def _spellings(path: str, used: NameUse) -> set[str]:
    """As in `NameUse.pairs`. The `info` of a logger is not that of numpy."""
    *_, owner, name = f".{path}".split(".")
    return {f"{one}.{name}" for one in ("", owner, *used.aliases)}


def _is_called_for_effect(path: str, value: Any, used: NameUse, is_given: bool) -> bool:
    if not callable(value) or is_compared(path) or _HARMLESS_EFFECT.fullmatch(path):
        return False
    spellings = _spellings(path, used)
    inner = inspect.unwrap(value) if isinstance(value, FunctionType) else None
    if isinstance(inner, FunctionType) and returns_nothing(inner.__code__):
        return is_given or not used.pairs.isdisjoint(spellings)
    return not used.dropped.isdisjoint(spellings)


def containers_of_classes(used: NameUse) -> Iterator[str]:
    """Code also reaches a library's class through an object: `nlp.Defaults.stop_words.add(...)`."""
    todo, seen = [object] if used.mutated else [], set[int]()
    while todo:
        kind = todo.pop()
        for name in used.mutated & vars(kind).keys():
            if issubclass(type(vars(kind)[name]), CONTAINERS) and not _is_users(kind):
                yield f"{kind.__module__}.{kind.__name__}.{name}"
        new = [one for one in type.__subclasses__(kind) if id(one) not in seen]
        seen.update(map(id, new))
        todo += new


def _is_restored(path: str) -> bool:
    return any(f"{path}.".startswith(f"{name}.") for name in _RESTORED)


def _is_users(value: Any) -> bool:
    if isinstance(value, ModuleType):
        return is_own(value.__name__)
    return isinstance(value, type | FunctionType) and is_own(str(value.__module__))


def _changes_its_module(function: Any) -> bool:
    function = getattr(function, "__func__", function)
    if not isinstance(function, FunctionType) or _ONLY_READING.fullmatch(path_of(function)):
        return False
    code, space = function.__code__, function.__globals__
    has_container = any(isinstance(space.get(name), CONTAINERS) for name in mutated_globals(code))
    return has_container or "STORE_GLOBAL" in use_of(code).operations


def _is_changed(value: Any, used: NameUse) -> bool:
    """For a module, a class or another object of a library."""
    if type(value).__module__ == "typing":  # `Optional` has a `__setattr__`
        return False
    if isinstance(value, ABCMeta) and f"{value.__name__}.register" in used.dropped:
        return True
    if not (used.stores - _TITLES).isdisjoint(getattr(value, "__dict__", ())):
        return not (isinstance(value, type) and value.__flags__ & _IMMUTABLE_TYPE)
    if isinstance(value, type) or type(value).__flags__ & _IMMUTABLE_TYPE:
        return False
    own = {
        name for kind in type(value).__mro__[:-1] if kind is not ModuleType for name in vars(kind)
    }
    if used.stores & own or (used.stores and "__setattr__" in own):
        return True
    return any(name in MUTATORS or _SETTER.fullmatch(name) for name in own & used.loads)


def _parts(value: Any, names: Set[str]) -> Iterator[tuple[str, Any]]:
    """The attributes with these names. The plain methods of a class change only its objects."""
    is_class = isinstance(value, type)
    for space in map(vars, value.__mro__) if is_class else [getattr(value, "__dict__", {})]:
        for name in names & space.keys():
            part = space[name]
            is_method = inspect.isroutine(part) and not isinstance(part, classmethod | staticmethod)
            if not (is_class and is_method) and not name.startswith("__"):
                yield name, part
