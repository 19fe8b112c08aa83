"""Shrinks the protocol's fixed limits, which a simulation with a few small keys never reaches."""

from collections.abc import Iterator
from contextlib import ExitStack, contextmanager

from dynamo.protocol.paxos import proposer
from dynamo.protocol.repair import copier, exchange, ownership_handoff, reaper, repairs, scrub
from dynamo.protocol.replica import acknowledgements, pages, replica, trees
from dynamo.protocol.requests import quorum
from dynamo.simulation.plan import Plan, stream

TINY_LIMITS = (
    (acknowledgements, "REMEMBERED", 4),
    (acknowledgements, "REPLACED", 4),
    (copier, "BATCH_BYTES", 100),
    (copier, "BATCH_KEYS", 2),
    (exchange, "ENTRIES_LIMIT", 1),
    (ownership_handoff, "DROP_BATCH", 2),
    (pages, "STRIDES_IN_A_PAGE", 1),
    (pages, "TOMBSTONES_IN_A_STRIDE", 1),
    (proposer, "WAITING_LIMIT", 2),
    (quorum, "MIN_HASHED_KEYS", 1),
    (reaper, "BATCH", 2),
    (repairs, "BATCH_KEYS", 2),
    (repairs, "WINDOW_BYTES", 100),
    (replica, "BATCH_BYTES", 5),
    (replica, "MERGED_BYTES", 30),
    (scrub, "SLICE_COPIES", 4),
    (trees, "SLICE", 4),
)
"""The module, the name and a tiny value of each limit that is not in `Settings`."""


@contextmanager
def limits_of(plan: Plan) -> Iterator[None]:
    """Shrink a random share of the limits, for all nodes in this process, until the block ends."""
    random = stream(plan.seed, "fixed limits")
    with ExitStack() as restore:
        for module, name, tiny in TINY_LIMITS:
            if random.random() < plan.tiny_limits:
                restore.callback(setattr, module, name, getattr(module, name))
                setattr(module, name, tiny)
        yield
