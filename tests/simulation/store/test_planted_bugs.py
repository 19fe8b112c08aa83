"""The ordinary seeds detect bugs in the client, in reads, in saved trees and in repair.

Each bug lists one of the 500 seeds that exposes it. If a change of the protocol hides the bug
from that seed, the test goes on to the other seeds; put the one that it finds into the list.
"""

from heapq import heappop

import msgspec
import pytest

from dynamo.disk.contract import MemoryDisk
from dynamo.disk.write_batch import WriteBatch
from dynamo.net.client import direct_reads, router
from dynamo.net.client.calls import Operation
from dynamo.net.client.put_order import KeyOrder
from dynamo.protocol.messages import FetchCopiesReply
from dynamo.protocol.node import Node
from dynamo.protocol.repair import relay
from dynamo.protocol.repair.exchange import Exchange
from dynamo.protocol.replica.replica import Replica
from dynamo.protocol.replica.saved_trees import SavedTrees
from dynamo.protocol.replica.trees import Trees
from dynamo.protocol.requests import coordinator
from dynamo.protocol.requests.quorum import Owners
from dynamo.simulation.run import simulate

SEEDS = range(1, 501)


def followed_put_ignores_newer_writes(patch):
    next_round = Operation.next_round

    def careless(put, reply, *arguments):
        kept = tuple(w for w in reply.overtakers if not put.writer_of(w.key).is_followed)
        return next_round(put, msgspec.structs.replace(reply, overtakers=kept), *arguments)

    patch.setattr(Operation, "next_round", careless)


def followed_put_takes_a_later_timestamp(patch):
    patch.setattr(Operation, "is_followed", False)


def direct_read_ignores_an_arriving_reply(patch):
    patch.setattr(direct_reads, "is_arriving", lambda *arguments: False)


def hedged_request_ignores_an_arriving_reply(patch):
    patch.setattr(router, "is_arriving", lambda *arguments: False)


def direct_read_ignores_uncommitted_changes(patch):
    may_read_now = Node._may_read_now

    def hasty(node, sender, key):
        with pytest.MonkeyPatch.context() as meanwhile:
            meanwhile.setattr(WriteBatch, "is_uncommitted", lambda *arguments: False)
            return may_read_now(node, sender, key)

    patch.setattr(Node, "_may_read_now", hasty)


def bootstrapping_node_answers_direct_reads(patch):
    direct_read_reply = coordinator.direct_read_reply

    def hasty(*arguments):
        with pytest.MonkeyPatch.context() as meanwhile:
            meanwhile.setattr(Replica, "has_complete", lambda *arguments: True)
            return direct_read_reply(*arguments)

    patch.setattr(coordinator, "direct_read_reply", hasty)


def relay_drops_a_record_that_nobody_has_stored(patch):
    has_succeeded = relay._Delivery.has_succeeded.fget

    def careless(delivery):
        delivery.is_acknowledged = True
        return has_succeeded(delivery)

    patch.setattr(relay._Delivery, "has_succeeded", property(careless))


def forgotten_tree_stays_saved(patch):
    forget = Trees.forget

    def careless(trees, partition):
        with pytest.MonkeyPatch.context() as meanwhile:
            meanwhile.setattr(SavedTrees, "discard", lambda *arguments: None)
            forget(trees, partition)

    patch.setattr(Trees, "forget", careless)


def bootstrapping_node_answers_by_digest(patch):
    on_fetch = Replica._on_fetch

    def hasty(replica, envelope, now):
        request = envelope.message
        if request.digest and request.digest == replica._digest_of_batch(request.keys):
            return [envelope.reply(FetchCopiesReply(request.id, (), is_same=True))]
        return on_fetch(replica, envelope, now)

    patch.setattr(Replica, "_on_fetch", hasty)


def waiting_put_succeeds_through_an_earlier_write(patch):
    end = KeyOrder.end

    def hasty(order, turn, reply):
        decided = end(order, turn, reply)
        while order._waiting and order._stored_reply:
            decided.append((heappop(order._waiting), None))
        return [(waiting, order._stored_reply) for waiting, _ in decided]

    patch.setattr(KeyOrder, "end", hasty)


def copying_skips_the_comparison(patch):
    on_copies = Exchange._on_copies

    def hasty(exchange, reply):
        on_copies(exchange, reply)
        if reply.is_last:
            exchange._walk.nodes = []

    patch.setattr(Exchange, "_on_copies", hasty)


def fallbacks_count_for_owners_that_answer_reads(patch):
    patch.setattr(Owners, "allows_write_without", lambda *arguments: True)


def torn_log_counts_as_a_lost_disk(patch):
    patch.setattr(MemoryDisk, "is_torn", property(lambda disk: False, lambda disk, value: None))


BUGS = [
    (followed_put_ignores_newer_writes, "resurrected", 11),
    (followed_put_takes_a_later_timestamp, "reordered put", 7),
    (direct_read_ignores_an_arriving_reply, "fetched twice", 8),
    (hedged_request_ignores_an_arriving_reply, "fetched twice", 20),
    (direct_read_ignores_uncommitted_changes, "uncommitted read", 1),
    (bootstrapping_node_answers_direct_reads, "incomplete read", 10),
    (relay_drops_a_record_that_nobody_has_stored, "lost piece", 19),
    (forgotten_tree_stays_saved, "wrong saved tree", 48),
    (bootstrapping_node_answers_by_digest, "incomplete fetch", 10),
    (waiting_put_succeeds_through_an_earlier_write, "unfounded success", 111),
    (copying_skips_the_comparison, "hidden copy", 4),
    (fallbacks_count_for_owners_that_answer_reads, "hidden write", 229),
    (torn_log_counts_as_a_lost_disk, "no answer", 13),
]


@pytest.mark.slow
@pytest.mark.parametrize(("plant", "rule", "seed"), BUGS, ids=[bug[0].__name__ for bug in BUGS])
def test_ordinary_seeds_detect_a_planted_bug(plant, rule, seed, monkeypatch):
    plant(monkeypatch)
    runs = map(simulate, (seed, *SEEDS))
    assert any(violation.rule == rule for run in runs for violation in run.violations)
