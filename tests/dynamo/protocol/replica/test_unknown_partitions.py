"""When disks go missing and return, no node mistakes an empty disk for an empty partition."""

from dataclasses import replace
from itertools import count

import pytest

from dynamo.disk.contract import MemoryDisk
from dynamo.protocol.messages import (
    Envelope,
    ErrorReason,
    ErrorReply,
    Get,
    GetReply,
    GiveUpPartitions,
    Item,
    ListKeys,
    Put,
    Rumour,
)
from dynamo.protocol.node import Node
from dynamo.values.cluster import Delta, initial_state
from tests.dynamo.protocol.bench import Bench, cluster_of, key_owned_by
from tests.dynamo.protocol.benches import COMPARING, Benches, change_ring, version


class Cluster(Benches):
    """Gossiping nodes whose disks can be swapped.

    Only the first two owners of `key` store its acknowledged write.
    """

    def __init__(self, nodes=3, n=3, w=2, settings=COMPARING):
        super().__init__(nodes, replace(settings, n=n, w=w, gossip_s=1.0, anti_entropy_s=2.0))
        self._incarnations = count(2)
        self.run(3.0)
        self.key = key_owned_by(self.ring, "n1")
        self.hold(self.key, version("kept"), *self.ring.preference_list(self.key, min(n, 2)))

    def start(self, name, disk):
        """Restart a node on `disk`, and return its previous disk."""
        bench = self[name]
        before, bench.disk = bench.disk, disk
        addresses = {one: member.address for one, member in cluster_of(self.ring).members.items()}
        first = initial_state(addresses, len(self.ring.owners), bench.settings.n)
        bench.node = Node(name, first, bench.settings, disk, next(self._incarnations), disk.full)
        bench.step()
        return before

    def unmount(self, *names):
        disks = {name: self.start(name, MemoryDisk()) for name in names}
        self.run(8.0)
        return disks

    def mount(self, disks):
        for name, disk in disks.items():
            self.start(name, disk)
        self.run(8.0)

    def ask(self, request, node="n1"):
        """Send a client request to `node`, and return the reply."""
        bench, replies = self[node], []

        def step(*envelopes):
            done = Bench.step(bench, *envelopes)
            replies.extend(e.message for e in done.envelopes if e.receiver == "client")
            return done

        bench.step = step
        self.send(node, request)
        self.run(2.0)
        del bench.step
        [reply] = replies
        return reply

    def get(self, node="n1"):
        reply = self.ask(Get(1, (self.key,), timeout_s=1.0), node)
        return reply.siblings[0].values if isinstance(reply, GetReply) else reply

    def unknown(self):
        return {p: by for b in self.benches.values() for p, by in b.node.bootstrap.unknown.items()}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("nodes", "n", "absent"),
    [(2, 1, ["n1"]), (3, 3, ["n1", "n2"]), (4, 3, ["n1", "n2", "n3"]), (4, 3, ["n1", "n2"])],
)
def test_reads_fail_with_an_explanation_until_missing_disks_return(nodes, n, absent):
    cluster = Cluster(nodes, n)
    disks = cluster.unmount(*absent)
    assert cluster.unknown()[cluster.ring.partition_of(cluster.key)] == tuple(absent)
    for node in cluster.benches:
        for error in (cluster.get(node), cluster.ask(ListKeys(1, "", "", 9, timeout_s=1.0), node)):
            assert isinstance(error, ErrorReply)
            assert "unknown" in error.detail
            assert not error.silent
            assert len(error.answered) < (error.needed or 1)
    cluster.mount(disks)
    assert not cluster.unknown()
    assert all(cluster.get(node) == (b"kept",) for node in cluster.benches)


@pytest.mark.slow
def test_value_that_is_deleted_while_disks_are_missing_stays_deleted():
    cluster = Cluster(5, settings=replace(COMPARING, timeout_s=1.0, reap_after_s=2.0))
    owners = cluster.ring.preference_list(cluster.key, 3)
    # With a second missing disk, n1 can rebuild the key's partition, but not all the others.
    disks = cluster.unmount("n1", min(cluster.benches.keys() - owners))
    assert cluster["n1"].node.bootstrap.unknown
    cluster.send("n1", Put(1, (Item(cluster.key, None),), written_at=2.0))
    cluster.run(9.0)
    assert cluster.get() == ()
    cluster.mount(disks)
    assert cluster.get() == ()
    cluster.run(4.0)
    assert not any(map(cluster.copies, owners))  # the tombstone is reaped now


