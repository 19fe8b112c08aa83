"""Which partitions a change of the ring moves, and the warnings for operators."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from dynamo.values.domains import Site
from dynamo.values.moves import Move, moves, warnings
from dynamo.values.ring import Ring

OWNERS = st.lists(st.sampled_from("abcdef"), min_size=16, max_size=16).map(tuple)


@pytest.mark.slow
@given(OWNERS, OWNERS, st.integers(1, 4))
def test_moves_lead_from_the_present_owners_to_the_target_owners(
    before: tuple[str, ...], after: tuple[str, ...], n: int
) -> None:
    present, target = Ring(before), Ring(after)
    holders = {p: set(present.partition_owners(p, n)) for p in range(16)}
    changed = moves(present, target, n)
    for move in changed:
        assert move.takers or move.givers
        assert holders[move.partition] >= set(move.givers)
        assert not holders[move.partition] & set(move.takers)
        holders[move.partition] = holders[move.partition] - set(move.givers) | set(move.takers)
    assert holders == {p: set(target.partition_owners(p, n)) for p in range(16)}
    assert [move.partition for move in changed] == sorted({move.partition for move in changed})


def test_a_new_order_of_the_same_owners_moves_nothing() -> None:
    assert moves(Ring(("a", "b", "a", "b")), Ring(("b", "a", "b", "a")), n=2) == []


def test_a_partition_can_move_although_its_first_owner_stays() -> None:
    assert moves(Ring(("a", "b")), Ring(("a", "c")), n=2) == [
        Move(0, ("c",), ("b",)),
        Move(1, ("c",), ("b",)),
    ]


def test_with_more_replicas_than_before_no_owner_loses_a_partition() -> None:
    assert moves(Ring(("a", "a")), Ring(("a", "b")), n=2) == [
        Move(0, ("b",), ()),
        Move(1, ("b",), ()),
    ]


def test_changing_the_replica_count_adds_or_removes_owners() -> None:
    one, two = Ring(("a", "b"), n=1), Ring(("a", "b"), n=2)
    assert moves(one, two) == [Move(0, ("b",), ()), Move(1, ("a",), ())]
    assert moves(two, one) == [Move(0, (), ("b",)), Move(1, (), ("a",))]


def test_rings_of_different_sizes_are_refused() -> None:
    with pytest.raises(ValueError, match="has 2 partitions, the target 4"):
        moves(Ring(("a", "b")), Ring(("a", "b", "a", "b")), n=2)


# Warnings ----------------------------------------------------------------------------------------

OF_FOUR = ("a", "b", "c", "d")


def sites_on(*hosts: str) -> list[Site]:
    return [Site(node, host) for node, host in zip("abcd", hosts)]


def test_a_good_ring_has_no_warnings() -> None:
    assert warnings(Ring(OF_FOUR), sites_on("h1", "h2", "h3", "h4")) == []


def test_warns_of_too_few_replicas() -> None:
    assert warnings(Ring(("a", "b"), n=3), sites_on("h1", "h2")) == [
        "every key has 2 replicas, not 3: only 2 members own partitions"
    ]
    assert warnings(Ring(("a",), n=2), sites_on("h1")) == [
        "every key has 1 replica, not 2: only 1 member owns partitions"
    ]


def test_warns_of_replicas_on_the_same_host_or_in_the_same_zone() -> None:
    assert warnings(Ring(OF_FOUR, n=2), sites_on("h1", "h1", "h2", "h2")) == [
        "2 of 4 partitions have more replicas on one host than necessary (partition 0 has 2 on h1)"
    ]
    in_zones = [Site(node, node, zone) for node, zone in zip("abcd", "xyyx")]
    assert warnings(Ring(OF_FOUR, n=2), in_zones) == [
        "2 of 4 partitions have more replicas in one zone than necessary (partition 1 has 2 in y)"
    ]


def test_no_warning_if_replicas_can_not_be_on_more_hosts() -> None:
    assert warnings(Ring(OF_FOUR), sites_on("h1", "h1", "h1", "h1")) == []
    assert warnings(Ring(OF_FOUR), sites_on("h1", "h2", "h1", "h2")) == []
