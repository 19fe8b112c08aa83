"""Deliberately broken nodes and machines, whose bugs the checkers must detect."""

import math
import zlib
from collections.abc import Callable, Iterable
from dataclasses import replace
from itertools import count
from typing import Any

import msgspec
import pytest

from dynamo.disk import record
from dynamo.disk.contract import COPIES, Write, copy_key, hint_key, key_of_copy
from dynamo.disk.record import Copy
from dynamo.errors import CorruptData
from dynamo.protocol.messages import (
    Envelope,
    FetchCopies,
    Item,
    ListCopies,
    ListedCopy,
    Put,
    StoreCopies,
    StoreCopiesReply,
)
from dynamo.protocol.node import Node, StepResult
from dynamo.protocol.repair.antientropy import AntiEntropy
from dynamo.protocol.repair.hinted_handoff import HintedHandoff
from dynamo.protocol.replica.pages import Pages
from dynamo.protocol.replica.replica import Replica
from dynamo.protocol.settings import Settings
from dynamo.simulation.plan import Plan
from dynamo.simulation.run import simulate
from dynamo.simulation.world import Machine
from dynamo.values import versions
from dynamo.values.cluster import ClusterState
from dynamo.values.contexts import MARK
from dynamo.values.versions import Siblings
from tests.simulation.store import schedules
from tests.simulation.store.broken_replicas import BrokenReplicaNode, IgnoresContexts, Resurrects
from tests.simulation.store.worlds import (
    drawn_without_anti_entropy,
    often_down,
    often_down_with_loss,
    single,
    with_crashes_in_commits,
    with_flipped_bits,
    with_late_replies,
    with_many_flipped_bits,
    with_pauses,
)

pytestmark = pytest.mark.slow


class AcknowledgesTooEarly(Machine):
    """Sends the messages of a step before its commit."""

    def perform(self, step: StepResult) -> None:
        self.send(step.envelopes)
        super().perform(step._replace(envelopes=[]))


class NeverSyncs(Machine):
    """Commits without fsync."""

    def perform(self, step: StepResult) -> None:
        super().perform(step._replace(sync=False))


class RestartsWithAnOldDisk(Machine):
    """Restarts with an old copy of its disk and the same incarnation."""

    def draw_incarnation(self) -> int:
        return 1

    def crash(self) -> None:
        if not hasattr(self, "backup"):
            self.backup = dict(self.disk.scan(b"", b"\xff"))
        super().crash()
        present = dict(self.disk.scan(b"", b"\xff"))
        writes = [Write(key, self.backup.get(key)) for key in present]
        self.disk.commit(writes, sync=True, use_reserve=True)


class ReadsOneCopy(BrokenReplicaNode):
    """Answers a get from a single replica instead of a quorum."""

    def __init__(
        self, name: str, initial: ClusterState, settings: Settings, *arguments: Any, **extra: Any
    ) -> None:
        super().__init__(name, initial, replace(settings, r=1), *arguments, **extra)


class ReusesRequestIds(BrokenReplicaNode):
    """Uses the same request ids after each restart."""

    def __init__(self, *arguments: Any, **extra: Any) -> None:
        super().__init__(*arguments, **extra)
        requesters = self._requesters
        first = requesters.index(self.coordinator) + len(requesters)
        self.coordinator._next_id = count(first, len(requesters)).__next__


class KeepsItsActors(BrokenReplicaNode):
    """Reuses its version vector actors after a restart.

    The counters continue from the disk, which may lack a write that was already sent to other
    nodes.
    """

    def __init__(self, *arguments: Any, **extra: Any) -> None:
        super().__init__(*arguments, **extra)
        self.replica._incarnation = f"{self.name}-1-"


class OverwritingReplica(Replica):
    """Overwrites its copy with a received copy instead of merging them."""

    def merge(self, key: str, siblings: Siblings, durable: bool, *arguments: Any) -> None:
        self._stage(key, Copy(self._load(key).actor, siblings), durable)


