"""Each change of a node's state is logged once; single requests are not logged."""

from collections import Counter

import pytest

from dynamo.disk.contract import Write, copy_key
from dynamo.net.server.state_log import QUIET_S, StateLog
from dynamo.protocol.messages import (
    CommitPlan,
    Envelope,
    FetchCopies,
    FetchCopiesReply,
    Message,
    Ping,
    Pong,
    RequestLost,
    Rumour,
    StageChange,
    StoreCopies,
    StoreCopiesReply,
)
from dynamo.values.cluster import Change, ChangeKind, Delta, RingVersion, Seen
from dynamo.values.ring import claim
from dynamo.values.versions import EMPTY, NOTHING_SEEN, update
from tests.dynamo.protocol.bench import Bench
from tests.dynamo.protocol.records import store_copies

COPY = update(EMPTY, NOTHING_SEEN, "a", b"value", written_at=1.0)


class Watched(Bench):
    """A test node whose state log is checked after each step, as in the real loop."""

    def __init__(self) -> None:
        super().__init__()
        self.log = StateLog(self.name, self.now)
        self.refused: Counter[str] = Counter()

    def at(self, now: float) -> list[Envelope]:
        sent = super().at(now)
        self.check()
        return sent

    def receive(self, *messages: Message, sender: str) -> list[Envelope]:
        sent = self.hears(*messages, sender=sender)
        self.check()
        return sent

    def check(self) -> None:
        self.log.check(self.node, self.refused, self.now)


@pytest.fixture
def watched(caplog: pytest.LogCaptureFixture) -> Watched:
    caplog.set_level("INFO", "dynamo.node")
    watched = Watched()
    watched.check()
    return watched


def lines(caplog: pytest.LogCaptureFixture) -> list[str]:
    """Return the messages logged since the previous call."""
    found = [record.getMessage() for record in caplog.records]
    caplog.clear()
    return found


def test_an_idle_node_logs_nothing(watched: Watched, caplog: pytest.LogCaptureFixture) -> None:
    for second in range(100):
        watched.at(float(second))
        watched.receive(Ping(second), sender="n2")
    assert lines(caplog) == []
    assert watched.log.next_check() is None


def test_member_failure_and_recovery_are_each_logged_once(
    watched: Watched, caplog: pytest.LogCaptureFixture
) -> None:
    watched.log.heard("n2", 1.0)
    watched.now = 4.0
    for _ in range(3):
        watched.receive(RequestLost(1), sender="n2")
    assert lines(caplog) == ["n1: considers n2 down: no answer, last contact 3.0 s ago"]
    assert watched.log.status(now=5.0) == {"silent_s": {"n2": 4.0}, "down_s": {"n2": 1.0}}
    watched.now = 10.0
    for _ in range(3):
        watched.receive(Pong(1), sender="n2")
    assert lines(caplog) == ["n1: n2 is back, after 6.0 s"]
    watched.now = 11.0
    watched.receive(RequestLost(1), sender="n2")
    assert len(lines(caplog)) == 1


def test_log_says_when_a_down_member_has_never_answered(
    watched: Watched, caplog: pytest.LogCaptureFixture
) -> None:
    watched.now = 2.5
    watched.receive(RequestLost(1), sender="n3")
    assert lines(caplog) == [
        "n1: considers n3 down: no answer, no contact since this node started 2.5 s ago"
    ]


def test_closed_connection_is_the_logged_reason_only_until_the_member_returns(
    watched: Watched, caplog: pytest.LogCaptureFixture
) -> None:
    watched.log.heard("n2", 1.0)
    watched.now = 1.5
    watched.log.gone("n2")
    watched.log.gone("n3")
    watched.receive(RequestLost(1), sender="n2")
    watched.receive(RequestLost(1), sender="n3")
    assert lines(caplog) == [
        "n1: considers n2 down: connection closed, last contact 0.5 s ago",
        "n1: considers n3 down: nothing listens at its address, no contact since this node started "
        "1.5 s ago",
    ]
    watched.log.heard("n2", 2.0)
    watched.receive(Pong(1), sender="n2")
    watched.now = 4.0
    watched.receive(RequestLost(1), sender="n2")
    assert "no answer, last contact 2.0 s ago" in lines(caplog)[-1]


def test_first_hint_and_completed_handoff_are_logged(
    watched: Watched, caplog: pytest.LogCaptureFixture
) -> None:
    watched.receive(RequestLost(1), sender="n2")
    lines(caplog)
    for number in range(5):
        watched.receive(store_copies(number, ((f"key{number}", COPY),), hint_for="n2"), sender="n3")
    assert lines(caplog) == ["n1: storing hints for n2"]
    watched.now = 30.0
    sent = watched.receive(Pong(1), sender="n2")
    deliveries = [envelope for envelope in sent if isinstance(envelope.message, StoreCopies)]
    assert lines(caplog) == ["n1: n2 is back, after 30.0 s"]
    watched.now = 31.0
    watched.receive(*(StoreCopiesReply(d.message.id) for d in deliveries), sender="n2")
    assert watched.node.hints.hint_counts == {}
    assert watched.log.next_check() == 31.0 + QUIET_S
    watched.at(31.0 + QUIET_S)
    watched.at(200.0)
    assert lines(caplog) == [
        "n1: all 5 hints for n2 delivered, the last 31.0 s after the first was stored"
    ]


