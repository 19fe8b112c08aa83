"""Carries the left items' own keys through a shuffled join of pairs.

A reducer receives only the first key of each group, which is a right item's. Equal keys can
differ, as 7 and 7.0 do, or one instant in two time zones. So a left value's tag contains its key.
Integers and strings are not sent twice, because they can be restored from any equal key.
"""

from typing import Any

from mapreduce.values.canonical import canonical
from mapreduce.values.portable_hash import hashed_part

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
    key = hashed_part(group_key)
    if isinstance(key, str):
        return str.__str__(key)  # `str` would give the name of an enum member
    return int(canonical(key))
