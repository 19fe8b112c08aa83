"""Tests for a node's loop of step, commit and send, without sockets."""

from collections.abc import Iterable, Iterator, Sequence
from threading import Event
from typing import Any

import gevent
import pytest

from dynamo.disk.contract import INDEXED, MemoryDisk, Write
from dynamo.errors import NodeFailed, Unreachable
from dynamo.net import wire
from dynamo.net.server import loop
from dynamo.net.server.loop import NodeLoop
from dynamo.net.server.session import Session
from dynamo.net.transport import queue
from dynamo.protocol.admission import monitor
from dynamo.protocol.cluster import disk_watch
from dynamo.protocol.messages import (
    Envelope,
    ErrorReason,
    ErrorReply,
    Get,
    GetReply,
    GetRing,
    GetRingReply,
    Item,
    Message,
    Put,
    PutReply,
    StoreCopies,
)
from dynamo.protocol.node import Node, StepResult
from dynamo.protocol.settings import Settings
from dynamo.values.cluster import initial_state
from mapreduce.cluster.launch.ports import free_ports
from tests.support.waiting import DEADLINE_S, FOREVER_S, yield_until


class WatchedDisk(MemoryDisk):
    """An in-memory disk that records its commits."""

    def __init__(self) -> None:
        super().__init__()
        # Make the disk look as if a node has already used it.
        super().commit([Write(INDEXED, b"0.0")], sync=True)
        self.commits: list[tuple[int, bool]] = []

    def commit(self, writes: Sequence[Write], *, sync: bool, use_reserve: bool = False) -> None:
        super().commit(writes, sync=sync, use_reserve=use_reserve)
        self.commits.append((len(writes), sync))


class Bench:
    """A single-node cluster whose loop runs in a greenlet."""

    def __init__(self) -> None:
        self.disk = WatchedDisk()
        self.lives: list[str] = []
        """The read-only reason of each `Node` created so far, or "" if it was writable."""
        self.loop = NodeLoop(self.make_node, self.disk)
        self.running = gevent.spawn(self.loop.run)
        yield_until(lambda: self.disk.commits, "its first note of the cluster")
        self.disk.commits.clear()

    def make_node(self, read_only: str) -> Node:
        self.lives.append(read_only)
        founding = initial_state({"n1": "127.0.0.1:1"}, partitions=1, n=1)
        settings = Settings(n=1, r=1, w=1)
        return Node("n1", founding, settings, self.disk, len(self.lives), read_only)

    def exchange(self, *messages: Message, caller: str = "client") -> list[Message]:
        """Send the messages and return all replies, which may span several frames."""
        sent = [Envelope(caller, "n1", message) for message in messages]
        answers: list[Message] = []
        while True:
            frame = self.loop.exchange(wire.encode(wire.Frame(caller, len(sent), sent)))
            answer = wire.decode(frame)
            answers += [envelope.message for envelope in answer.envelopes]
            if not answer.unanswered or self.running.dead:
                return answers
            sent = []


@pytest.fixture
def bench(monkeypatch: pytest.MonkeyPatch) -> Iterator[Bench]:
    monkeypatch.setattr(loop, "HOLD_S", 5.0)  # A busy machine must not cut an exchange short.
    # A busy machine must not make a commit overdue.
    monkeypatch.setattr(disk_watch, "OVERDUE_S", FOREVER_S)
    bench = Bench()
    yield bench
    bench.loop.stop()
    gevent.joinall([bench.running], timeout=DEADLINE_S)
    assert bench.running.dead
    bench.loop.close()


def put(id: int, *, durable: bool = True, value: bytes = b"v") -> Put:
    return Put(id, (Item(f"key {id}", value),), 1.0, durable=durable)


def test_puts_that_arrive_together_share_one_commit(bench: Bench) -> None:
    done = bench.exchange(*(put(id) for id in range(1, 101)))
    assert [reply.id for reply in done] == list(range(1, 101))
    assert all(isinstance(reply, PutReply) for reply in done)
    assert bench.disk.commits == [(2 * 100, True)]  # Each put also writes an index entry.


@pytest.mark.parametrize("has_application", [False, True])
def test_a_step_is_limited_in_time_only_while_an_application_is_active(
    bench: Bench, monkeypatch: pytest.MonkeyPatch, has_application: bool
) -> None:
    monkeypatch.setattr(loop, "STEP_S", 0.0)
    monkeypatch.setattr(bench.loop.node.monitor, "latency_s", lambda now: 0.001 * has_application)
    done = bench.exchange(*(put(id, value=bytes(10_000)) for id in range(1, 21)))
    assert [type(reply) for reply in done] == [PutReply] * 20
    assert (len(bench.disk.commits) > 1) == has_application


