"""Contexts: version vectors that say which writes a copy or a client has seen.

A context covers a write in one of three ways:

- By its *dot*, the name that its coordinator gave it: an actor and that actor's count. A context
  has a count for each actor, and covers all its events up to that count.
- By its *mark*, which its writer gave it: the write time and some bits of the value. A client that
  gets no reply sends the write to another node, which gives it another dot. The mark shows that it
  is the same write. A context keeps only the latest `MARKS` marks.
- By time: a context that covers a *blind* write, which is one without a context, also covers all
  writes before it.

All blind writes are events of one actor that the nodes share, `BLIND`. Its count is the writer's
clock, so a write has the same dot whichever node coordinates it.
"""

import zlib
from collections.abc import Iterable, Mapping
from typing import NamedTuple

Context = Mapping[str, int]
"""A version vector: the highest counter seen for each actor. A put takes it from a prior get."""

NOTHING_SEEN: Context = {}
"""The context of a writer that has read nothing: its put replaces no other version."""

EPHEMERAL = "~"
"""The suffix that identifies ephemeral writes in the names of a context's entries."""

BLIND = "*"
"""The actor shared by all blind writes. Ephemeral blind writes use `BLIND + EPHEMERAL`."""

MARK = "="
"""The prefix of context entries that are write ids (see `mark`). No actor's name has it."""

MARKS = 8
"""How many write ids (see `mark`) a context keeps in order to recognise resent writes.

A delayed duplicate is mistaken for a new write, and may become a sibling, only if this many
other non-blind writes have reached the key in the meantime.
"""

_EPHEMERAL_BLIND = BLIND + EPHEMERAL
_EVENTS_PER_S = 1_000_000 << 12


class Dot(NamedTuple):
    """The unique id of one write: event number `counter` of `actor`."""

    actor: str
    counter: int


def seen(context: Context, dot: Dot) -> bool:
    """Return whether `context` covers the write `dot`.

    >>> seen({"a": 2}, Dot("a", 2)), seen({"a": 2}, Dot("a", 3))
    (True, False)
    """
    if dot.actor.startswith(BLIND):
        return dot.counter <= newest_blind(context)
    return dot.counter <= context.get(dot.actor, 0)


def join(contexts: Iterable[Context]) -> Context:
    """Merge contexts by taking each actor's highest counter.

    Only the newest `MARKS` write ids are kept.

    >>> join([{"a": 2, "b": 1}, {"b": 3}])
    {'a': 2, 'b': 3}
    """
    joined: dict[str, int] = {}
    for context in contexts:
        for actor, count in context.items():
            if count > joined.get(actor, 0):
                joined[actor] = count
    return _with_latest_marks(joined)


def with_mark(context: Context, mark: str) -> Context:
    """Return `context` extended to cover the write whose id is `mark`."""
    return _with_latest_marks({**context, mark: 1})


def mark(value: bytes | None, written_at: float, ephemeral: bool = False) -> str:
    """Return a write's *mark*: an id that is the same at every coordinator, and sorts by time."""
    return f"{MARK}{clock_count(value, written_at):016x}{EPHEMERAL * ephemeral}"


def clock_count(value: bytes | None, written_at: float) -> int:
    """Return a write's timestamp as an integer: microseconds, then a 12-bit hash of the value.

    The hash distinguishes writes in the same microsecond. The result fits in 64 bits until 2112.
    """
    microseconds = max(0, round(written_at * 1e6))
    content = 0xFFF if value is None else 1 + zlib.crc32(value[:1024], len(value)) % 0xFFE
    return microseconds << 12 | content


def clock_time(count: int) -> float:
    """Convert a `clock_count` to seconds since 1970."""
    return count / _EVENTS_PER_S


def newest_blind(context: Context) -> int:
    """Return the `clock_count` of the newest blind write that `context` covers, or 0."""
    ordinary = context.get(BLIND, 0)
    ephemeral = context.get(_EPHEMERAL_BLIND, 0)
    return ordinary if ordinary > ephemeral else ephemeral  # faster than `max`, on a hot path


def has_later_mark(context: Context, written_at: float) -> bool:
    """Return whether `context` contains the id (`mark`) of a write later than `written_at`."""
    latest = mark(None, written_at, ephemeral=True)
    return any(name.startswith(MARK) and name > latest for name in context)


def _with_latest_marks(context: dict[str, int]) -> dict[str, int]:
    if len(context) > MARKS:
        marks = [name for name in context if name.startswith(MARK)]
        for name in sorted(marks)[:-MARKS]:
            del context[name]
    return context
