"""Without the safeguards, the simulation detects reappearing puts and writes lost to clock skew."""

from dataclasses import replace

import msgspec
import pytest

from dynamo.protocol.overtaken import OvertakenPut, Verdict
from dynamo.protocol.repair.reaper import Reaper
from dynamo.protocol.replica.acknowledgements import Acknowledgements
from dynamo.simulation.plan import REAPING_EVERY, Plan
from dynamo.simulation.run import simulate
from tests.simulation.store.worlds import report
from tests.support import lengths

pytestmark = pytest.mark.slow


def racing(seed, skew_s=0.0):
    """Return a plan in which clients contend for few keys and often have to resend a put."""
    return Plan(seed, clients=6, keys=2, operations=60, loss=0.1, pauses=2, clock_skew_s=skew_s)


def expect_violation(rule, plans, monkeypatch):
    """Check that some plan violates `rule`, and violates no rule once the patches are undone.

    Callers start `plans` with a plan that is known to do so.
    """
    for plan in plans:
        if any(violation.rule == rule for violation in simulate(plan).violations):
            monkeypatch.undo()
            run = simulate(plan)
            assert not run.violations, report(run)
            return
    pytest.fail(f"no {rule!r}, although the remedy is taken out")


def replace_verdict(monkeypatch, right, wrong):
    decide = OvertakenPut._verdict

    def verdict(*arguments):
        found = decide(*arguments)
        return wrong if found is right else found

    monkeypatch.setattr(OvertakenPut, "_verdict", verdict)


@pytest.mark.long
@pytest.mark.parametrize(("rule", "first"), [("read again", 17), ("written twice", 11)])
def test_rewriting_a_replaced_put_with_a_later_timestamp_is_detected(rule, first, monkeypatch):
    replace_verdict(monkeypatch, Verdict.DONE, Verdict.REWRITE)
    expect_violation(rule, range(first, first + 200), monkeypatch)


def test_retried_put_disguised_as_a_first_try_is_detected(monkeypatch):
    for module in "router", "calls":
        monkeypatch.setattr(f"dynamo.net.client.{module}.repeated", lambda put: put)
    expect_violation("read again", map(racing, range(1, 201)), monkeypatch)


@pytest.mark.max_cases(slow=1)
@pytest.mark.parametrize("verdict", [Verdict.REWRITE, Verdict.UNKNOWN])
def test_a_write_that_a_slow_clock_loses_silently_is_detected(verdict, monkeypatch):
    replace_verdict(monkeypatch, verdict, Verdict.DONE)
    expect_violation(
        "resurrected", (racing(seed, skew_s=60.0) for seed in range(1, 201)), monkeypatch
    )


@pytest.mark.long
def test_underestimating_the_age_of_acknowledged_writes_is_detected(monkeypatch):
    age_s = Acknowledgements.age_s
    monkeypatch.setattr(Acknowledgements, "age_s", lambda *asked: max(0.0, age_s(*asked) - 0.05))
    expect_violation(
        "resurrected", (racing(seed, skew_s=0.05) for seed in range(50, 250)), monkeypatch
    )


@pytest.mark.long
def test_writes_are_lost_if_replicas_trust_the_reaping_nodes_clock(monkeypatch):
    reapable = Reaper._reapable

    def trusting(reaper, request):
        return reapable(reaper, msgspec.structs.replace(request, expire_at={}))

    monkeypatch.setattr(Reaper, "_reapable", trusting)
    expect_violation("lost write", range(8 * REAPING_EVERY, 2001, REAPING_EVERY), monkeypatch)


@lengths.seeds(in_ci=2, long=5)
def test_overtaken_puts_succeed_with_correct_clocks_and_no_restarts(seeds):
    for seed in seeds:
        run = simulate(replace(racing(seed), settings=replace(Plan.settings, timeout_s=60.0)))
        overtaken = [op for op in run.history.operations if op.overtaken]
        assert overtaken
        assert all(op.succeeded for op in overtaken)
