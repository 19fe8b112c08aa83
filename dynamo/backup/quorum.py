"""Decides how many replicas a backup must read to include every acknowledged write.

An ordinary get can miss a write that fallback nodes have accepted for its owners. So a backup waits
until the hints for live owners are delivered, and then reads all live owners. Of two acknowledged
copies, at most one can be on, or be meant for, a single node that is down: the other is found.
"""

import time
from collections.abc import Callable, Mapping
from typing import Any, NamedTuple

from dynamo.errors import BatchFailed, DynamoError, QuorumFailed, Unreachable

HINTS_WAIT_S = 60.0
POLL_S = 0.2

Status = Mapping[str, Any]


class Quorum(NamedTuple):
    r: int | None
    """The number of replicas to read, or None for the cluster's default."""
    warnings: tuple[str, ...]
    disks: tuple[str, ...]
    """The disk ids of the nodes that are up."""

    def lowered(self, error: DynamoError, replicas: int) -> "Quorum | None":
        """Return a quorum without the replica that made a read fail, as a corrupt block does.

        Returns None if `error` has another cause, or if no majority of `replicas` would be left.
        """
        causes = error.failed.values() if isinstance(error, BatchFailed) else [error]
        failure = next((cause for cause in causes if isinstance(cause, QuorumFailed)), None)
        if failure is None or self.r is None or self.r - 1 <= replicas // 2:
            return None
        names = ", ".join(failure.silent) or f"a replica ({failure.reason})"
        return self._replace(r=self.r - 1, warnings=(*self.warnings, _unread_warning(names)))


def settle(ask: Callable[[], Mapping[str, Status | str]], wait_s: float = HINTS_WAIT_S) -> Quorum:
    """Wait up to `wait_s` for existing hints to be delivered, and return the backup's quorum.

    `ask` returns each member's status, or an error string if the member does not answer.
    """
    began_at = time.monotonic()
    while True:
        waited_s = time.monotonic() - began_at
        live = {status["name"]: status for status in ask().values() if not isinstance(status, str)}
        if not live:
            raise Unreachable("no node of the cluster answers; see `dynamo status`")
        behind = _awaiting_hints(live, waited_s)
        if waited_s >= wait_s or all(live[name]["read_only"] for name in behind):
            return _quorum(live, behind)
        time.sleep(POLL_S)


def _awaiting_hints(live: Mapping[str, Status], older_than_s: float) -> set[str]:
    return {
        owner
        for status in live.values()
        for owner, hints in status["hints"].items()
        if owner in live and hints["age_s"] >= older_than_s
    }


def _unread_warning(names: str) -> str:
    return (
        f"{names} could not be read in full; the backup lacks any writes that no other node has "
        "stored"
    )


def _quorum(live: Mapping[str, Status], behind: set[str]) -> Quorum:
    members = {member for status in live.values() for member in status["members"]}
    filling = {name for name, status in live.items() if status["anti_entropy"]["filling"]}
    unread = (members - live.keys()) | filling
    replicas = min(status["ring"]["replicas"] for status in live.values())
    r = replicas - len(unread)
    warnings: tuple[str, ...] = ()
    if names := ", ".join(sorted(unread | behind)):
        warnings = (_unread_warning(names),)
    disks = sorted({status["disk"]["id"] for status in live.values()})
    return Quorum(r if r > replicas // 2 else None, warnings, tuple(disks))
