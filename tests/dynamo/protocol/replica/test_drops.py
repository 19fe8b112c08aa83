"""How one node deletes ephemeral copies by prefix, on a `DropEphemeral` request.

tests/simulation/store/test_dropped_pieces.py tests whole clusters.
"""

from dataclasses import replace

import pytest

from dynamo.disk import record
from dynamo.disk.contract import COPIES, EXPIRIES, copy_key, key_of_copy
from dynamo.keyfiles import Role
from dynamo.net.server.permissions import refusal_for, refusal_for_task
from dynamo.net.transport.access import Caller
from dynamo.protocol.messages import (
    DropEphemeral,
    DropEphemeralReply,
    Envelope,
    ErrorReason,
    Progress,
    StoreCopies,
)
from dynamo.protocol.node import Node
from dynamo.values.versions import EMPTY, update
from tests.dynamo.protocol.bench import SETTINGS, Bench

EPHEMERAL = update(EMPTY, None, "a~", b"piece", written_at=1.0, expires_at=600.0)
NON_EPHEMERAL = update(EMPTY, None, "a", b"value", written_at=2.0, expires_at=600.0)
KEYS = [f"run.1:{number}" for number in range(100)]
DROP = DropEphemeral(7, "run.1:")
SLICE = 5


def copies(keys, siblings, **options):
    return StoreCopies(1, tuple((key, record.of_siblings(siblings)) for key in keys), **options)


@pytest.fixture
def bench():
    bench = Bench(settings=replace(SETTINGS, expiry_batch=SLICE))
    bench.hears(copies(KEYS, EPHEMERAL), sender="n2")
    return bench


def stored(bench):
    return {key_of_copy(disk_key) for disk_key, _ in bench.disk.scan(*COPIES)}


def first_reply(bench, *requests):
    """Step the node until it sends a reply other than `Progress`, and return that reply.

    Also check that the node schedules each further step itself.
    """
    envelopes = [Envelope("master", "n1", request) for request in requests]
    while True:
        step, envelopes = bench.node.step(envelopes, 0.0, 0.0), []
        assert sum(write.value is None for write in step.writes) <= 2 * SLICE
        bench.disk.commit(step.writes, sync=step.sync, use_reserve=True)
        [reply] = [sent.message for sent in step.envelopes if sent.receiver == "master"]
        if not isinstance(reply, Progress):
            return reply
        assert bench.node.next_wake() <= 0.0


def test_drop_ephemeral_deletes_in_batches_and_survives_a_power_failure(bench):
    assert first_reply(bench, DROP) == DropEphemeralReply(7, 100, ("n1", "n2", "n3"))
    bench.disk.crash()
    assert not [key for key in bench.disk.snapshot() if b"run.1" in key]
    assert bench.node.next_wake() > 0.0


def test_drop_keeps_other_prefixes_and_non_ephemeral_and_corrupt_copies(bench):
    others, non_ephemeral, corrupt = (
        ["run.1", "run.10:1", "run.1;"],
        [*KEYS[:60], "run.1:new"],
        KEYS[60],
    )
    bench.hears(copies(others, EPHEMERAL), copies(non_ephemeral, NON_EPHEMERAL), sender="n2")
    bench.disk.flip_bit(copy_key(bench.ring.partition_of(corrupt), corrupt), 50)
    assert first_reply(bench, DROP).copies == 39
    assert stored(bench) == {*others, *non_ephemeral, corrupt}


def test_drop_keeps_a_copy_that_became_non_ephemeral_in_the_same_step(bench):
    bench.step(Envelope("master", "n1", DROP), Envelope("n2", "n1", copies(KEYS, NON_EPHEMERAL)))
    assert first_reply(bench).copies == 0
    assert stored(bench) == set(KEYS)


def test_drop_deletes_only_ephemeral_hints(bench):
    hints = (
        copies(KEYS[:20], EPHEMERAL, hint_for="n3"),
        copies(KEYS[:1], NON_EPHEMERAL, hint_for="n3"),
    )
    bench.hears(*hints, sender="n2")
    assert first_reply(bench, DROP).copies == 119
    assert bench.node.hints.hint_counts == {"n3": 1}
    assert [key for key in KEYS if bench.node.hints.has_hint(key)] == KEYS[:1]


def test_small_drop_request_does_not_wait_for_a_large_drop(bench):
    assert first_reply(bench, DROP, DropEphemeral(8, "other")).id == 8
    assert first_reply(bench).copies == 100


def test_drop_skips_all_empty_partitions_with_one_scan(bench):
    first_reply(bench, DROP)
    outlines, scans = bench.disk.outlines, []
    bench.disk.outlines = lambda *bounds: scans.append(bounds) or outlines(*bounds)
    assert first_reply(bench, DROP).copies == 0
    assert len(scans) == 1


def test_drop_ephemeral_works_on_a_full_disk(bench):
    bench.disk.full = "full"
    bench.node = Node("n1", bench.node.initial, bench.settings, bench.disk, 2, "full")
    assert first_reply(bench, DROP).copies == 100
    assert not stored(bench)
    assert not any(bench.disk.scan(*EXPIRIES))


def test_drop_ephemeral_fails_on_a_broken_disk(bench):
    bench.node = Node("n1", bench.node.initial, bench.settings, bench.disk, 2, "broken")
    assert first_reply(bench, DROP).reason is ErrorReason.READ_ONLY


def test_drop_ephemeral_refuses_an_empty_prefix(bench):
    assert first_reply(bench, DropEphemeral(7, "")).reason is ErrorReason.REQUEST
    assert stored(bench) == set(KEYS)


def test_only_servers_may_drop_ephemeral_copies():
    assert [role for role in Role if not refusal_for(Caller("ann", role))(DROP)] == [Role.SERVER]
    assert refusal_for_task([DROP.prefix])(DROP)
