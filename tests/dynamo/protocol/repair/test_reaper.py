"""A tombstone is reaped when all nodes agree that the deleted value cannot come back."""

from dataclasses import replace

import pytest

from dynamo.disk.contract import copy_key, tombstone_key
from dynamo.protocol.messages import (
    CheckTombstones,
    CheckTombstonesReply,
    Envelope,
    Item,
    Put,
    ReapTombstones,
    StoreCopies,
)
from dynamo.protocol.repair.reaper import Reaper
from dynamo.protocol.replica.tombstones import TombstoneEntry
from dynamo.protocol.replica.trees import digest_of
from dynamo.values.versions import EMPTY, NOTHING_SEEN, Siblings, update
from tests.dynamo.protocol.bench import SETTINGS, Bench
from tests.dynamo.protocol.benches import Benches, version
from tests.dynamo.protocol.records import store_copies

REAP_AFTER_S = 100.0
REAPING = replace(SETTINGS, reap_after_s=REAP_AFTER_S)
REAP_CYCLE_S = 6 * REAP_AFTER_S
"""Enough time for both checks of a tombstone, and for a scan of the tombstone index after each."""
KEY = "colour"
LIVE = version("green", "a-1-1")
TOMBSTONE = update(LIVE, LIVE.context, "a-1-1", None, 2.0)
OWNERS = ("n1", "n2", "n3")


def cluster_with_tombstone(count: int = 3) -> Benches:
    """Return a cluster in which every owner of `KEY` stores its tombstone."""
    benches = Benches(count, REAPING)
    benches.hold(KEY, TOMBSTONE, *benches.ring.preference_list(KEY, 3))
    return benches


def remaining_copies(benches: Benches) -> dict[str, Siblings]:
    """Return the remaining copies of `KEY`, by node name."""
    copies = {name: bench.copy(KEY) for name, bench in benches.benches.items()}
    return {name: copy for name, copy in copies.items() if copy != EMPTY}


def test_tombstone_on_all_owners_is_reaped_with_its_index_entries() -> None:
    benches = cluster_with_tombstone()
    benches.run(REAP_AFTER_S)
    assert len(remaining_copies(benches)) == 3
    benches.run(REAP_CYCLE_S)
    assert remaining_copies(benches) == {}
    place = benches.ring.partition_of(KEY)
    for bench in benches.benches.values():
        assert bench.disk.get(tombstone_key(place, KEY)) is None
        assert bench.disk.get(copy_key(place, KEY)) is None
        assert list(bench.disk.scan(b"w", b"x")) == []
    status = benches[benches.ring.preference_list(KEY, 1)[0]].node.status(0.0, 0.0)["dead"]
    assert status == {"waiting": 0, "waits_for": "", "reaped": 1}


def test_tombstone_is_reaped_only_after_two_checks_and_two_periods() -> None:
    benches = cluster_with_tombstone()
    benches.run(2 * REAP_AFTER_S)
    assert len(remaining_copies(benches)) == 3
    benches.run(REAP_CYCLE_S)
    looks = [e for e in benches.seen if isinstance(e.message, CheckTombstones)]
    assert len(looks) == 2 * 2
    assert benches.carried["ReapTombstones"] == 2


@pytest.mark.slow
def test_tombstone_is_not_reaped_while_a_member_is_down() -> None:
    """Even a member that does not own the key may store a hint for it."""
    benches = cluster_with_tombstone(4)
    [other] = set(benches.benches) - set(benches.ring.preference_list(KEY, 3))
    benches.down = {other}
    benches.run(REAP_CYCLE_S)
    assert len(remaining_copies(benches)) == 3
    first = benches[benches.ring.preference_list(KEY, 1)[0]].node
    assert first.status(0.0, 0.0)["dead"]["waits_for"] == f"{other} to answer"
    benches.down = set()
    benches.run(REAP_CYCLE_S)
    assert remaining_copies(benches) == {}


