"""Finds, in the program's source, the statements that assign a part of a module's variable.

Tasks keep their own object if its module has computed it from `env`, as in `settings = Settings()`.
A difference between that object and the program's may have either of two causes, `env` or the
program. Only a statement such as `settings.limit = 5` shows that the program is the cause.
"""

import ast
import linecache
import re
from collections.abc import Iterator

from mapreduce.engine.usercode.shipping.pickling import own_modules
from mapreduce.features.own_modules.env_reads import tree_of

Target = tuple[object, ...]
"""The names and constant keys in the target of an assignment, such as ("cfg", "URLS", "api")."""

_CELL = re.compile(r"<ipython-input-.*|.*/ipykernel_\d+/\d+\.py")
"""The names under which IPython and Jupyter keep the source of cells."""
_DEFINITIONS = ast.FunctionDef, ast.AsyncFunctionDef, ast.ClassDef


class Assignments:
    """The targets of the assignments that a task does not repeat when it imports the modules."""

    def __init__(self) -> None:
        self._targets: dict[str, set[Target]] = {}
        for module in own_modules(False, ()):
            statements = tree_of(_source(vars(module).get("__file__") or "")).body
            if module.__name__ != "__main__":
                statements = [node for node in statements if isinstance(node, _DEFINITIONS)]
            self._targets[module.__name__] = set(_targets_in(statements))
        for cell in filter(_CELL.fullmatch, list(linecache.cache)):
            self._targets[cell] = set(_targets_in(tree_of(_source(cell)).body))

    def below(self, module: str, name: str) -> set[Target]:
        """Return the paths to the parts of a module's variable that other modules assign."""
        return {
            target[target.index(name) + 1 :]
            for source, targets in self._targets.items()
            if source != module
            for target in targets
            if name in target[:-1]
        }


def _source(path: str) -> str:
    return "".join(linecache.getlines(path))


def _targets_in(statements: list[ast.stmt]) -> Iterator[Target]:
    for node in (node for statement in statements for node in ast.walk(statement)):
        if isinstance(node, ast.Attribute | ast.Subscript) and isinstance(node.ctx, ast.Store):
            yield _steps(node)


def _steps(node: ast.expr) -> Target:
    match node:
        case ast.Name(name):
            return (name,)
        case ast.Attribute(owner, step) | ast.Subscript(owner, ast.Constant(step)):
            return (*_steps(owner), step)
    return ()
