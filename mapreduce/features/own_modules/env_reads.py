"""Finds in a module's file the environment variables that it reads when it is imported.

A read is `environ[NAME]`, or any call whose first argument is the name, such as `getenv(NAME)` or
the user's own `setting(NAME)`. The name is a literal, at the top level or in a function of the
module that the top level calls.
"""

import ast
import linecache
import os
import sys
from collections.abc import Collection, Iterable, Iterator, Mapping
from types import ModuleType

from mapreduce.engine.usercode.shipping.source_check import parsed

_FUNCTIONS = (ast.FunctionDef, ast.AsyncFunctionDef)


def warn(modules: Iterable[ModuleType], env: Mapping[str, str]) -> None:
    """Warn if a module pickled by value has read a variable that `env` sets differently."""
    for module in modules:
        for name in _read_otherwise(module, env):
            is_main = module.__name__ == "__main__"
            who = "the main program" if is_main else f"the module {module.__name__}"
            print(
                f"warning: {who} has read {name} here, so tasks see that value instead of the "
                "value in `env`. Read the variable inside a function, or set it before the "
                f"{'program starts' if is_main else 'import; or name the module in modules='}",
                file=sys.stderr,
            )


def _read_otherwise(module: ModuleType, env: Mapping[str, str]) -> Iterator[str]:
    """Yield the variables of `env` for which the module read a different value at import.

    A global that was assigned straight from the variable is trusted over `os.environ`,
    because the program may have changed its environment since the import.
    """
    tree = _tree(module, env)
    for name, value in env.items():
        for statement in _reading(tree, name):
            had = os.environ.get(name)
            match statement:
                case ast.Assign([ast.Name(target)], read) if _is_read(read, name):
                    had = vars(module).get(target, had)
            if str(had) != value:
                yield name
                break


def derived(module: ModuleType, variables: Collection[str]) -> set[str]:
    """Return the globals that the module computes at import from these environment variables."""
    tree = _tree(module, variables)
    reading = [stmt for name in variables for stmt in _reading(tree, name)]
    names: set[str] = set()
    while new := {name for stmt in reading for name in _defined(stmt)} - names:
        names |= new
        reading = [stmt for stmt in tree.body if not names.isdisjoint(_used(_at_import(stmt)))]
    return names


def _tree(module: ModuleType, variables: Iterable[str]) -> ast.Module:
    """Parse a module's file. Return an empty tree if it is invalid or names no such variable."""
    text = "".join(linecache.getlines(vars(module).get("__file__") or ""))
    try:
        # Two extra lines disable any encoding declaration, since the text is now UTF-8.
        return parsed(f"#\n#\n{text}".encode() if any(name in text for name in variables) else b"")
    except (SyntaxError, ValueError):
        return parsed(b"")


def _reading(tree: ast.Module, variable: str) -> list[ast.stmt]:
    """Return the top-level statements that read the variable, directly or through a call."""
    readers: set[str] = set()

    def reads(nodes: Iterable[ast.AST]) -> bool:
        return any(_is_read(node, variable) or _called(node) in readers for node in nodes)

    functions = [node for node in tree.body if isinstance(node, _FUNCTIONS)]
    while new := {node.name for node in functions if reads(ast.walk(node))} - readers:
        readers |= new
    return [node for node in tree.body if reads(_at_import(node))]


def _is_read(node: ast.AST, variable: str) -> bool:
    match node:
        case ast.Subscript(source, ast.Constant(name), ast.Load()) if name == variable:
            return ast.unparse(source).endswith("environ")
        case ast.Call(_, [ast.Constant(name), *_]):
            return name == variable
    return False


def _called(node: ast.AST) -> str:
    return node.func.id if isinstance(node, ast.Call) and isinstance(node.func, ast.Name) else ""


def _at_import(node: ast.AST) -> Iterator[ast.AST]:
    """Yield `node` and its descendants, skipping function bodies."""
    yield node
    is_function = isinstance(node, (*_FUNCTIONS, ast.Lambda))
    for child in [node.args] if is_function else ast.iter_child_nodes(node):  # type: ignore[attr-defined]
        yield from _at_import(child)


def _used(nodes: Iterable[ast.AST]) -> Iterator[str]:
    return (n.id for n in nodes if isinstance(n, ast.Name) and isinstance(n.ctx, ast.Load))


def _defined(statement: ast.stmt) -> Iterator[str]:
    if isinstance(statement, (*_FUNCTIONS, ast.ClassDef)):
        yield statement.name
        return
    for node in _at_import(statement):
        if isinstance(node, ast.Name) and isinstance(node.ctx, ast.Store):
            yield node.id
