"""The simulation's clients read directly and scan, and the checkers see the results."""

import msgspec
import pytest

from dynamo.protocol.messages import FetchCopies, Get, GetReply
from dynamo.protocol.replica.pages import Pages
from dynamo.simulation.plan import Plan
from dynamo.simulation.run import simulate
from dynamo.simulation.world import Machine
from dynamo.values.versions import EMPTY

pytestmark = pytest.mark.slow

PLAN = Plan(seed=1, keys=6, immediate_reads=True, scans=0.3)


class HidesValues(Machine):
    """A machine that answers each get as if the key had never been written."""

    def send(self, envelopes):
        super().send(map(self._without_copy, envelopes))

    def _without_copy(self, envelope):
        if not isinstance(envelope.message, GetReply):
            return envelope
        reply = msgspec.structs.replace(envelope.message, siblings=(EMPTY,))
        return msgspec.structs.replace(envelope, message=reply)


def test_direct_reads_and_scans_return_values():
    run = simulate(PLAN)
    assert not run.violations
    assert any(get.is_direct and get.siblings.values for get in run.history.of_kind("get"))
    assert any(any(scan.scanned.values()) for scan in run.history.of_kind("scan"))


def test_nodes_answer_reads_immediately_even_during_a_commit():
    outcomes = set()

    class Recording(Machine):
        def _read_now(self, request):
            is_answered = super()._read_now(request)
            if is_answered:
                outcomes.add((type(request.message), self._committing is not None))
            return is_answered

    plan = Plan(seed=1, keys=12, operations=80, immediate_reads=True)
    assert not simulate(plan, machine_type=Recording).violations
    assert outcomes == {(Get, False), (Get, True), (FetchCopies, False), (FetchCopies, True)}


def test_direct_read_that_misses_a_write_is_detected():
    run = simulate(PLAN, machine_type=HidesValues)
    direct_reads = [str(get) for get in run.history.of_kind("get") if get.is_direct]
    assert any(get in violation.text for violation in run.violations for get in direct_reads)


@pytest.mark.parametrize(
    ("rule", "falsify"),
    [
        ("wrong scan", lambda copies, values, end: ((), [], "")),
        ("invented value", lambda copies, values, end: (copies, [b"?"] * len(values), end)),
    ],
)
def test_wrong_page_of_a_scan_is_detected(rule, falsify, monkeypatch):
    page = Pages._partition_page
    monkeypatch.setattr(Pages, "_partition_page", lambda *arguments: falsify(*page(*arguments)))
    assert rule in {violation.rule for violation in simulate(PLAN).violations}
