"""Tests of the master's real cleanup of shuffle pieces, on simulated nodes.

In the end, no disk may contain a trace of the dropped pieces, and all other pieces must remain.
Messages are delayed, duplicated and reordered.
"""

from dataclasses import replace
from itertools import count

import msgspec
import pytest

from dynamo.disk.contract import HINTS
from dynamo.errors import Unreachable
from dynamo.fencing import FencedStore
from dynamo.net.client import dropping, paging
from dynamo.net.transport.failures import failure
from dynamo.protocol.messages import (
    CommitPlan,
    DropEphemeral,
    Envelope,
    ErrorReply,
    Get,
    Item,
    Progress,
    Put,
    StageChange,
)
from dynamo.simulation.plan import Plan
from dynamo.simulation.world import World
from dynamo.store import Reading, Store, Written
from dynamo.values.cluster import Change, ChangeKind
from mapreduce.cluster import records
from mapreduce.cluster.master.dispatcher import PENDING_DELETIONS_S
from mapreduce.engine.plan import store_keys
from mapreduce.engine.runs import piece_deletion
from mapreduce.errors import TermOver
from mapreduce.features.reuse.cluster import entries
from tests.support import lengths

ENDED, RUNNING = "wc-1a2b.1", "wc-1a2b.10"
PREFIX = store_keys.pieces_of_subjob(ENDED)


def blocks(subjob, attempt=1):
    return [store_keys.block(subjob, number % 6, number, attempt, 0, 0) for number in range(12)]


class Nodes(Store):
    """A client of four simulated nodes. Virtual time passes while the client awaits a reply."""

    def __init__(self, seed):
        settings = replace(Plan.settings, expiry_batch=2, anti_entropy_s=0.0, gossip_s=5.0)
        plan = Plan(seed, nodes=4, duplication=0.05, slow=0.1, slow_s=0.05, settings=settings)
        self.world = World(plan)
        self.clock, self.machines = self.world.clock, self.world.machines
        self.random = plan.stream("test")
        self.members = plan.node_names
        """The cluster members that the client knows about."""
        self._ids, self._replies = count(1), {}
        self.world.network.receivers["client"] = self._receive
        self.clock.run(for_s=1.0)

    def _receive(self, envelope):
        if not isinstance(envelope.message, Progress):
            self._replies.setdefault((envelope.message.id, envelope.sender), envelope.message)
        return True

    def ask_each(self, names, request):
        id = next(self._ids)
        for name in names:
            message = msgspec.structs.replace(request, id=id)
            self.world.network.send(Envelope("client", name, message))
        self.clock.run(lambda: all((id, one) in self._replies for one in names), dropping.SILENCE_S)
        return {name: self._replies.get((id, name), Unreachable(name)) for name in names}

    def ask(self, key, request):
        owner = next(name for name in self.locate(key) if self.machines[name].answers())
        reply = self.ask_each([owner], request)[owner]
        if isinstance(reply, ErrorReply):
            raise failure(reply, "request", key)
        return reply

    def locate(self, key, **options):
        return self.world.owners(key)

    def _read(self, key, options):
        [copy] = self.ask(key, Get(0, (key,))).siblings
        return Reading(copy.values, copy.context)

    def _write(self, key, value, options):
        now = self.world.wall
        lifetime = {"expires_at": options.expires_at(now), "ephemeral": options.ephemeral}
        put = Put(0, (Item(key, value),), now, durable=options.fsync, **lifetime)
        return Written(self.ask(key, put).nodes)

    def _entries(self, listing, options):
        return paging.entries(lambda request: self.ask(request.prefix, request), listing, options)

    def _drop_ephemeral(self, prefix):
        return dropping.drop(prefix, self.members, self.ask_each)

    def put_pieces(self, keys):
        for key in keys:
            self.put(key, b"block", ttl_s=3600, ephemeral=True, durable=True)

    def traces(self):
        """Return (node, disk key) for each copy, hint, tombstone or index entry of `ENDED`."""
        return [
            (name, disk_key)
            for name, machine in self.machines.items()
            for disk_key in machine.disk.snapshot()
            if PREFIX.encode() in disk_key and store_keys.PENDING_DROPS.encode() not in disk_key
        ]

    def repeat(self, times):
        for _ in range(times):
            self.clock.run(for_s=PENDING_DELETIONS_S)
            piece_deletion.repeat_pending(self)

    def check_end(self):
        self.repeat(3)
        assert not self.traces()
        assert list(self.list("piece:")) == sorted(blocks(RUNNING))


@pytest.fixture(params=lengths.first(range(30), in_ci=2))
def nodes(request):
    nodes = Nodes(request.param)
    nodes.put_pieces(blocks(RUNNING) + blocks(ENDED))
    return nodes


