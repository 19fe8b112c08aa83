"""Carries the left items' own keys through a shuffled join of pairs.

A reducer receives only the first key of each group, which is a right item's. Equal keys can
differ, as 7 and 7.0 do, or one instant in two time zones. So a left value's tag contains its key.
Integers and strings are not sent twice, because they can be restored from any equal key.
"""

from collections import UserString
from typing import Any

from mapreduce.values.canonical import canonical

RESTORABLE = frozenset([int, str])
SideTag = bool | tuple[Any]
"""False for a right value. For a left value, a tuple of its key, or True if no key is sent."""


def left_key(tag: SideTag, group_key: Any) -> Any:
    """Return the key of the left item that has this tag.

    >>> left_key((7.0,), 7), left_key(True, 7.0)
    (7.0, 7)
    """
    if isinstance(tag, tuple):
        return tag[0]
    if isinstance(group_key, str):
        return str.__str__(group_key)  # `str` would give the name of an enum member
    return str(group_key) if isinstance(group_key, UserString) else int(canonical(group_key))
