"""A node that lacks a partition copies it in key order, and then compares it as usual."""

from dataclasses import replace

import msgspec
import pytest

from dynamo.disk import record
from dynamo.disk.contract import LARGE_BYTES, copy_key
from dynamo.protocol.messages import (
    GetTreeRoots,
    GetTreeRootsReply,
    Item,
    Put,
    ReadCopies,
    ReadCopiesReply,
    StoreCopies,
)
from dynamo.protocol.node import Node
from dynamo.protocol.repair import copier, exchange
from dynamo.values.cluster import Phase
from dynamo.values.versions import EMPTY, NOTHING_SEEN, update
from tests.dynamo.protocol.bench import cluster_of
from tests.dynamo.protocol.benches import COMPARING, Benches, change_ring, version

KEYS = [f"{{one partition}} {number:03}" for number in range(100)]


def blind(value, written_at=1.0):
    return update(EMPTY, None, "", value, written_at)


@pytest.fixture(autouse=True)
def small_batches(monkeypatch):
    monkeypatch.setattr(copier, "BATCH_KEYS", 10)


def filled(settings=COMPARING):
    """Return three nodes, of which n2 and n3 store `KEYS`. Half of those copies are plain."""
    benches = Benches(3, settings)
    benches.run(0.1)
    for number, key in enumerate(KEYS):
        benches.hold(key, blind(b"v") if number % 2 else version("v"), "n2", "n3")
    return benches


def begin_bootstrap(benches):
    benches["n1"].node.antientropy.start_bootstrap(range(8), is_lost=True)


def is_complete(benches):
    return not benches["n1"].node.bootstrap.pending


def requests(benches, kind):
    return [envelope for envelope in benches.seen if isinstance(envelope.message, kind)]


def disk_key(benches, key):
    return copy_key(benches.ring.partition_of(key), key)


def test_each_copy_is_sent_once_and_no_segment_is_listed():
    benches = filled()
    begin_bootstrap(benches)
    benches.run(30.0)
    assert is_complete(benches) and benches.copies("n1") == benches.copies("n2")
    assert [key for e in requests(benches, ReadCopiesReply) for key, _ in e.message.copies] == KEYS
    assert not {"ListSegments", "FetchCopies", "StoreCopies"} & benches.carried.keys()
    assert benches["n1"].node.antientropy.repaired == len(KEYS)


def test_copying_keeps_the_newer_writes_and_deletes_of_the_receiver():
    benches = filled()
    begin_bootstrap(benches)
    newer = {
        KEYS[1]: blind(b"new", 2.0),
        KEYS[2]: update(version("v"), version("v").context, "y", None, 2.0),
        KEYS[3]: blind(None, 2.0),
    }
    for key, copy in {**newer, KEYS[4]: version("sibling", "y")}.items():
        benches.hold(key, copy, "n1")
    benches.run(30.0)
    assert benches.carried["ReadCopies"]
    assert {key: benches["n1"].copy(key) for key in newer} == newer
    assert set(benches["n1"].copy(KEYS[4]).values) == {b"v", b"sibling"}
    assert benches.copies("n1") == benches.copies("n2") == benches.copies("n3")


def test_the_receiver_does_not_store_the_senders_actor():
    benches = filled()
    key = "{one partition} written here"
    for name in "n2", "n3":
        benches[name].node.replica.write(Put(1, (Item(key, b"v", NOTHING_SEEN),), 1.0))
        benches[name].step()
    begin_bootstrap(benches)
    benches.run(30.0)
    actors = [
        record.decode(benches[n].disk.get(disk_key(benches, key))).actor for n in ("n1", "n2")
    ]
    assert not actors[0] and actors[1]


