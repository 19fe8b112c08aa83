"""Finding and digesting the code and values that one stage can use.

This extends the `walk`: the words in strings count as names, and the statements that define a
global are followed too. A class is included with all its methods. For library code, only its name
and library are recorded.

If a function contains an `import` statement, the whole imported module is included. If the code
looks up a computed name with `getattr`, `eval` or `globals()`, all definitions are included. The
subclasses of a user's class are included too, because code can find them without their names.
"""

import functools
import sys
from collections import Counter, deque
from collections.abc import Callable, Iterable
from pathlib import Path
from types import FunctionType, ModuleType
from typing import Any

from mapreduce.api import TaskObject
from mapreduce.engine.usercode.file_use.files import file_digest, is_visible_file
from mapreduce.engine.usercode.fingerprints import mentions, origins, parts, statements
from mapreduce.engine.usercode.fingerprints.mentions import Mentions
from mapreduce.engine.usercode.fingerprints.origins import Module, Modules, Namespace, place
from mapreduce.engine.usercode.fingerprints.statements import Statement
from mapreduce.engine.usercode.fingerprints.values import CODE, Digests
from mapreduce.engine.usercode.shipping import lazy_imports
from mapreduce.engine.usercode.shipping.imports import with_packages
from mapreduce.engine.usercode.shipping.loading import MODULE
from mapreduce.engine.usercode.shipping.ownership import is_own
from mapreduce.engine.usercode.walk import Walk

_LOOKS_UP = {
    *("getattr", "eval", "exec", "globals", "vars", "dir", "attrgetter", "methodcaller"),
    *("getmembers", "__dict__", "__getattribute__", "__globals__", "__subclasses__", "f_globals"),
}
"""Reflection functions and attributes, through which code can use globals without naming them."""
_IMPORTS = {"__import__", "import_module", "spec_from_file_location", "run_path", "run_module"}


