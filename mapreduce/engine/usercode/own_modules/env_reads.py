"""Finds in a module's file the environment variables that it reads when it is imported.

A read is `environ[NAME]`, or any call whose first argument is the name, such as `getenv(NAME)` or
the user's own `setting(NAME)`. The name is a literal, at the top level or in a function of the
module that the top level calls.
"""

import ast
import linecache
import os
import sys
from collections.abc import Iterable, Iterator, Mapping
from types import ModuleType

from mapreduce.engine.usercode.shipping.pickling import own_modules
from mapreduce.engine.usercode.shipping.source_check import parsed

FUNCTIONS = (ast.FunctionDef, ast.AsyncFunctionDef)
ADDED_LINES = 2
"""How many lines `syntax_tree` puts before a file's text."""


def warn(modules: Iterable[ModuleType], env: Mapping[str, str]) -> None:
    """Warn if a module pickled by value has read a variable that `env` sets differently."""
    for module in modules:
        for name, _ in _read_otherwise(module, env):
            is_main = module.__name__ == "__main__"
            who = "the main program" if is_main else f"the module {module.__name__}"
            print(
                f"warning: {who} has read {name} here, so tasks see that value instead of the "
                "value in `env`. Read the variable inside a function, or set it before the "
                f"{'program starts' if is_main else 'import; or name the module in modules='}",
                file=sys.stderr,
            )


def _read_otherwise(module: ModuleType, env: Mapping[str, str]) -> Iterator[tuple[str, object]]:
    """Yield the variables of `env` for which the module read another value, and that value.

    A global that was assigned straight from the variable is trusted over `os.environ`,
    because the program may have changed its environment since the import.
    """
    source = source_of(module)
    mentioned = {name: value for name, value in env.items() if name in source}
    tree = syntax_tree(source if mentioned else "")
    for name, value in mentioned.items():
        for statement in _reading(tree, name):
            had = os.environ.get(name)
            match statement:
                case ast.Assign([ast.Name(target)], read) if is_read(read, name):
                    had = vars(module).get(target, had)
            if str(had) != value:
                yield name, had
                break


def changed(env: Mapping[str, str]) -> dict[str, str | None]:
    """Return the program's values, now or at an import, of the variables that `env` changes."""
    alike = {name: value for name, value in env.items() if os.getenv(name) == value}
    modules = own_modules(False, ()) if alike else []
    reads = (read for module in modules for read in _read_otherwise(module, alike))
    earlier = {name: had for name, had in reads if had is None or type(had) is str}
    return earlier | {name: os.getenv(name) for name in env if name not in alike}


def source_of(module: ModuleType) -> str:
    return "".join(linecache.getlines(vars(module).get("__file__") or ""))


def syntax_tree(source: str) -> ast.Module:
    """Parse source code. Return an empty tree if it is invalid."""
    try:
        # Two extra lines disable any encoding declaration, since the text is now UTF-8.
        return parsed(f"#\n#\n{source}".encode())
    except (SyntaxError, ValueError):
        return parsed(b"")


def _reading(tree: ast.Module, variable: str) -> list[ast.stmt]:
    """Return the top-level statements that read the variable, directly or through a call."""
    readers: set[str] = set()

    def reads(nodes: Iterable[ast.AST]) -> bool:
        return any(is_read(node, variable) or called(node) in readers for node in nodes)

    functions = [node for node in tree.body if isinstance(node, FUNCTIONS)]
    while new := {node.name for node in functions if reads(ast.walk(node))} - readers:
        readers |= new
    return [node for node in tree.body if reads(at_import(node))]


def is_read(node: ast.AST, variable: str) -> bool:
    """Return whether a node reads an environment variable by its literal name."""
    match node:
        case ast.Subscript(source, ast.Constant(name), ast.Load()) if name == variable:
            return ast.unparse(source).endswith("environ")
        case ast.Call(_, [ast.Constant(name), *_]):
            return name == variable
    return False


def called(node: ast.AST) -> str:
    """Return the plain name that a node calls, or an empty string."""
    return node.func.id if isinstance(node, ast.Call) and isinstance(node.func, ast.Name) else ""


def at_import(node: ast.AST) -> Iterator[ast.AST]:
    """Yield `node` and its descendants, skipping function bodies."""
    yield node
    is_function = isinstance(node, (*FUNCTIONS, ast.Lambda))
    for child in [node.args] if is_function else ast.iter_child_nodes(node):  # type: ignore[attr-defined]
        yield from at_import(child)