def test_the_comparison_fetches_what_the_copying_leaves_out():
    benches = filled()
    large, empty, piece = (f"{{one partition}} {name}" for name in ("large", "empty", "piece"))
    benches.hold(large, blind(b"x" * LARGE_BYTES), "n2", "n3")
    benches.hold(empty, blind(b""), "n2", "n3")
    benches.hold(piece, update(EMPTY, None, "x~", b"v", 1.0, 1000.0), "n2", "n3")
    benches["n2"].disk.flip_bit(disk_key(benches, KEYS[1]), 60)
    benches["n3"].disk.flip_bit(disk_key(benches, KEYS[2]), 60)
    benches.down.add("n3")
    begin_bootstrap(benches)
    benches.run(5.0)
    assert benches.carried["ReadCopies"] and not is_complete(benches)
    benches.down.clear()
    benches.run(30.0)
    n1 = benches["n1"]
    assert is_complete(benches) and n1.copy(piece) == EMPTY
    assert (n1.copy(large).values, n1.copy(empty).values) == ((b"x" * LARGE_BYTES,), (b"",))
    assert all(n1.copy(key).values == (b"v",) for key in KEYS)


def test_copying_alone_does_not_count_as_a_comparison_with_the_peer():
    benches = filled()
    large = "{one partition} large"
    benches.hold(large, blind(b"x" * LARGE_BYTES), "n2")
    benches.down.add("n3")
    begin_bootstrap(benches)
    benches.drops = lambda e: e.sender == "n2" and isinstance(e.message, GetTreeRoots)
    n1, partition = benches["n1"], benches.ring.partition_of(large)
    while not n1.node.bootstrap.has_fetched(partition):
        assert benches.now < 30.0
        benches.run(0.001)
    assert benches.carried["ReadCopies"]
    assert n1.copy(large).values == (b"x" * LARGE_BYTES,)


def test_another_peer_continues_where_a_failed_peer_stopped():
    benches = filled()

    def fail_sender(envelope):
        if isinstance(envelope.message, ReadCopiesReply) and benches.carried["ReadCopies"] == 7:
            benches.down.add(envelope.sender)
        return False

    benches.drops = fail_sender
    begin_bootstrap(benches)
    benches.run(30.0)
    replies = requests(benches, ReadCopiesReply)
    assert {reply.sender for reply in replies} == {"n2", "n3"}
    assert [key for reply in replies for key, _ in reply.message.copies] == KEYS


def test_interrupted_exchanges_finish_the_copying():
    benches = filled(replace(COMPARING, timeout_s=0.004))
    begin_bootstrap(benches)
    benches.run(30.0)
    assert is_complete(benches) and benches.copies("n1") == benches.copies("n2")
    assert len({envelope.receiver for envelope in requests(benches, ReadCopies)}) == 2
    assert not benches.carried["ListSegments"]


def test_a_restart_during_the_copying_loses_nothing():
    benches = filled()
    begin_bootstrap(benches)
    while benches.carried["ReadCopiesReply"] < 3:
        benches.run(0.002)
    benches["n1"].disk.crash()
    benches["n1"].restart(2)
    benches.run(30.0)
    assert is_complete(benches) and benches.copies("n1") == benches.copies("n2")


def test_a_node_that_has_most_of_a_partition_only_compares_it():
    benches = filled()
    for key in KEYS[:70]:
        benches.hold(key, benches["n2"].copy(key), "n1")
    begin_bootstrap(benches)
    benches.run(30.0)
    assert is_complete(benches) and benches.copies("n1") == benches.copies("n2")
    assert not benches.carried["ReadCopies"]


def test_a_peer_that_sends_no_sizes_is_not_asked_for_batches():
    benches = filled()

    def ignore_new_field(envelope):
        if isinstance(envelope.message, GetTreeRoots):
            msgspec.structs.force_setattr(envelope.message, "wants_sizes", False)
        return False

    benches.drops = ignore_new_field
    begin_bootstrap(benches)
    benches.run(30.0)
    assert is_complete(benches) and benches.copies("n1") == benches.copies("n2")
    assert not benches.carried["ReadCopies"]


