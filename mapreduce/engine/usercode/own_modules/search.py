"""Finds the variables in the user's modules that the job's code names.

The place of a variable is written like "package.module:Class.attribute".
"""

import functools
import itertools
import sys
from abc import ABCMeta
from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator
from enum import Enum
from types import BuiltinFunctionType, CodeType, FunctionType, ModuleType, SimpleNamespace
from typing import Any

from mapreduce.engine.usercode.own_modules import function_state, holders, writes
from mapreduce.engine.usercode.shipping import lazy_imports
from mapreduce.engine.usercode.shipping.loading import SentModule
from mapreduce.engine.usercode.shipping.ownership import is_own
from mapreduce.engine.usercode.shipping.pickling import dump_value, own_modules
from mapreduce.engine.usercode.walk import Space, Walk, attributes_of, cache_in, function_in
from mapreduce.values.snapshots import IMMUTABLE

_CALLED_WITHOUT_NAME = {"__call__", "__enter__", "__getattr__", "setup", "map", "reduce"}
"""The methods that Python or the engine calls."""
_IMPORTS_BY_NAME = {"import_module"}, {"__import__"}, {"sys", "modules"}
_MAX_WRAPPERS = 20
_CODE = ModuleType, type, FunctionType, BuiltinFunctionType
_WITH_CONTENT = (Enum, dict, list, set, frozenset, tuple, str, bytes, int, float)
"""Base classes whose instances hold data outside their attributes, and so are compared whole."""


