"""Tests for the send windows of multi-key calls, with a simulated request queue and clock."""

from types import SimpleNamespace

import pytest

from dynamo.errors import DynamoError, QuorumFailed, Unreachable
from dynamo.net.client.flow_control import FIRST_KEYS, MAX_KEYS, WindowSender
from dynamo.protocol.messages import PutReply

TIMEOUT_S = 10.0
NO_QUORUM = QuorumFailed("put", "k", 2, ["a"], ["b", "c"], TIMEOUT_S)


class Nodes:
    """Simulated nodes that process `keys_per_s` keys per second.

    `error_of` returns the error of a batch, or None.
    """

    def __init__(self, keys_per_s, error_of=lambda batch: None, names="abc", round_trip_s=0.0):
        self.round_trip_s = round_trip_s
        self.keys_per_s = keys_per_s
        self.error_of = error_of
        self.names = names
        self.now = 0.0
        self.idle_at = 0.0
        self.window_sizes = []
        self.max_keys = FIRST_KEYS

    def send(self, window):
        self.window_sizes.append(sum(map(len, window)))
        outcomes = []
        answered_at = self.now
        for batch in window:
            if not (error := self.error_of(batch)):
                self.idle_at = max(self.idle_at, self.now) + len(batch) / self.keys_per_s
                if self.idle_at + self.round_trip_s > self.now + TIMEOUT_S:
                    error = Unreachable("no answer")
                else:
                    answered_at = self.idle_at + self.round_trip_s
            outcomes.append(error or PutReply(0, ()))
        has_failed = any(isinstance(outcome, DynamoError) for outcome in outcomes)
        ends_at = self.now + TIMEOUT_S if has_failed else answered_at

        def result():
            self.now = max(self.now, ends_at)
            return outcomes

        future = SimpleNamespace(result=result)
        return SimpleNamespace(future=future, answered_after_s=answered_at - self.now)

    def count_failed_keys(self, count, batch_keys=500):
        """Make a call with `count` keys, and return how many of them failed."""
        sender = WindowSender(
            self.max_keys, lambda key: 0, TIMEOUT_S, self.names, lambda: self.round_trip_s
        )
        batches = (range(start, start + batch_keys) for start in range(0, count, batch_keys))
        outcomes = list(sender.outcomes(batches, self.send))
        self.max_keys = sender.max_keys
        assert [key for batch, _ in outcomes for key in batch] == list(range(count))
        return sum(len(batch) for batch, outcome in outcomes if isinstance(outcome, DynamoError))


@pytest.mark.parametrize("batch_keys", [20, 500])
@pytest.mark.parametrize("keys_per_s", [120, 500, 3_000, 50_000])
def test_flow_control_keeps_nodes_busy_without_timeouts(keys_per_s, batch_keys):
    nodes = Nodes(keys_per_s)
    assert nodes.count_failed_keys(30_000, batch_keys) == 0
    assert nodes.now == pytest.approx(30_000 / keys_per_s)


def test_send_window_grows_quickly_for_fast_nodes():
    nodes = Nodes(50_000)
    nodes.count_failed_keys(20_000)
    assert nodes.window_sizes[4:] == [MAX_KEYS] * 3
    nodes.keys_per_s = 200
    assert nodes.count_failed_keys(20_000) == 0


@pytest.mark.parametrize("round_trip_s", [0.5, 3.0])
def test_send_window_grows_despite_a_long_round_trip(round_trip_s):
    nodes = Nodes(50_000, round_trip_s=round_trip_s)
    assert nodes.count_failed_keys(20_000) == 0
    assert nodes.max_keys == MAX_KEYS


def test_send_window_shrinks_for_distant_overloaded_nodes():
    nodes = Nodes(80, round_trip_s=3.0)
    assert nodes.count_failed_keys(20_000, batch_keys=20) == 0
    assert nodes.max_keys < FIRST_KEYS / 2


def test_a_retry_succeeds_if_even_the_first_window_was_too_large():
    nodes = Nodes(20)
    assert nodes.count_failed_keys(2_000) > 0
    nodes.now = nodes.idle_at
    assert nodes.count_failed_keys(2_000) == 0


@pytest.mark.parametrize("error", [Unreachable("no answer"), NO_QUORUM])
def test_multi_key_call_to_a_dead_store_fails_after_one_timeout(error):
    nodes = Nodes(50_000, lambda batch: error)
    assert nodes.count_failed_keys(30_000) == 30_000
    assert nodes.now == TIMEOUT_S


def test_multi_key_call_gives_up_after_a_full_window_of_failures():
    nodes = Nodes(50_000, lambda batch: NO_QUORUM, "abcde")
    assert nodes.count_failed_keys(30_000) == 30_000
    assert nodes.now == 2 * TIMEOUT_S


@pytest.mark.parametrize("batch_keys", [100, 500])
def test_unavailable_partitions_neither_fail_other_keys_nor_shrink_the_windows(batch_keys):
    nodes = Nodes(50_000, lambda batch: None if batch[0] % (4 * batch_keys) else NO_QUORUM, "abcde")
    assert nodes.count_failed_keys(20_000, batch_keys) == 5_000
    assert nodes.max_keys == MAX_KEYS
