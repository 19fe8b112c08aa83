"""`Node.read_now` answers a read only if `Node.step` would give the same, committed answer."""

import msgspec
import pytest

from dynamo.disk.contract import Write, copy_key
from dynamo.disk.unreadable import Unreadable
from dynamo.protocol.messages import Envelope, FetchCopies, Get, Item, Put
from dynamo.protocol.node import Node
from dynamo.values.cluster import RingVersion
from tests.dynamo.protocol.bench import Bench

KEY = "colour"
DIRECT_GET = Envelope("client", "n1", Get(5, (KEY,), asked=("n1", "n2")))
FETCH = Envelope("n2", "n1", FetchCopies(5, (KEY,)))


def put(key, value, written_at, **options):
    return Envelope("client", "n1", Put(1, (Item(key, value),), written_at, **options))


def change_ring(node, **changes):
    table = node.view.table._replace(ring_version=RingVersion(9), **changes)
    node.gossip._apply(node.view.cluster._replace(ring_state=table))


@pytest.fixture
def bench():
    bench = Bench()
    bench.step(put(KEY, b"green", 1.0, expires_at=100.0))
    return bench


@pytest.fixture(params=[DIRECT_GET, FETCH], ids=["get", "fetch"])
def read(request):
    return request.param


def test_immediate_read_returns_the_same_reply_as_a_normal_read(bench, read):
    reply = bench.node.read_now(read, 0.0, 0.0)
    assert reply.message.siblings[0].values == (b"green",)
    assert bench.step(read).envelopes == [reply]


def test_immediate_read_hides_an_expired_value(bench):
    assert bench.node.read_now(DIRECT_GET, 0.0, wall=101.0).message.siblings[0].values == ()


def test_read_does_not_wait_for_the_commit_of_another_key(bench, read):
    assert bench.node.step([put("other", b"", 2.0)], 0.0, 0.0).writes
    assert bench.node.read_now(read, 0.0, 0.0)


@pytest.mark.parametrize("changed", ["key", "ring", "bootstrap"])
def test_immediate_read_is_declined_while_a_change_is_uncommitted(bench, read, changed):
    node = bench.node
    partition = bench.ring.partition_of(KEY)
    if changed == "bootstrap":
        node.bootstrap.start([partition], is_lost=True)
        bench.step()
        assert node.read_now(read, 0.0, 0.0) is None

    def envelopes():
        if changed == "key":
            yield put(KEY, b"red", 2.0)
        elif changed == "ring":
            change_ring(node)
        else:
            node.bootstrap.cancel(partition)
        assert node.read_now(read, 0.0, 0.0) is None

    step = node.step(envelopes(), 0.0, 0.0)
    assert node.read_now(read, 0.0, 0.0) is None
    bench.disk.commit(step.writes, sync=step.sync)
    node.on_committed()
    assert node.read_now(read, 0.0, 0.0)


@pytest.mark.parametrize("state", ["starting", "read-only", "recovering"])
def test_immediate_read_is_declined_unless_the_node_serves_normally(bench, read, state):
    read_only = "no space" if state == "read-only" else ""
    bench.node = Node("n1", bench.node.initial, bench.settings, bench.disk, 2, read_only)
    bench.step()
    bench.node.gossip.settled = state != "starting"
    bench.node.is_recovering = state == "recovering"
    assert bench.node.read_now(read, 0.0, 0.0) is None


def test_immediate_read_is_declined_for_a_removed_sender(bench):
    change_ring(bench.node, removed=("n9",))
    bench.step()
    assert bench.node.read_now(FETCH, 0.0, 0.0)
    assert bench.node.read_now(msgspec.structs.replace(FETCH, sender="n9"), 0.0, 0.0) is None


def test_immediate_read_is_declined_for_a_sender_marked_down(bench):
    bench.node.members.mark_down("n2", 0.0)
    assert bench.node.read_now(FETCH, 0.0, 0.0) is None


def test_immediate_read_is_declined_for_a_corrupt_copy(bench, read):
    bench.disk.commit([Write(copy_key(bench.ring.partition_of(KEY), KEY), b"rubbish")], sync=True)
    assert bench.node.read_now(read, 0.0, 0.0) is None


def test_immediate_read_is_declined_after_a_disk_error(bench, read, monkeypatch):
    def fail(key):
        raise Unreadable("too many open files")

    monkeypatch.setattr(bench.disk, "get", fail)
    assert bench.node.read_now(read, 0.0, 0.0) is None


@pytest.mark.parametrize(
    "changes",
    [{"may_wait_s": 9.0}, {"message": Get(5, (KEY,))}, {"message": FetchCopies(5, (KEY, KEY))}],
    ids=["bulk", "coordinated", "batch"],
)
def test_immediate_read_is_declined_for_bulk_coordinated_and_batch_reads(bench, changes):
    assert bench.node.read_now(msgspec.structs.replace(DIRECT_GET, **changes), 0.0, 0.0) is None


def test_immediate_read_records_and_echoes_the_coordinators_latency(bench):
    reply = bench.node.read_now(msgspec.structs.replace(FETCH, latency_s=0.3), 0.0, 0.0)
    assert reply.latency_s == bench.node.monitor.latency_s(0.0) == 0.3
