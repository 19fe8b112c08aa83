"""Tests that an overloaded node keeps serving, and that callers wait in bounded memory."""

import signal
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import Future, wait
from contextlib import ExitStack
from pathlib import Path

import pytest

from dynamo.config import ClusterConfig
from dynamo.errors import DynamoError, Overloaded
from dynamo.net.client import Client, router
from dynamo.net.transport import link
from dynamo.store import Written
from mapreduce.cluster.launch.cluster_processes import ClusterProcesses, Server, servers
from tests.dynamo.net.conftest import addresses, running
from tests.dynamo.net.nodes import kill
from tests.support.waiting import DEADLINE_S, FOREVER_S, wait_until

MIB = 1 << 20
CALLERS = 2000
CLIENTS = 8
NODE_LIMIT_BYTES = 1024 * MIB
"""A node's memory limit according to docs/internals/inside-the-store.md.

The test's values add up to twice this size.
"""


def can_put(client: Client) -> bool:
    try:
        client.put("after", b"it")
    except DynamoError:
        return False
    return True


@pytest.fixture
def one_node(tmp_path: Path) -> Iterator[ClusterConfig]:
    yield from running(tmp_path, nodes=1)


def peak_memory_bytes(config: ClusterConfig) -> dict[Server, int]:
    """Return each node's peak resident memory."""
    processes = ClusterProcesses(config)
    peaks = {}
    for server in servers(config):
        process = processes.process(server)
        assert process is not None
        status = Path(f"/proc/{process.pid}/status").read_text()
        [line] = [line for line in status.splitlines() if line.startswith("VmHWM:")]
        peaks[server] = int(line.split()[1]) * 1024
    return peaks


def outcomes(futures: list["Future[Written]"]) -> Counter[str]:
    return Counter(
        type(future.exception()).__name__ if future.exception() else "done" for future in futures
    )


@pytest.mark.long
@pytest.mark.parametrize(
    "cluster_of", ["one_node", pytest.param("own_cluster", marks=pytest.mark.faults)]
)
def test_2000_callers_with_a_mebibyte_each_are_served_in_bounded_memory(
    cluster_of: str, request: pytest.FixtureRequest
) -> None:
    config: ClusterConfig = request.getfixturevalue(cluster_of)
    value = bytes(MIB)
    with ExitStack() as stack:
        clients = [
            stack.enter_context(Client(addresses(config), prefer="n1", timeout_s=DEADLINE_S))
            for _ in range(CLIENTS)
        ]
        futures = [
            clients[caller % CLIENTS].put_async(f"key {caller}", value, durable=False)
            for caller in range(CALLERS)
        ]
        wait(futures)
        ended = outcomes(futures)
        assert set(ended) == {"done"}, ended
        assert max(peak_memory_bytes(config).values()) < NODE_LIMIT_BYTES
        done = [number for number, future in enumerate(futures) if not future.exception()]
        wait_until(lambda: can_put(clients[0]), "the queues to be worked off")
        for number in done[:: len(done) // 20 + 1]:
            assert clients[0].get(f"key {number}").value == value


@pytest.mark.long
def test_2000_readers_of_a_mebibyte_are_served_in_bounded_memory(
    one_node: ClusterConfig,
) -> None:
    with ExitStack() as stack:
        clients = [
            stack.enter_context(Client(addresses(one_node), timeout_s=DEADLINE_S))
            for _ in range(CLIENTS)
        ]
        clients[0].put("key", bytes(MIB))
        futures = [clients[caller % CLIENTS].get_async("key") for caller in range(CALLERS)]
        wait(futures)
        assert not any(future.exception() for future in futures)
        assert max(peak_memory_bytes(one_node).values()) < NODE_LIMIT_BYTES
        assert clients[0].get("key").value == bytes(MIB)


@pytest.mark.slow
def test_put_that_times_out_in_the_queue_is_reported_as_not_sent(
    one_node: ClusterConfig, monkeypatch: pytest.MonkeyPatch
) -> None:
    def is_not_sent(client: Client) -> bool:
        error = client.put_async("key", b"", timeout_s=0.1).exception()
        return isinstance(error, Overloaded) and "was not sent within 0.1 s" in str(error)

    monkeypatch.setattr(link, "SILENCE_S", FOREVER_S)
    with Client(addresses(one_node), timeout_s=DEADLINE_S) as client:
        client.put("before", b"")
        kill(one_node, "n1", with_signal=signal.SIGSTOP)
        try:
            wait_until(lambda: is_not_sent(client), "a put that waits behind an earlier one")
        finally:
            kill(one_node, "n1", with_signal=signal.SIGCONT)
        assert client.get("before").value == b""


def test_client_refuses_puts_over_its_in_flight_limit_when_no_node_answers(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(router, "IN_FLIGHT_LIMIT_BYTES", 4 * MIB)
    with pytest.raises(KeyboardInterrupt), Client(["127.0.0.1:1"], timeout_s=30) as client:
        futures = [client.put_async(f"key {number}", bytes(MIB)) for number in range(10)]
        with pytest.raises(Overloaded, match=r"this client has .* in progress"):
            futures[-1].result(timeout=DEADLINE_S)
        assert [future.done() for future in futures] == [False] * 3 + [True] * 7
        # Without an interrupt, `close` would wait for the three pending puts.
        raise KeyboardInterrupt
    assert all(isinstance(future.exception(), DynamoError) for future in futures)