def test_copies_are_sent_before_the_commit_and_the_reply_after(
    bench: Bench, monkeypatch: pytest.MonkeyPatch
) -> None:
    events: list[str] = []
    step, commit, send = bench.loop.node.step, bench.disk.commit, bench.loop._send

    def with_copies(*arguments: Any) -> StepResult:
        done = step(*arguments)
        copies = [Envelope("n1", "n2", StoreCopies(9, ()))] if done.writes else []
        return done._replace(envelopes=[*done.envelopes, *copies])

    def committed(writes: Sequence[Write], *, sync: bool, use_reserve: bool) -> None:
        events.append("commit")
        commit(writes, sync=sync)

    def sent(envelopes: list[Envelope]) -> None:
        events.extend(type(envelope.message).__name__ for envelope in envelopes)
        send(envelopes)

    monkeypatch.setattr(bench.loop.node, "step", with_copies)
    monkeypatch.setattr(bench.disk, "commit", committed)
    monkeypatch.setattr(bench.loop, "_send", sent)
    assert [type(reply) for reply in bench.exchange(put(1))] == [PutReply]
    assert events[:3] == ["StoreCopies", "commit", "PutReply"]


def test_node_answers_other_callers_during_a_long_step(
    bench: Bench, monkeypatch: pytest.MonkeyPatch
) -> None:
    step = bench.loop.node.step
    answered: list[bool] = []

    def watched(envelopes: Iterable[Envelope], now: float, wall: float) -> StepResult:
        other = gevent.spawn_later(0.0, bench.exchange, caller="another")
        done = step(envelopes, now, wall)
        answered.append(other.ready())
        return done

    monkeypatch.setattr(bench.loop.node, "step", watched)
    bench.exchange(*(put(id) for id in range(1, 201)))
    assert answered[0]


def test_duplicate_of_a_pending_request_is_ignored(bench: Bench) -> None:
    frame = wire.encode(wire.Frame("client", 1, [Envelope("client", "n1", put(1))]))
    calls = [gevent.spawn(bench.loop.exchange, frame) for _ in range(2)]
    gevent.joinall(calls, timeout=DEADLINE_S)
    assert sum(len(wire.decode(call.value).envelopes) for call in calls) == 1
    assert bench.loop.handled["Put"] == 1


