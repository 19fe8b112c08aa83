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
"""Actor -> count. A client passes the context of its get to the put that follows."""

NOTHING_SEEN: Context = {}
"""The context of a writer that has read nothing: its put replaces no other version."""

EPHEMERAL = "~"
"""Suffix of the actors and marks of ephemeral writes."""

BLIND = "*"
"""The actor of blind writes; that of ephemeral ones is `BLIND + EPHEMERAL`."""

MARK = "="
"""Prefix of marks; no actor's name begins with it."""

MARKS = 8
"""How many marks a context keeps. A delayed write is mistaken for a new one, and may become a
sibling, only if this many other writes with contexts have reached its key in the meantime."""

_EPHEMERAL_BLIND = BLIND + EPHEMERAL
_EVENTS_PER_S = 1_000_000 << 12


class Dot(NamedTuple):
    """The name of one write: event number `counter` of `actor`."""

    actor: str
    counter: int


def seen(context: Context, dot: Dot) -> bool:
    """True if `context` covers the event `dot`.

    >>> seen({"a": 2}, Dot("a", 2)), seen({"a": 2}, Dot("a", 3))
    (True, False)
    """
    if dot.actor.startswith(BLIND):
        return dot.counter <= newest_blind(context)
    return dot.counter <= context.get(dot.actor, 0)


def join(contexts: Iterable[Context]) -> Context:
    """The smallest context that covers everything that `contexts` cover, except the oldest marks.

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
    """`context`, extended to cover the write with this mark."""
    return _with_latest_marks({**context, mark: 1})


def mark(value: bytes | None, written_at: float, ephemeral: bool = False) -> str:
    """The name of a write that does not depend on its coordinator. Marks sort by time."""
    return f"{MARK}{clock_count(value, written_at):016x}{EPHEMERAL * ephemeral}"


def clock_count(value: bytes | None, written_at: float) -> int:
    """The write time in microseconds, followed by 12 bits of the value that distinguish different
    writes in the same microsecond. It fits 64 bits until the year 2112."""
    microseconds = max(0, round(written_at * 1e6))
    content = 0xFFF if value is None else 1 + zlib.crc32(value[:1024], len(value)) % 0xFFE
    return microseconds << 12 | content


def clock_time(count: int) -> float:
    """The write time in a `clock_count`, in seconds since 1970."""
    return count / _EVENTS_PER_S


def newest_blind(context: Context) -> int:
    """The `clock_count` of the newest blind write that `context` covers; 0 for none."""
    lasting = context.get(BLIND, 0)
    ephemeral = context.get(_EPHEMERAL_BLIND, 0)
    return lasting if lasting > ephemeral else ephemeral  # faster than `max`, on a hot path


def has_later_mark(context: Context, written_at: float) -> bool:
    """True if `context` has the mark of a write after `written_at`."""
    latest = mark(None, written_at, ephemeral=True)
    return any(name.startswith(MARK) and name > latest for name in context)


def _with_latest_marks(context: dict[str, int]) -> dict[str, int]:
    if len(context) > MARKS:
        marks = [name for name in context if name.startswith(MARK)]
        for name in sorted(marks)[:-MARKS]:
            del context[name]
    return context
