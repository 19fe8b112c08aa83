"""Dynamo paper, sections 4.5, 4.6, 5 and 6.4: gets and puts, with and without failures."""

from itertools import combinations

import pytest

from dynamo.disk.contract import HINTS
from dynamo.protocol.messages import (
    Envelope,
    ErrorReply,
    FetchCopies,
    FetchCopiesReply,
    Get,
    GetReply,
    GetRing,
    GetRingReply,
    Item,
    Message,
    Ping,
    Pong,
    Put,
    PutReply,
    RequestLost,
    StoreCopies,
    StoreCopiesReply,
)
from dynamo.protocol.requests.quorum import Owners, ReadQuorum, WriteQuorum
from dynamo.values.ring import Placement, Ring
from dynamo.values.versions import EMPTY, NOTHING_SEEN, reconcile, update
from tests.dynamo.protocol.bench import Bench, key_owned_by, receivers, ring_of
from tests.dynamo.protocol.records import first_copy, store_copies

RING = ring_of(5)
KEY = key_owned_by(RING, "n1", "n2", "n3")
FALLBACK = list(RING.walk(KEY))[3]
PUT = Put(7, (Item(KEY, b"book"),), 1.0)
OLD = update(EMPTY, NOTHING_SEEN, "n2-1-1", b"old", 1.0)
NEW = update(OLD, OLD.context, "n2-1-1", b"new", 2.0)
CONCURRENT = update(EMPTY, NOTHING_SEEN, "n3-1-1", b"beside", 3.0)


def node(name: str = "n1", down: tuple[str, ...] = ()) -> Bench:
    """Return a node that has marked the members in `down` as down."""
    bench = Bench(name, RING)
    for member in down:
        bench.hears(RequestLost(99), sender=member)
    return bench


def messages(sent: list[Envelope]) -> list[Message]:
    return [envelope.message for envelope in sent]


# 4.5 Execution of get and put --------------------------------------------------------------------


def test_non_owner_forwards_a_request_to_an_owner_of_the_key() -> None:
    """4.5: a node outside a key's top N nodes forwards the request to one of the top N."""
    [passed] = node("n4").hears(PUT)
    assert passed.receiver == "n1"
    assert isinstance(passed.message, Put)


def test_forwarding_skips_owners_that_are_down() -> None:
    """4.5: operations involve the first healthy nodes; those that are down are skipped over."""
    assert receivers(node("n4", down=("n1",)).hears(PUT)) == ["n2"]


def test_coordinator_writes_locally_and_sends_the_put_to_the_other_owners() -> None:
    """4.5: the coordinator writes the new version locally and sends it to the other nodes."""
    bench = node()
    sent = bench.hears(PUT)
    assert bench.copy(KEY).values == (b"book",)
    assert sorted(receivers(sent)) == ["n2", "n3"]


def test_put_succeeds_after_w_minus_one_peers_acknowledge() -> None:
    """4.5: if at least W-1 nodes respond the write is successful."""
    bench = node()
    id = bench.hears(PUT)[0].message.id
    assert messages(bench.hears(StoreCopiesReply(id), sender="n3")) == [PutReply(7, ("n1", "n3"))]


def test_get_asks_all_n_owners_and_answers_after_r_replies() -> None:
    """4.5: the coordinator requests all versions from the N nodes, and waits for R responses."""
    bench = node()
    asked = bench.hears(Get(7, (KEY,)))
    assert sorted(receivers(asked)) == ["n2", "n3"]
    fetch = asked[0].message
    assert isinstance(fetch, FetchCopies)
    [answer] = bench.hears(FetchCopiesReply(fetch.id, (NEW,)), sender="n2")
    assert answer.message == GetReply(7, (NEW,), ("n1", "n2"))


