"""A node whose clock is far ahead destroys no value that has not expired."""

from dataclasses import replace

import pytest

from dynamo.protocol.messages import Condition, ErrorReason, Item, Put
from dynamo.values.versions import EMPTY, update
from tests.dynamo.protocol.bench import SETTINGS, Bench, key_owned_by, ring_of
from tests.dynamo.protocol.benches import Benches

LEASE = update(EMPTY, None, "", b"mine", 1.0, expires_at=1000.0)


def set_clock_ahead(bench):
    step = bench.node.step
    bench.node.step = lambda envelopes, now, wall: step(envelopes, now, wall + 1e8)


@pytest.mark.slow
@pytest.mark.guarantee("a node's clock is fast")
@pytest.mark.parametrize("n", [1, 3])
def test_a_value_is_reaped_only_when_it_has_expired_by_the_clocks_of_all_members(n):
    benches = Benches(3, replace(SETTINGS, n=n, r=1, w=1, reap_after_s=100.0))
    key = key_owned_by(benches.ring, "n1")
    owners = benches.ring.preference_list(key, n)
    benches.hold(key, LEASE, *owners)
    set_clock_ahead(benches["n1"])
    benches.run(1000.0)
    assert benches.carried["CheckTombstones"]
    assert [benches[name].copy(key) for name in owners] == [LEASE] * n
    benches.run(600.0)
    assert [benches[name].copy(key) for name in owners] == [EMPTY] * n


def test_put_if_absent_keeps_an_unexpired_value_despite_a_fast_clock():
    bench = Bench("n1", ring_of(1), replace(SETTINGS, n=1, r=1, w=1))
    bench.node.replica.merge("lease", LEASE, durable=True)
    set_clock_ahead(bench)
    [reply] = bench.hears(Put(1, (Item("lease", b"yours"),), 2.0, condition=Condition.ABSENT))
    assert reply.message.reason is ErrorReason.CONFLICT
    assert bench.copy("lease") == LEASE
