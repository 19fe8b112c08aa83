"""Tests for compare-and-set with stopped nodes, full disks and clock skew."""

import shutil
import time
from types import SimpleNamespace

import pytest

from dynamo.errors import (
    DynamoError,
    OutcomeUnknown,
    QuorumFailed,
    ReadOnly,
)
from dynamo.net.client import Client, rounds
from dynamo.net.transport.link import Link
from dynamo.protocol.paxos.round import WINNERS
from mapreduce.cluster.launch.loopback import write_config
from tests.support.running import running
from tests.support.waiting import DEADLINE_S, wait_until

pytestmark = pytest.mark.slow


@pytest.fixture
def config(tmp_path):
    return write_config(tmp_path, masters=0, workers=0, settings="fsync = no")


def connect(config, **options):
    return Client(config.node_addresses.values(), timeout_s=DEADLINE_S, **options)


def error_of(call, *arguments, **options):
    try:
        call(*arguments, **options)
    except DynamoError as error:
        return error
    return None


@pytest.fixture
def ballots(monkeypatch):
    """Record each Paxos ballot that is sent, as a (ballot, node) pair."""
    sent, send = [], Link.send

    def recorded(link, requests):
        tries = [(getattr(one.message, "round", None), one.receiver) for one in requests]
        sent.extend((one.ballot, node) for one, node in tries if one and one.ballot)
        send(link, requests)

    monkeypatch.setattr(Link, "send", recorded)
    return sent


def test_lock_tolerates_clock_skew_and_one_dead_replica_but_not_two(config, monkeypatch, ballots):
    with running(config, patient=False) as servers, connect(config) as store:
        first, second, _ = store.locate("lock")
        with connect(config, prefer=second) as reader:
            reader.get_current("lock", settle=True)
        # The read uses the same proposer as writes do, because it would otherwise outbid them.
        assert ballots[0][1] == first

        with monkeypatch.context() as patch:
            ahead = SimpleNamespace(**{**vars(time), "time": lambda: time.time() + 300})
            patch.setattr(rounds, "time", ahead)
            for _ in range(WINNERS // 2):
                store.compare_and_set("lock", store.compare_and_set("lock", None, b"ann"), None)
        servers.down(str, only=[f"node-{first}"])
        with connect(config) as newcomer:
            newcomer.compare_and_set("lock", None, b"bob")

        servers.down(str, only=[f"node-{second}"])

        def fails_as(kind, call, *arguments):
            ballots.clear()
            error = error_of(call, *arguments, timeout_s=2)
            assert error and "other callers" not in str(error)
            names_both = f"no answer from {first}, {second}" in str(error)
            are_new = len(set(ballots)) == len(ballots)
            return names_both and are_new and isinstance(error, kind)

        wait_until(lambda: fails_as(QuorumFailed, store.get_current, "lock"), "a read")
        write = store.compare_and_set, "lock", None, b"ann"
        wait_until(lambda: fails_as(OutcomeUnknown, *write), "a write")


def test_lock_can_be_read_and_deleted_when_disks_are_full(config):
    roomy = config.path.read_text()
    with running(config) as servers, connect(config) as store:
        late = store.locate("lock")[0]
        store.put("all are up", b"", w=3)
        servers.down(str, only=[f"node-{late}"])
        version = store.compare_and_set("lock", None, b"ann")

    disk_mb = shutil.disk_usage(config.path).total >> 20
    config.path.write_text(roomy.replace("[cluster]", f"[cluster]\nreserve_mb = {disk_mb}"))
    with running(config), connect(config, prefer=late) as store:
        wait_until(lambda: isinstance(error_of(store.put, "more", b"x"), ReadOnly), "full disks")

        def certain_refusal():
            """Try to release the lock, and return the error if it is a definite refusal.

            A slow node receives the request twice, which makes the outcome unknown.
            """
            with connect(config) as writer:
                error = error_of(writer.compare_and_set, "lock", version, None, timeout_s=5)
                if isinstance(error, OutcomeUnknown):
                    return None
                assert isinstance(error, ReadOnly)
                writer.get_current("lock")
                return error

        refusal = wait_until(certain_refusal, "a refusal")
        assert "is full" in str(refusal) and "'lock' was refused" in str(refusal)
        assert store.get_current("lock").version == version
        refusal = error_of(store.get_current, "lock", settle=True)
        assert isinstance(refusal, ReadOnly)
        store.delete("lock")
        assert store.get_current("lock").value is None

    config.path.write_text(roomy)
    with running(config), connect(config) as store:
        assert store.compare_and_set("lock", None, b"bob")
