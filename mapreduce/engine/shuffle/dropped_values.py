"""Makes a reducer fail if it reads values that were dropped when it moved on to the next key."""

import itertools
from collections.abc import Iterable, Iterator
from typing import NoReturn, TypeVar

Key = TypeVar("Key")
Item = TypeVar("Item")


def guarded(groups: Iterable[tuple[Key, Iterator[Item]]]) -> Iterator[tuple[Key, Iterator[Item]]]:
    """Yield groups that share one stream, and drop each group's unread items before the next.

    A group's iterator raises when it reaches dropped items. With `itertools.groupby` alone, the
    iterator would end as if the group were complete.
    """
    for key, items in groups:
        dropped: list[None] = []
        yield key, itertools.chain(items, map(raise_dropped, dropped))
        for _ in items:
            if not dropped:
                dropped.append(None)


def raise_dropped(_: object = None) -> NoReturn:
    """Raise the error for reading values that were dropped."""
    raise RuntimeError(
        "the unread values of a key were dropped when the reducer moved on to the next key, "
        "because values may not fit into memory: to read them later, keep them with "
        "values = list(values) before you take the next key"
    ) from None
