"""Searches the program's source for statements that may change the result of a cached function."""

import ast
import functools
import linecache
import re
from collections.abc import Collection, Iterable, Iterator, Mapping
from types import ModuleType
from typing import Any, NamedTuple

from mapreduce.engine.usercode.own_modules.env_reads import FUNCTIONS, source_of, syntax_tree
from mapreduce.engine.usercode.own_modules.trees import Steps
from mapreduce.engine.usercode.own_modules.writes import CHANGING_METHODS
from mapreduce.engine.usercode.shipping.pickling import own_modules

MAX_PASSED_STEPS = 2
"""How deep in a result the search tells apart the parts that are passed to functions."""
_CHANGING_METHODS = {*CHANGING_METHODS, "clear", "discard", "pop", "remove", "reverse", "sort"}

_Definition = ast.FunctionDef | ast.AsyncFunctionDef


class Change(NamedTuple):
    """A part of a result that a statement may change."""

    path: Steps
    is_indirect: bool
    """True if the statement is in a function or method that has received the result."""


class TaskFunctions(NamedTuple):
    """The names of the functions whose changes are ignored, because tasks make them too."""

    reachable: Collection[str]
    """The functions that tasks may call, which include all methods of the job's classes."""
    named: Collection[str]
    """The functions and methods that the code of the reachable functions names."""


class ChangedPaths:
    """The search for one result, in the program's modules and notebook cells."""

    def __init__(self, cached: Any, result: Any, of_tasks: TaskFunctions) -> None:
        modules = own_modules(False, ())
        self._function = cached.__name__
        self._variables = {
            name for m in modules for name, held in vars(m).copy().items() if held is result
        }
        self._users = _sources_that_reach(cached, result, modules)
        """The sources in which the search begins."""
        imported = {word for source in self._users for word in re.findall(r"\w+", source)}
        helpers = (module for module in modules if module.__name__.rpartition(".")[2] in imported)
        self._sources = self._users | set(map(source_of, helpers))
        """The sources in which called functions are looked up."""
        self._of_tasks = of_tasks
        self._tree_of = functools.cache(syntax_tree)
        self._functions_named = functools.cache(self._find_functions)
        self._searched: set[tuple[_Definition, str, Steps]] = set()
        self._waiting: list[tuple[_Definition, str, Steps]] = []
        """The functions to search, each with a parameter and the path of the part that it holds."""

    def __iter__(self) -> Iterator[Change]:
        names = "|".join(map(re.escape, [self._function, *self._variables]))
        for tree in self._trees_with(f"({names})", self._users):
            yield from self._changes_in(tree, {})
        while self._waiting:
            function, parameter, path = entry = self._waiting.pop()
            if entry not in self._searched:
                self._searched.add(entry)
                yield from self._changes_in(function, {parameter: path})

    def _trees_with(self, pattern: str, sources: Iterable[str]) -> Iterator[ast.Module]:
        return map(self._tree_of, filter(re.compile(rf"\b{pattern}\b").search, sources))

    def _changes_in(self, root: ast.AST, parameters: Mapping[str, Steps]) -> Iterator[Change]:
        """Yield the changes in a module or function, and queue the functions that receive a part.

        `parameters` maps a function's parameters to the paths of the parts that they hold.
        """
        nodes = list(self._nodes(root))
        aliases = _aliases(nodes)

        def paths_of(node: ast.expr | None, seen: tuple[str, ...] = ()) -> Iterator[Steps]:
            """Yield the paths to the parts that an expression may refer to. `...` is any key."""
            match node:
                case ast.Call(ast.Name(name) | ast.Attribute(attr=name)) if name == self._function:
                    yield ()
                case ast.Name(name) if name in parameters:
                    yield parameters[name]
                case ast.Name(name) | ast.Attribute(attr=name) if name in self._variables:
                    yield ()
                case ast.Attribute(owner, key) | ast.Subscript(owner, ast.Constant(key)):
                    yield from ((*path, key) for path in paths_of(owner, seen))
                case ast.Subscript(owner):
                    yield from ((*path, ...) for path in paths_of(owner, seen))
                case ast.Name(name) if name not in seen:
                    for value in aliases.get(name, ()):
                        yield from paths_of(value, (*seen, name))

        for node in nodes:
            for path in paths_of(_changed_by(node)):
                yield Change(_known_prefix(path), bool(parameters))
            if isinstance(node, ast.Call) and any(list(paths_of(a)) for a in _arguments(node)):
                self._waiting += (
                    (callee, name, _shortened(path))
                    for callee in self._definitions(node)
                    for name, argument in _bound(node, callee)
                    for path in paths_of(argument)
                )

    def _nodes(self, node: ast.AST) -> Iterator[ast.AST]:
        """Yield a node's descendants, except those in the tasks' functions."""
        for child in ast.iter_child_nodes(node):
            if not (isinstance(child, FUNCTIONS) and child.name in self._of_tasks.reachable):
                yield child
                yield from self._nodes(child)

    def _definitions(self, call: ast.Call) -> list[_Definition]:
        """Return the program's functions and methods that have the called name."""
        match call.func:
            case ast.Name(name) | ast.Attribute(attr=name) if name not in self._of_tasks.named:
                return self._functions_named(name)
        return []

    def _find_functions(self, name: str) -> list[_Definition]:
        trees = self._trees_with(rf"def\s+{name}", self._sources)
        nodes = (node for tree in trees for node in ast.walk(tree))
        return [node for node in nodes if isinstance(node, FUNCTIONS) and node.name == name]


