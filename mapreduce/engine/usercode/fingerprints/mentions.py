"""Finding the names and string literals that occur in code.

They are read from code objects, because code from a notebook or a pickle has no source.
"""

import re
from collections.abc import Iterable, Iterator
from types import CodeType
from typing import Any, NamedTuple

from mapreduce.engine.usercode.shipping.imports import codes_in

_WORD = re.compile(r"[^\W\d]\w*")


class Mentions(NamedTuple):
    """The names, string literals and imports in some code, including its nested functions."""

    names: frozenset[str] = frozenset()
    """The names of globals, attributes and imported modules, but not of local variables."""
    texts: frozenset[str] = frozenset()
    imports: frozenset[str] = frozenset()
    """The full names of the modules that the code may import."""


def of_code(code: CodeType, docstring: object = None) -> Mentions:
    """Return the names and string literals in a code object, except its `docstring`.

    >>> found = of_code((lambda rows: rows.query("size > @LEAST")).__code__)
    >>> sorted(found.names), sorted(words_in(found.texts))
    (['query'], ['LEAST', 'size'])
    """
    codes = list(codes_in(code))
    names = (part for inner in codes for name in inner.co_names for part in name.split("."))
    texts = (text for inner in codes for text in _texts(inner.co_consts) if text is not docstring)
    return Mentions(frozenset(filter(str.isidentifier, names)), frozenset(texts))


def words_in(texts: Iterable[str]) -> set[str]:
    return {word for text in texts for word in _WORD.findall(text)}


def _texts(constants: Iterable[Any]) -> Iterator[str]:
    for constant in constants:
        if isinstance(constant, str):
            yield constant
        elif isinstance(constant, tuple | frozenset):
            yield from _texts(constant)
