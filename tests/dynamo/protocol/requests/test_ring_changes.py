"""Whether requests and copies go to the old or the new owners while partitions move."""

import msgspec
import pytest

from dynamo.protocol.messages import (
    Envelope,
    FetchCopies,
    FetchCopiesReply,
    Get,
    GetReply,
    GetTreeRoots,
    GetTreeRootsReply,
    Item,
    ListCopies,
    ListCopiesReply,
    ListKeys,
    ListKeysReply,
    Put,
    PutReply,
    Rumour,
    StoreCopies,
    StoreCopiesReply,
)
from dynamo.values.cluster import Delta, Phase, RingVersion
from dynamo.values.versions import EMPTY, update
from tests.dynamo.protocol.bench import Bench, key_owned_by, receivers, ring_of
from tests.dynamo.protocol.records import store_copies

RING = ring_of(4)
BEFORE = RING.owners
AFTER = (*RING.owners[1:], RING.owners[0])
KEY = key_owned_by(RING, "n1", "n2", "n3")
"""A key whose owners after the ring change are n2, n3 and n4."""
ONE = update(EMPTY, None, "n1-1-1", b"1", 1.0)
PUT = Put(7, (Item(KEY, b"green"),), 1.0)


def change_ring(
    bench: Bench, phase: Phase, owners: tuple[str, ...], target: tuple[str, ...] = ()
) -> list[Envelope]:
    """Send the node a new ring state, and return its resulting replica requests and replies."""
    known = bench.node.view.table
    table = known._replace(
        ring_version=RingVersion(known.ring_version.epoch + 1),
        phase=phase,
        owners=owners,
        target=target,
    )
    sent = bench.hears(Rumour(0, Delta(table, {}, {})), sender="n3")
    asked = (StoreCopies, FetchCopies, ListCopies, PutReply, GetReply, ListKeysReply)
    return [envelope for envelope in sent if isinstance(envelope.message, asked)]


def bench_in(phase: Phase) -> Bench:
    bench = Bench("n2", RING)
    if phase is not Phase.STABLE:
        change_ring(bench, Phase.BOOTSTRAPPING, BEFORE, AFTER)
    if phase is Phase.SWITCHING:
        change_ring(bench, Phase.SWITCHING, BEFORE, AFTER)
    return bench


@pytest.mark.parametrize("phase", [Phase.BOOTSTRAPPING, Phase.SWITCHING])
def test_put_needs_quorums_of_both_old_and_new_owners(phase: Phase) -> None:
    bench = bench_in(phase)
    stores = bench.hears(PUT)
    assert sorted(receivers(stores)) == ["n1", "n3", "n4"]
    id = stores[0].message.id
    assert bench.hears(StoreCopiesReply(id), sender="n1") == []  # the new owners lack a quorum
    [done] = bench.hears(StoreCopiesReply(id), sender="n4")
    assert done.message == PutReply(7, ("n1", "n2", "n4"))


def test_a_put_under_way_when_a_change_begins_needs_the_new_owners_too() -> None:
    bench = bench_in(Phase.STABLE)
    id = bench.hears(PUT)[0].message.id
    [more] = change_ring(bench, Phase.BOOTSTRAPPING, BEFORE, AFTER)
    assert more.receiver == "n4" and isinstance(more.message, StoreCopies)
    assert bench.hears(StoreCopiesReply(id), sender="n1") == []
    assert [e.message for e in bench.hears(StoreCopiesReply(id), sender="n4")] == [
        PutReply(7, ("n1", "n2", "n4"))
    ]


def test_gets_use_the_old_owners_until_bootstrapping_ends() -> None:
    asked = {phase: sorted(receivers(bench_in(phase).hears(Get(7, (KEY,))))) for phase in Phase}
    assert asked == {
        Phase.STABLE: ["n1", "n3"],
        Phase.BOOTSTRAPPING: ["n1", "n3"],
        Phase.SWITCHING: ["n3", "n4"],
    }


def test_pending_get_discards_the_reply_of_a_former_owner() -> None:
    bench = bench_in(Phase.BOOTSTRAPPING)
    id = bench.hears(Get(7, (KEY,), r=3))[0].message.id
    assert bench.hears(FetchCopiesReply(id, (ONE,)), sender="n1") == []
    again = change_ring(bench, Phase.SWITCHING, BEFORE, AFTER)
    assert sorted(receivers(again)) == ["n3", "n4"]
    assert bench.hears(FetchCopiesReply(id, (EMPTY,)), sender="n3") == []
    [done, *_] = bench.hears(FetchCopiesReply(id, (ONE,)), sender="n4")
    assert done.message == GetReply(7, (ONE,), ("n2", "n3", "n4"))


