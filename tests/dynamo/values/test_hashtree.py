"""Hash trees: roots are equal exactly for equal contents, and a descent finds the differences."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from random import Random

import pytest
from hypothesis import given
from hypothesis import strategies as st

from dynamo.values.hashtree import (
    HashTree,
    KeyDifferences,
    differing_children,
    differing_keys,
    hash_of,
    segment_of,
)
from dynamo.values.ring import Ring, claim
from tests.support import lengths

SHAPES = ((4, 2), (16, 4), (27, 3), (8, 8), (1024, 32))
"""(segments, width) pairs for deep and flat trees, with many or few keys per segment."""

DIGESTS = st.binary(min_size=1, max_size=3)
KEYS = st.text("ab\0é\ud800", max_size=3)
CONTENTS = st.dictionaries(KEYS, DIGESTS, max_size=30)
CHANGES = st.lists(st.tuples(KEYS, st.none() | DIGESTS, st.booleans()), max_size=60)
"""Lists of (key, new digest or None to remove the key, whether to read the root afterwards)."""


class Partition:
    """A partition's keys and digests, with their hash tree."""

    def __init__(self, contents: Mapping[str, bytes], shape: tuple[int, int] = (16, 4)) -> None:
        self.tree = HashTree(*shape)
        self.contents: dict[str, bytes] = {}
        self.segments: dict[int, dict[str, bytes]] = {}
        for key, digest in contents.items():
            self.update(key, digest)

    def update(self, key: str, digest: bytes | None) -> None:
        index = segment_of(key, self.tree.segments)
        segment = self.segments.setdefault(index, {})
        for kept in (segment, self.contents):
            kept.pop(key, None)
            if digest is not None:
                kept[key] = digest
        encoded = ((k.encode("utf-8", "surrogatepass"), d) for k, d in segment.items())
        self.tree.put(index, hash_of(sorted(encoded)))


def root_of(contents: Mapping[str, bytes], shape: tuple[int, int] = (1024, 32)) -> bytes:
    return Partition(contents, shape).tree.root


@dataclass
class Descent:
    """A top-down comparison of two trees, which counts the data that `there` has to send."""

    here: Partition
    there: Partition
    hashes: int = 0
    round_trips: int = 0
    segments: int = 0
    differences: list[KeyDifferences] = field(default_factory=list)

    def __post_init__(self) -> None:
        differing = [0]
        for level in range(self.here.tree.depth):
            theirs = self.there.tree.children(level, differing)
            self.hashes += sum(map(len, theirs.values()))
            self.round_trips += bool(differing)
            differing = differing_children(self.here.tree.children(level, differing), theirs)
        for index in differing:
            self.segments += 1
            mine, other = (side.segments.get(index, {}) for side in (self.here, self.there))
            self.differences.append(differing_keys(mine, other))

    def keys(self, kind: Callable[[KeyDifferences], tuple[str, ...]]) -> set[str]:
        return {key for each in self.differences for key in kind(each)}


# Roots -------------------------------------------------------------------------------------------


@pytest.mark.slow
@pytest.mark.parametrize("shape", SHAPES)
@given(changes=CHANGES)
def test_a_tree_depends_on_its_contents_and_not_on_their_history(
    shape: tuple[int, int], changes: list[tuple[str, bytes | None, bool]]
) -> None:
    partition = Partition({}, shape)
    for key, digest, read in changes:
        partition.update(key, digest)
        if read:
            assert partition.tree.root
    fresh = Partition(partition.contents, shape)
    assert partition.tree.root == fresh.tree.root
    for level in range(fresh.tree.depth):
        nodes = range(fresh.tree.width**level)
        assert partition.tree.children(level, nodes) == fresh.tree.children(level, nodes)


@pytest.mark.slow
@given(CONTENTS, CONTENTS, st.sampled_from(SHAPES))
def test_tree_roots_are_equal_exactly_if_contents_are_equal(
    mine: dict[str, bytes], theirs: dict[str, bytes], shape: tuple[int, int]
) -> None:
    roots = {Partition(contents, shape).tree.root for contents in (mine, theirs)}
    assert (len(roots) == 1) == (mine == theirs)


def in_one_segment(count: int) -> list[str]:
    keys = (f"key {number}" for number in range(10_000))
    return [key for key in keys if segment_of(key) == 0][:count]


def test_equal_digests_do_not_cancel_each_other_out() -> None:
    first, second, third = in_one_segment(3)
    sets: list[dict[str, bytes]] = [
        {},
        {first: b"d"},
        {first: b"d", second: b"d"},
        {first: b"d", third: b"d"},
        {first: b"d", second: b"d", third: b"d"},
    ]
    assert len({root_of(contents) for contents in sets}) == len(sets)


def test_swapped_digests_change_the_root() -> None:
    first, second = in_one_segment(2)
    assert root_of({first: b"1", second: b"2"}) != root_of({first: b"2", second: b"1"})


def test_hash_depends_on_the_boundary_between_key_and_digest() -> None:
    keys = [f"key {number}" for number in range(100)]
    together = [key for key in keys if segment_of(key, 4) == segment_of(key + "x", 4)]
    assert together
    for key in together:
        assert root_of({key: b"xd"}, (4, 2)) != root_of({key + "x": b"d"}, (4, 2))