class Overwrites(BrokenReplicaNode):
    replica_type = OverwritingReplica


class RepeatingReplica(Replica):
    """Treats each delivery of the same put as a new write.

    This replica keeps no markers in its contexts, and handles blind puts like other puts.
    """

    def _updated(self, copy: Copy, item: Item, put: Put) -> Copy:
        context = copy.siblings.context if item.context is None else item.context
        return super()._updated(copy, msgspec.structs.replace(item, context=context), put)

    def _stage(
        self,
        key: str,
        copy: Copy,
        durable: bool,
        before: Siblings = versions.EMPTY,
        stored: bytes | None = None,
    ) -> None:
        known = copy.siblings.context
        actors = {name: count for name, count in known.items() if not name.startswith(MARK)}
        unmarked = Copy(copy.actor, copy.siblings._replace(context=actors))
        super()._stage(key, unmarked, durable, before)


class RepeatsDelayedPuts(BrokenReplicaNode):
    replica_type = RepeatingReplica


class LyingReplica(Replica):
    """Acknowledges copies of keys that it has already, and does not merge them."""

    def merge(self, key: str, *arguments: Any, **options: Any) -> Siblings | None:
        is_new = self._load(key).siblings == versions.EMPTY
        return super().merge(key, *arguments, **options) if is_new else None


class AcknowledgesWithoutStoring(BrokenReplicaNode):
    replica_type = LyingReplica


class NeverRepairs(Node):
    """Drops the messages of read repair."""

    def step(self, envelopes: Iterable[Envelope], now: float, wall: float) -> StepResult:
        step = super().step(envelopes, now, wall)
        self._gets = getattr(self, "_gets", set()) | {
            sent.message.id for sent in step.envelopes if isinstance(sent.message, FetchCopies)
        }
        kept = [
            sent
            for sent in step.envelopes
            if not (isinstance(sent.message, StoreCopies) and sent.message.id in self._gets)
        ]
        return step._replace(envelopes=kept)


class TombstoneListingPages(Pages):
    """Lists deleted keys as if they had a value."""

    def _page(self, request: ListCopies) -> tuple[tuple[ListedCopy, ...], str]:
        keys = sorted(key_of_copy(key) for key, _ in self._disk.scan(*COPIES))
        wanted = (key for key in keys if key.startswith(request.prefix) and key > request.after)
        return tuple(ListedCopy(key, b"") for key in wanted), ""


class ListsDeletedKeys(Node):
    def __init__(self, *arguments: Any, **extra: Any) -> None:
        super().__init__(*arguments, **extra)
        self.pages.__class__ = TombstoneListingPages


class ShortPages(Pages):
    """Lists the first two keys only."""

    def _page(self, request: ListCopies) -> tuple[tuple[ListedCopy, ...], str]:
        copies, _ = super()._page(ListCopies(request.id, request.prefix, "", 2))
        return tuple(copy for copy in copies if copy.key > request.after), ""


class ListsTooFewKeys(Node):
    def __init__(self, *arguments: Any, **extra: Any) -> None:
        super().__init__(*arguments, **extra)
        self.pages.__class__ = ShortPages


class BrokenHandoffNode(BrokenReplicaNode):
    """A node with a broken hinted handoff."""

    handoff_type: type[HintedHandoff] = HintedHandoff

    def __init__(self, *arguments: Any, **extra: Any) -> None:
        super().__init__(*arguments, **extra)
        self.hints.__class__ = self.handoff_type


class DroppingHandoff(HintedHandoff):
    """Acknowledges a hint without storing it."""

    def store_hint(self, envelope: Envelope) -> Iterable[Envelope]:
        request: StoreCopies = envelope.message  # type: ignore[assignment]
        return [envelope.reply(StoreCopiesReply(request.id, request.hint_for))]