def test_a_get_returns_all_versions_that_are_causally_unrelated() -> None:
    """4.5: a get returns all causally unrelated versions, but not their ancestors."""
    quorum = ReadQuorum([KEY], ["n1", "n2", "n3"], 3)
    for name, copy in (("n1", OLD), ("n2", NEW), ("n3", CONCURRENT)):
        quorum.add(name, (copy,))
    assert set(quorum.answer()[0].values) == {b"new", b"beside"}


@pytest.mark.parametrize(("r", "w"), [(2, 2), (1, 3), (3, 1)])
def test_every_read_sees_the_latest_write_if_r_plus_w_exceeds_n(r: int, w: int) -> None:
    """4.5: R + W > N yields a quorum-like system."""
    owners = ("n1", "n2", "n3")
    for written in combinations(owners, w):
        for read in combinations(owners, r):
            quorum = ReadQuorum([KEY], owners, r)
            for name in read:
                quorum.add(name, (NEW if name in written else OLD,))
            assert quorum.answer() == (NEW,)


def test_each_request_can_choose_its_quorum_size() -> None:
    """4.5, 6: applications tune N, R and W. Here each request can set them."""
    assert PutReply(7, ("n1",)) in messages(node().hears(Put(7, (Item(KEY, b"book"),), 1.0, w=1)))
    assert messages(node().hears(Get(8, (KEY,), r=1))) == [GetReply(8, (EMPTY,), ("n1",))]


# 4.6 Hinted handoff ------------------------------------------------------------------------------


def test_next_node_is_the_fallback_for_a_down_owner() -> None:
    """4.6: a write for an owner that is down goes to the next node after the key's owners."""
    placed = RING.placements(KEY, 3, {"n1", "n3", "n4", "n5"})
    assert placed == [Placement("n1"), Placement(FALLBACK, hint_for="n2"), Placement("n3")]


def test_a_hint_names_the_node_it_was_meant_for() -> None:
    """4.6: a copy that is sent to a fallback carries a hint that names the intended recipient."""
    sent = messages(node(down=("n2",)).hears(PUT))
    assert "n2" in [message.hint_for for message in sent if isinstance(message, StoreCopies)]


def test_hints_are_stored_separately_from_regular_copies() -> None:
    """4.6: hints are kept in a separate local database.

    Here hints use a separate key range on the same disk, so one commit covers hints and copies.
    """
    bench = node(FALLBACK, down=("n2",))
    bench.hears(store_copies(5, ((KEY, NEW),), hint_for="n2"), sender="n1")
    assert bench.copy(KEY) == EMPTY
    assert len(list(bench.disk.scan(*HINTS))) == 1


def test_a_hinted_copy_is_delivered_and_only_then_deleted() -> None:
    """4.6: a hint is delivered when its owner recovers, and is deleted after the delivery."""
    bench = node(FALLBACK, down=("n2",))
    bench.hears(store_copies(5, ((KEY, NEW),), hint_for="n2"), sender="n1")
    [ping] = bench.at(1.0)
    assert isinstance(ping.message, Ping)
    [delivery] = bench.hears(Pong(ping.message.id), sender="n2")
    assert (delivery.receiver, first_copy(delivery.message)) == ("n2", NEW)  # type: ignore[union-attr]
    assert list(bench.disk.scan(*HINTS))
    bench.hears(StoreCopiesReply(delivery.message.id), sender="n2")
    assert not list(bench.disk.scan(*HINTS))


def test_fallback_completes_a_write_quorum_when_owners_are_down() -> None:
    """4.6: temporary failures don't fail writes, because fallbacks complete the quorum.

    Here fallbacks count only if too few owners are up. Otherwise a later get could miss a write
    even though all the key's owners are alive.
    """
    quorum = WriteQuorum([Owners(["n1", "n2", "n3"], needed=2)])
    quorum.add("n1")
    quorum.add("n4", hint_for="n2")
    assert not quorum.enough(up=["n1", "n3", "n4"])
    assert quorum.enough(up=["n1", "n4"])


