"""A bad argument or an unexpected error fails the affected calls, and the client keeps working."""

import asyncio
import inspect
import logging
import math
from collections.abc import Iterator
from concurrent.futures import Future
from contextlib import suppress

import numpy
import pytest
from hypothesis import given
from hypothesis import strategies as st

from dynamo import Client
from dynamo.errors import DynamoError, RequestError, Unreachable
from dynamo.net.client import ring_refresh
from dynamo.net.client.router import Router
from dynamo.net.transport import hub
from dynamo.net.transport.link import Link
from dynamo.protocol.messages import ListKeys, ListKeysReply
from dynamo.store import Reading
from mapreduce.cluster.launch.ports import free_ports
from tests.dynamo.net.client.faults import sent_together
from tests.dynamo.net.conftest import addresses
from tests.support.waiting import DEADLINE_S, FOREVER_S

pytestmark = pytest.mark.slow

VALID_ARGUMENTS = {
    "get": {"key": "any"},
    "get_async": {"key": "any"},
    "get_current": {"key": "any"},
    "locate": {"key": "any"},
    "put": {"key": "any", "value": b""},
    "put_async": {"key": "any", "value": b""},
    "delete": {"key": "any"},
    "compare_and_set": {"key": "lock", "version": None, "value": None},
    "multi_get": {"keys": ["any", "other"]},
    "multi_get_versions": {"keys": ["any", "other"]},
    "multi_put": {"items": {"any": b"", "other": b""}},
    "multi_delete": {"keys": ["any", "other"]},
    "list": {"prefix": "an"},
}
PARAMETERS = [
    (method, name)
    for method in VALID_ARGUMENTS
    for name in inspect.signature(getattr(Client, method)).parameters
    if name != "self"
]
NUMPY_VALUES = [numpy.str_("a"), numpy.bytes_(b"a"), numpy.int64(2), numpy.float64(9), numpy.True_]
SCALARS = st.one_of(
    st.sampled_from(NUMPY_VALUES),
    st.sampled_from([None, True, "\ud800", 2**64, math.nan, math.inf, object()]),
    st.integers(),
    st.floats(),
    st.text(max_size=3),
    st.binary(max_size=3),
)
ANYTHING = SCALARS | st.lists(SCALARS, max_size=2) | st.dictionaries(SCALARS, SCALARS, max_size=2)


@pytest.fixture
def store(cluster):
    """Return a client that never times out, so that only an immediate failure ends a call."""
    with Client(addresses(cluster), timeout_s=FOREVER_S) as client:
        client.put("plain key", b"value")
        yield client


def assert_get_succeeds(client):
    assert client.get("plain key", timeout_s=DEADLINE_S).value == b"value"


def test_get_succeeds_after_calls_with_arbitrary_arguments(client, caplog, monkeypatch):
    link_failures = []
    fail = Link._fail

    def record_failure(link, reason):
        link_failures.append(reason)
        fail(link, reason)

    monkeypatch.setattr(Link, "_fail", record_failure)
    client.put("plain key", b"value")

    @given(st.lists(st.tuples(st.sampled_from(PARAMETERS), ANYTHING), min_size=10, max_size=10))
    def check(calls):
        for (method, name), argument in calls:
            with suppress(DynamoError, TypeError, ValueError, AttributeError):
                result = getattr(client, method)(**VALID_ARGUMENTS[method] | {name: argument})
                if isinstance(result, Future):
                    result.result(DEADLINE_S)
                elif isinstance(result, Iterator):
                    list(result)
            assert_get_succeeds(client)
        assert not link_failures
        assert not [record for record in caplog.records if record.levelno >= logging.ERROR]

    check()


@pytest.mark.parametrize(
    ("name", "argument"),
    [("n", "3"), ("w", 1.5), ("w", 2**64), ("timeout_s", "5"), ("context", Reading((), {}))],
)
def test_error_names_the_bad_argument(store, name, argument):
    with pytest.raises(RequestError, match=f"^`{name}` must be "):
        store.put_async("any", b"", **{name: argument})


def test_tuple_of_prefixes_is_refused(store):
    with pytest.raises(RequestError, match="prefix must be a string"):
        list(store.list(("a", "b")))


def test_unencodable_request_does_not_fail_other_requests(store):
    def begin(prefix):
        request = ListKeys(next(store._ids), prefix, "", 1)
        return store._begin("list", [("", request)], None, lambda outcomes: outcomes[0]).future

    with sent_together(store):
        futures = [begin(prefix) for prefix in ("plain", "\ud800", "plain")]
    outcomes = [type(future.result(DEADLINE_S)) for future in futures]
    assert outcomes == [ListKeysReply, RequestError, ListKeysReply]


def broken(*arguments, **options):
    raise ZeroDivisionError


@pytest.mark.parametrize(
    ("owner", "method"),
    [
        (Link, "_exchange"),
        (Router, "_coalesced"),
        (Router, "_with_timeout"),
        (Router, "_on_answer"),
    ],
)
def test_unexpected_error_fails_the_call_at_once(store, monkeypatch, owner, method):
    with monkeypatch.context() as patches:
        patches.setattr(owner, method, broken)
        error = store.put_async("any", b"").exception(DEADLINE_S)
    assert isinstance(error, Unreachable)
    assert isinstance(error.__cause__, ZeroDivisionError)
    assert_get_succeeds(store)


@pytest.mark.parametrize(("owner", "name"), [(ring_refresh, "ask"), (Router, "tick")])
def test_unexpected_error_fails_calls_that_wait_for_the_ring(monkeypatch, owner, name):
    monkeypatch.setattr(owner, name, broken)
    with Client(f"127.0.0.1:{free_ports(1)[0]}", timeout_s=FOREVER_S) as client:
        assert "ZeroDivisionError" in str(client.get_async("any").exception(DEADLINE_S))


def test_base_exception_in_a_callback_harms_no_other_call(store):
    def cancel(future):
        raise asyncio.CancelledError

    with sent_together(store):
        futures = [store.get_async("plain key") for _ in range(3)]
        for future in futures:
            future.add_done_callback(cancel)
    assert [future.result(DEADLINE_S).value for future in futures] == [b"value"] * 3
    assert_get_succeeds(store)
    assert all(pair._reads._greenlet for pair in store._router._ring_refresh.links.values())


def test_client_thread_startup_error_reaches_the_caller(monkeypatch):
    monkeypatch.setattr(hub, "get_hub", broken)
    with pytest.raises(Unreachable, match="thread can't start: ZeroDivisionError"):
        Client(f"127.0.0.1:{free_ports(1)[0]}")