def test_series_of_immediately_delivered_hints_is_logged_once(
    watched: Watched, caplog: pytest.LogCaptureFixture
) -> None:
    """The node that holds the hints can reach their owner, but the coordinator cannot."""
    for number in range(50):
        watched.now = number / 10
        watched.receive(store_copies(number, ((f"key{number}", COPY),), hint_for="n2"), sender="n3")
        for sent in watched.at(watched.now):
            watched.receive(StoreCopiesReply(sent.message.id), sender="n2")
    assert lines(caplog) == ["n1: storing hints for n2"]


def test_the_start_and_the_end_of_an_overload_are_logged(
    watched: Watched, caplog: pytest.LogCaptureFixture
) -> None:
    for second in range(5):
        watched.refused["overloaded"] += 100
        watched.refused["request"] += 1
        watched.at(float(second))
    assert lines(caplog) == ["n1: rejecting requests: too many are waiting"]
    assert watched.log.next_check() == 4.0 + QUIET_S
    watched.at(4.0 + QUIET_S)
    watched.at(100.0)
    assert lines(caplog) == [
        "n1: requests succeed again for 10 s (overloaded: 500 failed within 4.0 s)"
    ]
    assert watched.log.next_check() is None


def test_corrupt_copies_are_logged_once(watched: Watched, caplog: pytest.LogCaptureFixture) -> None:
    disk_key = copy_key(watched.ring.partition_of("key"), "key")
    watched.disk.commit([Write(disk_key, b"rubbish")], sync=True)
    asked: list[FetchCopies] = []
    for id in range(3):
        sent = watched.receive(FetchCopies(id, ("key",)), sender="n2")
        watched.now += 0.1
        asked = [e.message for e in sent if isinstance(e.message, FetchCopies)] or asked
    assert lines(caplog) == ["n1: found corrupt copies; repairing them from other replicas"]
    for peer in ("n2", "n3"):
        watched.receive(FetchCopiesReply(asked[0].id, (COPY,)), sender=peer)
    watched.at(QUIET_S + 1.0)
    assert lines(caplog) == ["n1: no known corrupt copies left: 1 repaired"]
    assert watched.log.next_check() is None


# Ring changes ------------------------------------------------------------------------------------


def others_have_seen(watched: Watched) -> None:
    """Deliver gossip that all other members have seen the current ring and are ready."""
    known = watched.node.view.cluster
    seen = {
        name: Seen(known.ring_state.ring_version, ready=True)
        for name in known.ring_state.live
        if name != "n1"
    }
    cluster = known._replace(seen={**known.seen, **seen})
    watched.receive(Rumour(1, Delta(*cluster)), sender="n2")


def test_each_phase_of_a_membership_change_is_logged_once(
    watched: Watched, caplog: pytest.LogCaptureFixture
) -> None:
    watched.receive(
        StageChange(1, Change(ChangeKind.JOIN, "n4", address="host-of-n4")), sender="person"
    )
    rank = watched.node.view.table.ring_version
    assert lines(caplog) == [f"n1: planned changes ({rank}): join n4"]
    watched.receive(CommitPlan(2, rank), sender="person")
    epoch = rank.epoch + 1
    assert lines(caplog) == [f"n1: ring epoch {epoch}: filling for join n4"]
    watched.at(1.0)
    assert lines(caplog) == []
    others_have_seen(watched)
    assert lines(caplog) == [f"n1: ring epoch {epoch + 1}: switching for join n4"]
    others_have_seen(watched)
    assert lines(caplog) == [
        f"n1: ring epoch {epoch + 2}: stable; n4 joined; members n1, n2, n3, n4"
    ]


def test_node_logs_that_it_is_not_a_cluster_member(
    watched: Watched, caplog: pytest.LogCaptureFixture
) -> None:
    known = watched.node.view.cluster
    members = {name: known.members[name] for name in ("n2", "n3")}
    without = known.ring_state._replace(
        ring_version=RingVersion(9), members=("n2", "n3"), owners=claim(["n2", "n3"], 8, 3)
    )
    for _ in range(2):
        watched.receive(Rumour(1, Delta(without, members, {})), sender="n2")
    assert lines(caplog) == [
        "n1: ring epoch 9: stable; n1 left; members n2, n3",
        "n1: is not a member of the cluster of n2, n3, and forwards requests; "
        "`dynamo join n1` adds it",
    ]
