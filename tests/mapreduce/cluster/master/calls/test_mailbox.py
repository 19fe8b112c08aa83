"""Orders that wait for a worker."""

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


def test_orders_are_given_once():
    box = Mailbox()
    box.run(PHASE, order(1))
    assert box.collect(1, 0) == ReportReply(phases=(PHASE,), run=(order(1),))
    assert box.collect(1, 0) == ReportReply()


def test_a_kill_takes_back_an_order_that_was_not_given():
    box = Mailbox()
    box.run(PHASE, order(1))
    box.kill(order(1).attempt)
    assert box.collect(1, 0) == ReportReply()


def test_a_kill_follows_an_order_that_was_given():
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


def test_an_order_is_given_again_once_for_each_reply_that_is_lost():
    box = with_sent_order()
    for number in (2, 3):
        assert box.resend(report(unanswered=tuple(range(1, number)))) == [order(1)]
        assert box.collect(number, 0) == ReportReply(phases=(PHASE,), run=(order(1),))
    assert box.resend(report(unanswered=(1, 2))) == []


def test_an_order_whose_reply_may_be_on_its_way_is_not_given_again():
    assert with_sent_order().resend(report(unanswered=(2,))) == []


def test_an_order_is_forgotten_when_it_is_killed_or_confirmed_or_its_worker_restarts():
    killed, confirmed, restarted = (with_sent_order() for _ in range(3))
    killed.kill(order(1).attempt)
    confirmed.resend(report(running=(order(1).attempt,)))
    restarted.begin("another")
    for box in (killed, confirmed, restarted):
        assert box.resend(report(unanswered=(1,))) == []


def test_a_held_report_gets_orders_as_soon_as_they_come():
    box = Mailbox()
    held = gevent.spawn(box.collect, 1, FOREVER_S)
    gevent.idle()
    box.run(PHASE, order(1))
    assert held.get(timeout=DEADLINE_S) == ReportReply(phases=(PHASE,), run=(order(1),))


def test_a_held_report_gets_a_kill_as_soon_as_it_comes():
    box = Mailbox()
    held = gevent.spawn(box.collect, 1, FOREVER_S)
    gevent.idle()
    box.kill(order(1).attempt)
    assert held.get(timeout=DEADLINE_S) == ReportReply(kill=(order(1).attempt,))


def test_a_newer_report_gets_the_orders_and_the_older_is_let_go_at_once():
    box = Mailbox()
    older = gevent.spawn(box.collect, 1, FOREVER_S)
    gevent.idle()
    newer = gevent.spawn(box.collect, 1, FOREVER_S)
    gevent.idle()
    box.run(PHASE, order(1))
    assert older.get(timeout=DEADLINE_S) == ReportReply()
    assert newer.get(timeout=DEADLINE_S) == ReportReply(phases=(PHASE,), run=(order(1),))


def test_a_worker_is_told_to_drain_until_it_reports_that_it_does():
    mailbox = Mailbox()
    mailbox.drain(True)
    assert mailbox.is_draining(reported=False)  # a report that was on its way
    assert mailbox.collect(1, 0).drain is True
    assert mailbox.collect(1, 0).drain is True  # the answer before may have been lost
    assert mailbox.is_draining(reported=True)
    assert mailbox.collect(1, 0).drain is None
    mailbox.drain(False)
    assert not mailbox.is_draining(reported=True)
    assert mailbox.collect(1, 0).drain is False
    assert not mailbox.is_draining(reported=False)
    assert mailbox.collect(1, 0).drain is None


def test_a_later_leader_believes_what_a_worker_reports_of_itself():
    assert Mailbox().is_draining(reported=True)
    assert not Mailbox().is_draining(reported=False)
