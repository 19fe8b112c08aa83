"""Checks that the history of one register is linearizable.

That means that some order of the operations explains all results, with each operation taking
effect between its start and its end. The search is from Wing and Gong, "Testing and Verifying
Concurrent Objects" (1993), with Lowe's memoization of the states already tried.
"""

import math
from collections.abc import Sequence
from dataclasses import dataclass

State = bytes | None
"""The register's value, or None if it is empty. No two writes use the same bytes."""


@dataclass
class Transition:
    """An operation that finds the state `before` and leaves `after`; for a read they are equal."""

    began_at: float
    before: State
    after: State
    ended_at: float = math.inf
    is_certain: bool = False
    """Whether the operation is known to have taken effect.

    If not, as with an unknown outcome or an expiry, it takes effect before `ended_at` or never.
    """


def is_linearizable(history: Sequence[Transition]) -> bool:
    """Return whether `history` is linearizable, for a register that starts empty.

    >>> write = Transition(0.0, None, b"a", 1.0, is_certain=True)
    >>> [is_linearizable([write, Transition(at, None, None, 3.0, True)]) for at in (0.5, 2.0)]
    [True, False]
    """
    first = (frozenset(range(len(history))), None)
    tried: set[tuple[frozenset[int], State]] = {first}
    to_try: list[tuple[frozenset[int], State]] = [first]
    while to_try:
        pending, state = to_try.pop()
        deadline = min(
            (history[i].ended_at for i in pending if history[i].is_certain), default=None
        )
        if deadline is None:
            return True
        for index in pending:
            op = history[index]
            if op.before == state and op.began_at <= deadline:
                # Uncertain operations that ended before this one began can't take effect later.
                rest = frozenset(i for i in pending - {index} if history[i].ended_at >= op.began_at)
                if (rest, op.after) not in tried:
                    tried.add((rest, op.after))
                    to_try.append((rest, op.after))
    return False
