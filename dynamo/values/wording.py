"""Phrases that the store's messages share."""

from collections.abc import Iterable


def listed(names: Iterable[str]) -> str:
    """Join names into a list for use in a sentence.

    >>> listed(["n1"]), listed(["n1", "n2", "n3"])
    ('n1', 'n1, n2 and n3')
    """
    return " and ".join(", ".join(names).rsplit(", ", 1))
