"""Tells whether a job's code may have changed a library, as `numpy.seterr(...)` does.

Isolation does not undo that, and the next job must not find it. `library_state` can't compare what
is in C, in Python's own modules or in the largest libraries. So the user's code is read too. It is
suspect if it names a library's setter or mutable container, or assigns to a library's attribute.
A false suspicion costs only a new process.
"""

import gc
import inspect
import re
import sys
from collections import deque
from collections.abc import Iterable, Iterator, MutableMapping, MutableSequence, MutableSet, Set
from types import CodeType, FunctionType, ModuleType
from typing import Any

from mapreduce.executor.warm.name_use import (
    MUTATORS,
    NameUse,
    inner,
    joined,
    mutated_globals,
    use_of,
    with_inner,
)
from mapreduce.reuse.code import watching
from mapreduce.usercode.isolation.namespaces import Parts
from mapreduce.usercode.shipping.ownership import is_own, is_own_file

_SETTER = re.compile(
    r"(_|omp_)?(set|reset|(un)?register|install|enable|disable|configure|patch|use_|add_|manual_seed).*"
    r"|use|seed|field_size_limit|putenv|unsetenv"
    r"|Config|pandas"  # of Polars and of tqdm
)
_CHANGING = re.compile(
    r"cv2\.(rand.*|kmeans|grabCut)"  # draw from a generator with a fixed seed
    r"|lxml\.etree\.FunctionNamespace|spacy\.(util\.)?registry"  # global tables
    r"|threadpoolctl\..*"
)
"""These change state that is not compared, and don't look like setters."""
_CONTAINERS = (MutableMapping, MutableSequence, MutableSet)
_RESTORED = {
    *("gc", "locale", "numpy.random", "random", "signal", "warnings"),
    *("os.environ", "os.environb", "sys.argv", "sys.path", "sys.setrecursionlimit"),
    *("logging.basicConfig", "socket.setdefaulttimeout"),
    *("mapreduce.context", "mapreduce.usercode.current"),
}
"""Isolation undoes what is changed through these."""
_ONLY_READING = re.compile(r"transformers\..*\.(pipeline|from_pretrained)")
"""These functions look as if they changed a table of their module."""
_IMMUTABLE_TYPE = 1 << 8


class LibraryChanges:
    """Notes the user's modules that run in this process, from its creation on."""

    def __init__(self) -> None:
        self._bodies: set[CodeType] = set()
        watching.listen("exec", self._note)

    def _note(self, _caller: object, code: Any) -> None:
        if (file := getattr(code, "co_filename", "")).endswith(".py") and is_own_file(file):
            self._bodies.add(code)

    def end_run(self) -> None:
        self._bodies.clear()

    def suspect(self, pickled: bytes, exempt: Set[CodeType]) -> str:
        """What the loaded job may have changed, or "". `pickled` is all its code, and `exempt`
        the part to leave out."""
        bodies = self._bodies.copy()
        sent = [one for one in gc.get_objects() if type(one) is FunctionType and _is_sent(one)]
        sent = [one for one in sent if one.__code__ not in exempt]
        codes = [code for function in sent for code in with_inner(function.__code__)]
        used = joined(map(use_of, {*codes, *bodies, *_called(bodies, codes, pickled)} - exempt))
        roots = [(name, sys.modules.get(name)) for name in used.imports]
        given = [pair for function in sent for pair in _values_of(function)]
        roots += ((path, value) for _, value in given if (path := _path_of(value)))
        aliases = {name for name, value in given if isinstance(value, ModuleType)}
        suspects = _suspects(roots, used._replace(aliases=used.aliases | aliases))
        return next(suspects, "") or next(_containers_of_classes(used), "")


def _is_sent(function: FunctionType) -> bool:
    """True for a function that has come in the job's pickle."""
    return function.__globals__.get("__name__") == "__main__"


def _called(bodies: Set[CodeType], sent: list[CodeType], pickled: bytes) -> Iterator[CodeType]:
    """The functions and classes of the user's modules that the job names, directly or not."""
    names = set[str]().union(*(use_of(code).loads for code in (*bodies, *sent)))
    rest = {code for body in bodies for code in inner(body)}
    named = {code for code in rest if code.co_name[0] == "<" or code.co_name.encode() in pickled}
    while named := named | {code for code in rest if code.co_name in names}:
        for code in (one for top in named for one in with_inner(top)):
            names |= use_of(code).loads
            yield code
        rest, named = rest - named, set()


def _values_of(function: FunctionType) -> Iterator[tuple[str, Any]]:
    """The names that it has got, with their values."""
    yield from function.__globals__.items()
    yield from Parts(function).items()
    yield from (("", value) for value in function.__defaults__ or ())


def _path_of(value: Any) -> str:
    """The full name of a module, a class or a function. "" for other values, which are copies."""
    if isinstance(value, ModuleType):
        return value.__name__
    if not (inspect.isroutine(value) or isinstance(value, type)):
        return ""
    module = getattr(value, "__module__", None) or type(getattr(value, "__self__", 0)).__module__
    return f"{module}.{getattr(value, '__name__', '')}"


def _suspects(roots: Iterable[tuple[str, Any]], used: NameUse) -> Iterator[str]:
    """Follow the code's names from modules to their classes and objects."""
    todo, seen = deque(roots), {id(None)}
    given = {path for path, _ in todo}
    while todo:
        path, value = todo.popleft()
        if id(value) in seen or _is_restored(path) or _is_users(value):
            continue
        seen.add(id(value))
        if _CHANGING.fullmatch(path):
            yield path
        elif inspect.isroutine(value) or isinstance(value, classmethod | staticmethod):
            *_, owner, name = f".{path}".split(".")
            # The `info` of a logger is not that of numpy.
            is_meant = any(f"{one}.{name}" in used.pairs for one in ("", owner, *used.aliases))
            if _SETTER.fullmatch(name) or (
                (is_meant or path in given) and _changes_its_module(value)
            ):
                yield path
        elif isinstance(value, type) and value is not set and _SETTER.fullmatch(value.__name__):
            yield path  # such as torch.set_grad_enabled
        elif isinstance(value, _CONTAINERS) or _is_changed(value, used):
            yield path
        else:
            todo += ((f"{path}.{name}", part) for name, part in _parts(value, used.loads))


def _containers_of_classes(used: NameUse) -> Iterator[str]:
    """Code also reaches a library's class through an object: `nlp.Defaults.stop_words.add(...)`."""
    todo, seen = [object] if used.mutated else [], set[int]()
    while todo:
        kind = todo.pop()
        for name in used.mutated & vars(kind).keys():
            if issubclass(type(vars(kind)[name]), _CONTAINERS) and not _is_users(kind):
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
    if not isinstance(function, FunctionType) or _ONLY_READING.fullmatch(_path_of(function)):
        return False
    code, space = function.__code__, function.__globals__
    has_container = any(isinstance(space.get(name), _CONTAINERS) for name in mutated_globals(code))
    return has_container or "STORE_GLOBAL" in use_of(code).operations


def _is_changed(value: Any, used: NameUse) -> bool:
    """For a module, a class or another object of a library."""
    if type(value).__module__ == "typing":  # `Optional` has a `__setattr__`
        return False
    if not used.stores.isdisjoint(getattr(value, "__dict__", ())):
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
