"""Parsing a module into its top-level statements, each with a digest of its syntax tree."""

import ast
import functools
import hashlib
import re
import warnings
from collections.abc import Iterable, Iterator, Set
from typing import Literal, NamedTuple

from mapreduce.engine.usercode.fingerprints import mentions
from mapreduce.engine.usercode.fingerprints.mentions import Mentions
from mapreduce.engine.usercode.shipping.imports import named_by
from mapreduce.engine.usercode.shipping.source_check import parsed

_NEVER_IN_TASKS = ("__name__ == '__main__'", "TYPE_CHECKING", "typing.TYPE_CHECKING")
_SETS = re.compile(r"(set(?!_index)\w+|\w*seed|field_size_limit|register\w*)$")
_FUNCTIONS = (ast.FunctionDef, ast.AsyncFunctionDef)
_CONSTRUCTORS = ("__new__", "__init__", "__post_init__", "__init_subclass__")

Kind = Literal["import", "literal", "function", "other"]


class Running(NamedTuple):
    """The calls and possible side effects of a piece of code."""

    calls: frozenset[str]
    """The unqualified names of the functions that the code calls: "b" for `a.b()`."""
    changes_library: bool
    """Whether the code may modify something imported, as `os.environ["TZ"] = zone` does.

    Such a change is not visible in any of the user's values.
    """


class Statement(NamedTuple):
    """A top-level statement of a module. An import of several names is split into several."""

    defines: tuple[str, ...]
    """The names that the statement binds, if it is a definition, import or plain assignment."""
    kind: Kind
    title: str
    """A label for messages: the first name that the statement defines, or its first line."""
    digest: str
    mentions: Mentions
    at_import: Running
    when_called: Running
    """The effects of calling the function or class that the statement defines."""
    subject: str
    """The variable that the statement acts on: "a" for `a.b()` or `a[k] = v`; otherwise ""."""


class Source(NamedTuple):
    """A module without its comments and its layout."""

    statements: tuple[Statement, ...] = ()
    in_main_block: frozenset[str] = frozenset()
    """The variables in blocks that tasks never run, such as `if __name__ == "__main__":`."""
    in_functions: frozenset[str] = frozenset()
    """The variable names, but not attribute names, that the module's functions use."""
    docstring: str = ""

    @property
    def digest(self) -> str:
        return _digest(" ".join([*(stmt.digest for stmt in self.statements), self.docstring]))


@functools.lru_cache(maxsize=256)
def read(source: bytes, package: str = "") -> Source:
    """Parse the source of a module in `package`. Invalid source raises `SyntaxError`.

    >>> source = read(b"import os, re\\nSIZE = len('abc')\\nos.nice(SIZE)  # why")
    >>> [(stmt.title, stmt.defines) for stmt in source.statements]
    [('os', ('os',)), ('re', ('re',)), ('SIZE', ('SIZE',)), ('os.nice(SIZE)', ())]
    """
    with warnings.catch_warnings(action="ignore"):  # The import has already shown any warnings.
        tree = parsed(source)
        nodes = list(ast.walk(tree))
        skipped = [node for top in tree.body if _is_skipped(top) for node in ast.walk(top)]
        functions = (node for node in nodes if isinstance(node, (*_FUNCTIONS, ast.Lambda)))
        imported = _imported(nodes)
        return Source(
            tuple(_statement(node, imported, package) for node in _single(tree.body)),
            frozenset(_variables(skipped)),
            frozenset(name for node in functions for name in _variables(ast.walk(node))),
            ast.get_docstring(tree, clean=False) or "",
        )


def digest_of_script(source: bytes) -> str:
    """Digest a script's whole syntax tree, including its main block. May raise `SyntaxError`."""
    return _digest(ast.dump(parsed(source)))


def _single(body: Iterable[ast.stmt]) -> Iterator[ast.stmt]:
    """Yield the statements that tasks run, with one import per name and without docstrings."""
    for node in body:
        match node:
            case ast.If() if _is_skipped(node):
                yield from _single(node.orelse)
            case ast.Import():
                yield from (ast.Import([alias]) for alias in node.names)
            case ast.ImportFrom():
                yield from (ast.ImportFrom(node.module, [name], node.level) for name in node.names)
            case _ if not _is_docstring(node):
                yield node


def _is_skipped(node: ast.stmt) -> bool:
    return isinstance(node, ast.If) and ast.unparse(node.test) in _NEVER_IN_TASKS


def _is_docstring(node: ast.AST) -> bool:
    return isinstance(node, ast.Expr) and isinstance(node.value, ast.Constant)


def _variables(nodes: Iterable[ast.AST]) -> Iterator[str]:
    return (node.id for node in nodes if isinstance(node, ast.Name))


