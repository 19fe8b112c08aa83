"""Follows the values of environment variables through the source of the user's modules.

A statement that reads a variable, or uses a derived global, makes the globals that it sets
derived too. A module is parsed only if it mentions such a value, and at most once.
"""

import ast
import functools
import re
import sys
from collections import defaultdict, deque
from collections.abc import Collection, Iterable, Iterator, Mapping
from types import ModuleType
from typing import Any

from mapreduce.engine.usercode.own_modules import collector
from mapreduce.engine.usercode.own_modules.env_reads import (
    ADDED_LINES,
    FUNCTIONS,
    at_import,
    called,
    is_read,
    source_of,
    syntax_tree,
)
from mapreduce.engine.usercode.own_modules.env_watch import Position
from mapreduce.engine.usercode.own_modules.trees import ATOMS
from mapreduce.engine.usercode.own_modules.writes import CHANGING_METHODS
from mapreduce.engine.usercode.shipping.ownership import is_own
from mapreduce.engine.usercode.shipping.pickling import own_modules
from mapreduce.engine.usercode.walk import attributes_of

_WORD = re.compile(r"\w+")


def derived(variables: Collection[str], reads: Mapping[str, Collection[Position]]) -> set[str]:
    """Return the places that the user's modules compute from variables, or from watched `reads`.

    A place is a global or a class's attribute, such as "cfg:Limits.size".
    """
    if not variables:
        return set()
    with collector.paused():  # the syntax trees have many nodes
        return _Flow(variables, reads).places()


def includes(places: Collection[str], place: str) -> bool:
    """Return whether `place`, or the global that contains it, is among the `derived` places."""
    module, _, path = place.partition(":")
    return place in places or f"{module}:{path.partition('.')[0]}" in places


def uses_sets(places: Iterable[str]) -> bool:
    """Return whether the module of any place creates a set, whose order differs between imports."""
    modules = filter(None, {sys.modules.get(place.partition(":")[0]) for place in places})
    nodes = (node for module in modules for node in ast.walk(syntax_tree(source_of(module))))
    return any(type(n) in (ast.Set, ast.SetComp) or called(n) == "set" for n in nodes)


class _Module:
    """The source of a module, and the state of its analysis."""

    def __init__(self, module: ModuleType, reads: Collection[Position]) -> None:
        self.module = module
        self.source = source_of(module)
        self.words = set(_WORD.findall(self.source))
        self.read_ends = {(line + ADDED_LINES, column) for line, column in reads}
        self.aliases = {
            name: _short(str(attributes_of(value).get("__name__")))
            for name, value in attributes_of(module).items()
            if issubclass(type(value), ModuleType)
        }
        """The short names of the modules that its globals hold."""
        self.own: set[str] = set()
        """Its derived globals."""
        self.new_words: set[str] = set()
        """The words whose statements must be examined again."""

    @functools.cached_property
    def statements(self) -> list[tuple[str, ast.stmt, str]]:
        """The statements of the module and its classes, each with a class prefix and its text."""
        lines = [""] * ADDED_LINES + self.source.split("\n")

        def flattened(prefix: str, body: list[ast.stmt]) -> Iterator[tuple[str, ast.stmt, str]]:
            for node in body:
                if isinstance(node, ast.ClassDef):
                    inner = f"{prefix}{node.name}."
                    yield from ((inner, _inheriting(b), ast.unparse(b)) for b in node.bases)
                    yield from flattened(inner, node.body)
                else:
                    first = min(n.lineno for n in (node, *getattr(node, "decorator_list", ())))
                    yield prefix, node, "\n".join(lines[first - 1 : node.end_lineno])

        return list(flattened("", syntax_tree(self.source).body))

    @functools.cached_property
    def statements_by_word(self) -> dict[str, set[int]]:
        """The indexes into `statements`. The word of a star import is "*"."""
        indexes = defaultdict(set)
        for index, (_, _, text) in enumerate(self.statements):
            for word in ("*",) * ("import *" in text) + (*_WORD.findall(text),):
                indexes[word].add(index)
        return indexes

    def readers(self, variables: Collection[str]) -> set[int]:
        """Return the indexes of the statements that may read any of the variables."""
        mentioned = [name for name in variables if name in self.source]
        if not mentioned and not self.read_ends:
            return set()
        lines = {line for line, _ in self.read_ends}
        return {
            index
            for index, (_, node, text) in enumerate(self.statements)
            if any(name in text for name in mentioned)
            or not lines.isdisjoint(range(node.lineno, (node.end_lineno or 0) + 1))
        }


