"""Recognises a file of Python functions or classes that was given as a program."""

import ast
from pathlib import Path

from mapreduce.engine.usercode.shipping.source_check import parsed

_DEFINITIONS = ast.FunctionDef, ast.AsyncFunctionDef, ast.ClassDef
_PREPARATIONS = ast.Import, ast.ImportFrom, ast.Assign, ast.AnnAssign


def advice(script: str) -> str:
    """Return advice on running `script` if it is a Python file of only definitions, else ""."""
    if not script.endswith(".py"):
        return ""
    try:
        module = parsed(Path(script).read_bytes())
    except (OSError, SyntaxError, ValueError):
        return ""
    body = module.body if ast.get_docstring(module) is None else module.body[1:]
    names = [node.name for node in body if isinstance(node, _DEFINITIONS)]
    if not names or not all(isinstance(node, _DEFINITIONS + _PREPARATIONS) for node in body):
        return ""
    return (
        f"{script!r} is not a program that reads stdin: it only defines {', '.join(names)}. Put "
        f"the mapper and the reducer into one file, and run it with `mapreduce run {script} INPUT "
        "-o OUTPUT`. --mapper and --reducer then name its functions or classes. `mapreduce "
        "examples wordcount` prints such a file"
    )