class Reach(Walk):
    """The code and values that are reachable from one stage, and their digests.

    Pass the stage's code to `add`, then call `follow_values` and `follow_sources`.
    """

    def __init__(self, modules: Modules) -> None:
        super().__init__()
        self.names.add("__getattr__")
        self.ingredients: dict[str, str] = {}
        """The digest of each reached definition or value, by a label that users can read."""
        self.never = ""
        """The reason why this code can never be reused, or "" if it can."""
        self.libraries: set[str] = set()
        """The top-level library modules that the code uses."""
        self.texts: set[str] = set()
        self.all_functions: list[FunctionType] = []
        """The user's reached functions, plus the wrappers that library decorators have made."""
        self.names_in_functions: set[str] = set()
        """The names used by functions that tasks may call, as opposed to import-time code."""
        self.looks_up = False
        self.modules: dict[int, Module] = {}
        """The user's modules that code comes from or imports, by the id of their namespace."""
        self.paths: list[str] = []
        """The files of `modules`, and of the user modules that tasks may import later."""
        self.code_files: set[str] = set()
        """The source files of the reached functions."""
        self.counted: set[tuple[int, str]] = set()
        """The globals included in the fingerprint, as (id of the namespace, name)."""
        self.factories: set[tuple[int, str]] = set()
        """The globals whose nested functions or classes are included, keyed like `counted`."""
        self.classes: list[type] = []
        """The classes that were digested by content, in a reproducible order."""
        self.definitions: set[str] = set()
        """The reached classes, functions and unimported modules, as keys of `Reads.definitions`."""
        self._known = modules
        self._with_sources = False
        self._in_texts: set[str] = set()
        self._tried: set[str] = set()
        self._statements: set[tuple[int, int]] = set()
        self._labels: dict[object, str] = {}
        self._counts: Counter[str] = Counter()
        self._kept: list[Any] = []
        """References that keep objects alive, so that their ids in `_labels` stay valid."""
        self._todo: deque[tuple[str, Callable[[], Any]]] = deque()
        self._digests = Digests(self._refer, self._note_text)

    @property
    def objects(self) -> list[Any]:
        """The objects contained in the reached values."""
        return self._digests.objects

    def add(self, name: str, value: Any) -> None:
        """Include a value, and everything reachable from it, in the fingerprint."""
        self._ingredient(name, name, lambda: value)

    def add_class(self, kind: type) -> None:
        """Include a class, under its own name, and everything reachable from it."""
        self._refer(kind)

    def add_module(self, space: Namespace) -> Module:
        if id(space) not in self.modules:
            module = self.modules[id(space)] = self._known.of(space)
            self.paths += [module.path] if module.path else []
            if module.is_compiled:
                self.add(f"the compiled module {module.name}", file_digest(module.path))
            for other in origins.loaded_with(module):
                self.add_module(other)
        return self.modules[id(space)]

    def add_name(self, module: Module, name: str) -> None:
        """Include a global's value, and the statements that define it, in the fingerprint."""
        key = id(module.space), name
        if key not in self.counted:
            self.counted.add(key)
            if name in module.space:
                self._global(module.space, name)

    def add_statement(self, module: Module, statement: Statement) -> None:
        key = id(module.space), id(statement)
        if key not in self._statements:
            self._statements.add(key)
            label = f"`{statement.title}` in {place(module.space)}"
            self.ingredients[label] = self.ingredients.get(label, "") + statement.digest
            self.mention(statement.mentions)

    def mention(self, mentioned: Mentions) -> None:
        self.imports.update(prefix for name in mentioned.imports for prefix in with_packages(name))
        self.names |= mentioned.names
        self.texts |= mentioned.texts
        self._add_words(mentioned.texts)

    def _add_words(self, texts: Iterable[str]) -> None:
        """Record the words in strings, because a query or an annotation may name a global."""
        words = mentions.words_in(texts)
        self.names |= words
        self._in_texts |= words

    def follow_values(self) -> None:
        """Digest everything that running tasks can reach, and set `never` if that fails."""
        size = -1
        while self._todo or size < self._size():
            size = self._size()
            while self._todo:
                self._digest(*self._todo.popleft())
            try:
                self._follow_imports()
            except OSError as error:  # The tasks may never import that module, so they can run.
                self.never = self.never or str(error)
            for module in list(self.modules.values()):
                self._follow_names(module)
            for space, names in self.variables():
                module = self.modules[id(space.entries)]
                known = space.entries.keys() | module.names
                for name in sorted(names & known - module.job_names):
                    self.add_name(module, name)
            for base in self.classes:
                self._follow_subclasses(base)

    def _size(self) -> int:
        texts = sum(map(len, (self.names, self._in_texts, self.imports)))
        return len(self.counted) + len(self._statements) + texts + self.looks_up

    def follow_sources(self) -> None:
        """Add the statements that define the reached globals, and everything they mention.

        These statements have already run, so a value that only they use does not prevent
        reuse if it cannot be digested.
        """
        self._with_sources = True
        self.follow_values()

    def _follow_names(self, module: Module) -> None:
        space = module.space
        if module.is_imported and module.name != MODULE and (docstring := space.get("__doc__")):
            label = f"the docstring of {place(space)}"
            self._ingredient((id(space), "docstring"), label, lambda: parts.Prose(docstring))
        # A submodule that the source uses is found by its import statement.
        hidden = module.submodules if self._with_sources else ()
        visible = [name for name in module.names if name not in hidden]
        if module.is_imported:
            self._open(space, set(visible))
        for name in visible:
            if name in module.job_names:
                is_used = name in self.names_in_functions and name in module.source.in_functions
            elif module.is_imported:
                is_used = self.looks_up or self._has(space.get(name))
            else:  # The walk finds the globals that the module's own functions use.
                is_used = name in self._in_texts
            if is_used:
                self.add_name(module, name)
        for statement in module.source.statements if self._with_sources else ():
            if any((id(space), name) in self.counted for name in statement.defines):
                self.add_statement(module, statement)

    def _follow_subclasses(self, base: type) -> None:
        """Include the subclasses that code may find through the user's class `base`.

        Without reflection, only those of a script or notebook are added, and no mappers or
        reducers. The other modules are covered by `unclaimed`.
        """
        subclasses: list[type] = type.__subclasses__(base) if is_own(base.__module__) else []
        if subclasses and self.looks_up:  # Even their order may matter then.
            name = f"the list of subclasses of `{base.__qualname__}`"
            self._ingredient((id(base), "subclasses"), name, lambda: subclasses)
        for kind in sorted(subclasses, key=lambda kind: (kind.__module__, kind.__qualname__)):
            if (
                id(kind) in self._labels
                or issubclass(kind, TaskObject)
                or origins.is_replaced(kind)
            ):
                continue
            if not self._known.of(origins.space_of(kind)).source.statements:
                self.add_class(kind)

    def _has(self, value: Any) -> bool:
        return id(value) in self._labels or self._digests.has(value)

    def _digest(self, label: str, parts: Callable[[], Any]) -> None:
        try:
            digest = self._digests.of(label, parts())
        except Exception as error:  # Digesting calls objects' methods, which may raise anything.
            digest = "unknown"
            self._refuse(
                f"{label} can't be compared with an earlier run ({type(error).__name__}: {error}); "
                "create it in setup(), or in the function that uses it"
            )
        self.ingredients[label] = self.ingredients.get(label, "") + digest

    def _refuse(self, reason: str) -> None:
        if not self._with_sources:
            self.never = self.never or reason

    def _ingredient(self, key: object, name: str, parts: Callable[[], Any]) -> str:
        """Return an ingredient's unique label, and queue it for digesting if it is new."""
        if key not in self._labels:
            self._counts[name] += 1
            label = name if self._counts[name] == 1 else f"{name} (number {self._counts[name]})"
            self._labels[key] = label
            self._kept.append(parts)
            self._todo.append((label, parts))
        return self._labels[key]

    def _note_text(self, text: str) -> None:
        """Record a string value as a possible path, and its words if it may be a query."""
        self.texts.add(text)
        if " " in text or "@" in text:
            self._add_words([text])

    # References ----------------------------------------------------------------------------------

    def _refer(self, code: Any) -> str:
        """Return the label that represents a function, class or module in a value's digest."""
        if code is hash:
            self.names_in_functions.add("hash")
            return "hash"
        if isinstance(code, ModuleType):
            # A module used as a value may be passed to any code, so include all its globals.
            if origins.is_users(vars(code)):
                self._add_all_of(self.add_module(vars(code)))
            return self._module(code)
        if origins.is_of_library(code):
            self.libraries.add(str(code.__module__).partition(".")[0])
            return f"{code.__module__}:{code.__qualname__}"
        if isinstance(code, FunctionType):
            space = code.__globals__
            own = functools.partial(self._function, code)
        else:
            space = origins.space_of(code)
            own = functools.partial(self._class, code)
        if origins.is_users(space):
            self._add_definition(self.add_module(space), code.__qualname__)
            self.definitions.add(f"{code.__module__}:{code.__qualname__}")
        else:
            self.libraries.add(space["__name__"].partition(".")[0])
        name = code.__qualname__.replace(".<locals>", "")
        return self._ingredient(id(code), f"`{name}` in {place(space)}", own)

    def _add_definition(self, module: Module, qualified: str) -> None:
        name = qualified.partition(".")[0]
        if "<locals>" in qualified:
            self.factories.add((id(module.space), name))
        elif module.source.statements:
            self.names.add(name)

    def _module(self, module: ModuleType) -> str:
        if not origins.is_users(vars(module)):
            self.libraries.add(module.__name__.partition(".")[0])
            return module.__name__
        self.add_module(vars(module)).is_imported = True
        return place(vars(module))

    def _global(self, space: Namespace, name: str) -> None:
        value = space[name]
        label = f"`{name}` in {place(space)}"
        if issubclass(type(value), CODE):
            text = self._module(value) if isinstance(value, ModuleType) else self._refer(value)
            if text != label:
                self.ingredients[label] = self.ingredients.get(label, "") + text
        elif type(value) is lazy_imports.PLACEHOLDER:  # This is like an import inside a function.
            target = lazy_imports.target_of(value)
            self.ingredients[label] = self.ingredients.get(label, "") + target
            self.mention(Mentions(frozenset(target.split(".")), imports=frozenset([target])))
        else:
            self._ingredient((id(space), name), label, lambda: value)

    def _add_all_of(self, module: Module) -> None:
        for name in module.names:
            if name not in module.job_names and name not in module.shell_names:
                self.add_name(module, name)

    def _class(self, kind: type) -> object:
        self.classes.append(kind)
        return parts.class_parts(kind), self._annotations(kind)

    def _annotations(self, code: Any) -> object:
        hints = parts.annotations(code)
        self._add_words(parts.strings_in_annotations(hints.values()))
        return hints

    def _function(self, function: FunctionType) -> object:
        """Return a function's parts, and follow its globals if it is user code.

        A library function, such as a decorator's wrapper, reaches user code only by its closure.
        """
        self.all_functions.append(function)
        if origins.is_users(function.__globals__):
            self._follow_code(function)
        return parts.function_parts(function), self._annotations(function)

    def _follow_code(self, function: FunctionType) -> None:
        space = function.__globals__
        module = self.add_module(space)
        mentioned = mentions.of_code(function.__code__, function.__doc__)
        self._read(function)
        self.mention(mentioned)
        self.code_files.add(function.__code__.co_filename)
        if self._with_sources:
            return
        aliases = (space[name] for name in mentioned.names if name in space)
        names = mentioned.names | {
            alias.__name__ for alias in aliases if origins.is_of_python(alias)
        }
        self.names_in_functions |= names - {"hash"} if function.__name__ == "__hash__" else names
        if hiding := names & _IMPORTS:
            self._refuse(
                f"`{function.__qualname__}` in {place(space)} uses {min(hiding)}, so the code "
                "that it imports is not known; import it at the top of the file"
            )
        if names & _LOOKS_UP or names >= {"sys", "modules"}:
            self.looks_up = True
            self._add_all_of(module)

    # Imports inside functions --------------------------------------------------------------------

    def _follow_imports(self) -> None:
        """Include the modules that the code may import, without importing them.

        Importing a library may take seconds, and a guessed name may belong to a script.
        """
        while wanted := sorted(self.imports - self._tried):
            self._tried.update(wanted)
            for name in wanted:
                location = self._known.location(name)
                if location == "":
                    self.libraries.add(name.partition(".")[0])
                elif location and name in sys.modules:
                    self._module(sys.modules[name])
                elif location and location not in self.code_files and is_visible_file(location):
                    self.add_file(name, location)

    def add_file(self, name: str, path: str) -> None:
        """Include all statements of a module that is not imported yet, and so has no values."""
        self.paths.append(path)
        self.definitions.add(f"{name}:")
        is_package = bool(origins.folder_of(path))
        label = place({"__name__": name} | ({"__path__": ""} if is_package else {}))
        try:
            package = name if is_package else name.rpartition(".")[0]
            source = statements.read(Path(path).read_bytes(), package)
        except (SyntaxError, ValueError):  # The module is compiled, or its source is invalid.
            self.ingredients[label] = file_digest(path)
            return
        self.ingredients[label] = source.digest
        for mentioned in (statement.mentions for statement in source.statements):
            self.mention(mentioned)
            if not self._with_sources:
                self.names_in_functions |= mentioned.names
                self.looks_up |= bool(mentioned.names & _LOOKS_UP)