class Search(Walk):
    """Follows the names in the user's functions through the user's modules, classes and objects.

    Only variables of the modules for which `is_imported` is True are found.
    """

    def __init__(self, code: Collection[Any], is_imported: Callable[[str], bool]) -> None:
        super().__init__()
        self._is_imported = functools.cache(is_imported)
        self._looked_up: set[str] = set()
        """The modules in which tasks look up a root, or that the code names in a string."""
        self.held: dict[int, object] = {}
        """The objects in the default arguments and closures of imported functions, by their ids."""
        self._values: set[str] = set()
        """The strings in the variables that were found."""
        self._held_names: set[str] = set()
        self._methods: set[FunctionType] = set()
        self._owners: dict[str, Any] = {}
        """The modules, classes and objects to search, by the prefix of their attributes' places."""
        self._prefixes_of: dict[Space, str] = {}
        self._found: set[str] = set()
        self._pickled = set(map(id, code))
        """The ids of the definitions for which all code in their pickles has been entered."""
        self._to_pickle: list[Any] = []
        """The script's functions and classes that wait for `_enter_pickled`."""
        for root in code:
            self.enter(root)
            if not isinstance(root, ModuleType) and self._has_imported(root.__module__):
                self.enter(sys.modules[root.__module__])  # Tasks look it up there by name.
                if "<" not in getattr(root, "__qualname__", "<"):
                    self._looked_up.add(root.__module__)
                self.names.update(getattr(root, "__qualname__", "").split("."))
        self._visit_waiting()

    def _has_imported(self, module: object) -> bool:
        is_module = isinstance(module, str) and sys.modules.get(module) is not None
        return is_module and self._is_imported(module) and is_own(str(module))

    def _search(self, prefix: str, owner: Any) -> None:
        self._owners[prefix] = owner
        self._prefixes_of[self._open(attributes_of(owner))] = prefix

    def _visit_module(self, module: ModuleType) -> None:
        if self._has_imported(name := attributes_of(module).get("__name__")):
            self._search(f"{name}:", module)

    def _enter_pickled(self, definitions: list[Any]) -> None:
        """Enter the code that is sent with functions and classes of the script, such as hooks.

        They are pickled together if possible, because they may all refer to one large table.
        """

        def meet(part: Any) -> Any:
            if issubclass(type(part), _CODE) or cache_in(part):
                self._pickled.add(id(part))
                self.enter(part)
            return NotImplemented

        def try_pickling(value: Any) -> bool:
            try:
                dump_value(value, SimpleNamespace(write=lambda data: None), meet, set())
            except Exception:  # an object's own methods may raise anything
                return False
            return True

        new = [definition for definition in definitions if id(definition) not in self._pickled]
        if new and not try_pickling(new):
            for definition in new:
                try_pickling(definition)

    def _visit_class(self, kind: type) -> None:
        if kind.__module__ == "__main__":
            self._to_pickle.append(kind)
        if not self._has_imported(kind.__module__):
            return
        if "<locals>" not in kind.__qualname__ and not issubclass(kind, Enum):
            self._search(f"{kind.__module__}:{kind.__qualname__}.", kind)
        for part in list(vars(kind).values()):
            self.enter(part)
            if type(method := function_in(part)) is FunctionType:
                self._methods.add(method)
        super()._visit_class(kind)

    def _visit_function(self, function: FunctionType) -> None:
        if is_own(module := function.__globals__.get("__name__", "")):
            lazy_imports.resolve([function])
        if module == "__main__":
            self._to_pickle.append(function)
        elif self._has_imported(module):
            self.enter(sys.modules[module])
            self._enter_held(function)
            prefix = f"{function.__module__}:{function.__qualname__}."
            if vars(function) and namespace(prefix) is function:
                self._search(prefix, function)
        super()._visit_function(function)

    def _enter_variable(self, place: str, value: Any) -> None:
        """Enter a value, and search its attributes if it is an object of the user's class."""
        kind = type(value)
        is_plain = not issubclass(kind, (*_CODE, *_WITH_CONTENT))
        is_users = kind.__name__.endswith("Namespace") or self._has_imported(kind.__module__)
        is_new = id(value) not in self._entered
        if is_plain and is_users and is_new and "__wrapped__" not in attributes_of(value):
            self._search(f"{place}.", value)
            self.enter(kind)
        if kind is str:
            self._values.add(value)
        self.enter(value)

    def _enter_held(self, function: FunctionType) -> None:
        """Find the variables to which a function refers by `rates=settings.RATES`, or a closure."""
        for value in holders.held_by(function):
            if type(value) is FunctionType:
                self.enter(value)
            elif type(value) not in IMMUTABLE and not issubclass(type(value), _CODE):
                self.held[id(value)] = value
                for module, name in self._variables_by_id.get(id(value), ()):
                    self.enter(module)
                    self.names.add(name)
                    self._held_names.add(name)

    @functools.cached_property
    def _imported_modules(self) -> list[ModuleType]:
        return [module for module in own_modules(False, ()) if self._has_imported(module.__name__)]

    @functools.cached_property
    def _variables_by_id(self) -> dict[int, list[tuple[ModuleType, str]]]:
        """The variables that are an object, or have it as an entry or attribute."""
        variables = defaultdict(list)
        for module in self._imported_modules:
            for name, value in attributes_of(module).items():
                if not (name.startswith("__") or issubclass(type(value), _CODE)):
                    for part in holders.parts_of(value).values():
                        variables[id(part)].append((module, name))
        return variables

    def _enter_modules_named_by_strings(self) -> None:
        """Enter the modules of `import_module("settings")` or `import_module(f"plugins.{n}")`."""
        if not any(map(self.names.issuperset, _IMPORTS_BY_NAME)):
            return
        packages = tuple(text for text in self.strings if text.endswith("."))
        for module in self._imported_modules:
            name = module.__name__
            if name in self.strings or name in self._values or name.startswith(packages):
                self.enter(module)
                self._looked_up.add(name)

    def _visit_waiting(self) -> None:
        super()._visit_waiting()
        self._enter_modules_named_by_strings()
        super()._visit_waiting()
        if self._to_pickle:
            definitions, self._to_pickle = self._to_pickle, []
            self._enter_pickled(definitions)
            self._visit_waiting()

    def values(self) -> Iterator[tuple[str, Any]]:
        """Yield the place and value of each variable that the functions name, once each.

        The caller may extend the search with `enter` while it iterates.
        """
        for space, names in self.variables():
            if not (prefix := self._prefixes_of.get(space)):
                continue
            entries = attributes_of(self._owners[prefix])  # Lazy imports may be resolved by now.
            for name in sorted(names & entries.keys()):
                place, value = prefix + name, entries[name]
                is_hidden = name.startswith("__") or place in self._found
                if not (is_hidden or comes_with_use(self._owners[prefix], name, value)):
                    self._found.add(place)
                    self._enter_variable(place, value)
                    yield place, value

    # Results, valid once `values` is exhausted ---------------------------------------------------

    @property
    def late_modules(self) -> set[str]:
        """The modules that functions import when they are called, or that define a root's name."""
        return self._looked_up.union(filter(self._has_imported, self.imports))

    def modules(self) -> tuple[str, ...]:
        """Return the user modules that the code reaches and that tasks import."""
        return tuple(sorted(place[:-1] for place in self._owners if place.endswith(":")))

    def all_variables(self) -> Iterator[tuple[str, str, Any]]:
        """Yield the prefix, name and value of all data in the reached modules and their classes.

        Here a module is also reached if a reached module has imported it or one of its definitions.
        """
        prefixes = [f"{name}:" for name in self.modules()]
        for prefix in prefixes:  # also visits the prefixes that the loop appends
            owner = namespace(prefix)
            for name, value in attributes_of(owner).items():
                is_unused = name not in self.names and comes_with_use(owner, name, value)
                if name.startswith("__") or is_unused:
                    continue
                if issubclass(type(value), _CODE):
                    further = self._prefixes(prefix + name, value)
                    prefixes += (new for new in further if new not in prefixes)
                elif not hasattr(type(value), "__get__"):
                    yield prefix, name, value

    def _prefixes(self, place: str, code: Any) -> Iterator[str]:
        """Yield the prefix of a definition's module, and of a class that is defined at `place`."""
        kind = type(code)
        is_module = issubclass(kind, ModuleType)
        module = attributes_of(code).get("__name__") if is_module else code.__module__
        if self._has_imported(module):
            yield f"{module}:"
        # A library's metaclass manages the attributes of its classes.
        is_plain = kind in (type, ABCMeta) or (issubclass(kind, type) and is_own(kind.__module__))
        if is_plain and f"{module}:{code.__qualname__}" == place:
            yield f"{place}."

    def decorated(self) -> list[str]:
        """Return the prefixes of the imported functions that are hidden by a wrapper."""
        wrappers = (f for f in self.functions if "__wrapped__" in vars(f))
        imported = (f for f in wrappers if self._has_imported(f.__module__))
        return sorted({f"{f.__module__}:{f.__qualname__}." for f in imported})

    def function_states(self) -> Iterator[tuple[str, str, Any]]:
        """Yield the prefix, label and value of the imported functions' `function_state`."""
        functions = (value for value in self._entered.values() if type(value) is FunctionType)
        imported = (function for function in functions if self._has_imported(function.__module__))
        for prefix in sorted({f"{f.__module__}:{f.__qualname__}." for f in imported}):
            if type(function := namespace(prefix)) is FunctionType:
                for label, value in function_state.parts_of(function).items():
                    # `holders` replaces the mutable objects that are also in variables.
                    if type(value) in IMMUTABLE or id(value) not in self._variables_by_id:
                        yield prefix, label, value

    def subclasses(self) -> list[type]:
        """Return the subclasses of the user's reached classes, if the code can find them."""
        if "__subclasses__" not in self.names:
            return []
        kinds: list[Any] = [
            value for value in self._entered.values() if issubclass(type(value), type)
        ]
        own = (kind for kind in kinds if is_own(kind.__module__))
        return list(itertools.chain.from_iterable(map(type.__subclasses__, own)))

    def namespaces(self) -> dict[str, Any]:
        """Return the modules, classes and functions that were searched, by their prefixes."""
        owners = self._owners.items()
        return {prefix: owner for prefix, owner in owners if issubclass(type(owner), _CODE)}

    def with_named_attributes(self) -> set[str]:
        """Return the places of the objects whose attributes were found individually."""
        return {place.rpartition(".")[0] for place in self._found}

    def caches(self) -> set[str]:
        """Return the names of variables that the job's code modifies, such as caches and counters.

        These need not match the program's values. Methods that no reached code names are
        ignored, because perhaps only the program calls them.
        """
        return {name for code in self._called() for name in writes.modified_by(code)}

    def changed_together(self) -> dict[str, set[str]]:
        """Map each name that the job's code changes to all names that the same block changes.

        That includes the changes in the functions that the block names.
        """
        blocks = self._blocks()
        together: defaultdict[str, set[str]] = defaultdict(set)
        for block in (block for _, block in blocks if block.own):
            called = (other.changed for name, other in blocks if name in block.used)
            changed = block.changed.union(*called)
            for name in block.own:
                together[name] |= changed
        return dict(together)

    def changed_outside(self, functions: Iterable[CodeType | None]) -> set[str]:
        """Return the names that the job's code changes, apart from some of its functions."""
        codes = {*self._called(), *self._constructors()}.difference(functions)
        return {name for code in codes for block in writes.blocks_of(code) for name in block.own}

    def flags(self) -> set[str]:
        """Return the names that the job's code may set to True or 1."""
        return {name for _, block in self._blocks() for name in block.flags}

    def filled_once(self) -> set[str]:
        """Return the names that only one block of the job's code changes, unlike a cache."""
        counts = Counter(name for _, block in self._blocks() for name in block.own)
        return {name for name, count in counts.items() if count == 1}

    def _called(self) -> Iterator[CodeType]:
        for function in self.functions:
            name = function.__name__
            is_named = name in self.names or name in _CALLED_WITHOUT_NAME
            if function not in self._methods or (is_named and name != "__init__"):
                yield function.__code__

    def _constructors(self) -> list[CodeType]:
        """Return the `__init__` methods of the classes that the job's code names."""
        codes = (function.__code__ for function in self.functions)
        constructors = (code for code in codes if code.co_name == "__init__")
        return [c for c in constructors if self.names.intersection(c.co_qualname.split(".")[-2:])]

    def _blocks(self) -> list[tuple[str, writes.Block]]:
        codes = *self._called(), *self._constructors()
        return [(code.co_name, block) for code in codes for block in writes.blocks_of(code)]

    def assigned(self) -> set[str]:
        """Return the names of all variables and attributes that the tasks' code may change.

        Changes through a default argument or a closure are not visible, so they are assumed.
        """
        codes = [f.__code__ for f in self.functions if f.__name__ != "__init__"]
        blocks = (b for code in codes + self._constructors() for b in writes.blocks_of(code))
        return self._held_names.union(*(block.own for block in blocks))