@pytest.mark.slow
@pytest.mark.guarantee("several disks are absent")
def test_data_is_recovered_when_one_of_two_missing_disks_returns():
    cluster = Cluster()
    disks = cluster.unmount("n1", "n2")
    cluster.mount({name: cluster[name].disk for name in disks})
    assert cluster.unknown()
    cluster.mount({"n2": disks["n2"]})
    assert not cluster.unknown()
    assert cluster["n1"].copy(cluster.key).values == (b"kept",)


@pytest.mark.parametrize("w", [1, 2, 3])
def test_one_lost_disk_among_intact_replicas_repairs_itself(w):
    cluster = Cluster(w=w)
    cluster.unmount("n1")
    assert not cluster["n1"].node.bootstrap.pending
    assert cluster.get() == (b"kept",)


@pytest.mark.slow
def test_accepting_two_outdated_disks_marks_their_partitions_unknown():
    cluster = Cluster()
    disks = cluster.unmount("n1") | cluster.unmount("n2")
    assert not cluster.unknown()
    for disk in disks.values():
        disk.accepts_outdated = True
    cluster.mount(disks)
    assert set(cluster.unknown().values()) == {("n1", "n2")}


@pytest.mark.slow
def test_given_up_partition_serves_its_remaining_data_even_after_a_crash():
    cluster = Cluster()
    cluster.hold(cluster.key, version("left", "y-1-1"), "n3")
    cluster.unmount("n1", "n2")
    for name in ("n1", "n2"):
        cluster[name].step(Envelope("client", name, GiveUpPartitions(1, tuple(range(8)))))
        cluster[name].disk.crash()
    cluster.mount({name: cluster[name].disk for name in ("n1", "n2")})
    assert cluster.get() == (b"left",)


def test_partition_cannot_be_declared_lost_while_a_replica_is_merely_down():
    cluster = Cluster()
    cluster.down.add("n2")
    cluster.unmount("n1")
    cluster.ask(GiveUpPartitions(1, tuple(range(8))))
    assert len(cluster["n1"].node.bootstrap.pending) == 8


def test_node_with_an_empty_disk_names_the_member_it_waits_for():
    cluster = Cluster()
    cluster.down.add("n3")
    cluster.unmount("n1", "n2")
    error = cluster.get()
    assert (error.reason, error.silent) == (ErrorReason.QUORUM, ())
    assert error.detail == cluster["n1"].node.status(0.0, 0.0)["starting"]
    assert error.detail.endswith("n3")


@pytest.mark.slow
def test_empty_nodes_do_not_trust_the_initial_state_from_a_non_member():
    cluster = Cluster()
    cluster.down.add("n3")
    cluster.unmount("n1", "n2")
    for name in ("n1", "n2"):
        cluster.send(name, Rumour(1, Delta(*cluster_of(cluster.ring))), sender="spare")
    cluster.run(8.0)
    assert "empty folder" in cluster.get().detail
    cluster.down.clear()
    cluster.run(8.0)
    assert cluster.unknown()


def test_listing_error_describes_the_partition_with_the_fewest_replicas():
    cluster = Cluster(4)
    cluster.down |= {"n3", "n4"}
    error = cluster.ask(ListKeys(1, "", "", 9, timeout_s=1.0))
    assert (error.needed, len(error.answered), set(error.silent)) == (2, 1, {"n3", "n4"})
    assert error.detail.startswith("4 of 8 partitions")


def test_a_copy_that_can_be_read_again_is_no_longer_called_corrupt():
    cluster = Cluster(2, n=1)
    bench = cluster["n1"]
    intact = bench.disk.snapshot()
    [place] = cluster.copies("n1")
    bench.disk.flip_bit(place, 3)
    assert cluster.get().reason is ErrorReason.CORRUPT
    assert bench.node.corruption.status()["waiting"] == 1
    bench.disk.restore(intact)
    cluster.run(6.0)
    assert bench.node.corruption.status() == {
        "found": 0,
        "healed": 0,
        "waiting": 0,
        "waits_for": {},
    }


# Torn logs ---------------------------------------------------------------------------------------


def restart_with_torn_logs(cluster, *names):
    for name in names:
        disk = cluster[name].disk
        disk.is_torn = disk.needs_rebuild = True
        cluster.start(name, disk)
        disk.confirm_rebuild()


@pytest.mark.slow
@pytest.mark.guarantee("the power fails")
@pytest.mark.parametrize(
    ("nodes", "n", "torn"), [(1, 1, 1), (2, 1, 2), (2, 2, 2), (3, 3, 2), (3, 3, 3), (5, 3, 5)]
)
def test_owners_with_torn_logs_merge_their_copies_and_serve(nodes, n, torn):
    cluster = Cluster(nodes, n)
    last_owner = cluster.ring.preference_list(cluster.key, n)[-1]
    cluster.hold(cluster.key, version("only here", "y-1-1"), last_owner)
    restart_with_torn_logs(cluster, *list(cluster.benches)[:torn])
    cluster.run(4.0)
    assert not any(bench.node.bootstrap.pending for bench in cluster.benches.values())
    assert set(cluster.get()) == {b"kept", b"only here"}


