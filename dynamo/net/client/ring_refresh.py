"""Keeps a client's ring up to date.

Members join and leave while a client runs; in the end none of its first addresses may be left. So
the client asks a member for the ring every few seconds, and immediately when a link fails, and
adopts each newer version.

Reaching one node is enough, because it forwards requests to the others. The client keeps using
the address at which that node answered, even if the ring lists another, so tunnels work.
"""

import time
from collections.abc import Callable, Iterable, Sequence
from functools import partial
from random import SystemRandom

import gevent
import gevent.event
from gevent.pool import Group

from dynamo.addresses import host_of
from dynamo.errors import DynamoError
from dynamo.net.client.link_pair import LinkPair
from dynamo.net.identity import Incompatible
from dynamo.net.transport.connection import KeyRefused
from dynamo.net.transport.link import Link, OnLost, OnReplies, Prepare
from dynamo.net.transport.probe import ask
from dynamo.net.transport.sockets import SocketContext
from dynamo.net.transport.supervision import supervised
from dynamo.protocol.messages import Envelope, GetRing, GetRingReply, Message, ZstdStage
from dynamo.values.ring import Ring

REFRESH_S = 3.0
"""Average interval between two requests for the ring."""
MIN_REFRESH_S = 0.25
"""The minimum interval between two requests for the ring, once a ring is known."""
ASK_S = 5.0
"""The timeout for connecting and receiving the ring. A tunnel shows no progress before that."""
REACH_S = 0.25
"""How long a machine may take to react to a connection before it is skipped until it does.

The measured network delay is added to this.
"""
REQUEST_ID = 0
"""The id of all requests for the ring. The ids of the client's operations begin at 1."""
_random = SystemRandom()
"""A generator that leaves the program's seeded `random` alone, and differs in forked children."""


