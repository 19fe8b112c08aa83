"""The index of copies and its hash trees always match the disk, and are cheap to maintain."""

import math
from random import Random
from unittest import mock

import pytest
from hypothesis import given
from hypothesis import strategies as st

from dynamo.disk.contract import MemoryDisk
from dynamo.disk.write_batch import WriteBatch
from dynamo.protocol.admission.controller import Controller
from dynamo.protocol.messages import Item, Put
from dynamo.protocol.replica.trees import PAUSE_S, Trees, digest_of
from dynamo.values.hashtree import HashTree, segment_of
from dynamo.values.versions import EMPTY, NOTHING_SEEN, Siblings, reconcile, update
from tests.dynamo.protocol.bench import Bench
from tests.dynamo.protocol.benches import version


class Index:
    """The hash trees of one disk, with a `step` method that commits their writes."""

    def __init__(self, disk: MemoryDisk | None = None) -> None:
        self.disk = disk or MemoryDisk()
        self.staging = WriteBatch(self.disk)
        self.trees = Trees(self.staging, Controller())
        self.now = 0.0

    def step(self) -> None:
        self.trees.tick(self.now)
        self.trees.end_step()
        writes, sync = self.staging.take()
        self.disk.commit(writes, sync=sync)
        self.now += PAUSE_S

    def enter(self, *keys: str, copy: Siblings | None = None) -> None:
        for key in keys:
            self.trees.add(0, key, copy or version("v"), durable=True)
        self.step()

    def tree(self) -> HashTree:
        """Step until the hash tree of partition 0 is built, and return the tree."""
        for _ in range(1000):
            tree = self.trees.tree(0)
            if tree is not None:
                return tree
            self.step()
        raise AssertionError("a tree that is never hashed")

    def root(self) -> bytes:
        return self.tree().root


def fresh_root(index: Index) -> bytes:
    """Return the root of a hash tree that is built from scratch from the same disk."""
    return Index(index.disk).root()


CHANGES = st.lists(
    st.tuples(st.sampled_from("abcdefgh"), st.sampled_from(["v", "w", None]), st.booleans())
)


@pytest.mark.slow
@given(CHANGES)
def test_hash_tree_matches_the_disk_after_any_changes(
    changes: list[tuple[str, str | None, bool]],
) -> None:
    index = Index()
    for key, text, look in changes:
        if text is None:
            index.trees.remove(0, key)
        else:
            index.trees.add(0, key, version(text, f"{text}-1-1"), durable=True)
        if look:  # request the tree before the change is committed
            index.trees.tree(0)
        index.step()
    assert index.root() == fresh_root(index)


@pytest.mark.max_cases(slow=2)
@pytest.mark.slow
@pytest.mark.parametrize("count", [1, 128, 10_000])
def test_incrementally_updated_tree_equals_a_rebuilt_tree(count: int) -> None:
    index = Index()
    index.enter(*(f"key {number}" for number in range(5000)))
    before = index.root()
    index.enter(*(f"key {number}" for number in range(4000, 4000 + count)), copy=version("w", "w"))
    for key in Random(1).sample(range(4000), count // 3):
        index.trees.remove(0, f"key {key}")
    index.step()
    assert index.root() == fresh_root(index) != before


@pytest.mark.slow
def test_large_hash_tree_is_built_over_several_steps() -> None:
    index = Index()
    index.enter(*(f"key {number}" for number in range(10_000)))
    steps = 0
    while index.trees.tree(0) is None:
        index.step()
        steps += 1
    assert 5 <= steps <= 20
    assert index.trees.next_wake() == math.inf


@pytest.mark.slow
def test_hash_tree_includes_writes_made_while_it_was_built() -> None:
    index = Index()
    index.enter(*(f"key {number}" for number in range(10_000)))
    index.trees.tree(0)
    for number in range(30):
        index.enter(f"key {number}", copy=version("w", "w"))
    assert index.root() == fresh_root(index)


@pytest.mark.slow
@given(CHANGES)
def test_writes_interleaved_with_the_tree_scan_are_hashed_once(
    changes: list[tuple[str, str | None, bool]],
) -> None:
    index = Index()
    index.enter(*"abcd")
    index.trees.tree(0)
    with mock.patch("dynamo.protocol.replica.trees.SLICE", 1):
        for key, text, ends_step in changes:
            if text is None:
                index.trees.remove(0, key)
            else:
                index.trees.add(0, key, version(text, f"{text}-1-1"), durable=True)
            index.trees.tick(index.now)
            if ends_step:
                index.step()
    index.step()
    assert index.root() == fresh_root(index)


def test_built_hash_tree_is_updated_without_a_disk_scan() -> None:
    index = Index()
    index.enter("a", "b")
    before = index.root()
    with mock.patch.object(index.disk, "scan", side_effect=AssertionError):
        index.enter("a", "c", copy=version("w", "w"))
        after = index.root()
    assert after == fresh_root(index) != before


def test_invalidated_tree_is_unavailable_until_pending_writes_are_included() -> None:
    index = Index()
    before = index.root()
    index.trees.add(0, "a", version("v"), durable=True)
    index.trees.outdate(0)
    assert index.trees.tree(0) is None
    index.step()
    assert index.trees.tree(0).root == fresh_root(index) != before


def test_hash_tree_is_not_built_until_requested() -> None:
    index = Index()
    index.enter("a")
    assert index.trees.next_wake() == math.inf
    assert index.trees.known_tree(0) is None


def test_segment_lists_only_the_index_entries_of_its_own_keys() -> None:
    index = Index()
    index.enter("größe", "colour")
    segment = segment_of("größe")
    assert dict(index.trees.entries(0, [segment])) == {segment: {"größe": digest_of(version("v"))}}
    assert dict(index.trees.entries(1, [segment])) == {segment: {}}


def test_copy_digest_depends_on_versions_but_not_on_context_order() -> None:
    one, two = version("1", "a"), version("2", "b")
    both = reconcile([one, two])
    digests = {digest_of(copy) for copy in (EMPTY, one, two, both, both._replace(versions=()))}
    assert len(digests) == 5
    backwards = Siblings(dict(reversed(both.context.items())), both.versions)
    assert digest_of(backwards) == digest_of(both)
    assert digest_of(one).hex() == "e58e6357286fa633"  # digests must not vary between machines


def test_index_entry_is_committed_together_with_its_copy() -> None:
    bench = Bench()
    bench.hears(Put(1, (Item("colour", b"green"),), 1.0))
    partition = bench.ring.partition_of("colour")
    [(_, entries)] = bench.node.trees.entries(partition, [segment_of("colour")])
    assert entries == {"colour": digest_of(bench.copy("colour"))}


def test_purely_ephemeral_copies_are_not_indexed() -> None:
    index = Index()
    ephemeral = update(EMPTY, NOTHING_SEEN, "n1-1-1~", b"v", 1.0)
    index.enter("colour", copy=ephemeral)
    segment = segment_of("colour")
    assert dict(index.trees.entries(0, [segment])) == {segment: {}}
    index.enter("colour", copy=update(ephemeral, ephemeral.context, "n1-1-2", b"w", 2.0))
    assert dict(index.trees.entries(0, [segment])) != {segment: {}}