def test_request_queued_for_half_its_timeout_is_refused(
    bench: Bench, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(queue.EnvelopeQueue, "waiting_s", 5.0)
    late = Put(1, (Item("key 1", b"v"),), 1.0, timeout_s=10.0, first_try=True)
    in_time = Put(2, (Item("key 2", b"v"),), 1.0, timeout_s=10.1)
    patient = Put(3, (Item("key 3", b"v"),), 1.0)
    refused, *done = bench.exchange(late, in_time, patient)
    assert isinstance(refused, ErrorReply)
    assert refused.reason is ErrorReason.OVERLOADED
    assert "waited in the queue of n1 for 5.0 s" in refused.detail
    assert refused.is_unwritten
    assert [type(reply) for reply in done] == [PutReply, PutReply]
    [got] = bench.exchange(Get(4, ("key 1",)))
    assert isinstance(got, GetReply)
    assert got.siblings[0].values == ()


def test_hanging_commit_hands_back_requests_that_can_use_another_node(
    bench: Bench, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    def send(message: Message, may_return: bool = True) -> Session:
        caller = f"client {message.id}"
        return bench.loop._submit(caller, [Envelope(caller, "n1", message, may_return)])

    def hanging(writes: Sequence[Write], *, sync: bool, use_reserve: bool) -> None:
        recovers.wait(DEADLINE_S)
        commit(writes, sync=sync)

    recovers, commit = Event(), bench.disk.commit
    monkeypatch.setattr(bench.disk, "commit", hanging)
    monkeypatch.setattr(disk_watch, "OVERDUE_S", 0.05)
    monkeypatch.setattr(disk_watch, "RECOVERY_S", 0.0)
    in_commit = send(put(1))
    yield_until(lambda: bench.loop.handled["Put"], "the step")
    queued, kept = send(put(2)), send(put(3), may_return=False)
    yield_until(lambda: bench.loop.status()["overdue_s"], "an overdue commit")
    for session in in_commit, queued, send(put(4)):
        assert session.collect(DEADLINE_S)[0].message.reason is ErrorReason.OVERDUE
    assert isinstance(bench.exchange(GetRing(5))[0], GetRingReply)
    assert kept.in_progress
    monkeypatch.setattr(disk_watch, "OVERDUE_S", FOREVER_S)
    recovers.set()
    assert isinstance(kept.collect(DEADLINE_S)[0].message, PutReply)
    yield_until(lambda: not bench.loop.status()["overdue_s"], "its recovery")
    assert bench.loop.handled["Put"] == 2
    assert "n1: its disk is slow" in caplog.text


def test_direct_read_is_answered_and_measured_during_a_commit(
    bench: Bench, monkeypatch: pytest.MonkeyPatch
) -> None:
    def hanging(writes: Sequence[Write], *, sync: bool, use_reserve: bool) -> None:
        may_commit.wait(DEADLINE_S)
        commit(writes, sync=sync)

    bench.exchange(put(1))
    may_commit = Event()
    commit = bench.disk.commit
    monkeypatch.setattr(bench.disk, "commit", hanging)
    monkeypatch.setattr(monitor, "RECENT_S", FOREVER_S)
    bench.loop.node.admission.target_s = 0.1
    writing = gevent.spawn(bench.exchange, put(2), caller="writer")
    yield_until(lambda: bench.loop.handled["Put"] == 2, "the step")
    get = Envelope("client", "n1", Get(3, ("key 1",), asked=("n1",)), is_application=True)
    try:
        for _ in range(monitor.MIN_REQUESTS):
            answer = wire.decode(bench.loop.exchange(wire.encode(wire.Frame("client", 1, [get]))))
            assert answer.envelopes[0].message.siblings[0].values == (b"v",)
    finally:
        may_commit.set()
        writing.get()
    status = bench.loop.status()
    assert status["handled"]["Get"] == monitor.MIN_REQUESTS
    assert bench.loop.metrics._recent.total("get").total() == monitor.MIN_REQUESTS
    assert status["bulk_work"]["application_p99_ms"] > 0


def test_non_durable_put_skips_fsync_and_get_skips_the_commit(bench: Bench) -> None:
    bench.exchange(put(1, durable=False))
    [got] = bench.exchange(Get(2, ("key 1",)))
    assert isinstance(got, GetReply)
    assert got.siblings[0].values == (b"v",)
    assert bench.disk.commits == [(2, False)]


def test_refused_commit_fails_the_put_but_still_serves_reads(bench: Bench) -> None:
    bench.exchange(put(1, value=b"before"))
    bench.disk.refuses = "no room"
    overwrite = Put(2, (Item("key 1", b"after"),), 2.0)
    refused, read = bench.exchange(overwrite, Get(3, ("key 1",)))
    assert refused == ErrorReply(2, ErrorReason.READ_ONLY, "n1 is read-only: no room")
    assert isinstance(read, GetReply)
    assert read.siblings[0].values == (b"before",)
    assert bench.lives == ["", "n1 is read-only: no room"]
    assert bench.loop.status()["read_only"] == "n1 is read-only: no room"


def test_node_accepts_writes_after_disk_recovery_and_logs_it_once(
    bench: Bench, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr(loop, "POLL_S", 0.02)
    bench.disk.refuses = "no room"
    for id in (1, 2, 3):
        assert [type(reply) for reply in bench.exchange(put(id))] == [ErrorReply]
    bench.disk.refuses = ""
    yield_until(lambda: not bench.loop.status()["read_only"], "a writable node")
    assert [type(reply) for reply in bench.exchange(put(4))] == [PutReply]
    assert len(bench.lives) == 3
    told = [record.getMessage() for record in caplog.records]
    assert told == [
        "node n1 is read-only: no room",
        "node n1 accepts writes again",
    ]


def test_unrecoverable_disk_failure_stops_the_node() -> None:
    bench = Bench()

    def fail() -> None:
        raise NodeFailed("LevelDB can't be opened again")

    bench.disk.recover = fail  # type: ignore[method-assign]
    assert bench.exchange(put(1)) == []
    with pytest.raises(NodeFailed, match="opened again"):
        bench.running.get(timeout=DEADLINE_S)
    bench.loop.close()


@pytest.mark.slow
def test_large_replies_are_spread_over_several_loop_steps(bench: Bench) -> None:
    large = bytes(1 << 20)
    bench.exchange(*(put(id, value=large) for id in range(1, 6)))
    weights: list[int] = []
    step = bench.loop.node.step

    def weighed(*arguments: Any) -> StepResult:
        done = step(*arguments)
        weights.append(sum(map(wire.estimated_bytes, done.envelopes)))
        return done

    bench.loop.node.step = weighed  # type: ignore[method-assign]
    found = bench.exchange(*(Get(id, (f"key {id % 5 + 1}",)) for id in range(10, 110)))
    assert len(found) == 100
    assert {type(reply) for reply in found} == {GetReply}
    assert sum(weights) > 100 << 20
    assert max(weights) < 48 << 20


def test_unfetched_replies_of_all_callers_share_one_memory_limit(
    bench: Bench, monkeypatch: pytest.MonkeyPatch
) -> None:
    bench.exchange(put(1, value=bytes(1 << 20)))
    bench.loop._answers.limit_bytes = 20 << 20
    sessions = [
        bench.loop._submit(f"client {number}", [Envelope(f"client {number}", "n1", get)])
        for number, get in enumerate(Get(1, ("key 1",)) for _ in range(50))
    ]
    yield_until(lambda: not any(session.in_progress for session in sessions), "all answers")
    assert bench.loop._answers.used_bytes < 21 << 20
    monkeypatch.setattr(loop, "SESSION_TIMEOUT_S", -1.0)
    [read] = bench.exchange(Get(2, ("key 1",)), caller="a new one")
    assert isinstance(read, GetReply)


def test_replies_for_a_dead_caller_are_dropped_although_no_new_caller_arrives(bench: Bench) -> None:
    bench.exchange(put(1, value=bytes(1 << 20)))
    bench.loop._answers.limit_bytes = 4 << 20
    gets = [Envelope("dead", "n1", Get(id, ("key 1",))) for id in range(1, 6)]
    dead = bench.loop._submit("dead", gets)
    yield_until(lambda: not dead.in_progress, "all replies")
    dead.heard_at -= loop.SESSION_TIMEOUT_S + 1

    replies = bench.exchange(Get(2, ("key 1",)), Get(3, ("key 1",)))
    assert [type(reply) for reply in replies] == [GetReply, GetReply]


def test_full_inbox_replies_overloaded_immediately(
    bench: Bench, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(queue, "LIMIT_BYTES", 1 << 20)
    first = gevent.spawn(bench.exchange, *(put(id, value=bytes(100_000)) for id in range(1, 9)))
    gevent.sleep(0)  # Let the first call reach the inbox before the loop runs.
    large = [put(id, value=bytes(100_000)) for id in range(11, 19)]
    refused = bench.exchange(*large, caller="another client")
    assert {type(reply) for reply in refused} == {ErrorReply}
    assert {reply.reason for reply in refused if isinstance(reply, ErrorReply)} == {
        ErrorReason.OVERLOADED
    }
    assert [type(reply) for reply in first.get(timeout=DEADLINE_S)] == [PutReply] * 8


def test_replies_that_exceed_a_frame_arrive_in_the_next_exchange(bench: Bench) -> None:
    for id in (1, 2, 3):
        bench.exchange(put(id, value=bytes(3 << 20)))
    gets = [Envelope("client", "n1", Get(id, (f"key {id}",))) for id in (1, 2, 3)]
    first = wire.decode(bench.loop.exchange(wire.encode(wire.Frame("client", 3, gets))))
    assert (len(first.envelopes), first.unanswered) == (2, 1)
    second = wire.decode(bench.loop.exchange(wire.encode(wire.Frame("client", 1, []))))
    assert (len(second.envelopes), second.unanswered) == (1, 0)


def test_loop_ask_returns_the_reply_and_leaves_no_request_in_flight(bench: Bench) -> None:
    assert isinstance(
        bench.loop.ask("put", "key", lambda id: put(id), timeout_s=DEADLINE_S), PutReply
    )
    status = bench.loop.status()
    assert status["handled"] == {"Put": 1}
    assert status["requests_in_flight"] == 0


def test_lost_request_marks_the_peer_as_down() -> None:
    settings = Settings(n=1, r=1, w=1)
    (nobody,) = free_ports(1)
    addresses = {"n1": "127.0.0.1:1", "n2": f"127.0.0.1:{nobody}"}
    disk = WatchedDisk()
    node = Node("n1", initial_state(addresses, partitions=2, n=1), settings, disk, 1)
    at_work = NodeLoop(lambda read_only: node, disk)
    running = gevent.spawn(at_work.run)
    at_work._on_lost([Envelope("n1", "n2", Put(5, (Item("key", b""),), 1.0))], Unreachable("gone"))
    yield_until(lambda: "n2" not in node.members.up, "n2 to be considered down")
    assert at_work.status()["members"] == {"n2": False}
    at_work.stop()
    running.join(timeout=DEADLINE_S)
    at_work.close()