def test_get_reads_from_owners_and_not_from_fallbacks() -> None:
    """4.6: the first N healthy nodes also serve reads.

    Here the read quorum is strict, because a fallback lacks earlier writes and its empty reply
    would hide them.
    """
    asked = node(down=("n2",)).hears(Get(7, (KEY,)))
    assert sorted(receivers(asked)) == ["n2", "n3"]


def test_single_owner_accepts_a_put_with_a_write_quorum_of_one() -> None:
    """4.6: with W = 1 a write is accepted as long as a single node has durably written it."""
    sent = messages(node(down=("n2", "n3", "n4", "n5")).hears(Put(7, (Item(KEY, b"v"),), 1.0, w=1)))
    assert sent == [PutReply(7, ("n1",))]


def test_with_no_owner_left_a_write_fails() -> None:
    """4.6: any node may accept a write when all owners are down.

    Here at least one owner must be reachable, because only a node that stores the key's earlier
    versions can create a new version.
    """
    bench = node("n4", down=("n1", "n2", "n3"))
    bench.hears(PUT)
    [answer] = [e.message for e in bench.at(10.0) if e.receiver == "client"]
    assert isinstance(answer, ErrorReply)
    assert set(answer.silent) == {"n1", "n2", "n3"}


# 5 Implementation, 6.4 Client-driven coordination ------------------------------------------------


def test_get_repairs_replicas_that_returned_stale_versions() -> None:
    """5: after a read, read repair updates the replicas that returned stale versions."""
    bench = node()
    [to_n2, _] = bench.hears(Get(7, (KEY,)))
    bench.hears(FetchCopiesReply(to_n2.message.id, (OLD,)), sender="n2")
    repairs = bench.hears(FetchCopiesReply(to_n2.message.id, (NEW,)), sender="n3")
    assert [(e.receiver, first_copy(e.message)) for e in repairs] == [("n2", NEW)]  # type: ignore[union-attr]
    assert bench.copy(KEY) == NEW


def test_read_repair_includes_a_replica_that_answers_late() -> None:
    """5: the state machine of a read waits for outstanding responses after it has answered."""
    bench = node()
    [to_n2, _] = bench.hears(Get(7, (KEY,)))
    bench.hears(FetchCopiesReply(to_n2.message.id, (NEW,)), sender="n2")
    bench.now = 0.9
    repairs = bench.hears(FetchCopiesReply(to_n2.message.id, (OLD,)), sender="n3")
    assert receivers(repairs) == ["n3"]


def test_any_owner_can_coordinate_a_write() -> None:
    """5: any of the top N nodes may coordinate, which spreads the load of writes."""
    for owner in ("n1", "n2", "n3"):
        sent = node(owner).hears(PUT)
        assert {*receivers(sent), owner} == {"n1", "n2", "n3"}


def test_two_coordinators_may_make_concurrent_versions() -> None:
    """5, 6.3: concurrent writes through different coordinators are both kept."""
    copies = []
    for owner in ("n1", "n2"):
        bench = node(owner)
        bench.hears(Put(7, (Item(KEY, owner.encode(), NOTHING_SEEN),), 1.0))
        copies.append(bench.copy(KEY))
    assert set(reconcile(copies).values) == {b"n1", b"n2"}


def test_write_is_synced_unless_the_client_disables_durability() -> None:
    """6.1: buffered writes trade durability for speed.

    Here the client chooses for each put. By default, all W nodes sync the write.
    """
    assert node().step(Envelope("client", "n1", PUT)).sync
    non_durable = Put(7, (Item(KEY, b"book"),), 1.0, durable=False)
    assert not node().step(Envelope("client", "n1", non_durable)).sync


def test_client_can_compute_the_owners_of_a_key_from_the_ring_state() -> None:
    """6.4: a client that has fetched the ring state sends requests directly to the owners."""
    [answer] = node("n4").hears(GetRing(7))
    told = answer.message
    assert isinstance(told, GetRingReply)
    assert Ring(told.owners, told.epoch).preference_list(KEY, told.n) == ("n1", "n2", "n3")