def _imported(nodes: Iterable[ast.AST]) -> set[str]:
    """Return the names that imports bind, except imports from `mapreduce`."""
    return {
        _bound_by(alias)
        for node in nodes
        if isinstance(node, ast.Import | ast.ImportFrom)
        for alias in node.names
        if (getattr(node, "module", None) or alias.name).partition(".")[0] != "mapreduce"
    }


def _bound_by(alias: ast.alias) -> str:
    return (alias.asname or alias.name).partition(".")[0]


def _statement(node: ast.stmt, imported: Set[str], package: str) -> Statement:
    defines = _defines(node)
    digest = _digest(ast.dump(node))
    title = defines[0] if defines else ast.unparse(node).partition("\n")[0][:60]
    at_import = _running([node], imported)
    when_called = _running(_body(node), imported)
    subject = _subject(node)
    used = _mentions(node, package)
    return Statement(defines, _kind(node), title, digest, used, at_import, when_called, subject)


def _digest(text: str) -> str:
    return hashlib.sha256(text.encode(errors="surrogatepass")).hexdigest()[:32]


def _defines(node: ast.stmt) -> tuple[str, ...]:
    match node:
        case ast.FunctionDef() | ast.AsyncFunctionDef() | ast.ClassDef():
            return (node.name,)
        case ast.Import(names=[alias]) | ast.ImportFrom(names=[alias]) if alias.name != "*":
            return (_bound_by(alias),)
    targets = [child for target in _targets(node) for child in ast.walk(target)]
    is_plain = not any(isinstance(child, ast.Attribute | ast.Subscript) for child in targets)
    return tuple(_variables(targets)) if is_plain else ()


def _targets(node: ast.AST) -> list[ast.expr]:
    match node:
        case ast.Assign() | ast.Delete():
            return node.targets
        case ast.AugAssign() | ast.AnnAssign():
            return [node.target]
    return []


def _kind(node: ast.stmt) -> Kind:
    if isinstance(node, ast.Import | ast.ImportFrom):
        return "import"
    if isinstance(node, _FUNCTIONS):
        return "other" if node.decorator_list else "function"
    has_code = any(isinstance(child, ast.Call | ast.Lambda) for child in ast.walk(node))
    return "literal" if _targets(node) and not has_code else "other"


def _mentions(node: ast.stmt, package: str) -> Mentions:
    """Return the names and strings in a statement, removing the docstrings from `node`.

    The statement is compiled, because the compiler knows which names are local.
    """
    imports = []
    for child in ast.walk(node):
        imports += named_by(child, package)
        if isinstance(child, ast.Expr) and _is_docstring(child):
            child.value = ast.Constant(None)
    module = ast.fix_missing_locations(ast.Module([node], []))
    used = mentions.of_code(compile(module, "", "exec", dont_inherit=True))
    return used._replace(names=used.names - {"__doc__"}, imports=frozenset(imports))


# What statements do ------------------------------------------------------------------------------


def _body(node: ast.stmt) -> list[ast.stmt]:
    """Return the body of a function, or the bodies of a class's constructor methods."""
    if isinstance(node, ast.ClassDef):
        makers = (method for method in node.body if getattr(method, "name", "") in _CONSTRUCTORS)
        return [statement for method in makers for statement in _body(method)]
    return node.body if isinstance(node, _FUNCTIONS) else []


def _running(body: Iterable[ast.AST], imported: Set[str]) -> Running:
    nodes = list(_executed(body))
    called = [expr.func for expr in nodes if isinstance(expr, ast.Call)]
    called += (expr for node in nodes for expr in getattr(node, "decorator_list", ()))
    calls = [(_root(expr), str(getattr(expr, "attr", getattr(expr, "id", "")))) for expr in called]
    changed = {*map(_subject, nodes), *(root for root, name in calls if _SETS.match(name))}
    return Running(frozenset(name for _, name in calls), not changed.isdisjoint(imported))


def _executed(nodes: Iterable[ast.AST]) -> Iterator[ast.AST]:
    """Yield `nodes` and their descendants, skipping function bodies."""
    for node in nodes:
        yield node
        if isinstance(node, (*_FUNCTIONS, ast.Lambda)):
            yield from _executed([node.args, *getattr(node, "decorator_list", ())])
        else:
            yield from _executed(ast.iter_child_nodes(node))


def _subject(node: ast.AST) -> str:
    parts = [node.value] if isinstance(node, ast.Expr) else _targets(node)
    return next((_root(expr) for expr in parts if not isinstance(expr, ast.Name)), "")


def _root(node: ast.expr) -> str:
    """Return the variable at the start of an expression: "a" for `a.b(c)[d]`."""
    while isinstance(node, ast.Attribute | ast.Subscript | ast.Call):
        node = node.func if isinstance(node, ast.Call) else node.value
    return node.id if isinstance(node, ast.Name) else ""
