"""Draws the messages of a simulated run as a ladder (sequence) diagram in plain text.

There is one column for each participant, and one row for each envelope at the time of its arrival:

          sent   arrived  c1       n1       n2       n3
         0.000     2.494  o------->|        |        |        Put colour=green blind
         5.617     7.900  |        o------->|        |        StoreCopies colour green
         5.617      lost  |        o-----------------x        StoreCopies colour green

Times are in milliseconds. `o` is the sender, the arrowhead the receiver, and `x` an envelope that
did not arrive. The line of a machine that is down is dotted.
"""

from collections.abc import Callable, Iterator, Sequence

from dynamo.disk import record
from dynamo.protocol.messages import (
    Envelope,
    ErrorReply,
    FetchCopies,
    FetchCopiesReply,
    Get,
    GetReply,
    GetTreeRoots,
    GetTreeRootsReply,
    Gossip,
    GossipReply,
    ListKeys,
    ListKeysReply,
    Message,
    Put,
    PutReply,
    Rumour,
    RumourReply,
    StageChange,
    StoreCopies,
)
from dynamo.simulation.network import NODE_DOWN, Note, Passage, Trace
from dynamo.values.contexts import BLIND, MARK, Context
from dynamo.values.versions import Siblings

COLUMN = 9
"""The width of each participant's column, in characters."""
TIMES = "{:>10}{:>10}  "
BACKGROUND = Gossip | GossipReply | Rumour | RumourReply | GetTreeRoots | GetTreeRootsReply
"""Messages that nodes exchange periodically."""


def draw(
    trace: Trace,
    participants: Sequence[str],
    key: str | None = None,
    *,
    gossip: bool = False,
    contexts: bool = False,
) -> Iterator[str]:
    """Yield the lines of the diagram, showing only the messages about `key` if it is given.

    `gossip` includes the periodic messages. `contexts` adds the context of each message, such
    as `{n1:2 n2:1}`.
    """
    concerns = _concerning(key)
    actor_names = _ActorNames() if contexts else None
    down: set[str] = set()
    heads = "".join(name.ljust(COLUMN) for name in participants)
    yield (TIMES.format("sent", "arrived") + heads).rstrip()
    for event in trace:
        if isinstance(event, Note):
            if event.text.startswith("crashes"):
                down.add(event.name)
            elif event.text == "starts":
                down.discard(event.name)
            row = _row(participants, down, {participants.index(event.name): "#"})
            yield f"{TIMES.format('', _ms(event.at))}{row}{event.name} {event.text}"
        elif isinstance(event.envelope.message, BACKGROUND) and not gossip:
            continue
        elif concerns(event.envelope.message):
            context = _context_of(event.envelope.message) if actor_names else None
            suffix = f" {actor_names.text(context)}" if actor_names and context is not None else ""
            yield _passage(event, participants, down) + suffix


def _passage(passage: Passage, participants: Sequence[str], down: set[str]) -> str:
    envelope = passage.envelope
    start, end = (participants.index(n) for n in (envelope.sender, envelope.receiver))
    arrived = _ms(passage.ended_at) if passage.fate in ("", NODE_DOWN) else passage.fate
    head = ">" if start < end else "<"
    if passage.fate:
        head = "x"
    row = _row(participants, down, {start: "o"})
    row = _arrow(row, start * COLUMN, end * COLUMN, head, lost=bool(passage.fate))
    times = TIMES.format(_ms(passage.sent_at), arrived)
    note = f" ({NODE_DOWN})" if passage.fate == NODE_DOWN else ""
    return f"{times}{row}{label(envelope)}{note}"


def _row(participants: Sequence[str], down: set[str], marks: dict[int, str]) -> str:
    """Return a row of the participants' vertical lines. `marks` replaces some, by column index."""
    lines = ("." if name in down else "|" for name in participants)
    return "".join(marks.get(index, line).ljust(COLUMN) for index, line in enumerate(lines))


