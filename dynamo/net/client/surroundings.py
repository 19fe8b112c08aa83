"""What a `Router` needs from its driver: a clock, the ring, and a link to each node.

A real client supplies the module `time`, a `RingRefresh` and its `LinkPair` objects. The
simulation supplies virtual ones, and so runs the same decisions without sockets or threads.
"""

from collections.abc import Mapping, Sequence
from typing import Protocol

from dynamo.protocol.messages import Envelope
from dynamo.values.ring import Ring


class Clock(Protocol):
    """The two clocks of the module `time`."""

    def monotonic(self) -> float: ...

    def time(self) -> float: ...


class NodeLink(Protocol):
    """The connection to one node. `dynamo.net.transport.link.Link` describes the members.

    The link calls the router's `prepare`, `on_replies` and `on_lost`.
    """

    address: str

    @property
    def round_trip_s(self) -> float: ...

    @property
    def up(self) -> bool: ...

    @property
    def idle(self) -> bool: ...

    @property
    def backlog(self) -> int: ...

    @property
    def unanswered(self) -> int: ...

    def send(self, requests: list[Envelope]) -> None: ...

    def has_queued(self, id: int) -> bool: ...

    def is_receiving(self, id: int) -> bool: ...


class Nodes(Protocol):
    """A client's view of the cluster. `RingRefresh` describes the members."""

    known: tuple[Ring, int] | None
    r: int
    favourites: list[str]
    near: frozenset[str]
    application_until: float

    @property
    def links(self) -> Mapping[str, NodeLink]: ...

    @property
    def addresses(self) -> Sequence[str]: ...