class _Flow:
    """Finds the derived places. Imports are matched by the last part of a module's name."""

    def __init__(self, variables: Collection[str], reads: Mapping[str, Collection[Position]]):
        self._variables = variables
        self._modules = {
            module.__name__: _Module(module, reads.get(module.__name__, ()))
            for module in own_modules(False, ())
            if module.__name__ != "__main__"  # tasks don't run it; it makes the program's changes
        }
        self._places: set[str] = set()
        self._exported: defaultdict[str, set[str]] = defaultdict(set)
        """The derived globals, by the short name of their module."""
        self._waiting: deque[_Module] = deque()
        self._mentioning: defaultdict[str, set[str]] = defaultdict(set)
        """The names of the modules that mention each word or short module name, or "*"."""
        for name, module in self._modules.items():
            words = [*module.words, *module.aliases.values(), *name.split(".")[:-1]]
            for word in words + ["*"] * ("import *" in module.source):
                self._mentioning[word].add(name)

    def places(self) -> set[str]:
        for module in self._modules.values():
            self._examine(module, module.readers(self._variables))
        while self._waiting:
            module = self._waiting.popleft()
            words, module.new_words = module.new_words, set()
            self._examine(module, {i for w in words for i in module.statements_by_word.get(w, ())})
        return self._places

    def _examine(self, module: _Module, indexes: Iterable[int]) -> None:
        for index in indexes:
            prefix, statement, _ = module.statements[index]
            for path in list(self._paths(module, prefix, statement)):
                self._add(path if ":" in path else f"{module.module.__name__}:{prefix}{path}")

    def _add(self, place: str) -> None:
        """Record a derived place, and queue the modules that may use it."""
        owner, _, path = place.partition(":")
        name = path.partition(".")[0]
        module = self._modules.get(owner)
        if module and name != path and place not in self._places:  # the class's body may use it
            self._queue([owner], path.rpartition(".")[2])
        self._places.add(place)
        if module and name not in module.own:
            module.own.add(name)
            self._queue([owner], name)
        if name not in self._exported[_short(owner)]:
            self._exported[_short(owner)].add(name)
            importers = self._mentioning[_short(owner)]
            self._queue(importers & self._mentioning[name], name)
            self._queue(importers & self._mentioning["*"], "*")

    def _queue(self, names: Iterable[str], word: str) -> None:
        for module in map(self._modules.__getitem__, names):
            if not module.new_words:
                self._waiting.append(module)
            module.new_words.add(word)

    def _paths(self, module: _Module, prefix: str, statement: ast.stmt) -> Iterable[str]:
        """Return the paths in a module, or the places, that a statement derives."""
        if isinstance(statement, ast.ImportFrom):
            package = str(module.module.__package__).rsplit(".", max(statement.level - 1, 0))[0]
            exported = self._exported[_short(statement.module or package)]
            if statement.names[0].name == "*":
                return exported
            return (name.asname or name.name for name in statement.names if name.name in exported)
        nodes = list(at_import(statement))
        scope = f"{module.module.__name__}:{prefix}"
        loaded = (n.id for n in nodes if isinstance(n, ast.Name) and isinstance(n.ctx, ast.Load))
        uses_attribute = prefix and any(scope + name in self._places for name in loaded)
        if isinstance(statement, FUNCTIONS):
            nodes = list(ast.walk(statement))
            assigned = (n for node in nodes if isinstance(node, ast.Global) for n in node.names)
            if statement.name in module.own or self._uses_derived(module, nodes):
                return [statement.name, *assigned, *_filled(nodes)]
            return [statement.name] if uses_attribute else []  # in a default argument
        is_affected = uses_attribute or self._uses_derived(module, nodes)
        return self._set_by(nodes, module.module) if is_affected else []

    def _uses_derived(self, module: _Module, nodes: list[ast.AST]) -> bool:
        local = {n.asname: _short(n.name) for n in nodes if isinstance(n, ast.alias)}
        ends = module.read_ends

        def is_derived(node: ast.AST) -> bool:
            match node:
                case ast.expr() | ast.For() if (node.end_lineno, node.end_col_offset) in ends:
                    return True
                case ast.Name(name, ast.Load()):
                    return name in module.own
                case ast.Attribute(ast.Name(owner), name):
                    short = local.get(owner) or module.aliases.get(owner, owner)
                    return name in self._exported.get(short, ())
                case ast.Attribute(ast.Attribute(attr=owner), name):
                    return name in self._exported.get(owner, ())
            return any(is_read(node, variable) for variable in self._variables)

        return any(map(is_derived, nodes))

    def _set_by(self, nodes: Iterable[ast.AST], module: ModuleType) -> Iterator[str]:
        """Yield the names that nodes assign, and the places of the objects they modify or call."""
        for node in nodes:
            match node:
                case ast.Name(name, ast.Store()):
                    yield name
                case ast.FunctionDef(name) | ast.AsyncFunctionDef(name) | ast.ClassDef(name):
                    yield name
                case ast.Attribute(ctx=ast.Store()) | ast.Subscript(ctx=ast.Store()):
                    yield from self._places_of(ast.unparse(node), module)
                case ast.Expr(ast.Call(function)):
                    if isinstance(function, ast.Attribute) and isinstance(function.value, ast.Name):
                        yield function.value.id  # also a library, as in `random.seed(SEED)`
                    yield from self._places_of(ast.unparse(function), module)

    def _places_of(self, target: str, module: ModuleType) -> Iterator[str]:
        """Yield the globals that hold the object to which a target like `cfg.api.url` belongs."""
        name, *steps = re.split(r"\W", target)
        value: Any = vars(module).get(name)
        if issubclass(type(value), ModuleType):
            if steps and is_own(value.__name__):
                yield from self._places_of(".".join(steps), value)
        elif type(value) not in ATOMS:
            yield from self._holders.pop(id(value), ())  # once is enough
        elif name in vars(module):
            yield f"{module.__name__}:{name}"

    @functools.cached_property
    def _holders(self) -> dict[int, list[str]]:
        """The places of all globals, by the ids of their values."""
        holders = defaultdict(list)
        for owner, module in self._modules.items():
            for name, value in attributes_of(module.module).items():
                holders[id(value)].append(f"{owner}:{name}")
        return holders


def _inheriting(base: ast.expr) -> ast.stmt:
    """Return the statement `__base__ = base`, by which a subclass depends on its base class."""
    return ast.copy_location(ast.Assign([ast.Name("__base__", ast.Store())], base), base)


def _short(module: str) -> str:
    return module.rpartition(".")[2]


def _filled(nodes: Iterable[ast.AST]) -> Iterator[str]:
    """Yield the names of the containers that some nodes modify."""
    for node in nodes:
        match node:
            case ast.Subscript(ast.Name(name), ctx=ast.Store()):
                yield name
            case ast.Call(ast.Attribute(ast.Name(name), method)) if method in CHANGING_METHODS:
                yield name