@pytest.mark.slow
def test_tombstone_is_not_reaped_while_an_owner_has_a_different_copy() -> None:
    benches = Benches(3, REAPING)
    first, second, third = benches.ring.preference_list(KEY, 3)
    benches.hold(KEY, TOMBSTONE, first, second)
    benches.hold(KEY, LIVE, third)
    benches.run(REAP_CYCLE_S)
    assert remaining_copies(benches)[first] == TOMBSTONE
    benches.hold(KEY, TOMBSTONE, third)
    benches.run(REAP_CYCLE_S)
    assert remaining_copies(benches) == {}


@pytest.mark.slow
def test_tombstone_is_not_reaped_while_a_hint_for_its_key_exists() -> None:
    benches = cluster_with_tombstone(4)
    [other] = set(benches.benches) - set(benches.ring.preference_list(KEY, 3))
    owner = benches.ring.preference_list(KEY, 3)[2]
    benches.drops = lambda e: isinstance(e.message, StoreCopies) and not e.message.hint_for
    benches.send(other, store_copies(1, ((KEY, LIVE),), hint_for=owner), sender=owner)
    benches.run(REAP_CYCLE_S)
    assert len(remaining_copies(benches)) == 3
    benches.drops = lambda envelope: False
    benches.run(REAP_CYCLE_S)
    assert remaining_copies(benches) == {}


def test_new_delete_restarts_the_tombstone_checks() -> None:
    benches = cluster_with_tombstone()
    benches.run(1.5 * REAP_AFTER_S)
    again = update(TOMBSTONE, TOMBSTONE.context, "a-1-1", None, 3.0)
    benches.hold(KEY, again, *OWNERS)
    benches.run(1.4 * REAP_AFTER_S)
    assert set(remaining_copies(benches)) == set(OWNERS)
    benches.run(REAP_CYCLE_S)
    assert remaining_copies(benches) == {}


def test_restart_of_the_first_owner_restarts_the_tombstone_checks() -> None:
    """A restart resets the node's monotonic clock, so the time of the last check is unusable."""
    benches = cluster_with_tombstone()
    first = benches.ring.preference_list(KEY, 1)[0]
    benches.run(1.5 * REAP_AFTER_S)
    benches[first].restart(2)
    benches.run(1.5 * REAP_AFTER_S)
    assert len(remaining_copies(benches)) == 3
    benches.run(REAP_CYCLE_S)
    assert remaining_copies(benches) == {}


def test_key_rewritten_after_a_delete_is_not_reaped() -> None:
    benches = cluster_with_tombstone()
    alive = update(TOMBSTONE, TOMBSTONE.context, "a-1-1", b"blue", 3.0)
    benches.hold(KEY, alive, *OWNERS)
    for bench in benches.benches.values():
        assert bench.disk.get(tombstone_key(benches.ring.partition_of(KEY), KEY)) is None
    benches.run(REAP_CYCLE_S)
    assert remaining_copies(benches) == dict.fromkeys(OWNERS, alive)
    assert benches.carried["CheckTombstones"] == 0


@pytest.mark.slow
def test_value_with_a_ttl_is_reaped_only_after_it_expires() -> None:
    benches = Benches(3, REAPING)
    expiring = update(EMPTY, None, "a-1-1", b"green", 1.0, expires_at=1000.0)
    benches.hold(KEY, expiring, *OWNERS)
    benches.run(1000.0)
    assert benches.carried["CheckTombstones"] == 0
    benches.run(REAP_CYCLE_S)
    assert remaining_copies(benches) == {}


def test_reap_request_needs_a_matching_digest_and_ring_version() -> None:
    bench = Bench(settings=REAPING)
    bench.hears(store_copies(1, ((KEY, TOMBSTONE),)), sender="n2")
    rank = bench.node.view.table.ring_version
    for reap in (
        ReapTombstones(2, rank, ((KEY, digest_of(LIVE)),)),
        ReapTombstones(3, rank._replace(epoch=rank.epoch + 1), ((KEY, digest_of(TOMBSTONE)),)),
    ):
        [answer] = bench.hears(reap, sender="n2")
        assert answer.message.dropped == 0
    assert bench.copy(KEY) == TOMBSTONE
    [answer] = bench.hears(ReapTombstones(4, rank, ((KEY, digest_of(TOMBSTONE)),)), sender="n2")
    assert answer.message.dropped == 1
    assert bench.copy(KEY) == EMPTY


