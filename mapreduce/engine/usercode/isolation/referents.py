"""Walks over the objects in a value as the garbage collector does, so none of their code runs."""

import gc
from collections.abc import Callable, Iterable, Iterator
from typing import Any


def levels_below(root: Any, to_enter: Callable[[list[Any]], Iterable[Any]]) -> Iterator[list[Any]]:
    """Yield the objects reachable from `root` breadth first, as one list per level.

    Each object appears once. `to_enter` selects the objects of a level to descend into.
    Objects that the garbage collector does not track, such as numbers and strings, are omitted.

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
