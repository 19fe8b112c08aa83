"""No test depends on the machine's speed. Tests wait with tests/support/waiting.py instead."""

import ast
import re
from collections.abc import Iterator

import pytest

from tests.support.paths import ROOT

CLOCK = re.compile(r"\b(monotonic|perf_counter)\(\)")
SLEEP = re.compile(r"(time|gevent|asyncio)\.sleep\((?!0\))")


def uses_of_time(node: ast.AST, polls: bool = False) -> Iterator[int]:
    """Yield the lines that assert on a clock or sleep outside a polling loop.

    Helper classes are ignored, because mappers and servers may be slow on purpose.
    """
    if isinstance(node, ast.Assert) and CLOCK.search(ast.unparse(node.test)):
        yield node.lineno
    if isinstance(node, ast.Call) and not polls and SLEEP.match(ast.unparse(node)):
        yield node.lineno
    if not isinstance(node, ast.ClassDef) or node.name.startswith("Test"):
        for child in ast.iter_child_nodes(node):
            yield from uses_of_time(child, polls or isinstance(node, ast.While))


def test_no_test_asserts_a_duration_or_sleeps_for_a_fixed_time() -> None:
    sources = {path: path.read_text() for path in (ROOT / "tests").rglob("test_*.py")}
    assert not [
        f"{path}:{line}"
        for path, source in sources.items()
        if CLOCK.search(source) or SLEEP.search(source)
        for line in uses_of_time(ast.parse(source))
    ]


@pytest.mark.parametrize("source", ["time.sleep(0.1)", "assert time.monotonic() - began < 5"])
def test_timing_check_detects_fixed_sleeps_and_duration_assertions(source: str) -> None:
    assert list(uses_of_time(ast.parse(source))) == [1]
