"""The mailbox in which the master queues task assignments and kills for a worker."""

import gevent

from mapreduce.cluster.master.calls.mailbox import Mailbox
from mapreduce.cluster.messages import Report, ReportReply
from mapreduce.engine.plan.specs import SubjobSpec, Task
from mapreduce.engine.scheduling.events import AttemptId, TaskId
from tests.mapreduce.specs import job_spec
from tests.support.waiting import DEADLINE_S, FOREVER_S

PHASE = SubjobSpec(name="wc.1", spec=job_spec(), run="wc")


def order(number: int) -> Task:
    return Task(attempt=AttemptId(TaskId("wc.1", "map", 0), number))


def test_task_assignment_is_delivered_once():
    box = Mailbox()
    box.run(PHASE, order(1))
    assert box.collect(1, 0) == ReportReply(phases=(PHASE,), run=(order(1),))
    assert box.collect(1, 0) == ReportReply()


def test_kill_cancels_an_undelivered_assignment():
    box = Mailbox()
    box.run(PHASE, order(1))
    box.kill(order(1).attempt)
    assert box.collect(1, 0) == ReportReply()


def test_kill_is_sent_to_the_worker_if_the_assignment_was_delivered():
    box = Mailbox()
    box.run(PHASE, order(1))
    box.collect(1, 0)
    box.kill(order(1).attempt)
    assert box.collect(1, 0) == ReportReply(kill=(order(1).attempt,))


def report(**fields) -> Report:
    return Report(worker="w1", node="n1", slots=1, session="s", number=9, **fields)


def with_sent_order() -> Mailbox:
    box = Mailbox()
    box.run(PHASE, order(1))
    box.collect(1, 0)
    return box


def test_assignment_is_resent_once_for_each_lost_reply():
    box = with_sent_order()
    for number in (2, 3):
        assert box.resend(report(unanswered=tuple(range(1, number)))) == [order(1)]
        assert box.collect(number, 0) == ReportReply(phases=(PHASE,), run=(order(1),))
    assert box.resend(report(unanswered=(1, 2))) == []


def test_assignment_is_not_resent_while_its_reply_may_be_in_flight():
    assert with_sent_order().resend(report(unanswered=(2,))) == []


def test_assignment_is_not_resent_after_a_kill_confirmation_or_worker_restart():
    killed, confirmed, restarted = (with_sent_order() for _ in range(3))
    killed.kill(order(1).attempt)
    confirmed.resend(report(running=(order(1).attempt,)))
    restarted.begin("another")
    for box in (killed, confirmed, restarted):
        assert box.resend(report(unanswered=(1,))) == []


def test_waiting_worker_receives_a_new_assignment_immediately():
    box = Mailbox()
    held = gevent.spawn(box.collect, 1, FOREVER_S)
    gevent.idle()
    box.run(PHASE, order(1))
    assert held.get(timeout=DEADLINE_S) == ReportReply(phases=(PHASE,), run=(order(1),))


def test_waiting_worker_receives_a_kill_immediately():
    box = Mailbox()
    held = gevent.spawn(box.collect, 1, FOREVER_S)
    gevent.idle()
    box.kill(order(1).attempt)
    assert held.get(timeout=DEADLINE_S) == ReportReply(kill=(order(1).attempt,))


def test_newer_worker_report_receives_the_tasks_and_releases_the_older_report():
    box = Mailbox()
    older = gevent.spawn(box.collect, 1, FOREVER_S)
    gevent.idle()
    newer = gevent.spawn(box.collect, 1, FOREVER_S)
    gevent.idle()
    box.run(PHASE, order(1))
    assert older.get(timeout=DEADLINE_S) == ReportReply()
    assert newer.get(timeout=DEADLINE_S) == ReportReply(phases=(PHASE,), run=(order(1),))


def test_drain_request_is_repeated_until_the_worker_confirms_it():
    mailbox = Mailbox()
    mailbox.drain(True)
    assert mailbox.is_draining(reported=False)  # this report was sent before the drain request
    assert mailbox.collect(1, 0).drain is True
    assert mailbox.collect(1, 0).drain is True  # the previous reply may have been lost
    assert mailbox.is_draining(reported=True)
    assert mailbox.collect(1, 0).drain is None
    mailbox.drain(False)
    assert not mailbox.is_draining(reported=True)
    assert mailbox.collect(1, 0).drain is False
    assert not mailbox.is_draining(reported=False)
    assert mailbox.collect(1, 0).drain is None


def test_new_leader_adopts_the_drain_state_that_a_worker_reports():
    assert Mailbox().is_draining(reported=True)
    assert not Mailbox().is_draining(reported=False)
