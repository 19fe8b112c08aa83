"""A machine that shares its CPU with other programs is slow, but is not considered down."""

from collections.abc import Iterable

import pytest

from dynamo.protocol.messages import Envelope
from dynamo.protocol.node import Node, StepResult
from dynamo.protocol.requests.put import PendingPut
from dynamo.simulation.network import Note
from dynamo.simulation.run import Run, simulate
from tests.simulation.store.worlds import busy, report
from tests.support import lengths

pytestmark = pytest.mark.slow


def reports_of_members_down(run: Run) -> list[Note]:
    return [event for event in run.trace if isinstance(event, Note) and "considers" in event.text]


def slowest_s(run: Run) -> float:
    """Return the duration of the slowest operation."""
    return max(op.ended_at - op.began_at for op in run.history.operations if op.ended_at)


@lengths.seeds(in_ci=3, long=10)
def test_busy_machine_is_considered_up_and_no_operation_fails(seeds: range) -> None:
    slowest = 0.0
    for seed in seeds:
        run = simulate(busy(seed))
        assert not run.violations, report(run)
        assert not reports_of_members_down(run), report(run)
        assert all(operation.succeeded for operation in run.history.operations), report(run)
        slowest = max(slowest, slowest_s(run))
    assert slowest > 10 * busy(1).settings.suspect_s


class TakesBusyMembersForDown(Node):
    """Considers a member down if a put waits for it too long."""

    def step(self, envelopes: Iterable[Envelope], now: float, wall: float) -> StepResult:
        for pending in self.coordinator._pending.values():
            if isinstance(pending, PendingPut):
                late = now - pending._ctx.began_at > pending._ctx.settings.suspect_s
                for owner in pending._quorum.silent if late else ():
                    self.members.mark_down(owner, now)
        return super().step(envelopes, now, wall)


def test_a_node_that_considers_busy_members_down_is_detected() -> None:
    runs = (simulate(busy(seed), TakesBusyMembersForDown) for seed in range(1, 6))
    assert any(map(reports_of_members_down, runs))
