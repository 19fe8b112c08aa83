"""Tests that the throttle holds tasks to their average CPU share, using only short pauses."""

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from mapreduce.engine.processes.throttle import MAX_STOP_S, PERIOD_S, POLL_S, Throttle

SHARES = st.floats(0.05, 1.0)


@pytest.mark.slow
@settings(max_examples=20)
@given(SHARES, st.sampled_from([1, 2, 8]), st.lists(st.floats(0, 1), min_size=50, max_size=50))
def test_throttled_tasks_do_not_exceed_their_cpu_share(
    share: float, cpus: int, cpu_demands: list[float]
) -> None:
    """`cpu_demands` lists the fraction of all CPUs that the tasks want in each poll interval."""
    throttle = Throttle(share, cpus)
    now = used_s = 0.0
    for demand in cpu_demands:
        passed_s = throttle.pause_s
        taken_s = 0.0 if throttle.stopped else demand * cpus * passed_s
        now, used_s = now + passed_s, used_s + taken_s
        throttle.spend(taken_s, passed_s)
        # Tasks may exceed their share before the first poll, and repay that CPU time later.
        in_advance_s = cpus * max(POLL_S, PERIOD_S)
        assert used_s <= share * cpus * now + in_advance_s + 1e-6
        assert not throttle.evaded


@pytest.mark.slow
@settings(max_examples=20)
@given(SHARES)
def test_cpu_bound_task_receives_its_full_share(share: float) -> None:
    throttle = Throttle(share, cpus=2)
    now = used_s = 0.0
    while now < 60:
        passed_s = throttle.pause_s
        taken_s = 0.0 if throttle.stopped else 2 * passed_s
        now, used_s = now + passed_s, used_s + taken_s
        throttle.spend(taken_s, passed_s)
    assert used_s == pytest.approx(share * 2 * now, rel=0.05)


@settings(max_examples=20)
@given(SHARES, st.floats(0, 10))
def test_throttle_pause_does_not_exceed_the_maximum(share: float, taken_s: float) -> None:
    throttle = Throttle(share, cpus=4)
    throttle.spend(taken_s, passed_s=0.1)
    stopped_s = 0.0
    while throttle.stopped:
        passed_s = throttle.pause_s
        throttle.spend(0.0, passed_s)
        stopped_s += passed_s
    assert stopped_s <= MAX_STOP_S + 0.02


def test_throttle_detects_task_that_keeps_running_while_paused() -> None:
    throttle = Throttle(share=0.1, cpus=2)
    for _ in range(60):
        throttle.spend(used_s=0.2, passed_s=0.1)
    assert throttle.evaded
    assert throttle.owed_s > 4