def test_pieces_written_late_are_deleted_even_after_an_empty_cleanup_pass(nodes):
    piece_deletion.drop(nodes, PREFIX)
    for attempt in 2, 3:
        nodes.repeat(attempt - 1)
        assert not nodes.traces()
        nodes.put_pieces(blocks(ENDED, attempt))
    nodes.check_end()


def test_hints_for_dropped_pieces_are_deleted_while_their_owner_is_down(nodes):
    nodes.machines["n2"].crash()
    nodes.put_pieces(blocks(ENDED, 2))
    nodes.clock.run(for_s=3.0)
    assert any(disk_key.startswith(HINTS[0]) for _, disk_key in nodes.traces())
    piece_deletion.drop(nodes, PREFIX)
    assert {name for name, _ in nodes.traces()} == {"n2"}
    nodes.machines["n2"].start()
    nodes.check_end()


def test_pieces_delivered_as_hints_after_the_cleanup_are_deleted(nodes):
    nodes.machines["n2"].crash()
    nodes.put_pieces(blocks(ENDED, 2))
    nodes.clock.run(for_s=3.0)
    fallback = next(name for name, disk_key in nodes.traces() if disk_key.startswith(HINTS[0]))
    nodes.machines[fallback].crash()
    nodes.machines["n2"].start()
    nodes.clock.run(for_s=5.0)
    piece_deletion.drop(nodes, PREFIX)
    assert {name for name, _ in nodes.traces()} == {fallback}
    nodes.machines[fallback].start()
    nodes.clock.run(for_s=5.0)
    assert "n2" in dict(nodes.traces())
    nodes.check_end()


def test_node_that_crashes_during_cleanup_is_cleaned_up_when_it_returns(nodes):
    victim = nodes.machines[nodes.random.choice(nodes.members)]
    commit = victim.disk.commit

    def crash_after_a_slice(writes, **options):
        commit(writes, **options)
        if any(PREFIX.encode() in key and value is None for key, value in writes):
            del victim.disk.commit
            nodes.clock.after(0.0, victim.crash)

    victim.disk.commit = crash_after_a_slice
    piece_deletion.drop(nodes, PREFIX)
    nodes.repeat(3)
    assert {name for name, _ in nodes.traces()} == {victim.name}
    victim.start()
    nodes.check_end()


def test_piece_deletion_stays_pending_for_a_member_unknown_to_the_client(nodes):
    nodes.members = ["n1", "n2", "n3"]
    piece_deletion.drop(nodes, PREFIX)
    nodes.repeat(3)
    assert nodes.traces()
    nodes.members.append("n4")
    nodes.check_end()


def test_pieces_are_deleted_while_a_leaving_node_hands_them_off(nodes):
    nodes.world.network.calm = True  # a duplicated membership command would be refused
    staged = nodes.ask("any", StageChange(0, Change(ChangeKind.LEAVE, "n4")))
    nodes.ask("any", CommitPlan(0, staged.cluster.ring_state.ring_version))
    nodes.clock.run(lambda: nodes.machines["n4"].node.ownership.dropped > 0, for_s=60.0)
    piece_deletion.drop(nodes, PREFIX)
    nodes.check_end()
    assert "n4" not in nodes.world.cluster.ring_state.members


def test_former_leader_cannot_start_deleting_pieces(nodes):
    """The new leader may have missed the subjob's result, and would then need the pieces."""

    def refuse(written_at):
        raise TermOver(1)

    with pytest.raises(TermOver):
        piece_deletion.drop(FencedStore(nodes, refuse), PREFIX)
    nodes.repeat(1)
    assert list(nodes.list(PREFIX)) == sorted(blocks(ENDED))


def test_late_deletion_by_a_former_leader_spares_pieces_its_successor_needs(nodes):
    needed = blocks("wc-1a2b.2") + blocks("wc-9f3c.1")

    def confirm_and_pause(written_at):
        piece_deletion.drop(nodes, PREFIX)
        nodes.check_end()
        nodes.put_pieces(needed)
        nodes.world.trace.clear()

    piece_deletion.drop(FencedStore(nodes, confirm_and_pause), PREFIX)
    arrived = [one.envelope.message for one in nodes.world.trace if hasattr(one, "envelope")]
    assert DropEphemeral in map(type, arrived)
    assert list(nodes.list("piece:")) == sorted(blocks(RUNNING) + needed)


def test_pieces_kept_for_reuse_survive_the_cleanup_of_an_earlier_step(nodes):
    run = store_keys.run_of(ENDED)
    nodes.machines["n3"].crash()
    piece_deletion.drop(nodes, PREFIX)
    nodes.put(entries.RUNS + run, b"")
    records.clean_up(nodes, run)
    nodes.machines["n3"].start()
    nodes.repeat(3)
    assert not nodes.traces()
    assert list(nodes.list("piece:{")) == sorted(blocks(RUNNING))