@pytest.mark.slow
def test_peers_push_to_a_node_whose_own_requests_never_arrive():
    benches = filled()
    benches.drops = lambda e: e.receiver == "n1" and isinstance(e.message, GetTreeRootsReply)
    begin_bootstrap(benches)
    benches.run(60.0)
    assert benches.copies("n1") == benches.copies("n2")


def test_batches_are_limited_in_size_and_shrink_while_an_application_is_active(monkeypatch):
    benches = filled()
    sender = benches["n2"]

    def batch_length():
        request = ReadCopies(1, benches.ring.partition_of(KEYS[0]), "", 1000)
        [reply] = [e.message for e in sender.hears(request, sender="n1") if e.receiver == "n1"]
        assert not reply.is_last
        return len(reply.copies)

    assert batch_length() == 10
    sender.node.monitor.add(0.001, requests=100, now=sender.now)
    assert batch_length() == 2
    monkeypatch.setattr(copier, "BATCH_BYTES", 1)
    assert batch_length() == 1


def test_a_sync_with_another_empty_node_does_not_prevent_the_copying():
    benches = Benches()
    benches.run(0.1)
    for key in KEYS:
        benches.hold(key, blind(b"v"), "n3")
    benches.down.add("n3")
    for name in "n1", "n2":
        benches[name].node.antientropy.start_bootstrap(range(8), is_lost=True)
    benches.run(3.0)
    assert "n2" in benches["n1"].node.bootstrap.synced_with(benches.ring.partition_of(KEYS[0]))
    benches.down.clear()
    benches.run(30.0)
    assert {envelope.sender for envelope in requests(benches, ReadCopies)} == {"n1", "n2"}
    assert benches.copies("n1") == benches.copies("n2") == benches.copies("n3")


@pytest.mark.slow
def test_nodes_that_join_together_copy_everything_in_key_order():
    benches = Benches(4, replace(COMPARING, n=2, timeout_s=0.004))
    benches.run(0.1)
    partition = benches.ring.partition_of(KEYS[0])
    owners = benches.ring.partition_owners(partition, 2)
    joiners = sorted(benches.benches.keys() - set(owners))
    for key in KEYS:
        benches.hold(key, blind(b"v"), *owners)
    shifted = (*benches.ring.owners[2:], *benches.ring.owners[:2])
    change_ring(benches, phase=Phase.BOOTSTRAPPING, target=shifted)
    benches.run(30.0)
    assert all(len(benches.copies(name)) == len(KEYS) for name in joiners)
    assert not {"FetchCopies", "StoreCopies"} & benches.carried.keys()


def test_peers_fetch_from_a_bootstrapping_node_whose_disk_has_failed():
    benches = Benches()
    benches.run(0.1)
    begin_bootstrap(benches)
    benches.hold("colour", blind(b"green"), "n1")
    n1 = benches["n1"]
    n1.node = Node("n1", cluster_of(benches.ring), COMPARING, n1.disk, 2, "the disk has failed")
    n1.settle()
    benches.run(30.0)
    assert benches["n2"].copy("colour").values == (b"green",)


@pytest.mark.slow
def test_the_values_of_ephemeral_copies_are_not_sent():
    benches = filled()
    piece = update(EMPTY, None, "x~", bytes(100_000), 1.0, 1000.0)
    benches.hold("{one partition} piece", piece, "n2", "n3")
    begin_bootstrap(benches)
    benches.run(30.0)
    sent = [stored for e in requests(benches, ReadCopiesReply) for _, stored in e.message.copies]
    assert is_complete(benches) and 0 < sum(map(len, sent)) < 100_000


@pytest.mark.slow
def test_a_comparison_with_an_empty_peer_reads_few_entries_in_each_step(monkeypatch):
    monkeypatch.setattr(exchange, "ENTRIES_LIMIT", 5)
    benches = filled()
    benches.drops = lambda e: e.sender == "n1" and isinstance(e.message, GetTreeRoots)
    benches.run(30.0)
    assert benches.copies("n1") == benches.copies("n2")
    assert max(len(envelope.message.copies) for envelope in requests(benches, StoreCopies)) < 10
