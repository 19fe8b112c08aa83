"""Bulk deletion takes linear time, although a storage engine's scans step over each deleted key."""

from dataclasses import replace

import pytest

from dynamo.disk.contract import COPIES, MemoryDisk
from dynamo.protocol.messages import DropEphemeral, Item, Put
from dynamo.protocol.node import Node
from dynamo.protocol.repair import ownership_handoff
from dynamo.values.cluster import Member
from dynamo.values.ring import Ring
from tests.dynamo.protocol.bench import SETTINGS, Bench, cluster_of, ring_of

KEYS, SLICE = 300, 5


class CountingDisk(MemoryDisk):
    """A disk that counts the deleted keys that scans step over before their first result."""

    def __init__(self):
        super().__init__()
        self.deleted, self.stepped_over = set(), 0

    def commit(self, writes, **options):
        self.deleted.update(write.key for write in writes if write.value is None)
        super().commit(writes, **options)

    def scan(self, start, stop):
        found = list(super().scan(start, stop))
        first = found[0][0] if found else stop
        self.stepped_over += sum(start <= key < first for key in self.deleted)
        return iter(found)

    outlines = scan


def expire(bench):
    bench.now = 10_000.0


def drop(bench):
    bench.hears(DropEphemeral(2, "key"))


def disown(bench):
    """Restart the node with its copies in a cluster in which it owns no partition."""
    bench.disk.restore(dict(bench.disk.scan(*COPIES)))
    cluster = cluster_of(Ring(("n2",)), n=1)
    cluster.members["n1"] = Member("host-of-n1")
    bench.node = Node("n1", cluster, bench.settings, bench.disk, 2)


@pytest.mark.parametrize("begin", [expire, drop, disown])
def test_batched_deletion_does_not_rescan_already_deleted_keys(begin, monkeypatch):
    monkeypatch.setattr(ownership_handoff, "DROP_BATCH", SLICE)
    settings, disk = replace(SETTINGS, n=1, r=1, w=1, expiry_batch=SLICE), CountingDisk()
    bench = Bench("n1", ring_of(1, partitions=1), settings, disk)
    items = tuple(Item(f"key{number}", b"") for number in range(KEYS))
    bench.hears(Put(1, items, 1.0, expires_at=5000.0, ephemeral=True))
    assert len(list(disk.scan(*COPIES))) == KEYS
    begin(bench)
    for _ in range(2 * KEYS // SLICE):
        bench.at(bench.now + 0.1)
    assert not list(disk.scan(*COPIES))
    assert disk.stepped_over < 8 * KEYS
