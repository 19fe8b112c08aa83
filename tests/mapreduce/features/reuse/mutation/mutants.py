"""Generate mutants by changing each constant, default, operator and data file of a project."""

import ast
import re
from collections.abc import Iterator, Mapping
from typing import NamedTuple

_OPERATORS = {
    ast.Add: ast.Sub,
    ast.Sub: ast.Add,
    ast.Mult: ast.Add,
    ast.Div: ast.Mult,
    ast.FloorDiv: ast.Mult,
    ast.Mod: ast.Add,
    ast.And: ast.Or,
    ast.Or: ast.And,
    ast.Lt: ast.GtE,
    ast.GtE: ast.Lt,
    ast.Gt: ast.LtE,
    ast.LtE: ast.Gt,
    ast.Eq: ast.NotEq,
    ast.NotEq: ast.Eq,
    ast.In: ast.NotIn,
    ast.NotIn: ast.In,
}


class Mutant(NamedTuple):
    """A file with a single change. `line` is the affected line before the change."""

    file: str
    line: str
    change: str
    text: str


def of_project(files: Mapping[str, str]) -> Iterator[Mutant]:
    for name, text in files.items():
        yield from _of_code(name, text) if name.endswith(".py") else _of_data(name, text)


def _of_data(name: str, text: str) -> Iterator[Mutant]:
    for number in re.finditer(r"\d+", text):
        new = str(int(number[0]) + 1)
        changed = text[: number.start()] + new + text[number.end() :]
        yield Mutant(name, "", f"{number[0]} -> {new}", changed)


def _of_code(name: str, text: str) -> Iterator[Mutant]:
    for index in range(len(list(ast.walk(ast.parse(text))))):
        tree = ast.parse(text)
        node = list(ast.walk(tree))[index]
        if isinstance(node, ast.expr | ast.AugAssign):
            old = ast.unparse(node)
            if _mutate(node):
                line = text.splitlines()[node.lineno - 1].strip()
                yield Mutant(name, line, f"{old} -> {ast.unparse(node)}", ast.unparse(tree))


def _mutate(node: ast.AST) -> bool:
    match node:
        case ast.Constant(value=bool(value)):
            node.value = not value
        case ast.Constant(value=int(value) | float(value)):
            node.value = value + 1
        case ast.Constant(value=str(value)):
            node.value = value.swapcase() if value != value.swapcase() else value + "x"
        case ast.BinOp(op=op) | ast.BoolOp(op=op) | ast.AugAssign(op=op) if type(op) in _OPERATORS:
            node.op = _OPERATORS[type(op)]()
        case ast.Compare(ops=[op]) if type(op) in _OPERATORS:
            node.ops = [_OPERATORS[type(op)]()]
        case _:
            return False
    return True
