"""A client's reads don't wait for its writes, and need a second connection only for that."""

import signal

import gevent.event
import pytest

from dynamo.net.client import Client
from tests.dynamo.net.conftest import addresses
from tests.dynamo.net.nodes import kill
from tests.support.waiting import DEADLINE_S, wait_until

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("no_hedged_requests")]


def links_to_n1(store):
    return store._router._ring_refresh.links["n1"]


def test_reads_are_answered_while_an_exchange_of_writes_does_not_end(cluster):
    with Client(addresses(cluster), prefer="n1", timeout_s=DEADLINE_S) as store:
        store.put("colour", b"green", w=3)
        writes = links_to_n1(store)._writes
        release = store._hub.call(gevent.event.Event)
        receive = writes._receive
        writes._receive = lambda answer: (release.wait(), receive(answer))
        put = store.put_async("shape", b"round")
        wait_until(lambda: writes.unanswered, "the put to be on its way")
        assert [store.get("colour").value for _ in range(3)] == [b"green"] * 3
        assert list(store.list("colour")) == ["colour"]
        assert not put.done()
        store._hub.call(release.set)
        put.result()


def test_client_that_makes_one_call_at_a_time_opens_no_second_link(cluster):
    with Client(addresses(cluster), prefer="n1") as store:
        for _ in range(3):
            store.put("colour", b"green")
            assert store.get("colour").value == b"green"
        assert len(links_to_n1(store)._links) == 1


@pytest.mark.parametrize(
    "fault", [signal.SIGKILL, pytest.param(signal.SIGSTOP, marks=pytest.mark.long)]
)
def test_both_links_fail_over_to_another_node(own_cluster, fault):
    with Client(addresses(own_cluster), prefer="n1", timeout_s=DEADLINE_S) as store:

        def put_and_get():
            put = store.put_async("shape", b"round")
            assert store.get("colour").value == b"green"
            put.result()
            return len(links_to_n1(store)._links) == 2

        store.put("colour", b"green", w=3)
        wait_until(put_and_get, "the link for reads")
        kill(own_cluster, "n1", with_signal=fault)
        put_and_get()
        assert not links_to_n1(store).up
        if fault == signal.SIGSTOP:
            kill(own_cluster, "n1", with_signal=signal.SIGCONT)
            wait_until(lambda: links_to_n1(store).up, "both links to return")