def _known_prefix(path: Steps) -> Steps:
    return path[: path.index(...)] if ... in path else path


def _shortened(path: Steps) -> Steps:
    """Replace the end of a long path by `...`, because recursive calls would extend it forever."""
    prefix = _known_prefix(path)[:MAX_PASSED_STEPS]
    return path if prefix == path else (*prefix, ...)


def _sources_that_reach(cached: Any, result: Any, modules: Iterable[ModuleType]) -> set[str]:
    """Return the notebook cells, and the modules that hold or import a function or its result."""
    entries = (entry for entry in list(linecache.cache.values()) if len(entry) == 4)
    sources = {"".join(lines) for _, mtime, lines, _ in entries if mtime is None}
    # The import may be inside a function, and may name only a package that passes the function on.
    names = "|".join(map(re.escape, cached.__module__.split(".")))
    importing = re.compile(rf"^\s*(from|import)\s.*\b({names})\b", re.MULTILINE)
    for module in modules:
        source = source_of(module)
        holds = any(value is cached or value is result for value in vars(module).copy().values())
        is_home = module.__name__ == cached.__module__
        if holds or is_home or (cached.__name__ in source and importing.search(source)):
            sources.add(source)
    return sources


def _aliases(nodes: Iterable[ast.AST]) -> dict[str, list[ast.expr | None]]:
    """Return the expressions that the nodes assign to each name."""
    aliases: dict[str, list[ast.expr | None]] = {}
    for node in nodes:
        match node:
            case ast.Assign([ast.Name(name), *_], value) | ast.AnnAssign(ast.Name(name), _, value):
                aliases.setdefault(name, []).append(value)
    return aliases


def _arguments(call: ast.Call) -> list[ast.expr]:
    """Return a call's arguments, and the object whose method it calls."""
    owner = [call.func.value] if isinstance(call.func, ast.Attribute) else []
    return [*owner, *call.args, *(keyword.value for keyword in call.keywords)]


def _bound(call: ast.Call, callee: _Definition) -> Iterator[tuple[str, ast.expr]]:
    """Yield the names of a function's parameters, each with the argument that a call passes."""
    names = [parameter.arg for parameter in (*callee.args.posonlyargs, *callee.args.args)]
    is_method = names[:1] in (["self"], ["cls"])
    owner = [call.func.value] if is_method and isinstance(call.func, ast.Attribute) else []
    yield from zip(names, [*owner, *call.args])
    yield from ((keyword.arg, keyword.value) for keyword in call.keywords if keyword.arg)


def _changed_by(node: ast.AST) -> ast.expr | None:
    """Return the expression whose value a node replaces or modifies, if any."""
    match node:
        case ast.Attribute() | ast.Subscript() if not isinstance(node.ctx, ast.Load):
            return node
        case ast.Call(ast.Attribute(owner, method)) if method in _CHANGING_METHODS:
            return owner
        case ast.Call(ast.Name("setattr"), [owner, *_]):
            return owner
    return None
