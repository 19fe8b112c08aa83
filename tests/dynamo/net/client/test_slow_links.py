"""Tests for a client that can reach only one node, through a slow tunnel."""

import os
from concurrent.futures import ThreadPoolExecutor

import pytest

from dynamo import files
from dynamo.errors import Unreachable
from dynamo.net.client import Client, ring_refresh
from dynamo.net.transport import link
from mapreduce.cluster.launch.loopback import write_config
from mapreduce.runners.cluster import outages, transfers
from tests.dynamo.net.tunnel import Tunnel
from tests.support.running import running
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow

VALUE = os.urandom(1 << 20)
BYTES_PER_S = len(VALUE) / 2.5


@pytest.fixture
def tunnel(cluster):
    with Tunnel(cluster.nodes[0].address, BYTES_PER_S) as tunnel:
        yield tunnel


def test_slow_request_does_not_time_out_while_bytes_are_moving(tunnel, no_hedged_requests):
    with Client(tunnel.address, prefer="n1", silence_s=2.0) as store:
        store.put("through a tunnel", VALUE)
        assert store.get("through a tunnel").value == VALUE
    assert 2 * len(VALUE) < tunnel.carried_bytes < 2.1 * len(VALUE)


@pytest.mark.parametrize(("of_client", "of_call"), [(1.5, None), (None, 1.5)])
def test_explicit_timeout_aborts_a_slow_transfer_with_the_reason(
    tunnel, of_client, of_call, no_hedged_requests
):
    with Client(tunnel.address, prefer="n1", timeout_s=of_client) as store:
        store.get("warm", timeout_s=30.0)
        with pytest.raises(Unreachable, match=r"still on its way after 1\.5 s"):
            store.put("too slow", VALUE, timeout_s=of_call)


def test_handshake_may_take_longer_than_the_link_timeout(cluster, monkeypatch):
    monkeypatch.setattr(link, "SILENCE_S", 0.3)
    monkeypatch.setattr(link, "MAX_TIMEOUT_S", 0.3)
    with (
        Tunnel(cluster.nodes[0].address, delay_s=0.2) as tunnel,
        Client(tunnel.address, prefer="n1") as store,
    ):
        assert not store.get("absent").values


def test_unresponsive_seed_address_does_not_delay_the_next_address(cluster, tunnel, monkeypatch):
    monkeypatch.setattr(ring_refresh, "ASK_S", 1000.0)
    tunnel.is_open.clear()
    with Client([tunnel.address, cluster.nodes[1].address]) as store:
        assert not store.get("absent").values


def test_upload_resumes_after_a_network_outage(tmp_path, capsys, monkeypatch):
    monkeypatch.setattr(outages, "BRIEF_S", 0.0)
    source = tmp_path / "large"
    source.write_bytes(os.urandom(12 << 20))
    config = write_config(tmp_path, nodes=1, masters=0, workers=0)
    with (
        running(config),
        Tunnel(config.nodes[0].address, 4e6) as tunnel,
        Client(tunnel.address, silence_s=3.0) as store,
        ThreadPoolExecutor(1) as thread,
    ):
        upload = transfers.Upload(source, "/large", source.stat().st_size)
        uploading = thread.submit(transfers.upload, store, [upload], shown=False)
        wait_until(lambda: tunnel.carried_bytes > 1 << 20, "the first chunk")
        tunnel.is_open.clear()
        wait_until(lambda: "go on where it was" in capsys.readouterr().err, "the message")
        tunnel.bytes_per_s = 1e9
        tunnel.is_open.set()
        uploading.result()
        assert b"".join(files.read(store, "/large")) == source.read_bytes()
