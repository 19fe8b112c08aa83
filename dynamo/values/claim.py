"""Assigns the partitions of a new cluster to its members. `rebalance` makes all later changes.

An assignment is a sequence with the owner of each partition. A good one is balanced: each member
owns partitions // members of them, or one more. It is also *spaced*: partitions fewer than N apart
around the ring have different owners, so the first N partitions of every preference list belong to
N distinct nodes. Otherwise a list continues further around the ring, and the node that follows
stores more than its share.

The members get partitions in rounds. Then pairs of partitions that are too close to each other for
their common owner are separated by exchanging two owners. Each exchange is the one that separates
most pairs and changes least (min-conflicts search with a tabu list: Minton et al. 1992, Glover
1989).

Nothing is random: every machine computes the same assignment.

Source: the Dynamo paper, section 6.2, strategy 3; the invariants are those of Riak's claim.
"""

from collections.abc import Sequence
from hashlib import blake2b

PATIENCE = 40
"""The search ends after this many exchanges without an improvement, and returns its best result."""
TENURE = 7
"""For this many exchanges, a partition may not return to its previous owner (the tabu tenure)."""


def claim(members: Sequence[str], partitions: int, n: int) -> tuple[str, ...]:
    """Return the first owner of each partition in a new cluster.

    Each member owns `partitions // len(members)` partitions, or one more. Where possible, any
    `n` adjacent partitions have different owners.

    >>> claim(["a", "b"], partitions=4, n=2)
    ('a', 'b', 'a', 'b')
    """
    if not members:
        raise ValueError("a ring needs at least one member")
    order = sorted(set(members))
    if len(order) > partitions:
        raise ValueError(f"{len(order)} members can't share {partitions} partitions")
    return _new_assignment(order, partitions, min(n, len(order)))


def spacing_violations(owners: Sequence[str], n: int) -> int:
    """Count the pairs of partitions that have the same owner and are fewer than `n` apart.

    With m < n members, only pairs fewer than m apart count.

    >>> spacing_violations(["a", "b", "a", "c"], n=2), spacing_violations(["a", "b", "a", "c"], n=3)
    (0, 1)
    """
    spacing = min(n, len(set(owners)))
    assignment = _Assignment(owners, spacing)
    return sum(assignment.conflicts(p, owner) for p, owner in enumerate(owners)) // 2


def _new_assignment(order: Sequence[str], partitions: int, spacing: int) -> tuple[str, ...]:
    """Assign the partitions in rounds. In each round every member gets one, in a different order.

    If all rounds had the same order, a member would have the same neighbours everywhere, and they
    alone would take over its work when it is down.
    """
    owners: list[str] = []
    for number in range(-(-partitions // len(order))):
        remaining = _shuffled(order, number) if number else list(order)
        while remaining and len(owners) < partitions:
            before = owners[max(0, len(owners) - spacing + 1) :]
            after = owners[: max(0, spacing - (partitions - len(owners)))]
            allowed = [member for member in remaining if member not in before]
            chosen = next((member for member in allowed if member not in after), allowed[0])
            remaining.remove(chosen)
            owners.append(chosen)
    return _spaced(owners, spacing)


def _shuffled(order: Sequence[str], number: int) -> list[str]:
    """Return the members in a pseudo-random order for round `number`, the same on all machines."""
    return sorted(order, key=lambda member: blake2b(f"{number} {member}".encode()).digest())


def _spaced(owners: Sequence[str], spacing: int) -> tuple[str, ...]:
    """Return `owners` after swaps that try to keep each owner's partitions `spacing` apart."""
    assignment = _Assignment(owners, spacing)
    best = tuple(owners)
    fewest = spacing_violations(owners, spacing)
    conflicts = fewest
    without_gain = 0
    turn = 0
    partition = -1
    tabu: dict[tuple[int, str], int] = {}
    while fewest and without_gain < PATIENCE:
        turn += 1
        partition = assignment.next_conflict(partition)
        exchange = _best_exchange(assignment, owners, partition, tabu, turn, fewest - conflicts)
        if exchange is None:
            without_gain += 1
            continue
        change, _, other = exchange
        for changed in (partition, other):
            tabu[changed, assignment.owners[changed]] = turn + TENURE
        assignment.exchange(partition, other)
        conflicts = conflicts + change
        without_gain = without_gain + 1
        if conflicts < fewest:
            best = tuple(assignment.owners)
            fewest = conflicts
            without_gain = 0
    return best


def _best_exchange(
    assignment: "_Assignment",
    present: Sequence[str],
    partition: int,
    tabu: dict[tuple[int, str], int],
    turn: int,
    record: int,
) -> tuple[int, int, int] | None:
    """Find the best partition to swap owners with `partition`, or None if no swap is allowed.

    Returns the change in conflicts, the change in moved partitions, and the other partition. A
    tabu swap is allowed only if it gives the fewest conflicts so far, which means that its change
    in conflicts is below `record`.
    """
    best = None
    mine = assignment.owners[partition]
    for other, theirs in enumerate(assignment.owners):
        if theirs == mine:
            continue
        change = assignment.change(partition, other)
        if best is not None and change > best[0]:
            continue
        is_tabu = max(tabu.get((partition, theirs), 0), tabu.get((other, mine), 0)) >= turn
        if is_tabu and change >= record:
            continue
        moves = (theirs != present[partition]) - (mine != present[partition])
        moves += (mine != present[other]) - (theirs != present[other])
        best = min(best or (change, moves, other), (change, moves, other))
    return best


class _Assignment:
    """A mutable assignment of partitions to owners.

    Two partitions *conflict* if they have the same owner and are fewer than `spacing` apart.
    """

    def __init__(self, owners: Sequence[str], spacing: int) -> None:
        self.owners = list(owners)
        count = len(self.owners)
        steps = {step % count for step in range(1 - spacing, spacing)} - {0}
        self._near = [[(p + step) % count for step in steps] for p in range(count)]

    def conflicts(self, partition: int, member: str) -> int:
        """Return how many partitions would conflict with `partition` if `member` owned it."""
        return [self.owners[near] for near in self._near[partition]].count(member)

    def next_conflict(self, after: int) -> int:
        """Return the next partition around the ring that has a conflict. One must exist."""
        count = len(self.owners)
        partitions = ((after + step) % count for step in range(1, count + 1))
        return next(p for p in partitions if self.conflicts(p, self.owners[p]))

    def exchange(self, first: int, second: int) -> None:
        self.owners[first], self.owners[second] = self.owners[second], self.owners[first]

    def change(self, first: int, second: int) -> int:
        """Return the change in the number of conflicts if two partitions swapped owners."""
        mine = self.owners[first]
        theirs = self.owners[second]
        before = self.conflicts(first, mine) + self.conflicts(second, theirs)
        self.exchange(first, second)
        after = self.conflicts(first, theirs) + self.conflicts(second, mine)
        self.exchange(first, second)
        return after - before
