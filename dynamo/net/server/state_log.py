"""Logs each change of a node's state once.

The protocol itself logs nothing: this module compares the node's state after each step with that
after the previous one. Events of single requests, such as refusals and hints, are grouped into
episodes. An episode ends after `QUIET_S` without such an event; its start and end are logged.
"""

import logging
import math
from collections import Counter
from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass
from typing import Any

from dynamo.protocol.messages import ZstdStage
from dynamo.protocol.node import Node
from dynamo.protocol.replica.bootstrap import Bootstrap
from dynamo.values.cluster import Phase, RingState

log = logging.getLogger("dynamo.node")

QUIET_S = 10.0
START_S = 2.0
"""How long a starting node waits before logging members as down, as they may be starting too."""
REFUSALS = {
    "overloaded": "rejecting requests: too many are waiting",
    "quorum": "failing requests: too few replicas answer",
}
"""Log messages for the refusal reasons that indicate a problem in the node or the cluster."""


@dataclass
class Episode:
    """A period of related events, such as storing hints, of which the start and end are logged."""

    began: float
    counted_before: int
    """The value of the event counter when the episode began."""
    over_at: float = math.inf
    """When the episode ends if nothing more happens; infinite while the state lasts."""


class StateLog:
    """Logs the state changes of the node `name`. All times come from one monotonic clock."""

    def __init__(self, name: str, now: float) -> None:
        self._name = name
        self._began = now
        self._up: Collection[str] | None = None
        self._down: dict[str, float] = {}
        """The time since which each down member has been considered down."""
        self._heard: dict[str, float] = {}
        """The time of the last contact with each member."""
        self._gone: set[str] = set()
        """Members whose connection was closed, without contact since."""
        self._incompatible: Mapping[str, str] = {}
        self._hints: dict[str, Episode] = {}
        self._refusals: dict[str, Episode] = {}
        self._refused: Counter[str] = Counter()
        self._ring_state: RingState | None = None
        self._is_member = True
        self._misconfigured = ""
        self._zstd = ZstdStage.OFF
        self._corruption: dict[str, Episode] = {}
        """The current episode of corruption repairs, if any, under the key "repair"."""
        self._repaired = self._dropped = 0
        self._unreadable_at = -math.inf
        self._has_unknown = False
        self._is_overdue = False

    def heard(self, member: str, now: float) -> None:
        """Record that this node has received a message from `member`."""
        self._heard[member] = now
        self._gone.discard(member)

    def gone(self, member: str) -> None:
        """Record that the connection to `member` was closed or refused."""
        self._gone.add(member)

    def refused_by(self, incompatible: Mapping[str, str]) -> None:
        """Log the members newly found to belong to another cluster or an incompatible release.

        `incompatible` maps each such member to the reason.
        """
        for member, reason in sorted(incompatible.items() - self._incompatible.items()):
            self._log(logging.WARNING, f"can't work with {member}: {reason}")
        self._incompatible = incompatible

    def unreadable(self, reason: str, now: float) -> None:
        """Log a transient disk read error, unless another occurred in the last `QUIET_S`."""
        if now > self._unreadable_at + QUIET_S:
            self._log(logging.WARNING, reason)
        self._unreadable_at = now

    def check(self, node: Node, refused: Mapping[str, int], now: float) -> None:
        """Log changes since the last check; `refused` has the number of refusals by reason."""
        if node.members.up is not self._up and (node.gossip.settled or now > self._began + START_S):
            self._check_members(node.members.status(), now)
            self._up = node.members.up
        if node.view.table is not self._ring_state:
            self._check_ring(node)
        if node.view.zstd != self._zstd:
            self._zstd = node.view.zstd
            self._log(logging.INFO, f"zstd is {self._zstd.name.lower()}")
        if node.hints.hint_counts or self._hints:
            self._check_hints(node.hints.hint_counts.keys(), node.hints.delivered, now)
        if refused:
            self._check_refusals(refused, now)
        if node.corruption.waiting or node.corruption.repaired or self._corruption:
            self._check_repairs(node.corruption.waiting, node.corruption.repaired, now)
        self._check_dropped(node.corruption.dropped)
        self._check_unknown(node.bootstrap)

    def check_disk(self, overdue_s: float) -> None:
        """Log when the disk becomes slow or recovers. `overdue_s` is 0 if no commit is overdue."""
        if overdue_s and not self._is_overdue:
            text = f"its disk is slow, a commit is overdue after {overdue_s:.1f} s"
            self._log(logging.WARNING, f"{text}; clients use other nodes where they can")
        elif self._is_overdue and not overdue_s:
            self._log(logging.INFO, "no commit is overdue any more")
        self._is_overdue = bool(overdue_s)

    def node_replaced(self) -> None:
        """Reset the counters, because those of a newly loaded `Node` start at zero."""
        self._hints.clear()
        self._corruption.clear()
        self._repaired = self._dropped = 0

    def next_check(self) -> float | None:
        """Return when `check` must next run to log the end of an episode, or None."""
        if not (self._hints or self._refusals or self._corruption):
            return None
        episodes = [*self._hints.values(), *self._refusals.values(), *self._corruption.values()]
        at = min(episode.over_at for episode in episodes)
        return None if at == math.inf else at

    def status(self, now: float) -> dict[str, Any]:
        """Return for how many seconds each member has been silent, and considered down."""
        return {
            "silent_s": {member: now - at for member, at in self._heard.items()},
            "down_s": {member: now - since for member, since in self._down.items()},
        }

    def _check_ring(self, node: Node) -> None:
        before = self._ring_state or node.view.table
        ring = node.view.table
        self._ring_state = ring
        if (ring.ring_version.epoch, ring.phase) != (before.ring_version.epoch, before.phase):
            self._log(
                logging.INFO, f"ring epoch {ring.ring_version.epoch}: {_changes(before, ring)}"
            )
        if ring.staged and ring.staged != before.staged:
            planned = ", ".join(map(str, ring.staged))
            self._log(logging.INFO, f"planned changes ({ring.ring_version}): {planned}")
        self._check_own_membership(ring)
        if node.misconfigured != self._misconfigured:
            self._misconfigured = node.misconfigured
            self._log(logging.WARNING, node.misconfigured)

    def _check_own_membership(self, ring: RingState) -> None:
        is_member = self._name in ring.members
        if not is_member and self._is_member:
            members = ", ".join(ring.members)
            self._log(
                logging.WARNING,
                f"is not a member of the cluster of {members}, and forwards requests; "
                f"`dynamo join {self._name}` adds it",
            )
        self._is_member = is_member

    def _check_members(self, members: Mapping[str, bool], now: float) -> None:
        for member, up in members.items():
            if not up and member not in self._down:
                self._down[member] = now
                self._log(logging.WARNING, f"considers {member} down: {self._silence(member, now)}")
            elif up and member in self._down:
                down_s = now - self._down.pop(member)
                self._log(logging.INFO, f"{member} is back, after {down_s:.1f} s")

    def _silence(self, member: str, now: float) -> str:
        if member in self._incompatible:
            return self._incompatible[member]
        gone = member in self._gone
        if member in self._heard:
            reason = "connection closed" if gone else "no answer"
            return f"{reason}, last contact {now - self._heard[member]:.1f} s ago"
        reason = "nothing listens at its address" if gone else "no answer"
        return f"{reason}, no contact since this node started {now - self._began:.1f} s ago"

    def _check_hints(
        self, owners: Collection[str], delivered: Mapping[str, int], now: float
    ) -> None:
        for owner in owners:
            if owner not in self._hints:
                self._hints[owner] = Episode(now, delivered.get(owner, 0))
                self._log(logging.INFO, f"storing hints for {owner}")
            self._hints[owner].over_at = math.inf
        for owner, episode in self._hints.items():
            if owner not in owners and episode.over_at == math.inf:
                episode.over_at = now + QUIET_S
        for owner, episode in _pop_ended(self._hints, now):
            count = delivered.get(owner, 0) - episode.counted_before
            took_s = episode.over_at - QUIET_S - episode.began
            self._log(
                logging.INFO,
                f"all {count:,} hints for {owner} delivered, the last {took_s:.1f} s after the "
                "first was stored",
            )

    def _check_refusals(self, refused: Mapping[str, int], now: float) -> None:
        for reason, text in REFUSALS.items():
            before = self._refused[reason]
            count = refused.get(reason, 0)
            if count > before:
                if reason not in self._refusals:
                    self._refusals[reason] = Episode(now, before)
                    self._log(logging.WARNING, text)
                self._refusals[reason].over_at = now + QUIET_S
                self._refused[reason] = count
        for reason, episode in _pop_ended(self._refusals, now):
            count = self._refused[reason] - episode.counted_before
            took_s = episode.over_at - QUIET_S - episode.began
            self._log(
                logging.INFO,
                f"requests succeed again for {QUIET_S:.0f} s ({reason}: {count:,} failed within "
                f"{took_s:.1f} s)",
            )

    def _check_repairs(self, waiting: int, repaired: int, now: float) -> None:
        episode = self._corruption.get("repair")
        if waiting or repaired > self._repaired:
            if episode is None:
                self._corruption["repair"] = episode = Episode(now, self._repaired)
                self._log(
                    logging.WARNING, "found corrupt copies; repairing them from other replicas"
                )
            episode.over_at = math.inf if waiting else now + QUIET_S
        self._repaired = repaired
        for _, ended in _pop_ended(self._corruption, now):
            count = repaired - ended.counted_before
            self._log(logging.INFO, f"no known corrupt copies left: {count:,} repaired")

    def _check_dropped(self, dropped: int) -> None:
        if dropped > self._dropped:
            self._log(
                logging.WARNING,
                f"dropped {dropped - self._dropped:,} corrupt copies on request: no replica had an "
                "intact one",
            )
        self._dropped = dropped

    def _check_unknown(self, bootstrap: Bootstrap) -> None:
        if bootstrap.unknown and not self._has_unknown:
            self._has_unknown = True
            self._log(logging.WARNING, bootstrap.obstacle(min(bootstrap.unknown)))
        elif self._has_unknown and not bootstrap.pending:
            self._has_unknown = False
            self._log(logging.INFO, "all its partitions are complete again")

    def _log(self, level: int, text: str) -> None:
        log.log(level, "%s: %s", self._name, text)


def _changes(before: RingState, ring: RingState) -> str:
    """Describe the changes from one ring state to the next, for the log."""
    if ring.phase is not Phase.STABLE:
        return f"{ring.phase} for {ring.change}"
    joined = sorted(set(ring.final.members) - set(before.writing[0].members))
    left = [name for name in before.members if name not in ring.members]
    changes: list[str] = []
    if before.ring_version.epoch:  # else this is the first ring state that the node receives
        changes += [f"{name} joined" for name in joined] + [f"{name} left" for name in left]
    changes += [f"{name} is handing off its remaining data" for name in ring.leaving]
    return "; ".join(["stable", *changes, f"members {', '.join(ring.members)}"])


def _pop_ended(episodes: dict[str, Episode], now: float) -> Iterator[tuple[str, Episode]]:
    """Remove and yield the episodes that have ended."""
    for name in [name for name, episode in episodes.items() if episode.over_at <= now]:
        yield name, episodes.pop(name)