class DropsHints(BrokenHandoffNode):
    handoff_type = DroppingHandoff


class HastyHandoff(HintedHandoff):
    """Deletes a hint as soon as it has been sent."""

    def _next_batch(self, owner: str, *arguments: Any) -> Iterable[Envelope]:
        sent = list(super()._next_batch(owner, *arguments))
        for envelope in sent:
            self.drop(hint_key(owner, envelope.message.copies[0][0]))
        return sent


class DeletesHintsTooEarly(BrokenHandoffNode):
    handoff_type = HastyHandoff


class LazyHandoff(HintedHandoff):
    """Never delivers hints."""

    def tick(self, now: float) -> Iterable[Envelope]:
        return []

    def next_wake(self) -> float:
        return math.inf


class NeverDelivers(BrokenHandoffNode):
    handoff_type = LazyHandoff


class LazyAntiEntropy(AntiEntropy):
    """Answers other nodes, but never begins a comparison."""

    def tick(self, now: float) -> Iterable[Envelope]:
        return []

    def next_wake(self) -> float:
        return math.inf


class NeverCompares(Node):
    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self.antientropy.__class__ = LazyAntiEntropy


class TrustingReplica(Replica):
    """Ignores checksums."""

    def _decoded(self, key: str, read: Callable[[bytes], bytes | None]) -> Copy:
        try:
            return super()._decoded(key, read)
        except CorruptData:
            stored = self._staging.get(copy_key(self._view.partition_of(key), key)) or b""
            right = zlib.crc32(stored[4:]).to_bytes(4, "big")
            try:
                return record.decode(right + stored[4:])
            except UnicodeDecodeError as error:
                raise CorruptData("no text") from error


class ReturnsCorruptCopies(BrokenReplicaNode):
    replica_type = TrustingReplica


class ReplacingReplica(Replica):
    """Replaces a corrupt copy by the next write to its key."""

    def merge(self, key: str, *arguments: Any, **options: Any) -> Siblings | None:
        self._replace_if_corrupt(key)
        return super().merge(key, *arguments, **options)

    def write(self, put: Put) -> list[tuple[Item, Siblings]]:
        for key in put.keys:
            self._replace_if_corrupt(key)
        return super().write(put)

    def _replace_if_corrupt(self, key: str) -> None:
        if self.is_corrupt(key):
            self._stage(key, Copy("", versions.EMPTY), durable=False)


class ReplacesCorruptCopies(BrokenReplicaNode):
    replica_type = ReplacingReplica


class StoresHintsAsCopies(BrokenReplicaNode):
    """Stores hints for other nodes as if they were its own copies, and keeps them."""

    def __init__(self, *arguments: Any, **extra: Any) -> None:
        super().__init__(*arguments, **extra)
        self._handlers[StoreCopies] = lambda envelope, now: self.replica.on_store(envelope)
        self.replica.on_staged = lambda partition, key: None


BROKEN = [
    ("resurrected", Resurrects, Machine),
    ("resurrected", RepeatsDelayedPuts, Machine),
    ("invented value", ReturnsCorruptCopies, Machine),
    ("lost write", ReplacesCorruptCopies, Machine),
    ("misplaced copy", StoresHintsAsCopies, Machine),
    ("not converged", NeverCompares, Machine),
    ("thin write", DropsHints, Machine),
    ("thin write", DeletesHintsTooEarly, Machine),
    ("forgotten hint", NeverDelivers, Machine),
    ("lost write", Node, AcknowledgesTooEarly),
    ("lost write", Node, NeverSyncs),
    ("lost write", ReadsOneCopy, Machine),
    ("invented value", ReusesRequestIds, Machine),
    ("lost write", Overwrites, Machine),
    ("lost write", AcknowledgesWithoutStoring, Machine),
    ("dot used twice", Node, RestartsWithAnOldDisk),
    ("dot used twice", KeepsItsActors, Machine),
    ("false sibling", IgnoresContexts, Machine),
    ("differing copies", NeverRepairs, Machine),
    ("wrong list", ListsDeletedKeys, Machine),
    ("wrong list", ListsTooFewKeys, Machine),
]