@pytest.mark.slow
def test_torn_node_waits_for_the_owner_that_may_have_its_last_write():
    cluster = Cluster()
    cluster["n1"].node.replica.drop(cluster.key)
    cluster["n1"].step()
    cluster.down.add("n2")
    restart_with_torn_logs(cluster, "n1")
    cluster.run(8.0)
    assert isinstance(cluster.get("n3"), ErrorReply)
    cluster.down.clear()
    cluster.run(4.0)
    cluster.down.add("n2")
    assert cluster.get("n3") == (b"kept",)


@pytest.mark.slow
def test_torn_log_does_not_complete_the_rebuild_of_an_empty_disk():
    cluster = Cluster()
    cluster.unmount("n1", "n2")
    restart_with_torn_logs(cluster, "n1", "n2", "n3")
    cluster.run(8.0)
    assert set(cluster.unknown().values()) == {("n1", "n2")}


def test_torn_node_keeps_its_paxos_promise_but_votes_only_after_copying():
    cluster = Cluster()
    cluster["n1"].node.records.promise(cluster.key, 7)
    cluster["n1"].step()
    cluster.down.add("n3")
    restart_with_torn_logs(cluster, "n1")
    cluster.run(2.0)
    assert cluster["n1"].node.records.promised(cluster.key) == 7
    assert "must first copy from n3" in cluster["n1"].node.acceptor.obstacle(cluster.key)


@pytest.mark.slow
def test_torn_node_copies_a_partition_that_it_gained_in_the_lost_end():
    cluster = Cluster(2, n=1)
    before_the_change = cluster["n2"].disk.snapshot()
    change_ring(cluster, owners=("n2",) * 7 + ("n1",))
    cluster.run(0.01)
    cluster["n2"].disk.restore(before_the_change)
    restart_with_torn_logs(cluster, "n2")
    cluster.run(2.0)
    assert cluster.ring.partition_of(cluster.key) in cluster.unknown()


@pytest.mark.slow
@pytest.mark.parametrize("torn", ["n1 n2", "n1 n2 n3"])
def test_torn_owners_do_not_wait_for_a_corrupt_copy_that_neither_of_them_has(torn):
    cluster = Cluster()
    cluster.hold(cluster.key, version("kept"), "n3")
    intact = set(cluster.copies("n3"))
    cluster["n3"].node.records.promise(cluster.key, 7)
    cluster["n3"].step()
    [promise] = set(cluster.copies("n3")) - intact
    cluster["n3"].disk.flip_bit(promise, 3)
    restart_with_torn_logs(cluster, *torn.split())
    cluster.run(8.0)
    assert cluster.get() == (b"kept",)
    assert not any(bench.node.acceptor.obstacle(cluster.key) for bench in cluster.benches.values())


@pytest.mark.slow
def test_empty_owners_do_not_vouch_that_a_corrupt_copy_was_never_acknowledged():
    cluster = Cluster()
    [place] = cluster.copies("n1")
    cluster["n1"].disk.flip_bit(place, 3)
    cluster.unmount("n2", "n3")
    assert cluster["n1"].node.corruption.status()["waits_for"] == {cluster.key: "no other copy"}


@pytest.mark.slow
def test_one_torn_owner_that_missed_a_write_does_not_vouch_for_an_empty_one():
    cluster = Cluster()
    assert not cluster.copies("n3")
    [place] = cluster.copies("n1")
    cluster["n1"].disk.flip_bit(place, 3)
    restart_with_torn_logs(cluster, "n3")
    cluster.unmount("n2")
    cluster.run(8.0)
    assert cluster["n1"].node.corruption.status()["waits_for"] == {cluster.key: "no other copy"}


@pytest.mark.slow
def test_torn_and_full_owners_serve_unless_they_lack_a_value():
    cluster = Cluster()
    for bench in cluster.benches.values():
        bench.disk.full = "the disk is full"
    restart_with_torn_logs(cluster, "n1", "n2", "n3")
    cluster.run(8.0)
    partition = cluster.ring.partition_of(cluster.key)
    pending = {name: list(bench.node.bootstrap.pending) for name, bench in cluster.benches.items()}
    assert pending == {"n1": [], "n2": [], "n3": [partition]}
    assert "its disk is full" in cluster["n3"].node.bootstrap.obstacle(partition)
    assert cluster.get() == (b"kept",)
