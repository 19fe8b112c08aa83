"""Virtual time, and a network that delays, duplicates and loses envelopes.

Time jumps from one event to the next, so idle virtual time costs no real time.
"""

import heapq
import math
from collections import Counter
from collections.abc import Callable, Collection, Iterable
from itertools import count
from typing import Any, NamedTuple, Protocol

import msgspec

from dynamo.protocol.messages import Envelope, Progress, Put, Request, RequestLost
from dynamo.simulation.plan import Plan
from dynamo.simulation.slow_links import Call, SlowLink, call_of

EVENT_LIMIT = 500_000
"""The maximum number of events in a run. Exceeding it probably means a livelock in the nodes."""
NODE_DOWN = "node down"
"""The `fate` of an envelope that reached a machine without a running node."""


class Passage(msgspec.Struct, frozen=True, gc=False):
    """The trace entry of a sent message. `fate` is "" if it arrived, or else the reason why not."""

    sent_at: float
    ended_at: float
    envelope: Envelope
    fate: str


class Note(NamedTuple):
    """The trace entry of an event on one machine, such as a crash."""

    at: float
    name: str
    text: str


Trace = list[Passage | Note]
"""All messages and machine events of a run, in order of time."""

Way = tuple[str, str]
"""One direction of a network connection, as (sender, receiver)."""


def both_ways(here: Collection[str], there: Collection[str]) -> list[Way]:
    """Return both directions between each node of `here` and each node of `there`.

    >>> both_ways(["n1"], ["n2", "n3"])
    [('n1', 'n2'), ('n2', 'n1'), ('n1', 'n3'), ('n3', 'n1')]
    """
    return [way for name in here for other in there for way in ((name, other), (other, name))]


def _may_duplicate(envelope: Envelope) -> bool:
    """Return whether the network may deliver this envelope twice.

    A real connection never duplicates a message, so a duplicate models a sender's retry. A put
    flagged as `first_try` can't be a retry.
    """
    return not (isinstance(envelope.message, Put) and envelope.message.first_try)


class Process(Protocol):
    """The state of a simulated machine that a real network link could observe."""

    def answers(self) -> bool:
        """Return whether the node's process is running and not paused. It may be busy."""

    def works_on(self, request: Envelope) -> bool:
        """Return whether the node has received this request and has yet to reply."""


class Clock:
    """Virtual time in seconds, and the scheduled events."""

    def __init__(self, event_limit: int = EVENT_LIMIT) -> None:
        self.now = 0.0
        self._event_limit = event_limit
        self._order = count()
        self._events: list[tuple[float, int, Callable[..., object], tuple[Any, ...]]] = []

    def after(self, delay_s: float, action: Callable[..., object], *arguments: Any) -> None:
        event = (self.now + delay_s, next(self._order), action, arguments)
        heapq.heappush(self._events, event)

    def run(self, until: Callable[[], bool] = lambda: False, for_s: float = math.inf) -> None:
        """Process events until there are none, until `until` holds, or for `for_s` seconds."""
        events = self._events
        end = self.now + for_s
        limit = self._event_limit
        while not until():
            if not events or events[0][0] > end:
                self.now = end if end < math.inf else self.now
                return
            self.now, number, action, arguments = heapq.heappop(events)
            action(*arguments)
            if number > limit:
                raise RuntimeError(f"the world has not come to rest after {limit:,} events")