def namespace(prefix: str) -> Any:
    """Return the module, class or function that a prefix such as "cfg:Base." names, or None."""
    name, _, path = prefix.partition(":")
    owner: Any = sys.modules.get(name)
    if not isinstance(owner, ModuleType) or isinstance(owner, SentModule):
        return None
    for step in filter(None, path.split(".")):
        owner = function_in(attributes_of(owner).get(step))
        if not issubclass(type(owner), type | FunctionType):
            return None
    return owner


def wrappers(prefix: str) -> list[FunctionType]:
    """Return the user's functions that wrap the one at `prefix`, beginning with the outermost."""
    chain = [namespace(prefix)]
    while "__wrapped__" in attributes_of(chain[-1]) and len(chain) <= _MAX_WRAPPERS:
        chain.append(chain[-1].__wrapped__)
    functions = (outer for outer in chain[:-1] if type(outer) is FunctionType)
    return [outer for outer in functions if is_own(outer.__globals__.get("__name__", ""))]


def comes_with_use(owner: Any, name: str, value: Any) -> bool:
    """Return whether an attribute is a submodule or a cached property, which appear on use."""
    if issubclass(type(owner), ModuleType):
        return sys.modules.get(f"{owner.__name__}.{name}", owner) is value
    return any(
        type(vars(base).get(name)) is functools.cached_property for base in type(owner).__mro__
    )
