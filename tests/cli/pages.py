"""Extract code blocks, commands and expected output from the pages of the manual."""

import doctest
import re
import shlex
from collections.abc import Iterator

from click.testing import Result


def blocks(page: str) -> Iterator[tuple[str, str]]:
    """Yield the language and the text of each console or Python block in a page."""
    for found in re.finditer(r"^```(console|python)\n(.*?)^```$", page, re.DOTALL | re.MULTILINE):
        yield found[1], found[2]


def commands(block: str) -> Iterator[tuple[list[str], str]]:
    """Yield the arguments and the expected output of each command in a console block."""
    for example in re.split(r"^\$ ", block, flags=re.MULTILINE)[1:]:
        line, _, printed = example.partition("\n")
        yield shlex.split(line), printed


def assert_prints(result: Result, expected: str) -> None:
    """Assert that a command printed `expected`, in which "..." matches any text."""
    checker = doctest.OutputChecker()
    flags = doctest.ELLIPSIS | doctest.NORMALIZE_WHITESPACE
    assert checker.check_output(expected, result.stdout, flags), result.output
