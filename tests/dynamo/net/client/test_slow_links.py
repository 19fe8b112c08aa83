"""A client that reaches one node only, through a slow tunnel."""

import os

import pytest

from dynamo.errors import Unreachable
from dynamo.net.client import Client, ring_refresh
from tests.dynamo.net.tunnel import Tunnel

VALUE = os.urandom(1 << 20)
BYTES_PER_S = len(VALUE) / 2.5


@pytest.fixture
def tunnel(cluster):
    with Tunnel(cluster.nodes[0].address, BYTES_PER_S) as tunnel:
        yield tunnel


@pytest.mark.slow
def test_a_request_goes_on_while_bytes_are_moving(tunnel):
    with Client(tunnel.address, prefer="n1", silence_s=2.0) as store:
        store.put("through a tunnel", VALUE)
        assert store.get("through a tunnel").value == VALUE
    assert 2 * len(VALUE) < tunnel.carried_bytes < 2.1 * len(VALUE)


@pytest.mark.slow
@pytest.mark.parametrize(("of_client", "of_call"), [(1.5, None), (None, 1.5)])
def test_an_explicit_timeout_ends_it_and_says_why(tunnel, of_client, of_call):
    with Client(tunnel.address, prefer="n1", timeout_s=of_client) as store:
        store.get("warm", timeout_s=30.0)
        with pytest.raises(Unreachable, match=r"still on its way after 1\.5 s"):
            store.put("too slow", VALUE, timeout_s=of_call)


def test_an_address_that_is_silent_does_not_hold_up_the_next(cluster, tunnel, monkeypatch):
    monkeypatch.setattr(ring_refresh, "SILENCE_S", 1000.0)
    tunnel.is_open.clear()
    with Client([tunnel.address, cluster.nodes[1].address]) as store:
        assert not store.get("absent").values