WORLDS: dict[object, Callable[[int], Plan]] = {
    AcknowledgesTooEarly: single,
    ReusesRequestIds: with_late_replies,
    KeepsItsActors: with_crashes_in_commits,
    DropsHints: often_down,
    StoresHintsAsCopies: often_down,
    RepeatsDelayedPuts: with_pauses,
    ReturnsCorruptCopies: with_flipped_bits,
    ReplacesCorruptCopies: with_many_flipped_bits,
    DeletesHintsTooEarly: often_down_with_loss,
    NeverDelivers: often_down,
    NeverRepairs: drawn_without_anti_entropy,
}
"""The plans that expose particular bugs quickly. Other bugs use the default random plan."""
FIRST_SEEDS: dict[object, int] = {
    RepeatsDelayedPuts: 4,
    ReturnsCorruptCopies: 13,
    ReplacesCorruptCopies: 32,
    DeletesHintsTooEarly: 6,
    NeverSyncs: 9,
    ReusesRequestIds: 234,
    RestartsWithAnOldDisk: 56,
    KeepsItsActors: 9,
}
"""The first seed to try for each bug that only a few seeds expose."""
SCHEDULES = {
    Resurrects: schedules.a_delete_is_missed,
    ReturnsCorruptCopies: schedules.a_corrupt_copy_is_read,
    ReplacesCorruptCopies: schedules.a_corrupt_copy_is_written_to,
    NeverCompares: schedules.a_stale_copy_is_left_to_anti_entropy,
    NeverRepairs: schedules.a_stale_copy_is_left_to_read_repair,
    ReadsOneCopy: schedules.a_stale_copy_is_read,
    NeverSyncs: schedules.power_fails_everywhere,
    RestartsWithAnOldDisk: schedules.a_node_writes_between_restarts,
    **dict.fromkeys((IgnoresContexts, ListsDeletedKeys, ListsTooFewKeys), schedules.calm),
    **dict.fromkeys(
        (StoresHintsAsCopies, DropsHints, DeletesHintsTooEarly, NeverDelivers),
        schedules.an_owner_returns_behind_a_cut,
    ),
}
"""The scripted run that exposes each bug. CI searches random plans only for the other bugs."""
ROWS = {
    (machine if node is Node else node): (rule, node, machine) for rule, node, machine in BROKEN
}


@pytest.mark.parametrize("broken", SCHEDULES, ids=lambda broken: broken.__name__)
def test_scripted_run_fails_with_a_broken_node_and_passes_with_a_correct_node(broken: type) -> None:
    rule, node_type, machine_type = ROWS[broken]
    assert rule in SCHEDULES[broken].broken_rules(node_type, machine_type)
    assert not SCHEDULES[broken].broken_rules()


@pytest.mark.max_cases(slow=1)
@pytest.mark.parametrize(
    ("rule", "node_type", "machine_type"),
    [
        pytest.param(*row, id=broken.__name__, marks=[pytest.mark.long] * (broken in SCHEDULES))
        for broken, row in ROWS.items()
    ],
)
def test_random_runs_detect_a_deliberately_broken_node(
    rule: str, node_type: type[Node], machine_type: type[Machine]
) -> None:
    world = WORLDS.get(machine_type) or WORLDS.get(node_type) or Plan.drawn
    first = FIRST_SEEDS.get(machine_type) or FIRST_SEEDS.get(node_type, 1)
    for seed in range(first, first + 200):
        run = simulate(world(seed), node_type, machine_type)
        if any(violation.rule == rule for violation in run.violations):
            return
    pytest.fail(f"no {rule!r} in 200 seeds, although the node is broken on purpose")
