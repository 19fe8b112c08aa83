"""Groups of keys in a listing with a delimiter, such as the files in a subfolder.

A group is named by what its keys have in common, up to the first delimiter after the prefix.
"""

LAST = chr(0x10FFFF)


def group_of(key: str, prefix: str, delimiter: str) -> str:
    """Return `key` up to and including the first delimiter after `prefix`, or "" if none follows.

    >>> group_of("a/b/c/d", "a/", "/"), group_of("a/b", "a/", "/")
    ('a/b/', '')
    """
    at = key.find(delimiter, len(prefix)) if delimiter and key.startswith(prefix) else -1
    return key[: at + len(delimiter)] if at >= 0 else ""


def end_of(group: str) -> str:
    """Return the key after which a listing continues in order to skip `group`.

    Keys that continue the group's name with the highest code point still sort later, so the
    listing may encounter the group again.
    """
    return group + LAST
