"""Measures JSON nesting without recursion, to reject values too deep to parse or pickle."""

import itertools

from mapreduce.data.row_loops import opening_brackets

_NOT_STRUCTURE = bytes(set(range(256)) - set(b'"[]{}'))
_STEPS = {ord("["): 1, ord("{"): 1, ord("]"): -1, ord("}"): -1}


def is_deeper(text: bytes, limit: int) -> bool:
    """Return whether arrays and objects in JSON text are nested more than `limit` deep.

    >>> is_deeper(b'{"a": [[]]}', 2), is_deeper(b'[["[[["], {}]', 2)
    (True, False)
    """
    if opening_brackets(text) <= limit:
        return False
    without_escapes = text.replace(b"\\\\", b"").replace(b'\\"', b"")
    structure = without_escapes.translate(None, _NOT_STRUCTURE).replace(b'""', b"")
    outside_strings = b"".join(structure.split(b'"')[::2])
    return limit + 1 in itertools.accumulate(map(_STEPS.__getitem__, outside_strings))
