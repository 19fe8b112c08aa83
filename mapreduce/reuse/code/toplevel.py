"""Reads the statements at the top level of a module: its imports, and those with side effects.

An assignment or a definition shows in the value of its name. A statement such as
`decimal.getcontext().prec = 3` changes what the module's functions compute, and shows in no value.
"""

import ast
import functools
import hashlib
import re
from collections.abc import Iterable, Iterator, Set
from typing import NamedTuple

from mapreduce.usercode.shipping.imports import named_by
from mapreduce.usercode.shipping.source_check import JOB, parsed

_NEVER_IN_TASKS = ("__name__ == '__main__'", "TYPE_CHECKING", "typing.TYPE_CHECKING")
_SETS = re.compile(r"\b(set(?!_index)\w+|seed|manual_seed|field_size_limit)$")


class TopLevel(NamedTuple):
    """What a module does when it is imported."""

    digest: str
    """Of the whole file, without comments and layout."""
    imports: tuple[str, ...]
    effect: str
    """The first statement with a side effect, shortened; "" if there is none."""
    names: tuple[str, ...]
    """The names and attributes in all such statements."""


@functools.lru_cache(maxsize=256)
def top_level(source: bytes, package: str = "") -> TopLevel:
    """Read a module of `package`. Raises `SyntaxError`.

    >>> top_level(b"import random\\nSIZE = len('abc')").effect
    ''
    >>> top_level(b"import random\\nfor seed in SEEDS: random.seed(seed)").effect
    'random.seed(seed)'
    """
    tree = parsed(source)
    statements = [(top, one) for top in tree.body for one in _executed([top])]
    setters = _setters(tree)
    effects = [(top, one) for top, one in statements if _has_effect(one) or _calls(one, setters)]
    # The function `job` is called when the file is loaded.
    effects += ((one, one) for _, one in statements if JOB in setters and _defines(one) == JOB)
    around = (node for top, one in effects for node in ast.walk(_around(top, one)))
    names = (getattr(node, "id", None) or getattr(node, "attr", None) for node in around)
    return TopLevel(
        hashlib.sha256(ast.dump(tree).encode()).hexdigest()[:32],
        tuple(name for _, one in statements for name in named_by(one, package)),
        ast.unparse(effects[0][1]).partition("\n")[0][:60] if effects else "",
        tuple(dict.fromkeys(filter(None, names))),
    )


def _executed(nodes: Iterable[ast.AST]) -> Iterator[ast.stmt]:
    """The statements that may run at an import, also in conditions, loops and classes."""
    for node in nodes:
        if isinstance(node, ast.If) and ast.unparse(node.test) in _NEVER_IN_TASKS:
            yield from _executed(node.orelse)
        elif isinstance(node, ast.stmt | ast.ExceptHandler | ast.match_case):
            if isinstance(node, ast.stmt):
                yield node
            if not isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef):
                yield from _executed(ast.iter_child_nodes(node))


def _around(top: ast.stmt, statement: ast.stmt) -> ast.stmt:
    """The statement with the conditions and loops that decide whether it runs."""
    return statement if isinstance(top, ast.ClassDef) else top


def _has_effect(statement: ast.stmt) -> bool:
    match statement:
        case ast.Expr(value=ast.Constant()):
            return False
        case ast.Expr():
            return True
        case ast.Assign(targets=targets) | ast.Delete(targets=targets):
            return not all(map(_is_name, targets))
        case ast.AugAssign(target=target) | ast.AnnAssign(target=target):
            return not _is_name(target)
    return False


def _setters(tree: ast.Module) -> set[str]:
    """The functions at the top level that change a module, as `os.environ["TZ"] = zone` does."""
    aliases = (node for node in ast.walk(tree) if isinstance(node, ast.alias))
    imported = {(alias.asname or alias.name).partition(".")[0] for alias in aliases}
    return {
        name
        for function in tree.body
        if (name := _defines(function))
        for one in _executed(ast.iter_child_nodes(function))
        if _has_effect(one) and re.split(r"\W", ast.unparse(one))[0] in imported
    }


def _defines(statement: ast.stmt) -> str:
    return statement.name if isinstance(statement, ast.FunctionDef) else ""


def _calls(statement: ast.stmt, setters: Set[str]) -> bool:
    """True for an assignment that calls one of these, or a function such as `numpy.seterr`."""
    nodes = ast.walk(statement) if isinstance(statement, ast.Assign | ast.AnnAssign) else ()
    called = (ast.unparse(node.func) for node in nodes if isinstance(node, ast.Call))
    return any(name in setters or _SETS.search(name) for name in called)


def _is_name(target: ast.expr) -> bool:
    """True if only names get a value. An assignment to `_` is there for its effect."""
    if isinstance(target, ast.Name):
        return target.id != "_"
    return not any(isinstance(node, ast.Attribute | ast.Subscript) for node in ast.walk(target))
