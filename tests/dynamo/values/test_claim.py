"""A new cluster's partitions are shared evenly, and each member's partitions are spaced apart."""

import subprocess
import sys
from collections import Counter
from collections.abc import Sequence

import pytest
from hypothesis import given
from hypothesis import strategies as st

from dynamo.values.claim import claim, spacing_violations
from dynamo.values.ring import Ring

PARTITIONS = st.sampled_from((16, 32, 64))
COUNT = st.integers(1, 16)
N = st.integers(1, 5)


def members(count: int) -> list[str]:
    return [f"n{number}" for number in range(1, count + 1)]


def can_be_spread(count: int, partitions: int, n: int) -> bool:
    """Return whether there are enough members to keep each member's partitions `n` apart."""
    return count * (partitions // n) >= partitions


def is_balanced(owners: Sequence[str], count: int) -> bool:
    owned = Counter(owners)
    return len(owned) == count and max(owned.values()) - min(owned.values()) <= 1


@pytest.mark.slow
@given(COUNT, PARTITIONS, N)
def test_partition_counts_of_members_differ_by_at_most_one(
    count: int, partitions: int, n: int
) -> None:
    assert is_balanced(claim(members(count), partitions, n), count)


@pytest.mark.slow
@pytest.mark.parametrize("partitions", [8, 16, 64])
def test_partitions_of_a_member_are_spaced_apart_whenever_possible(partitions: int) -> None:
    for n in range(1, 6):
        for count in range(n, partitions + 1):
            if can_be_spread(count, partitions, n):
                assert spacing_violations(claim(members(count), partitions, n), n) == 0, (count, n)


@pytest.mark.slow
def test_many_fallbacks_share_the_work_of_a_lost_member() -> None:
    ring = Ring(claim(members(12), 64, 3))
    for lost in ring.members:
        up = set(ring.members) - {lost}
        keys = (f"key{number}" for number in range(2000))
        placed = [place for key in keys for place in ring.placements(key, 3, up)]
        assert len({place.node for place in placed if place.hint_for == lost}) >= 6


def test_the_first_members_own_the_first_partitions() -> None:
    """Operators read an assignment from its beginning, so it starts with the members in order."""
    assert claim(["b", "c", "a"], 8, 3)[:3] == ("a", "b", "c")


@pytest.mark.slow
def test_every_machine_computes_the_same_assignment() -> None:
    """The assignment depends neither on the order of names nor on Python's hash seed."""
    program = (
        "from dynamo.values.claim import claim\n"
        "print(','.join(claim({f'n{number}' for number in range(1, 8)}, 64, 3)))\n"
    )
    for seed in ("1", "2"):
        there = subprocess.run(
            [sys.executable, "-c", program],
            env={"PYTHONHASHSEED": seed, "PYTHONPATH": ":".join(sys.path)},
            capture_output=True,
            text=True,
            check=True,
        )
        assert there.stdout.strip() == ",".join(claim(members(7), 64, 3))


@pytest.mark.slow
def test_a_thousand_members_share_4096_partitions() -> None:
    owners = claim(members(1000), 4096, 3)
    assert is_balanced(owners, 1000)
    assert spacing_violations(owners, 3) == 0


def test_impossible_assignments_are_refused() -> None:
    with pytest.raises(ValueError, match="at least one member"):
        claim([], 8, 3)
    with pytest.raises(ValueError, match="9 members can't share 8"):
        claim(members(9), 8, 3)