class RingRefresh:
    """Maintains a client's copy of the ring and a link to each member, in the hub thread.

    `on_replies`, `on_lost` and `prepare` are those of `Link`, for the client's own requests;
    `on_ring_change` is called after each change of the ring or of the members' addresses.
    `on_error` receives each unexpected error, and the member whose link raised it, or None.
    """

    def __init__(
        self,
        me: str,
        seeds: Sequence[str],
        prefer: str | None,
        on_replies: OnReplies,
        on_lost: OnLost,
        on_ring_change: Callable[[], None],
        on_error: Callable[[BaseException, str | None], None],
        prepare: Prepare,
        context: SocketContext,
        relay: str = "",
    ) -> None:
        self._me = me
        self._relay = relay
        self._seeds = seeds
        self._prefer = prefer
        self._on_client_replies = on_replies
        self._on_client_lost = on_lost
        self._on_ring_change = on_ring_change
        self._on_error = on_error
        self._prepare_for_client = prepare
        self._context = context
        self.r = 0
        """The cluster's read quorum, once the ring is known."""
        self.zstd = ZstdStage.OFF
        """The stage of the node that last sent the ring."""
        self.known: tuple[Ring, int] | None = None
        """The ring and the number of replicas (N); None until the first node has answered."""
        self.refused: KeyRefused | Incompatible | None = None
        """The error with which a node rejected this client, as long as no other node answers."""
        self.links: dict[str, LinkPair] = {}
        self.favourites: list[str] = []
        """All members in this client's order of preference, which is random to spread the load."""
        self.near: frozenset[str] = frozenset()
        """The members on the host of the preferred member, which is where a task runs."""
        self._preference: dict[str, float] = {}
        """Each member's fixed random sort key for `favourites`."""
        self._routes: dict[tuple[str, str], str] = {}
        """For each (member, address in the ring), the address at which it actually answered."""
        self.reach_s = REACH_S
        """How long a machine may take to react: `REACH_S` plus the measured network delay."""
        self._retired: list[LinkPair] = []
        """Links to members that have left, until their last reply has arrived."""
        self._is_stale = gevent.event.Event()
        self.application_until = 0.0
        """The monotonic time until which the cluster is assumed to be serving an application."""
        self._greenlet = supervised(self._run, self._on_own_error)

    @property
    def addresses(self) -> list[str]:
        """Addresses of the current members, and the addresses that the client was given."""
        current = [link.address for link in self.links.values()]
        return list(dict.fromkeys([*current, *self._seeds]))

    def close(self) -> None:
        self._greenlet.kill()
        for link in (*self.links.values(), *self._retired):
            link.close()

    def _run(self) -> None:
        while True:
            self._ask()
            self._close_idle()
            self._is_stale.clear()
            wait_s = REFRESH_S * (0.75 + _random.random() / 2) if self.known else 0.0
            gevent.sleep(MIN_REFRESH_S if self.known else MIN_REFRESH_S / 5)
            self._is_stale.wait(wait_s)

    def _on_own_error(self, error: BaseException) -> None:
        if self.known is None:  # otherwise no call is waiting for the ring
            self._on_error(error, None)

    def _on_link_error(self, node: str, error: BaseException) -> None:
        self._on_error(error, node)

    def _ask(self) -> None:
        """Ask a member for the ring over its link; if none is up, try all known addresses.

        The first node that knows the id of its cluster pins the client to that cluster.
        """
        up = [node for node, link in self.links.items() if link.up]
        if up and self._context.cluster.id:
            node = _random.choice(up)
            self.links[node].send([Envelope(self._me, node, GetRing(REQUEST_ID))])
            return
        self._ask_addresses()

    def _ask_addresses(self) -> None:
        """Ask one address after the other, without waiting long for any, until one answers."""
        outcomes: list[Message | DynamoError] = []
        asking = Group()
        greenlets = []

        def has_ring() -> bool:
            return any(isinstance(outcome, GetRingReply) for outcome in outcomes)

        try:
            for address in self.addresses:
                greenlets.append(asking.spawn(self._ask_at, address, outcomes.append))
                gevent.wait(list(asking), REACH_S, count=1)
                if has_ring():
                    return
            while asking and not has_ring():
                gevent.wait(list(asking), count=1)
        finally:
            asking.kill()
        if not has_ring():
            gevent.joinall(greenlets, raise_error=True)
            refusals = [error for error in outcomes if isinstance(error, KeyRefused | Incompatible)]
            self.refused = refusals[-1] if refusals else None

    def _ask_at(self, address: str, note: Callable[[Message | DynamoError], None]) -> None:
        began_at = time.monotonic()
        reply = ask(address, GetRing(REQUEST_ID), ASK_S, self._context, self._relay, pin=True)
        if isinstance(reply, GetRingReply):
            in_ring = reply.addresses.get(reply.node, address)
            # The delay of a tunnel says nothing about the way to the other members.
            if address == in_ring:
                # Connecting and asking took about six round trips; allow one and a half.
                self.reach_s = REACH_S + (time.monotonic() - began_at) / 4
            if not self._relay:  # a relay has sockets for the addresses of the ring
                self._routes[reply.node, in_ring] = address
            if reply.has_application:
                self._note_application()
            self._update(reply)
        note(reply)

    def _note_application(self) -> None:
        """Remember that the cluster serves an application, until after the next ring refresh."""
        self.application_until = time.monotonic() + 1.5 * REFRESH_S

    def _on_replies(self, replies: list[Envelope]) -> None:
        if replies and replies[-1].latency_s:
            self._note_application()
        for reply in replies:
            if reply.message.id == REQUEST_ID and isinstance(reply.message, GetRingReply):
                self._forget_failed_routes()
                self._update(reply.message)
        self._on_client_replies(_without_ring_refreshes(replies))

    def _forget_failed_routes(self) -> None:
        """Go back to the ring's address for each member whose link is down.

        Another address may have led to the member only for a while, as when containers restart.
        """
        down = {(node, link.address) for node, link in self.links.items() if not link.up}
        self._routes = {key: at for key, at in self._routes.items() if (key[0], at) not in down}

    def _on_lost(self, requests: list[Envelope], error: DynamoError) -> None:
        self._is_stale.set()
        if requests := _without_ring_refreshes(requests):
            self._on_client_lost(requests, error)

    def _prepare(self, request: Envelope) -> Envelope | None:
        is_own = request.message.id == REQUEST_ID
        return request if is_own else self._prepare_for_client(request)

    def _update(self, reply: GetRingReply) -> None:
        """Adopt the ring of a reply, unless it is older than the known one."""
        self.refused = None
        ring = reply.ring
        if self.known and ring.epoch < self.known[0].epoch:
            return
        addresses = {node: self._routes.get((node, at), at) for node, at in reply.addresses.items()}
        changed = self._relink(addresses) or self.known != (ring, reply.n)
        self.r = reply.r
        self.zstd = reply.zstd
        hosts = {node: host_of(address) for node, address in reply.addresses.items()}
        self.near = frozenset(n for n in hosts if hosts[n] == hosts.get(self._prefer or ""))
        self.known = (ring, reply.n)  # last, because other threads then use the fields above
        if changed:
            self._on_ring_change()

    def _relink(self, addresses: dict[str, str]) -> bool:
        """Open and retire links to match `addresses`, and return whether anything changed."""
        before = {node: link.address for node, link in self.links.items()}
        for node in [node for node, at in before.items() if addresses.get(node) != at]:
            self._retired.append(self.links.pop(node))
        for node in addresses.keys() - self.links.keys():
            self.links[node] = LinkPair(self._me, partial(self._link, node, addresses[node]))
            self._preference.setdefault(node, _random.random())
        self.favourites = sorted(self.links, key=lambda n: (n != self._prefer, self._preference[n]))
        return before != addresses

    def _link(self, node: str, address: str, sender: str) -> Link:
        return Link(
            sender,
            address,
            self._on_replies,
            self._on_lost,
            self._context,
            self._prepare,
            self._relay,
            reach_s=self.reach_s,
            peer=node,
            on_error=partial(self._on_link_error, node),
        )

    def _close_idle(self) -> None:
        idle = [link for link in self._retired if not link.unanswered]
        self._retired = [link for link in self._retired if link not in idle]
        for link in idle:
            link.close()


def _without_ring_refreshes(envelopes: Iterable[Envelope]) -> list[Envelope]:
    return [envelope for envelope in envelopes if envelope.message.id != REQUEST_ID]
