"""Tests of how quickly the masters elect a leader and reach a decision, on a simulated clock."""

from contextlib import closing

import pytest

from mapreduce.cluster.consensus.raft import HEARTBEAT_S, TIMEOUT_S
from tests.simulation.jobs.elections import SimulatedMasters
from tests.support import lengths

pytestmark = [
    pytest.mark.parametrize("seed", lengths.first(range(10), quick=1, in_ci=4)),
    pytest.mark.parametrize("count", [3, 5]),
]


@pytest.fixture
def masters(tmp_path, monkeypatch, count, seed):
    with closing(SimulatedMasters(tmp_path, count, seed, monkeypatch)) as masters:
        masters.run_until(masters.leader)
        settled_at = masters.now + 1.0 + seed * HEARTBEAT_S / 10
        masters.run_until(lambda: masters.now > settled_at)
        yield masters


def test_a_silent_leader_is_replaced_within_three_seconds(masters):
    masters.pause(masters.leader())
    assert TIMEOUT_S[0] - HEARTBEAT_S < masters.run_until(masters.leader) < 3.0


def test_a_killed_leader_is_replaced_before_any_election_timeout(masters):
    masters.kill(masters.leader())
    assert 0.0 < masters.run_until(masters.leader) < TIMEOUT_S[0] - HEARTBEAT_S


def test_leader_commits_an_acknowledged_proposal_without_sleeping(masters):
    masters.propose("a")
    masters.settle()
    assert masters.leader() in masters.knowing("a")


def test_decision_takes_one_round_and_reaches_followers_with_a_heartbeat(masters, count):
    masters.propose("a")
    masters.settle()
    assert masters.knowing("a") == [masters.leader()]
    assert masters.run_until(lambda: len(masters.knowing("a")) == count) < 2 * HEARTBEAT_S
