"""The names that a function uses, from its bytecode: code from a notebook has no other form."""

import dis
import itertools
from types import CodeType
from typing import NamedTuple

from mapreduce.usercode.shipping.imports import codes_in

_GLOBAL = ("LOAD_GLOBAL", "LOAD_NAME", "LOAD_FROM_DICT_OR_GLOBALS")
_ATTRIBUTE = ("LOAD_ATTR", "LOAD_METHOD", "IMPORT_FROM")


class Uses(NamedTuple):
    """What a function reads, with the functions inside it."""

    globals: tuple[str, ...]
    attributes: frozenset[str]
    """The names after a dot, and after `import` in `from module import name`."""
    dotted: frozenset[str]
    """Each of them with the name before its dot, which is "context" for any name of that."""
    texts: frozenset[str]
    """Its constants that could be names."""


def uses(function: CodeType) -> Uses:
    """What this code reads.

    >>> found = uses((lambda self: WIDTH + self.context.step).__code__)
    >>> found.globals, sorted(found.attributes), sorted(found.dotted)
    (('WIDTH',), ['context', 'step'], ['context.step', 'self.context'])
    """
    codes = list(codes_in(function))
    steps = [one for code in codes for one in dis.get_instructions(code)]
    steps = [one for one in steps if one.opname != "EXTENDED_ARG"]
    pairs = list(itertools.pairwise(steps))
    stored = (one for last, one in pairs if last.argval == "context" and "STORE" in one.opname)
    owners = dict.fromkeys(["ctx", *(one.argval for one in stored)], "context")
    dotted = ((last.argval, one.argval) for last, one in pairs if one.opname in _ATTRIBUTE)
    texts = (one for code in codes for one in code.co_consts if isinstance(one, str))
    return Uses(
        tuple(dict.fromkeys(one.argval for one in steps if one.opname in _GLOBAL)),
        frozenset(one.argval for one in steps if one.opname in _ATTRIBUTE),
        frozenset(f"{owners.get(str(owner), owner)}.{name}" for owner, name in dotted),
        frozenset(filter(str.isidentifier, texts)),
    )
