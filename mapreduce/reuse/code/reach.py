"""Follows code to all functions, classes and values that it can reach, and digests each of them.

Code of the user is followed. Code of a library stands for itself by its name, and the library is
noted. A class counts with all its methods. Of a module only the names count that reached code uses,
unless that code computes names.
"""

import dataclasses
import functools
import importlib
import sys
from collections import Counter, deque
from collections.abc import Callable, Iterable
from importlib.machinery import EXTENSION_SUFFIXES
from types import FunctionType, ModuleType
from typing import Any

from mapreduce.reuse.code import origins
from mapreduce.reuse.code.bytecode import uses
from mapreduce.reuse.code.libraries import file_digest
from mapreduce.reuse.code.origins import Namespace, place
from mapreduce.reuse.code.toplevel import top_level
from mapreduce.reuse.code.values import CODE, Digests
from mapreduce.usercode.shipping.imports import imported_by, location_of_name, with_packages
from mapreduce.usercode.shipping.ownership import is_own, is_own_file

_LOOKS_UP = {
    *("getattr", "eval", "exec", "globals", "vars", "dir", "attrgetter", "methodcaller"),
    *("getmembers", "__dict__", "__getattribute__", "__globals__", "__subclasses__", "f_globals"),
}
"""With these, code can reach names that it does not spell out."""
_ONLY_AS_GLOBALS = {"eval", "exec", "dir"}
"""As attributes these are other things, such as `model.eval()`."""
_IMPORTS = {"__import__", "import_module", "spec_from_file_location", "run_path", "run_module"}
_OF_PYTHON = {
    *("__builtins__", "__cached__", "__file__", "__loader__", "__path__", "__spec__"),
    *("__dict__", "__weakref__", "__slotnames__", "__firstlineno__", "_abc_impl"),
    *("__warningregistry__", "__annotations__"),
}
"""What Python itself notes in modules and classes."""


class Undigestible(Exception):
    """No fingerprint can tell whether the code has changed. The message says why."""