class Network:
    """Delivers envelopes with random delays and in any order; some of them twice, some never."""

    def __init__(self, clock: Clock, plan: Plan, trace: Trace) -> None:
        self.receivers: dict[str, Callable[[Envelope], bool]] = {}
        """The function that delivers to each address. It returns False if the node is down."""
        self.machines: dict[str, Process] = {}
        self._unchecked: dict[Way, dict[int, Envelope]] = {}
        """The unanswered requests that `_check` may report as lost, by direction and request id."""
        self.slow_links: dict[str, SlowLink] = {}
        """The slow links, by owner. A machine's delays its peers, and a client's its replies."""
        self._replies_arrive_at: dict[Call, float] = {}
        self._on_slow_links: Counter[Call] = Counter()
        """For each request, how many of its copies and replies are in transit on slow links."""
        self.before_request: Callable[[Envelope], None] = lambda request: None
        """Called with each request of a machine, so that a fault can strike at a chosen moment."""
        self.calm = False
        """Whether faults have ended, so that no more messages are lost, duplicated or held up."""
        self._blocked: Counter[Way] = Counter()
        """The number of active faults that block each (sender, receiver) direction."""
        self._clock = clock
        self._plan = plan
        self._trace = trace
        self._chance = plan.stream("network").random

    def block(self, ways: Iterable[Way]) -> None:
        """Drop all envelopes sent in these directions until `unblock` is called."""
        self._blocked.update(ways)

    def unblock(self, ways: Iterable[Way]) -> None:
        """Undo one `block`."""
        self._blocked -= Counter(ways)

    def send(self, envelope: Envelope) -> None:
        plan = self._plan
        chance = self._chance
        if isinstance(envelope.message, Request) and envelope.sender in self.machines:
            if self.machines[envelope.receiver].works_on(envelope):
                return  # a real link does not resend a request that the receiver is handling
            if self._on_slow_links and call_of(envelope) in self._on_slow_links:
                return  # a real link does not resend while the request or reply is in transit
            self.before_request(envelope)
            self._watch(envelope)
        if self._blocked and (envelope.sender, envelope.receiver) in self._blocked:
            self._end(self._clock.now, envelope, "cut off")
        elif not self.calm and chance() < plan.loss:
            self._end(self._clock.now, envelope, "lost")
        else:
            self._carry(envelope)
            if not self.calm and chance() < plan.duplication and _may_duplicate(envelope):
                self._carry(envelope)

    def _carry(self, envelope: Envelope) -> None:
        chance = self._chance
        delay_s = 0.0005 + 0.004 * chance()
        if not self.calm and chance() < self._plan.slow:
            delay_s += self._plan.slow_s * chance()
        if link := self.slow_links and self._slow_link_of(envelope):
            delay_s += link.carry(envelope, self._clock.now)
            self._on_slow_links[call_of(envelope)] += 1
            self._move(call_of(envelope), delay_s)
            if not isinstance(envelope.message, Request | Progress):
                self._replies_arrive_at[call_of(envelope)] = self._clock.now + delay_s
        self._clock.after(delay_s, self._arrive, self._clock.now, envelope)

    def _slow_link_of(self, envelope: Envelope) -> SlowLink | None:
        if envelope.receiver not in self.machines:
            return self.slow_links.get(envelope.receiver)
        if envelope.sender not in self.machines:
            return None
        return self.slow_links.get(envelope.sender) or self.slow_links.get(envelope.receiver)

    def _move(self, call: Call, left_s: float) -> None:
        """Send `Progress` to the requester during a transfer of `left_s`, as a real link does."""
        interval_s = self._plan.settings.suspect_s / 4
        if left_s > interval_s:
            self._clock.after(interval_s, self._report_progress, call, left_s - interval_s)
        else:
            self._clock.after(left_s, self._leave_slow_link, call)

    def _leave_slow_link(self, call: Call) -> None:
        self._on_slow_links[call] -= 1
        if not self._on_slow_links[call]:
            del self._on_slow_links[call]

    def _report_progress(self, call: Call, left_s: float) -> None:
        requester, responder, id = call
        if self.is_answering((requester, responder)):
            self.receivers[requester](Envelope(responder, requester, Progress(id)))
        self._move(call, left_s)

    def _arrive(self, sent_at: float, envelope: Envelope) -> None:
        # The trace entry comes first, so that the receiver's reaction follows it.
        index = self._end(sent_at, envelope, "")
        if unchecked := self._unchecked.get((envelope.receiver, envelope.sender)):
            unchecked.pop(envelope.message.id, None)
        if not self.receivers[envelope.receiver](envelope):
            self._correct(index, Passage(sent_at, self._clock.now, envelope, NODE_DOWN))
            reset = self._chance() < self._plan.resets
            if reset and envelope.sender in self.machines and isinstance(envelope.message, Request):
                self._clock.after(0.001, self._lose, envelope)

    def _watch(self, request: Envelope) -> None:
        """Schedule a check of whether the receiver of `request` is reachable.

        If it is not, the sender is told that the request is lost. This models the real link
        (`dynamo.net.transport.link`), which detects a silent peer quickly, however long the
        request itself may take.
        """
        way = request.sender, request.receiver
        if way not in self._unchecked:
            self._unchecked[way] = {}
            self._clock.after(self._plan.settings.suspect_s, self._check, way)
        self._unchecked[way][request.message.id] = request

    def _check(self, way: Way) -> None:
        requests = self._unchecked.pop(way)
        if not self.is_answering(way):
            for request in requests.values():
                self._lose(request)

    def is_arriving(self, call: Call) -> bool:
        """Return whether the reply to a request is moving over a slow link."""
        return self._clock.now < self._replies_arrive_at.get(call, 0.0)

    def is_under_way(self, request: Envelope) -> bool:
        """Return whether a real link would see that `request` may still be answered."""
        is_moving = call_of(request) in self._on_slow_links
        is_alive = is_moving or self.machines[request.receiver].works_on(request)
        return is_alive and self.is_answering((request.sender, request.receiver))

    def is_answering(self, way: Way) -> bool:
        """Return whether the receiver's node runs, and both directions are open."""
        sender, receiver = way
        is_cut = self._blocked and (way in self._blocked or (receiver, sender) in self._blocked)
        return not is_cut and self.machines[receiver].answers()

    def _lose(self, request: Envelope) -> None:
        self._unchecked.get((request.sender, request.receiver), {}).pop(request.message.id, None)
        self.receivers[request.sender](request.reply(RequestLost(request.message.id)))

    def _end(self, sent_at: float, envelope: Envelope, fate: str) -> int:
        """Record an envelope's arrival or loss in the trace, and return the entry's index."""
        self._trace.append(Passage(sent_at, self._clock.now, envelope, fate))
        return len(self._trace) - 1

    def _correct(self, index: int, passage: Passage) -> None:
        self._trace[index] = passage