def test_bootstrapping_node_confirms_no_tombstones() -> None:
    bench = Bench(settings=REAPING)
    bench.hears(store_copies(1, ((KEY, TOMBSTONE),)), sender="n2")
    partition, rank = bench.ring.partition_of(KEY), bench.node.view.table.ring_version
    find = CheckTombstones(2, rank, partition, ((KEY, digest_of(TOMBSTONE)),))
    assert CheckTombstonesReply(2, (KEY,)) in [e.message for e in bench.hears(find, sender="n2")]
    bench.node.antientropy.start_bootstrap([partition])
    assert CheckTombstonesReply(2, ()) in [e.message for e in bench.hears(find, sender="n2")]


def test_node_syncs_its_disk_before_confirming_a_tombstone() -> None:
    """Otherwise a power failure could restore the deleted value after the peers have reaped."""
    bench = Bench(settings=REAPING)
    bench.hears(store_copies(1, ((KEY, LIVE),)), sender="n2")
    bench.hears(store_copies(2, ((KEY, TOMBSTONE),), durable=False), sender="n2")
    find = CheckTombstones(
        3,
        bench.node.view.table.ring_version,
        bench.ring.partition_of(KEY),
        ((KEY, digest_of(TOMBSTONE)),),
    )
    assert bench.step(Envelope("n2", "n1", find)).sync


@pytest.mark.long
def test_reaping_frees_the_space_of_ten_thousand_deleted_keys() -> None:
    benches = Benches(3, REAPING)
    benches.run(1.0)
    empty = {name: bench.disk.usage().used_bytes for name, bench in benches.benches.items()}
    for number in range(10_000):
        dead = update(version(f"{number}"), None, "a-1-1", None, 2.0)
        for bench in benches.benches.values():
            bench.node.replica.merge(f"key {number}", dead, durable=True)
    for name in benches.benches:
        benches[name].step()
        assert benches[name].disk.usage().used_bytes > empty[name] + 10_000 * 50
    benches.run(REAP_CYCLE_S)
    for name, bench in benches.benches.items():
        assert bench.disk.usage().used_bytes <= empty[name] + 1000
    assert benches.carried["CheckTombstones"] <= 2 * 2 * (10_000 / 256 + 8)


def late_arrival(reaper: type[Reaper]) -> Benches:
    """Run a cluster in which the deleted value arrives again after the first tombstone check."""
    benches = cluster_with_tombstone()
    for bench in benches.benches.values():
        bench.node.reaper.__class__ = reaper
    benches.run(0.8 * REAP_AFTER_S)
    assert benches.carried["CheckTombstones"] == 2
    benches.send("n2", store_copies(1, ((KEY, LIVE),)), sender="n1")
    benches.run(REAP_CYCLE_S)
    return benches


class HastyReaper(Reaper):
    """A faulty reaper that drops a tombstone right after the first check."""

    def _classify(
        self,
        key: str,
        entry: TombstoneEntry,
        check: dict[str, bytes],
        reap: dict[str, bytes],
        now: float,
    ) -> None:
        super()._classify(key, entry, check, reap, now)
        if entry.checks:
            reap[key] = entry.digest


def test_write_delayed_past_the_first_tombstone_check_stays_deleted() -> None:
    assert remaining_copies(late_arrival(Reaper)) == {}


def test_reaper_without_a_second_check_resurrects_a_delayed_write() -> None:
    assert "n2" in remaining_copies(late_arrival(HastyReaper))


def test_put_after_reaping_uses_a_new_actor_id() -> None:
    """The new write's version must not be mistaken for the version of a reaped write."""
    bench = Bench()
    bench.hears(Put(1, (Item(KEY, None, NOTHING_SEEN),), 1.0))
    [before] = bench.copy(KEY).versions
    bench.node.replica.drop(KEY)
    bench.step()
    bench.hears(Put(2, (Item(KEY, b"new", NOTHING_SEEN),), 2.0))
    [after] = bench.copy(KEY).versions
    assert before.dot.actor != after.dot.actor
