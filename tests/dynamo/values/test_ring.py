"""The ring: the nodes of each key, and the fallbacks for nodes that are down."""

from collections import Counter

import pytest
from hypothesis import given
from hypothesis import strategies as st

from dynamo.values.ring import Placement, Ring, claim, routing_part

MEMBERS = st.integers(1, 16).map(lambda count: [f"n{number}" for number in range(count)])
PARTITIONS = st.sampled_from((16, 32, 64))
N = st.integers(1, 5)


def ring_of(count: int, n: int = 3, partitions: int = 64) -> Ring:
    return Ring(claim([f"n{number}" for number in range(count)], partitions, n))


@pytest.mark.parametrize(
    ("key", "part"),
    [
        ("plain", "plain"),
        ("file:{4f2a:00003}:00007", "4f2a:00003"),
        ("a{}b", "a{}b"),
        ("a{b", "a{b"),
        ("a}b{c}", "c"),
        ("{x}{y}", "x"),
        ("{x", "{x"),
    ],
)
def test_routing_part_of_a_key_is_inside_its_first_braces(key: str, part: str) -> None:
    assert routing_part(key) == part


@pytest.mark.slow
@given(MEMBERS, PARTITIONS, N, st.text())
def test_preference_list_contains_n_distinct_nodes_or_all_members(
    members: list[str], partitions: int, n: int, key: str
) -> None:
    ring = Ring(claim(members, partitions, n))
    nodes = ring.preference_list(key, n)
    assert len(nodes) == len(set(nodes)) == min(n, len(members))
    assert nodes[0] == ring.owners[ring.partition_of(key)]
    assert nodes == ring.partition_owners(ring.partition_of(key), n)
    assert ring.preference_list(f"other {{{key}}}", n) == nodes or not key or "}" in key


def test_the_partition_of_a_key_never_changes() -> None:
    """Stored data depends on the key hash, so changing the hash requires a migration."""
    ring = ring_of(5)
    partitions = [ring.partition_of(key) for key in ("colour", "/books/emma.txt", "ключ")]
    assert partitions == [23, 18, 19]


def test_keys_spread_over_all_partitions() -> None:
    ring = ring_of(4)
    spread = Counter(ring.partition_of(f"key{number}") for number in range(6400))
    assert len(spread) == 64
    assert max(spread.values()) < 2 * 100


def test_copies_are_placed_on_the_owners_when_all_nodes_are_up() -> None:
    ring = ring_of(5)
    members = ring.members
    owners = ring.preference_list("colour", 3)
    assert ring.placements("colour", 3, members) == [Placement(node) for node in owners]


def test_a_fallback_replaces_each_owner_that_is_down() -> None:
    ring = ring_of(5)
    owners = ring.preference_list("colour", 3)
    up = set(ring.members) - {owners[1]}
    placed = ring.placements("colour", 3, up)
    assert [(place.hint_for or place.node) for place in placed] == list(owners)
    assert placed[1].node not in owners
    assert placed[1].hint_for == owners[1]


@pytest.mark.slow
@given(
    st.lists(st.sampled_from("abcdefgh"), min_size=16, max_size=16), N, st.sets(st.integers(0, 7))
)
def test_owners_and_fallbacks_follow_ring_order(owners: list[str], n: int, down: set[int]) -> None:
    ring = Ring(tuple(owners))
    partition = ring.partition_of("colour")
    walk = list(dict.fromkeys(owners[partition:] + owners[:partition]))
    up = {node for number, node in enumerate("abcdefgh") if number not in down}
    rest = iter([node for node in walk[n:] if node in up])
    expected = [
        Placement(node) if node in up else Placement(next(rest, ""), hint_for=node)
        for node in walk[:n]
    ]
    assert ring.preference_list("colour", n) == tuple(walk[:n])
    assert list(ring.walk("colour")) == walk
    for _ in range(2):  # the second call is answered from the cache
        assert ring.placements("colour", n, up) == [place for place in expected if place.node]
    for count in (n, 8, 1, n + 1):
        assert ring.partition_owners(partition, count) == tuple(walk[:count])


def test_placements_are_fewer_but_distinct_if_too_few_nodes_are_up() -> None:
    ring = ring_of(4)
    owners = ring.preference_list("colour", 3)
    placed = ring.placements("colour", 3, {owners[0]})
    assert placed == [Placement(owners[0])]
    fallback = next(node for node in ring.members if node not in owners)
    assert ring.placements("colour", 3, {fallback}) == [Placement(fallback, owners[0])]
    assert ring.placements("colour", 3, set()) == []


def test_the_number_of_partitions_is_a_power_of_two() -> None:
    with pytest.raises(ValueError, match="power of two"):
        Ring(("a", "b", "c"))
    with pytest.raises(ValueError, match="power of two"):
        Ring(())
