"""Request handling while the disk commit of a node or of its peer is overdue."""

import math

import pytest

from dynamo.disk.contract import Write
from dynamo.protocol.cluster.disk_watch import RECOVERY_S, DiskWatch
from dynamo.protocol.messages import (
    Condition,
    Envelope,
    ErrorReason,
    ErrorReply,
    FetchCopiesReply,
    Item,
    Put,
    PutReply,
    Round,
    RoundReply,
    StoreCopies,
    StoreCopiesReply,
    Verdict,
    repeated,
    with_dots,
)
from dynamo.protocol.node import Node, StepResult
from dynamo.protocol.requests.conditional_put import HANDOVER_S
from dynamo.values.contexts import MARKS
from dynamo.values.versions import EMPTY
from tests.dynamo.protocol.bench import (
    SETTINGS,
    Bench,
    cluster_of,
    key_owned_by,
    receivers,
    ring_of,
    used_disk,
)
from tests.dynamo.protocol.benches import Benches

RING = ring_of(4)
KEY = key_owned_by(RING, "n1", "n2", "n3")
SMALL = StepResult([Write(b"key", b"")], True, [])


def put(id, context=None, condition=Condition.NONE):
    item = Item(KEY, b"%d" % id, context)
    return Put(id, (item,), float(id), condition=condition, first_try=True)


def returnable(message):
    return Envelope("client", "n1", message, may_return=True)


def test_overdue_disk_recovers_only_by_a_fast_fsync_after_the_recovery_period():
    watch = DiskWatch()
    commits = [(0.0, 1.0, True), (1.5, 1.6, True), (4.5, 4.6, False), (5.0, 6.0, True)]
    for began_at, ended_at, sync in commits:
        watch.begin(SMALL._replace(sync=sync), began_at)
        watch.end(ended_at)
        assert watch.is_overdue(ended_at)
    idle, at = StepResult([], False, []), 6.0 + RECOVERY_S
    assert watch.with_probe(idle, at - 0.1) == idle
    assert watch.with_probe(idle, at).writes
    watch.begin(watch.with_probe(idle, at), at)
    watch.end(at + 0.1)
    assert not watch.is_overdue(at + 0.1)


def test_large_commit_is_allowed_more_time_before_it_is_overdue():
    watch = DiskWatch()
    watch.begin(StepResult([Write(b"key", bytes(8 << 20))], True, []), 0.0)
    assert (watch.is_overdue(2.0), watch.is_overdue(3.0)) == (False, True)


def test_replica_writes_are_refused_only_while_a_commit_hangs():
    watch, node, copies = DiskWatch(), Bench().node, Envelope("n2", "n1", StoreCopies(1, ()))
    watch.begin(SMALL, 0.0)
    assert watch.reply_to(copies, node, 1.0) is None
    assert watch.reply_to(copies, node, 5.0).message.reason is ErrorReason.OVERDUE
    watch.end(6.0)
    assert watch.reply_to(copies, node, 6.0) is None


def test_conditional_put_returned_to_the_client_is_never_written():
    bench = Bench(ring=RING)
    fetch, _ = bench.step(returnable(put(1, condition=Condition.ABSENT))).envelopes
    [given_back] = bench.node.give_back(0.5)
    assert given_back.message.is_unwritten
    assert bench.hears(FetchCopiesReply(fetch.message.id, (EMPTY,)), sender="n2") == []
    assert (bench.copy(KEY), bench.node.coordinator.pending_requests) == (EMPTY, 0)


def test_starting_node_can_return_queued_requests_to_the_client():
    node = Node("n1", cluster_of(RING), SETTINGS, used_disk(), incarnation=1)
    node.step([returnable(put(1))], 0.0, 0.0)
    [given_back] = node.give_back(0.5)
    assert given_back.message.is_unwritten
    for now in 60.0, 61.0:
        node.step([], now, now)
    assert (node.next_wake() or math.inf) > 61.0