class Reach:
    """All that some code can reach. Give it that code with `add`, then call `complete`."""

    def __init__(self) -> None:
        self.ingredients: dict[str, str] = {}
        """A name for people -> a digest."""
        self.libraries: set[str] = set()
        """The top-level modules that are not the user's."""
        self.attributes: set[str] = set()
        """All attributes that the user's code reads, also with their owner: "context.step"."""
        self.texts: set[str] = set()
        """Its constants that could be names."""
        self.calls_hash = False
        self.paths: list[str] = []
        """The files of the user's modules that were read."""
        self.files: dict[int, Namespace] = {}
        """The user's modules that code comes from or imports, by the id of their namespace."""
        self._modules: dict[int, Namespace] = {}
        """Those of them whose attributes the code may read."""
        self._looks_up = False
        self._labels: dict[object, str] = {}
        self._counts: Counter[str] = Counter()
        self._kept: list[Any] = []
        """The objects whose ids are in `_labels`."""
        self._todo: deque[tuple[str, Callable[[], Any]]] = deque()
        self._digests = Digests(self._refer)

    def add(self, name: str, value: Any) -> None:
        """Make a value an ingredient, with all that it reaches."""
        self._ingredient(name, name, lambda: value)

    def add_file(self, space: Namespace) -> None:
        """Note a module of the user that has run: its side effects count, and those of its imports.
        A module that came in a pickle has not run here."""
        if id(space) in self.files:
            return
        self.files[id(space)] = space
        file = origins.file_of(space)
        if file and space["__spec__"].loader is not None:
            self.paths.append(file)
        if file.endswith(tuple(EXTENSION_SUFFIXES)):
            self.add(f"the compiled module {space['__name__']}", file_digest(file))
        elif source := origins.source_of(space, file):
            top = top_level(source, space.get("__package__") or "")
            if top.effect:
                self.attributes.update(top.names)
                name = f"{place(space)} (all of it counts, because of `{top.effect}`)"
                self._ingredient(name, name, lambda: (top.digest, self._bound(space, top.names)))
            modules = space["__name__"], *top.imports
            for name in (name for module in modules for name in with_packages(module)):
                if name in sys.modules and is_own(name):
                    self.add_file(vars(sys.modules[name]))

    def complete(self) -> None:
        """Digest all ingredients. Raises `Undigestible`."""
        while self._todo:
            while self._todo:
                self._digest(*self._todo.popleft())
            # A module may be passed around, so any attribute anywhere may be one of its names.
            wanted = {*self.attributes, *self.texts, "__getattr__"}
            for space in list(self._modules.values()):
                for name in _names(space) if self._looks_up else sorted(wanted & space.keys()):
                    self._global(space, name, is_attribute=True)

    def _digest(self, label: str, parts: Callable[[], Any]) -> None:
        try:
            self.ingredients[label] = self._digests.of(label, parts())
        except Undigestible:
            raise
        except Exception as error:  # an object's own methods may raise any error
            raise Undigestible(
                f"{label} can't be compared with an earlier run ({type(error).__name__}: {error}); "
                "create it in setup(), or in the function that uses it"
            ) from error

    def _ingredient(self, key: object, name: str, parts: Callable[[], Any]) -> str:
        """The unique label of an ingredient, which is digested later if it is new."""
        if key not in self._labels:
            self._counts[name] += 1
            label = name if self._counts[name] == 1 else f"{name} (number {self._counts[name]})"
            self._labels[key] = label
            self._kept.append(parts)
            self._todo.append((label, parts))
        return self._labels[key]

    # References ----------------------------------------------------------------------------------

    def _refer(self, code: Any) -> str:
        """The text that stands for a function, a class or a module inside a value."""
        if code is hash:
            self.calls_hash = True
            return "hash"
        if isinstance(code, ModuleType):
            label = self._module(code)
            if origins.is_users(vars(code)):  # any code may get it, also that of a library
                self._whole(vars(code))
            return label
        module = str(code.__module__)
        if origins.is_of_library(code):
            self.libraries.add(module.partition(".")[0])
            return f"{module}:{code.__qualname__}"
        name = code.__qualname__.replace(".<locals>", "")
        if isinstance(code, FunctionType):
            space, parts = code.__globals__, functools.partial(self._function, code)
        else:
            space, parts = origins.space_of(code), functools.partial(_class, code)
        if origins.is_users(space):
            self.add_file(space)
        else:
            self.libraries.add(space["__name__"].partition(".")[0])
        return self._ingredient(id(code), f"`{name}` in {place(space)}", parts)

    def _module(self, module: ModuleType) -> str:
        space = vars(module)
        if not origins.is_users(space):
            self.libraries.add(module.__name__.partition(".")[0])
            return module.__name__
        self._modules[id(space)] = space
        self.add_file(space)
        return place(space)

    def _global(self, space: Namespace, name: str, *, is_attribute: bool = False) -> str:
        """The text that stands for the value of a global name."""
        value = space[name]
        if issubclass(type(value), ModuleType):
            text = self._module(value)
        elif issubclass(type(value), CODE):
            text = self._refer(value)
        else:
            label = f"`{name}` in {place(space)}"
            return self._ingredient((id(space), name), label, lambda: value)
        if is_attribute:  # no function's digest says what this name is bound to
            self._ingredient((id(space), name), f"the name `{name}` in {place(space)}", text.strip)
        return text

    def _bound(self, space: Namespace, names: Iterable[str]) -> list[tuple[str, str]]:
        return [(name, self._global(space, name)) for name in names if name in space]

    def _whole(self, space: Namespace) -> None:
        for name in _names(space):
            self._global(space, name, is_attribute=True)

    # Functions -----------------------------------------------------------------------------------

    def _function(self, function: FunctionType) -> object:
        """What a function consists of. Of a library's function, such as the wrapper that a
        decorator returns, only the closure can lead to the user's code."""
        return (
            *(function.__code__, function.__name__, function.__doc__, function.__closure__),
            *(function.__defaults__, function.__kwdefaults__, function.__annotations__),
            vars(function),
            self._used_by(function) if origins.is_users(function.__globals__) else None,
        )

    def _used_by(self, function: FunctionType) -> object:
        space, used = function.__globals__, uses(function.__code__)
        self.attributes |= used.attributes | used.dotted
        self.texts |= used.texts
        self.calls_hash |= "hash" in used.globals and function.__name__ != "__hash__"
        names = {*used.globals, *(used.attributes - _ONLY_AS_GLOBALS)}
        aliases = (space[name] for name in used.globals if name in space)
        names |= {one.__name__ for one in aliases if origins.is_function_of_python(one)}
        imports = list(imported_by(function))
        if hiding := names & _IMPORTS or (imports and used.dotted & {"sys.path"}):
            raise Undigestible(
                f"`{function.__qualname__}` in {place(space)} uses {min(hiding)}, so the code "
                "that it imports is not known; import it at the top of the file"
            )
        if names & _LOOKS_UP or "sys.modules" in used.dotted:
            self._looks_up = True
            self._whole(space)
        return self._bound(space, used.globals), [self._imported(name) for name in imports]

    def _imported(self, name: str) -> str:
        """The text for a module that a function imports. One of the user is imported now; a library
        is not, as that may take seconds."""
        top = name.partition(".")[0]
        if not (is_own(top) if top in sys.modules else is_own_file(location_of_name(top))):
            self.libraries.add(top)
            return name
        try:
            return self._module(importlib.import_module(name))
        except Exception as error:
            if isinstance(error, ModuleNotFoundError) and error.name == name:
                return ""  # in `from module import name`, the name need not be a module
            raise Undigestible(f"importing {name} fails with {error!r}") from error


def _class(kind: type) -> object:
    names = {name: vars(kind)[name] for name in _names(vars(kind))}
    if dataclasses.is_dataclass(kind) and str(kind.__doc__).startswith(f"{kind.__name__}("):
        del names["__doc__"]  # Python has made it of the defaults, with their addresses
    return type(kind), kind.__bases__, names, vars(kind).get("__annotations__") or None


def _names(space: Iterable[str]) -> list[str]:
    return sorted(set(space) - _OF_PYTHON)