def page(id: int, epoch: int) -> ListCopiesReply:
    return ListCopiesReply(id, (), end="", epoch=epoch)


def test_listing_discards_pages_from_before_a_ring_change() -> None:
    """A partition's new owner may have had none of its keys when it produced the page."""
    bench = bench_in(Phase.STABLE)
    id = bench.hears(ListKeys(7, "", "", 10))[0].message.id
    assert bench.hears(page(id, 1), sender="n1") == []
    assert change_ring(bench, Phase.BOOTSTRAPPING, BEFORE, AFTER) != []
    assert sorted(receivers(change_ring(bench, Phase.SWITCHING, BEFORE, AFTER))) == [
        "n1",
        "n3",
        "n4",
    ]
    assert bench.hears(page(id, 3), sender="n4") == []
    assert bench.hears(page(id, 1), sender="n1") == []  # a delayed page from the old ring
    [done] = bench.hears(page(id, 2), sender="n1")  # a page from after the ring change began
    assert done.message == ListKeysReply(7, (), "")


def test_handoff_keeps_a_copy_whose_partition_returned_to_the_node() -> None:
    bench = Bench("n1", RING)
    bench.hears(store_copies(1, ((KEY, ONE),)), sender="n2")
    change_ring(bench, Phase.STABLE, AFTER)
    [asked] = [e for e in bench.at(1.0) if isinstance(e.message, GetTreeRoots)]
    assert asked.message.partitions == (RING.partition_of(KEY),)
    [told] = bench.hears(msgspec.structs.replace(asked.message, id=2), sender="n4")
    assert isinstance(told.message, GetTreeRootsReply)
    change_ring(bench, Phase.STABLE, BEFORE)
    bench.hears(msgspec.structs.replace(told.message, id=asked.message.id), sender=asked.receiver)
    for later in (1.1, 2.0, 4.0):
        bench.at(later)
    assert bench.copy(KEY) == ONE


def test_former_owner_drops_a_copy_once_a_new_owner_stores_it() -> None:
    bench = Bench("n1", RING)
    bench.hears(store_copies(1, ((KEY, ONE),)), sender="n2")
    change_ring(bench, Phase.STABLE, AFTER)
    [asked] = [e for e in bench.at(1.0) if isinstance(e.message, GetTreeRoots)]
    [told] = bench.hears(msgspec.structs.replace(asked.message, id=2), sender="n4")
    assert bench.copy(KEY) == ONE
    bench.hears(msgspec.structs.replace(told.message, id=asked.message.id), sender=asked.receiver)
    bench.at(1.1)
    assert bench.copy(KEY) == EMPTY


def leave(bench: Bench) -> None:
    """Send the node a ring state in which it is not a member."""
    table = bench.node.view.table
    rest = tuple(name for name in table.members if name != bench.name)
    owners = tuple(rest[place % len(rest)] for place in range(len(table.owners)))
    told = table._replace(
        ring_version=RingVersion(table.ring_version.epoch + 1), members=rest, owners=owners
    )
    bench.hears(Rumour(0, Delta(told, {}, {})), sender="n3")


def test_departed_node_forwards_listings_to_a_member() -> None:
    """A departed node receives no gossip, so it would miss later partition moves."""
    bench = Bench("n1", RING)
    bench.hears(store_copies(1, ((KEY, ONE),)), sender="n2")
    leave(bench)
    [passed_on] = [e for e in bench.hears(ListKeys(7, "", "", 10)) if e.receiver != "client"]
    assert passed_on.receiver in ("n2", "n3", "n4")
    listed = ListKeysReply(passed_on.message.id, (KEY,), "")
    [done] = bench.hears(listed, sender=passed_on.receiver)
    assert done == Envelope("n1", "client", ListKeysReply(7, (KEY,), ""))


def test_node_that_is_no_longer_a_member_drops_its_copies() -> None:
    bench = Bench("n1", RING)
    bench.hears(store_copies(1, ((KEY, ONE),)), sender="n2")
    leave(bench)
    bench.at(1.0)
    assert bench.copy(KEY) == EMPTY


def test_forcibly_removed_node_keeps_its_copies() -> None:
    bench = Bench("n1", RING)
    bench.hears(store_copies(1, ((KEY, ONE),)), sender="n2")
    known = bench.node.view.table
    removed = known._replace(
        ring_version=RingVersion(known.ring_version.epoch + 1),
        members=("n2", "n3", "n4"),
        owners=("n2", "n3", "n4", "n2") * 2,
        removed=("n1",),
    )
    bench.hears(Rumour(0, Delta(removed, {}, {})), sender="n3")
    bench.at(1.0)
    assert bench.copy(KEY) == ONE
