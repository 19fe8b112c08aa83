"""Tests for direct reads, which are gets that the client coordinates itself.

A direct read succeeds only if a full quorum returns equal copies.
"""

from itertools import count
from types import SimpleNamespace

import pytest

from dynamo.net.client import direct_reads
from dynamo.net.client.calls import Operation
from dynamo.net.client.direct_reads import DirectReads
from dynamo.net.client.hedged_requests import HedgedRequests
from dynamo.protocol.messages import Envelope, Get, Item, Put
from dynamo.simulation.network import both_ways
from dynamo.simulation.plan import Plan
from dynamo.simulation.world import World

KEY = "key1"


class Reader:
    """The real `DirectReads`, with links to simulated nodes."""

    def __init__(self, nodes=3):
        self.world = world = World(Plan(1, nodes=nodes, steady=True))
        self.owners, self.outcomes = world.owners(KEY), []
        self.nodes = SimpleNamespace(
            known=(world.cluster.ring_state.reading, 3),
            r=2,
            favourites=self.owners,
            links={
                name: SimpleNamespace(
                    up=True,
                    idle=True,
                    round_trip_s=0.0,
                    send=self._send,
                    is_receiving=lambda id: False,
                )
                for name in world.machines
            },
        )
        self.reads = DirectReads(
            "client",
            self.nodes,
            HedgedRequests(),
            count(1).__next__,
            lambda id, reply: self.outcomes.append(reply.siblings[0].values),
            lambda operations: self.outcomes.append("handed over"),
        )
        world.network.receivers.update(client=self._receive, writer=lambda envelope: True)
        world.clock.run(for_s=2.0)

    def _send(self, envelopes):
        self.world.network.send(*envelopes)

    def _receive(self, envelope):
        if envelope.message.id == self.reads.id:
            self.reads.on_reply(envelope.sender, envelope.message, self.world.clock.now)
        return True

    def put(self, value):
        put = Put(0, (Item(KEY, value),), self.world.wall)
        self.world.network.send(Envelope("writer", self.owners[0], put))
        self.world.clock.run(for_s=0.5)

    def get(self, times, beside=()):
        clock, self.outcomes = self.world.clock, []
        for _ in range(times):
            get = Operation("get", KEY, Get(0, (KEY,)), 10.0, clock.now, is_strict=False)
            if not self.reads.begin(get, [*beside, get], clock.now):
                self.outcomes.append("not begun")
            while self.reads.id:
                clock.run(for_s=0.01)
                self.reads.check(clock.now)
        return self.outcomes


def test_direct_reads_rotate_replicas_and_fall_back_on_a_stale_copy():
    reader = Reader()
    reader.put(b"old")
    assert reader.get(3) == ["not begun", (b"old",), (b"old",)]
    reader.world.network.block(both_ways(reader.owners[2:], reader.owners[:2]))
    reader.put(b"new")
    assert reader.get(2) == [(b"new",), "handed over"]


def test_first_and_every_twentieth_infrequent_get_use_a_coordinator():
    reader = Reader()
    outcomes = []
    for _ in range(40):
        outcomes += reader.get(1)
        reader.world.clock.run(for_s=0.2)
    assert outcomes == ["not begun", *[()] * 19] * 2


def test_direct_reads_back_off_from_an_unresponsive_replica():
    reader = Reader()
    reader.world.machines[reader.owners[0]].pause()
    assert reader.get(4) == ["not begun", "handed over", (), ()]
    for outcome in "handed over", (), "handed over":
        reader.world.clock.run(for_s=1.1 * direct_reads.MIN_REST_S)
        assert reader.get(1) == [outcome]


def test_direct_read_waits_for_a_reply_that_is_arriving():
    reader = Reader()
    first = reader.world.machines[reader.owners[0]]
    first.pause()
    reader.world.clock.after(1.0, first.resume)
    reader.nodes.links[first.name].is_receiving = lambda id: True
    assert reader.get(2) == ["not begun", ()]


@pytest.mark.parametrize("state", [{"idle": False}, {"round_trip_s": 0.3}])
def test_direct_read_skips_a_busy_or_distant_replica(state):
    reader = Reader()
    first, second, _ = reader.owners
    reader.world.machines[first].pause()
    vars(reader.nodes.links[first]).update(state)
    assert reader.get(3) == ["not begun", (), ()]
    vars(reader.nodes.links[second]).update(state)
    assert reader.get(1) == ["not begun"]


def test_remote_replica_is_read_only_if_the_quorum_needs_it():
    reader = Reader()
    first, second, distant = reader.owners
    reader.nodes.links[distant].round_trip_s = 0.03
    reader.world.network.block(both_ways([distant], [first, second]))
    reader.put(b"value")
    assert reader.get(3) == ["not begun", (b"value",), (b"value",)]
    reader.nodes.links[second].up = False
    assert reader.get(1) == ["handed over"]


def test_direct_read_requires_few_pending_calls_and_no_put_of_its_key():
    def put(key):
        return Operation("put", key, Put(0, (Item(key, b""),), 1.0), 1.0)

    reader = Reader()
    assert reader.get(2, beside=[put("other")]) == ["not begun", ()]
    assert reader.get(1, beside=[Operation("get", "other", Get(0, ("other",)), 1.0)]) == [()]
    assert reader.get(1, beside=[put(KEY)]) == ["not begun"]
    assert reader.get(1, beside=[put("other")] * direct_reads.MAX_OPEN) == ["not begun"]


@pytest.mark.parametrize("mistake", ["ring", "quorum", "disk"])
def test_direct_read_without_a_valid_quorum_falls_back_to_a_coordinator(mistake, monkeypatch):
    reader = Reader(nodes=4)
    reader.put(b"value")
    first, second, _ = reader.owners
    [other] = reader.world.machines.keys() - reader.owners
    if mistake == "disk":
        reader.world.machines[second].node.bootstrap.start(range(8), is_lost=True)
        reader.world.network.block(both_ways([second], list(reader.world.machines)))
    else:
        asked = [first, other] if mistake == "ring" else [first, first]
        monkeypatch.setattr(direct_reads, "candidates_for", lambda *_, **__: asked)
    assert reader.get(2) == ["not begun", "handed over"]


@pytest.mark.slow
def test_a_real_client_reads_its_writes_in_a_loop(client):
    for number in range(20):
        client.put("direct", b"%d" % number)
        readings = [client.get("direct") for _ in range(3)]
        assert {(one.values, len(one.nodes)) for one in readings} == {((b"%d" % number,), 2)}
