"""Decides whether the kinds of values that all tasks have seen can't work together.

A *kind* is a group of types whose values can be equal, such as all numbers. One task may see only
one kind, so the tasks report their kinds, and the run decides before it commits.
"""

from collections import defaultdict
from collections.abc import Collection, Iterable

import msgspec

STRING, NUMBER = "str", "number"
UNKNOWN = "other"
"""The kind of a user's class, whose objects may be equal to anything."""
SPELLED_NUMBER, SPELLED_DATE = "strings that spell numbers", "strings that spell dates"
"""Further kinds that a side of a join reports beside `STRING`."""
_SPELLED = {SPELLED_NUMBER: (NUMBER,), SPELLED_DATE: ("date", "datetime", "datetime with a zone")}


class Seen(msgspec.Struct, frozen=True, array_like=True, order=True):
    """One kind of value that a task has seen."""

    place: str
    """Where the value is, as in "the field 'id'". Only kinds at the same place are compared."""
    kind: str
    side: str = ""
    """For a join, "left" or "right". Without a side, any two kinds conflict."""


def conflict(all_seen: Iterable[Seen]) -> str:
    """Describe the first conflict, or return "".

    >>> conflict([Seen("its key", "number", "left"), Seen("its key", "str", "right")])
    'has number in its key on the left side, but str on the right side, so these never match'
    """
    by_place: dict[str, dict[str, set[str]]] = defaultdict(lambda: defaultdict(set))
    for seen in all_seen:
        by_place[seen.place][seen.side].add(seen.kind)
    for place, sides in sorted(by_place.items()):
        if len(sides[""]) > 1:
            return f"has inputs that disagree on the type of {place} ({_listed(sides[''])})"
        for side, other in ("left", "right"), ("right", "left"):
            if unmatched := _unmatched(sides[side], sides[other]):
                return (
                    f"has {unmatched} in {place} on the {side} side, but {_listed(sides[other])} "
                    f"on the {other} side, so these never match"
                )
    return ""


def _unmatched(kinds: set[str], others: set[str]) -> str:
    """Return the kinds on one side of a join that are surely meant to match, but can't."""
    if not kinds or not others or UNKNOWN in kinds | others:
        return ""
    if kinds.isdisjoint(others):
        return _listed(kinds)
    spelled = (name for name, meant in _SPELLED.items() if not others.isdisjoint(meant))
    return "" if STRING in others else next(filter(kinds.__contains__, spelled), "")


def _listed(kinds: Collection[str]) -> str:
    return " and ".join(sorted(kind for kind in kinds if kind not in _SPELLED))
