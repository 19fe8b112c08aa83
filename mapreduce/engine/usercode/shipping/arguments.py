"""Converts the strings of `--set` to the types with which a job function is annotated."""

import contextlib
import typing
from collections.abc import Callable, Iterator, Mapping
from types import NoneType, UnionType
from typing import Annotated, Any

from mapreduce.api.option_values import BOOLEANS

_NAMES = {int: "int", float: "float", bool: "yes or no", NoneType: "None"}
"""The types that are converted, in the order in which they are tried, and their names in errors."""


def converted(text: str, annotation: Any) -> Any:
    """Convert a string to the first of `int`, `float`, `bool` and None that fits its annotation.

    The string is returned unchanged if the annotation allows `str`, or if no conversion
    succeeds and the annotation allows some other type.

    >>> converted("no", bool | None), converted("2.5", int | float), converted("7", int | str)
    (False, 2.5, '7')

    Raises:
        ValueError: The string fits none of the types. The message lists the valid values.
    """
    allowed = list(_alternatives(annotation))
    kinds = [kind for kind in _NAMES if kind in allowed]
    if str in allowed or kinds in ([], [NoneType]):
        return text
    parsers: Mapping[type, Callable[[str], Any]] = {
        bool: lambda word: BOOLEANS[word.lower()],
        NoneType: {"None": None, "": None}.__getitem__,
    }
    for kind in kinds:
        with contextlib.suppress(KeyError, ValueError):
            return parsers.get(kind, kind)(text)
    if any(kind not in kinds for kind in allowed):
        return text
    raise ValueError(" or ".join(_NAMES[kind] for kind in kinds))


def _alternatives(annotation: Any) -> Iterator[Any]:
    """Yield the types that an annotation allows, looking through unions and aliases."""
    origin = typing.get_origin(annotation)
    if origin in (typing.Union, UnionType):
        for member in typing.get_args(annotation):
            yield from _alternatives(member)
    elif origin is Annotated:
        yield from _alternatives(typing.get_args(annotation)[0])
    elif isinstance(annotation, typing.NewType):
        yield from _alternatives(annotation.__supertype__)
    elif type(annotation).__name__ == "TypeAliasType":  # Python 3.11 lacks this class.
        yield from _alternatives(annotation.__value__)
    else:
        yield annotation
