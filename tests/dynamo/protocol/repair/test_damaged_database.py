"""A node whose database has lost records, or contains a corrupt block."""

from contextlib import closing
from dataclasses import replace

import pytest

from dynamo.protocol.messages import DropCorrupt, Envelope, Item, ListKeys, Put, Rumour
from dynamo.protocol.node import Node
from dynamo.values.cluster import Delta, RingVersion
from tests.dynamo.disk.engines import ENGINES, engine_named
from tests.dynamo.protocol.bench import SETTINGS, Bench, cluster_of, ring_of, used_disk


def test_partitions_gained_in_a_lost_ring_change_are_bootstrapped():
    disk = used_disk()
    disk.needs_rebuild = True
    node = Node("n1", cluster_of(ring_of(4)), SETTINGS, disk, incarnation=1)
    assert len(node.bootstrap.incomplete) == 6
    shrunk = cluster_of(ring_of(3)).ring_state._replace(ring_version=RingVersion(5))
    node.step([Envelope("n2", "n1", Rumour(1, Delta(shrunk, {}, {})))], 0.0, 0.0)
    assert len(node.bootstrap.incomplete) == 8


@pytest.fixture(params=ENGINES)
def sole_node(request, tmp_path):
    """Yield a cluster's only node, on which the key "order:50" is in a corrupt block."""
    engine = engine_named(request.param)
    options = {"ring": ring_of(1), "settings": replace(SETTINGS, n=1, r=1, w=1)}
    items = tuple(Item(f"order:{number}", b"<%d>" % number * 200) for number in range(100))
    with closing(engine(tmp_path)) as disk:
        Bench(disk=disk, **options).hears(Put(1, items, 1.0))
    engine(tmp_path).close()  # reopening flushes the log to a sorted file
    [table] = [*tmp_path.glob("*.ldb"), *tmp_path.glob("*.sst")]
    table.write_bytes(table.read_bytes().replace(b"<50>", b"<51>", 1))
    with closing(engine(tmp_path)) as disk:
        yield Bench(disk=disk, incarnation=2, **options)


def test_listing_across_a_corrupt_block_names_the_damaged_database(sole_node):
    sole_node.hears(ListKeys(1, "order:", "", 1000))
    [failure] = sole_node.at(SETTINGS.timeout_s)
    assert "the database of n1 is damaged" in failure.message.detail


def test_read_only_node_refuses_drop_corrupt_and_advises_a_restore(sole_node):
    disk = sole_node.disk
    disk._broken = "Corruption: block checksum mismatch"  # simulate a failed compaction
    node = Node("n1", sole_node.node.initial, sole_node.settings, disk, 3, read_only="damaged")
    request = Envelope("client", "n1", DropCorrupt(2, "order:50"))
    [refusal] = node.step([request], 0.0, 0.0).envelopes
    assert "the database of n1 is damaged" in refusal.message.detail
    assert "restore a backup" in refusal.message.detail
