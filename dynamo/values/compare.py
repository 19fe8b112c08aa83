"""Compares the copies of one key: which replicas are behind, and by which writes.

Each copy is compared with the merge of all copies (`versions.reconcile`), which has the current
versions. A copy *lacks* the current versions that it has never seen. Its own versions that are not
current are *replaced*: another copy has seen a write that replaced them. A copy that differs from
the merge is *behind* if another copy covers everything in it. Otherwise it is *concurrent*, and the
merge keeps siblings.
"""

from collections.abc import Mapping
from enum import StrEnum
from typing import NamedTuple

from dynamo.values.versions import EMPTY, Siblings, Version, reconcile


class State(StrEnum):
    """The state of one copy relative to the others."""

    CURRENT = "current"
    """The copy contains all current versions."""
    BEHIND = "behind"
    """Another copy has seen all of this copy's writes, and further ones."""
    CONCURRENT = "concurrent"
    """The copy lacks current versions, but no other copy has seen all of its writes."""
    EMPTY = "empty"
    """The replica has never seen the key, but other replicas have."""


class Comparison(NamedTuple):
    """One copy, compared with the merge of all copies."""

    state: State
    lacks: tuple[Version, ...]
    """Current versions that this copy has never seen."""
    replaced: tuple[Version, ...]
    """Versions of this copy that a later write has replaced."""
    knows_all: bool
    """Whether this copy's context equals the merged context of all copies."""
    contradicts: tuple[Version, ...]
    """Versions whose dot also occurs in another copy, but with different content.

    A dot identifies one write, so this means undetected corruption or a reused counter.
    """


def compare(copies: Mapping[str, Siblings]) -> dict[str, Comparison]:
    """Compare each copy with the merge of all copies. Both mappings are keyed by node name.

    >>> from dynamo.values.versions import update
    >>> old = update(EMPTY, None, "a", b"1", written_at=1.0)
    >>> new = update(old, old.context, "b", b"2", written_at=2.0)
    >>> compared = compare({"n1": new, "n2": old, "n3": EMPTY})
    >>> [comparison.state.value for comparison in compared.values()]
    ['current', 'behind', 'empty']
    """
    merged = reconcile(copies.values())
    return {node: _comparison(copy, merged, copies) for node, copy in copies.items()}


def _comparison(copy: Siblings, merged: Siblings, copies: Mapping[str, Siblings]) -> Comparison:
    own_dots = _dots(copy)
    current_dots = _dots(merged)
    lacks = tuple(v for v in merged.versions if v.dot not in own_dots)
    replaced = tuple(v for v in copy.versions if v.dot not in current_dots)
    own = copy.versions
    elsewhere = {v.dot for other in copies.values() for v in other.versions if v not in own}
    contradicts = tuple(v for v in own if v.dot in elsewhere)
    state = _state(copy, bool(lacks or replaced), copies)
    return Comparison(state, lacks, replaced, copy.context == merged.context, contradicts)


def _state(copy: Siblings, differs: bool, copies: Mapping[str, Siblings]) -> State:
    if not differs:
        return State.CURRENT
    if copy == EMPTY:
        return State.EMPTY
    if any(_covers(other, copy) for other in copies.values()):
        return State.BEHIND
    return State.CONCURRENT


def _covers(other: Siblings, copy: Siblings) -> bool:
    """Return whether `other` has seen all versions of `copy` and differs from it."""
    merged = reconcile([other, copy])
    return _dots(merged) == _dots(other) != _dots(copy)


def _dots(copy: Siblings) -> set[tuple[str, int]]:
    return {version.dot for version in copy.versions}