def test_hashes_and_segments_are_the_same_on_every_machine() -> None:
    root = root_of({"colour": b"green", "größe": b"\x00", "": b"x"}, (16, 4))
    assert root.hex() == "ad04635622a34e374175c2f6870933c5"
    assert [segment_of(key, 16) for key in ("colour", "größe", "")] == [12, 8, 3]


# Tree comparisons --------------------------------------------------------------------------------


@pytest.mark.slow
@given(CONTENTS, CONTENTS, st.sampled_from(SHAPES))
def test_tree_comparison_finds_exactly_the_differing_keys(
    mine: dict[str, bytes], theirs: dict[str, bytes], shape: tuple[int, int]
) -> None:
    descent = Descent(Partition(mine, shape), Partition(theirs, shape))
    assert descent.keys(lambda keys: keys.missing_here) == theirs.keys() - mine.keys()
    assert descent.keys(lambda keys: keys.missing_there) == mine.keys() - theirs.keys()
    assert descent.keys(lambda keys: keys.different) == {
        key for key in mine.keys() & theirs.keys() if mine[key] != theirs[key]
    }


@pytest.mark.slow
@given(CONTENTS, CONTENTS)
def test_trees_are_equal_after_all_differences_are_repaired(
    mine: dict[str, bytes], theirs: dict[str, bytes]
) -> None:
    here, there = Partition(mine), Partition(theirs)
    for missing_here, missing_there, different in Descent(here, there).differences:
        for key in missing_here + different:
            here.update(key, theirs[key])
        for key in missing_there:
            there.update(key, mine[key])
    assert here.tree.root == there.tree.root
    assert Descent(here, there).differences == []


@pytest.mark.slow
@lengths.each(shape=[(1024, 32), (1024, 4), (256, 16), (4096, 2)], differing=[0, 1, 7, 50])
def test_tree_comparison_transfers_hashes_only_for_differences(
    shape: tuple[int, int], differing: int
) -> None:
    """The paper's section 4.7: the children of equal nodes are never requested."""
    keys = [f"key {number}" for number in range(5000)]
    here, there = (
        Partition(dict.fromkeys(keys, b"d"), shape),
        Partition(dict.fromkeys(keys, b"d"), shape),
    )
    for key in Random(1).sample(keys, differing):
        there.update(key, b"newer")
    descent = Descent(here, there)
    width, depth = here.tree.width, here.tree.depth
    assert width**depth == here.tree.segments
    assert descent.hashes <= max(width, differing * width * depth)
    assert descent.segments <= differing
    assert descent.round_trips == (depth if differing else 1)
    assert sum(len(keys.different) for keys in descent.differences) == differing


def test_changing_one_key_changes_one_path_from_root_to_leaf() -> None:
    partition = Partition({f"key {number}": b"d" for number in range(500)}, (64, 4))
    tree = partition.tree
    before = [tree.children(level, range(4**level)) for level in range(tree.depth)]
    partition.update("key 7", b"newer")
    path = []
    for level in range(tree.depth):
        changed = differing_children(before[level], tree.children(level, range(4**level)))
        assert len(changed) == 1
        path += changed
    segment = segment_of("key 7", 64)
    assert path == [segment // 16, segment // 4, segment]


def test_trees_of_different_shapes_are_not_compared() -> None:
    mine, theirs = HashTree(16, 4).children(0, [0]), HashTree(16, 2).children(0, [0])
    with pytest.raises(ValueError, match="node 0 has 4 children here and 2 there"):
        differing_children(mine, theirs)


def test_comparing_children_of_different_tree_nodes_is_refused() -> None:
    tree = HashTree(16, 4)
    with pytest.raises(ValueError, match="other nodes"):
        differing_children(tree.children(1, [0, 1]), tree.children(1, [0, 2]))


# Segments ----------------------------------------------------------------------------------------


def used_segments(keys: list[str]) -> int:
    return len({segment_of(key) for key in keys})


@pytest.mark.slow
def test_the_keys_of_one_partition_spread_over_all_segments() -> None:
    ring = Ring(claim(["a"], partitions=64, n=1))
    keys = [key for n in range(40_000) if ring.partition_of(key := f"key {n}") == 5]
    assert len(keys) > 500
    assert used_segments(keys) > len(keys) * 0.6


def test_keys_with_the_same_routing_part_spread_over_segments() -> None:
    assert used_segments([f"file:{{4f2a:00000}}:{number:05d}" for number in range(500)]) > 350


# Invalid arguments -------------------------------------------------------------------------------


@pytest.mark.parametrize(
    "shape", [(0, 2), (1, 2), (12, 4), (16, 1), (16, 0), (16, -4), (1 << 21, 2), (-4, 2)]
)
def test_impossible_tree_shape_is_refused(shape: tuple[int, int]) -> None:
    with pytest.raises(ValueError, match="a power of its width"):
        HashTree(*shape)


def test_hash_tree_refuses_out_of_range_levels_and_nodes() -> None:
    tree = HashTree(16, 4)
    for level in (-1, 2):
        with pytest.raises(ValueError, match=f"levels from 0 to 1, not {level}"):
            tree.children(level, [0])
    for index in (-1, 4):
        with pytest.raises(ValueError, match=f"numbers from 0 to 3, not {index}"):
            tree.children(1, [0, index])
    for index in (-1, 16):
        with pytest.raises(ValueError, match=f"numbers from 0 to 15, not {index}"):
            tree.put(index, b"")