def _arrow(row: str, start: int, end: int, head: str, *, lost: bool) -> str:
    """Draw an arrow into `row`. Its head stops just before `end`, or on `end` if it is `lost`."""
    forward = 1 if start < end else -1
    tip = end if lost else end - forward
    between = range(start + forward, tip, forward)
    cells = list(row)
    for position in between:
        cells[position] = "-"
    cells[tip] = head
    return "".join(cells)


def _concerning(key: str | None) -> Callable[[Message], bool]:
    """Return a predicate for the messages about `key`, which matches replies by request id."""
    keys: dict[int, tuple[str, ...]] = {}

    def concerns(message: Message) -> bool:
        if named := _keys_of(message):
            keys[message.id] = named
        return key is None or key in keys.get(message.id, ())

    return concerns


def _keys_of(message: Message) -> tuple[str, ...]:
    match message:
        case Put(keys=keys) | Get(keys=keys) | FetchCopies(keys=keys):
            return keys
        case StoreCopies(copies=copies):
            return tuple([key for key, _ in copies])
    return (message.key,) if hasattr(message, "key") else ()


class _ActorNames:
    """Abbreviates actors to their node's name: n1 for its first actor, then n1', n1'' and so on."""

    def __init__(self) -> None:
        self._short: dict[str, str] = {}

    def text(self, context: Context) -> str:
        actors = sorted(actor for actor in context if actor[0] not in BLIND + MARK)
        return "{" + " ".join(f"{self._name(actor)}:{context[actor]}" for actor in actors) + "}"

    def _name(self, actor: str) -> str:
        if actor not in self._short:
            node = actor.rsplit("-", 2)[0]
            earlier = sum(short.rstrip("'") == node for short in self._short.values())
            self._short[actor] = node + "'" * earlier
        return self._short[actor]


def _context_of(message: Message) -> Context | None:
    """Return the context of the first key in a message, or None."""
    match message:
        case Put(items=(item, *_)):
            return item.context
        case StoreCopies(copies=((_, stored), *_)):
            return record.decode(stored).siblings.context
        case GetReply(siblings=(siblings, *_)) | FetchCopiesReply(siblings=(siblings, *_)):
            return siblings.context
    return None


def label(envelope: Envelope) -> str:
    """Return the short description of a message that is printed beside its arrow."""
    message = envelope.message
    return f"{type(message).__name__} {_details(message)}".rstrip()


def _details(message: Message) -> str:
    match message:
        case Put(items=items) if items:
            blind = " blind" if items[0].context is None else ""
            return ", ".join(f"{item.key}={_text(item.value)}" for item in items) + blind
        case StoreCopies(copies=copies, hint_for=owner):
            stored = (f"{key} {_values(record.decode(copy).siblings)}" for key, copy in copies)
            return ", ".join(stored) + (f" for {owner}" if owner else "")
        case FetchCopiesReply(siblings=siblings):
            return ", ".join(map(_values, siblings))
        case GetReply(siblings=siblings, nodes=nodes):
            return f"{', '.join(map(_values, siblings))} by {','.join(nodes)}"
        case PutReply(nodes=nodes):
            return f"on {','.join(nodes)}"
        case ErrorReply(reason=reason, detail=detail):
            return f"{reason} {detail}"
        case ListKeysReply(keys=keys):
            return " ".join(keys)
        case StageChange(change=change):
            return str(change)
        case ListKeys(prefix=prefix, after=after):
            return f"{prefix} after {after or 'the start'}"
    return ", ".join(_keys_of(message))


def _values(siblings: Siblings) -> str:
    return " ".join(_text(version.value) for version in siblings.versions) or "nothing"


def _text(value: bytes | None) -> str:
    return "deleted" if value is None else value.decode(errors="replace")


def _ms(seconds: float) -> str:
    return f"{seconds * 1000:.3f}"