def test_stalled_node_tells_compare_and_set_callers_to_retry():
    bench = Bench(ring=RING)
    swaps = [
        Put(id, (Item(KEY, b""),), 1.0, round=Round(id, id, call=id, clock=1.0)) for id in (1, 2)
    ]
    bench.step(*map(returnable, swaps))
    replies = [sent.message for sent in bench.node.give_back(0.5)]
    assert replies == [RoundReply(1, Verdict.AGAIN), RoundReply(2, Verdict.AGAIN)]


def test_stalled_node_keeps_a_request_that_no_other_node_can_take():
    bench = Bench(ring=RING)
    bench.hears(put(1))
    assert bench.node.give_back(0.5) == []


def test_conditional_put_waits_for_the_handover_of_a_returned_put():
    bench = Bench(ring=RING)
    bench.node.coordinator.give_back(returnable(put(1, condition=Condition.ABSENT)), 0.0)
    assert bench.hears(put(2, condition=Condition.ABSENT)) == []
    assert receivers(bench.at(HANDOVER_S)) == ["n2", "n3"]


@pytest.mark.slow
def test_retry_of_a_returned_put_is_recognised_after_many_later_writes():
    for condition in Condition.NONE, Condition.UNCHANGED:
        nodes, first = Benches(4), put(1, {}, condition)
        nodes.run(5.0)
        nodes.drops = lambda envelope: isinstance(envelope.message, StoreCopiesReply)
        nodes._under_way.append(returnable(first))
        nodes.run(0.1)
        [given_back] = nodes["n1"].node.give_back(nodes.now)
        nodes.drops = lambda envelope: False
        for id in range(2, 3 + MARKS):
            nodes.send("n2", put(id, nodes["n2"].copy(KEY).context))
            nodes.run(0.1)
        latest = nodes["n2"].copy(KEY)
        sent = nodes["n2"].hears(with_dots(repeated(first), given_back.message))
        while not (replies := [one.message for one in sent if one.receiver == "client"]):
            [answer] = nodes["n3"].step(sent[-1]).envelopes
            sent = [one for one in nodes["n2"].step(answer).envelopes if one.receiver != "n1"]
        assert isinstance(replies[0], PutReply)
        assert nodes["n2"].copy(KEY) == latest
        assert latest.values == (b"%d" % (2 + MARKS),)


def test_put_stores_a_hint_instead_of_waiting_for_a_stalled_owner():
    bench = Bench(ring=RING)
    id = bench.hears(put(1))[0].message.id
    [hint] = bench.hears(ErrorReply(id, ErrorReason.OVERDUE), sender="n3")
    assert (hint.receiver, hint.message.hint_for) == ("n4", "n3")
    assert receivers(bench.hears(StoreCopiesReply(id), sender="n2")) == ["client"]
    bench.hears(StoreCopiesReply(id, "n3"), sender="n4")
    assert bench.node.coordinator.pending_requests == 0


def test_put_retries_stalled_owners_that_its_quorum_needs():
    bench = Bench()
    id = bench.hears(put(1))[0].message.id
    for owner in "n2", "n3":
        assert bench.hears(ErrorReply(id, ErrorReason.OVERDUE), sender=owner) == []
    assert sorted(receivers(bench.at(0.5))) == ["n2", "n3"]
    [done] = bench.hears(StoreCopiesReply(id), sender="n2")
    assert isinstance(done.message, PutReply)


def test_forwarded_put_skips_stalled_owners_except_the_last():
    bench = Bench("n4", RING)
    [request] = bench.hears(put(1, condition=Condition.ABSENT))
    for owner in "n1", "n2":
        assert (request.receiver, request.may_return) == (owner, True)
        [request] = bench.hears(ErrorReply(request.message.id, ErrorReason.OVERDUE), sender=owner)
    assert (request.receiver, request.may_return) == ("n3", False)
    assert bench.hears(ErrorReply(request.message.id, ErrorReason.CONFLICT), sender="n1") == []
