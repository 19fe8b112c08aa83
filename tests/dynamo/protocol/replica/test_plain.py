"""The shortcut for plain copies has the same effects as the general merge."""

from random import Random

import pytest

from dynamo.disk import record
from dynamo.disk.contract import MemoryDisk
from dynamo.protocol.messages import Item, Put, StoreCopies
from dynamo.protocol.replica import plain
from dynamo.protocol.replica.replica import Replica
from dynamo.values.versions import EMPTY, NOTHING_SEEN, update
from tests.dynamo.protocol.bench import Bench

pytestmark = pytest.mark.slow

KEYS = [f"key {number}" for number in range(12)]
VALUES = [b"a", b"b", b"c", b"", b"large" * 20, None]


def random_request(random, id):
    """Return a put or a batch of copies. Most are blind, and many have equal or older times."""
    written_at = max(id - random.choice([0, 0, 0, 1, 20]), 1) * 1e-6
    expires_at = random.choice([0.0] * 12 + [100.0])
    context = random.choice([None] * 20 + [NOTHING_SEEN])
    items = [Item(key, random.choice(VALUES), context) for key in random.choices(KEYS, k=2)]
    if random.random() < 0.5:
        first_try = random.random() < 0.5
        return Put(id, tuple(items), written_at, expires_at=expires_at, first_try=first_try)
    copies = tuple(
        (
            item.key,
            record.of_siblings(update(EMPTY, context, "x", item.value, written_at, expires_at)),
        )
        for item in items
    )
    put_at = random.choice([0.0, written_at, written_at - 3e-6])
    return StoreCopies(id, copies, written_at=max(put_at, 0.0), blind=context is None)


def effects(seed):
    """Return the writes and the replies of a node that handles random requests."""
    random = Random(seed)
    disk = MemoryDisk()
    disk.large_bytes = 100
    bench = Bench(disk=disk)
    for partition in range(8):
        bench.node.trees.tree(partition)
    steps = []
    for id in range(1, 60):
        bench.now += 0.001
        sent = bench.hears(random_request(random, id), sender="n2")
        steps.append((sent, disk.snapshot()))
    return steps


@pytest.mark.parametrize("seed", range(20))
def test_disk_and_messages_are_the_same_without_the_shortcut(seed, monkeypatch):
    staged = []
    stage = Replica._stage_plain
    monkeypatch.setattr(Replica, "_stage_plain", lambda *args: staged.append(stage(*args)))
    with_shortcut = effects(seed)
    assert staged
    monkeypatch.setattr(Replica, "_write_plain", lambda *args: [])
    monkeypatch.setattr(Replica, "replace_plain", lambda *args, **options: False)
    assert effects(seed) == with_shortcut


def test_no_corrupt_record_counts_as_plain():
    stored = plain.encode(5, b"green", 1.0)
    assert plain.count_of(stored) == 5
    for bit in range(8 * len(stored)):
        damaged = (int.from_bytes(stored) ^ 1 << bit).to_bytes(len(stored))
        assert plain.count_of(damaged) == 0
    assert not any(plain.count_of(stored[:length]) for length in range(len(stored)))
