"""Walks over the objects in a value as the garbage collector does, so none of their code runs."""

import gc
from collections.abc import Callable, Iterable, Iterator
from typing import Any


def levels_below(root: Any, to_enter: Callable[[list[Any]], Iterable[Any]]) -> Iterator[list[Any]]:
    """Yield the objects that `root` refers to, then those that these refer to, and so on, each
    once. `to_enter` chooses the objects of a level whose parts follow. What the collector does not
    track, such as a number or a text, is left out.

    >>> list(levels_below([1, [[2]]], lambda level: level))
    [[[[2]]], [[2]]]
    >>> list(levels_below([1, [[2]]], lambda level: ()))
    [[[[2]]]]
    """
    seen = {id(root)}
    parts = gc.get_referents(root)
    while tracked := {id(part): part for part in filter(gc.is_tracked, parts)}:
        level = [part for address, part in tracked.items() if address not in seen]
        seen.update(tracked)
        yield level
        parts = gc.get_referents(*to_enter(level))
