"""Tests of the client against real nodes: threads, siblings, limits and node failures."""

import asyncio
import os
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from pathlib import Path
from types import SimpleNamespace

import pytest

from dynamo.config import ClusterConfig
from dynamo.errors import (
    BatchFailed,
    Conflict,
    OutcomeUnknown,
    Overloaded,
    QuorumFailed,
    RequestError,
    TooLarge,
    Unreachable,
)
from dynamo.net.client import Client, router
from dynamo.net.transport import link
from dynamo.protocol.messages import Get
from dynamo.store import Written, neighbourhood
from dynamo.values.ring import ACCEPTED
from dynamo.values.versions import NOTHING_SEEN
from mapreduce.cluster.launch.cluster_processes import ClusterProcesses
from mapreduce.cluster.launch.ports import free_ports
from tests.dynamo.net.conftest import addresses
from tests.dynamo.net.nodes import kill
from tests.support.waiting import DEADLINE_S, wait_until


@pytest.mark.slow
def test_written_value_is_visible_to_another_client(client: Client, cluster: ClusterConfig) -> None:
    written = client.put("seen by others", b"yes")
    assert len(written.nodes) >= cluster.write_quorum
    with Client(addresses(cluster)[::-1]) as other:
        reading = other.get("seen by others")
    assert reading.values == (b"yes",)
    assert len(reading.nodes) >= cluster.read_quorum


@pytest.mark.long
def test_a_hundred_threads_share_one_client(client: Client) -> None:
    def use(number: int) -> None:
        for turn in range(20):
            key = f"thread {number} turn {turn}"
            client.put(key, key.encode())
            assert client.get(key).value == key.encode()

    with ThreadPoolExecutor(100) as pool:
        for future in [pool.submit(use, number) for number in range(100)]:
            future.result()


@pytest.mark.slow
def test_writers_that_have_not_seen_each_other_leave_siblings(client: Client) -> None:
    client.put("cart", b"book", context=NOTHING_SEEN)
    client.put("cart", b"lamp", context=NOTHING_SEEN)
    both = client.get("cart")
    assert sorted(both.values) == [b"book", b"lamp"]
    client.put("cart", b"book and lamp", context=both.context)
    assert client.get("cart", r=3).values == (b"book and lamp",)


def test_put_without_a_context_replaces_the_existing_value(client: Client) -> None:
    client.put("plain", b"1")
    client.put("plain", b"2")
    assert client.get("plain").values == (b"2",)
    client.delete("plain")
    assert client.get("plain").values == ()


@pytest.mark.long
def test_thousands_of_keys_can_be_batch_written_read_and_listed(client: Client) -> None:
    items = {f"page/{number:05d}": b"%d" % number for number in range(3500)}
    client.multi_put(items)
    assert {k: r.value for k, r in client.multi_get(items).items()} == items
    assert list(client.list("page/")) == list(items)
    assert list(client.list("page/", after="page/03497")) == ["page/03498", "page/03499"]
    client.multi_delete(items)
    assert list(client.list("page/")) == []


@pytest.mark.slow
def test_batch_larger_than_a_frame_is_written_and_read_back(client: Client) -> None:
    items = {f"large {number}": os.urandom(2 << 20) for number in range(12)}
    client.multi_put(items)
    assert {k: r.value for k, r in client.multi_get(items).items()} == items
    client.multi_delete(items)


@pytest.mark.slow
def test_locate_returns_the_replicas_of_a_key(client: Client, cluster: ClusterConfig) -> None:
    nodes = client.locate("some key")
    assert sorted(nodes) == [node.name for node in cluster.nodes]
    assert set(client.put("some key", b"", w=3).nodes) == set(nodes)
    assert client.locate("{route}a") == client.locate("{route}b")
    assert len(client.locate("some key", n=1)) == 1
    assert client.put("some other key", b"", n=1).nodes == client.locate("some other key", n=1)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("call", "error", "complaint"),
    [
        (lambda c: c.put("k" * 1025, b""), TooLarge, "key of 1,025 bytes is over the limit"),
        (lambda c: c.put("k", bytes((8 << 20) + 1)), TooLarge, "value of 8,388,609 bytes"),
        (lambda c: c.put("", b""), RequestError, "a key must be a string"),
        (lambda c: c.put("k", "text"), RequestError, "a value must be bytes, not str"),
        (lambda c: c.put("k", b"", w=4), RequestError, "w=4 of n=3 can't be met"),
        (lambda c: c.get("k", n=2, r=3), RequestError, "r=3 of n=2 can't be met"),
        (lambda c: c.multi_get(["ok", "k" * 2000]), TooLarge, "key"),
    ],
)
def test_bad_input_is_refused_with_its_reason(client, call, error, complaint) -> None:  # type: ignore[no-untyped-def]
    with pytest.raises(error, match=complaint):
        call(client)


@pytest.mark.slow
@pytest.mark.usefixtures("no_hedged_requests")
def test_oversized_siblings_are_refused_with_a_remedy(
    cluster: ClusterConfig, monkeypatch: pytest.MonkeyPatch
) -> None:
    # All siblings must go to the same node, so the client must not time out on a busy node.
    monkeypatch.setattr(link, "SILENCE_S", 3600.0)
    value = bytes(8 << 20)
    with Client(addresses(cluster), prefer="n1", timeout_s=DEADLINE_S) as client:
        for _ in range(2):
            client.put("large", value, context={}, w=1)
        with pytest.raises(TooLarge, match=r"siblings of 25,165,824 bytes are .* with its context"):
            client.put("large", value, context={}, w=1)
        found = client.get("large", r=1)
        client.put("large", b"merged", context=found.context, w=1)
        assert client.get("large", r=1).values == (b"merged",)


@pytest.mark.slow
def test_partly_failed_batch_reports_done_and_failed_keys(client: Client) -> None:
    client.put("part/0500", b"to last", w=3)
    items = {f"part/{number:04d}": b"%d" % number for number in range(1000)}
    with pytest.raises(
        BatchFailed, match=r"1 of 1,000 keys failed \('part/0500'\), 999 are done"
    ) as caught:
        client.multi_put(items, ttl_s=60.0, ephemeral=True)
    done, failed = caught.value.done, caught.value.failed
    assert "part/0500" in failed
    assert isinstance(failed["part/0500"], RequestError)
    assert done.keys() | failed.keys() == items.keys()
    assert not done.keys() & failed.keys()
    found = {key: reading.value for key, reading in client.multi_get(items).items()}
    assert found == {
        **{key: items[key] for key in done},
        **dict.fromkeys(failed),
        "part/0500": b"to last",
    }


@pytest.mark.slow
def test_large_batch_without_a_quorum_reports_every_key_as_failed(
    own_cluster: ClusterConfig,
) -> None:
    with Client(addresses(own_cluster)) as client:
        client.locate("many/0")  # Make the client fetch the ring.
        kill(own_cluster, "n2", "n3")
        items = {f"many/{number}": b"" for number in range(20_000)}
        with pytest.raises(BatchFailed, match="20,000 of 20,000 keys failed") as caught:
            client.multi_put(items, timeout_s=2.0)
        assert caught.value.failed.keys() == items.keys()
        assert {type(error) for error in caught.value.failed.values()} <= {
            Overloaded,  # A busy machine may not send every request in time.
            QuorumFailed,
            Unreachable,
        }


@pytest.mark.slow
def test_exactly_one_concurrent_put_if_absent_succeeds(
    client: Client, cluster: ClusterConfig
) -> None:
    def attempt(number: int) -> bool:
        with Client(addresses(cluster)) as other:
            try:
                other.put("leader", b"%d" % number, if_absent=True)
            except Conflict:
                return False
            return True

    with ThreadPoolExecutor(6) as pool:
        won = [number for number, did in enumerate(pool.map(attempt, range(6))) if did]
    assert len(won) == 1
    assert client.get("leader").values == (b"%d" % won[0],)


def test_async_put_and_get_return_futures(client: Client) -> None:
    futures: list[Future[Written]] = [
        client.put_async(f"later {number}", b"x", w=3) for number in range(50)
    ]
    assert all(future.result().nodes for future in futures)
    assert client.get_async("later 7", r=1).result().value == b"x"


@pytest.mark.slow
def test_futures_can_be_awaited(client: Client) -> None:
    async def use() -> None:
        await asyncio.gather(*[client.put_async(f"awaited {one}", b"x") for one in range(20)])
        future = client.get_async("awaited 7")
        assert (await future).value == b"x"
        assert await future is future.result()
        with pytest.raises(Conflict):
            await client.put_async("awaited 7", b"y", if_absent=True)

    asyncio.run(use())


def test_awaiting_a_future_does_not_block_the_event_loop() -> None:
    async def give_up(client: Client) -> None:
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(client.get_async("k"), 0.01)

    with Client(f"127.0.0.1:{free_ports(1)[0]}", timeout_s=DEADLINE_S) as client:
        asyncio.run(give_up(client))


def test_cancelled_await_does_not_break_later_calls(client: Client) -> None:
    """`asyncio.wait_for` cancels the future at its deadline."""

    async def give_up() -> None:
        with pytest.raises(asyncio.TimeoutError):
            await asyncio.wait_for(asyncio.wrap_future(client.put_async("slow", b"1")), 0.0)

    asyncio.run(give_up())
    wait_until(lambda: client.get("slow").values == (b"1",), "the put")


def test_sys_exit_in_a_callback_does_not_break_later_calls(client: Client) -> None:
    def exit_in_other_threads(_: object) -> None:
        # The callback runs in the calling thread if the put has already finished.
        if threading.current_thread() is not caller:
            sys.exit("from a callback")

    caller = threading.current_thread()
    puts = [client.put_async("exits", b"1") for _ in range(3)]
    for put in puts:
        put.add_done_callback(exit_in_other_threads)
    assert all(put.result(DEADLINE_S).nodes for put in puts)
    assert client.get("exits", timeout_s=DEADLINE_S).values == (b"1",)


def test_an_unexpected_error_reaches_the_caller_and_harms_no_later_call(client: Client) -> None:
    requests = [("k", Get(1, ("k",)))]
    with pytest.raises(ZeroDivisionError):
        client._begin("get", requests, 60.0, lambda outcomes: 1 // 0).future.result()
    assert client.get("k", timeout_s=DEADLINE_S).values == ()


@pytest.mark.slow
def test_get_raises_unreachable_at_its_timeout_if_no_node_listens() -> None:
    (port,) = free_ports(1)
    with (
        Client([f"127.0.0.1:{port}"]) as client,
        pytest.raises(Unreachable, match=f"no answer after 0.5 s from any node of .*{port}"),
    ):
        client.get("anything", timeout_s=0.5)


@pytest.mark.slow
def test_a_pause_of_the_client_does_not_count_towards_its_timeouts(own_cluster, monkeypatch):
    paused_s = 0.0
    clock = SimpleNamespace(monotonic=lambda: time.monotonic() + paused_s, time=time.time)
    monkeypatch.setattr("dynamo.net.client.hub_router.time", clock)
    with Client(addresses(own_cluster), timeout_s=DEADLINE_S) as client:
        client.put("door", b"shut")
        kill(own_cluster, "n1", "n2", "n3", with_signal=signal.SIGSTOP)
        try:
            put = client.put_async("door", b"open")
            wait_until(lambda: client._router._open, "the put to be under way")
            [operation] = client._router._open.values()
            paused_s = 3600.0
            wait_until(lambda: put.done() or operation.deadline > clock.monotonic(), "a tick")
        finally:
            kill(own_cluster, "n1", "n2", "n3", with_signal=signal.SIGCONT)
        put.result()
        assert client.get("door").value == b"open"


def test_closing_a_client_fails_its_pending_gets() -> None:
    (port,) = free_ports(1)
    client = Client([f"127.0.0.1:{port}"])
    waiting = client.get_async("k", timeout_s=3600)
    client.close()
    with pytest.raises(Unreachable, match="closed"):
        waiting.result(timeout=DEADLINE_S)


def test_error_in_the_client_thread_fails_all_calls(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    (port,) = free_ports(1)
    client = Client([f"127.0.0.1:{port}"], timeout_s=3600)
    waiting = client.put_async("k", b"v")
    with monkeypatch.context() as broken:
        # The router reads this limit only while another call is pending.
        broken.setattr(router, "IN_FLIGHT_LIMIT_BYTES", None)
        causing = client.put_async("k", b"v")
        for call in waiting, causing:
            with pytest.raises(Unreachable, match=r"has failed, make a new one: TypeError\("):
                call.result(timeout=DEADLINE_S)
    for later in lambda: client.get("k"), client.status:
        with pytest.raises(Unreachable, match="has failed, make a new one"):
            later()
    client.close()
    assert client._context.closed


any_call = pytest.mark.parametrize(
    "call",
    [
        lambda client: client.get("k"),
        lambda client: client.put_async("k", b"v"),
        lambda client: list(client.list("")),
        lambda client: client.status(),
    ],
    ids=["get", "put_async", "list", "status"],
)


@any_call
def test_call_on_a_closed_client_raises_a_clear_error(call: Callable[[Client], object]) -> None:
    client = Client(["127.0.0.1:1"])
    client.close()
    client.close()
    with pytest.raises(Unreachable, match="this client is closed: make a new one"):
        call(client)


FORKING = """
import os, sys
from dynamo import Client
from dynamo.files.streams import FileWriter
from mapreduce import Job

result = Job("kept", reducers=0).run([7], runner="inline")
with Client(sys.argv[1:]) as store, FileWriter(store, "/forks") as file:
    file.write(b"begun")
    store.put("forks", b"")
    for _ in range(2):
        if not os.fork():
            seen = store.get_current("forks")
            store.compare_and_set("forks", seen.version, seen.value + b"child ")
            sys.exit()
        assert not os.wait()[1]
    print(store.get("forks").value.decode(), list(store.list("/forks")), list(result))
"""


@pytest.mark.long
def test_forked_child_reconnects_and_its_exit_does_not_affect_the_parent(
    cluster: ClusterConfig,
) -> None:
    command = [sys.executable, "-W", "ignore", "-c", FORKING, *addresses(cluster)]
    ended = subprocess.run(command, capture_output=True, text=True, check=False)
    assert (ended.stdout, ended.stderr) == ("child child  [] [(0, 7)]\n", "")


def test_write_to_a_reserved_key_is_refused(client: Client) -> None:
    with pytest.raises(RequestError, match="reserved for the store"):
        client.put(f"{ACCEPTED}colour", b"green")


def test_a_compare_and_set_without_an_answer_has_an_unknown_outcome() -> None:
    said = r"had no answer .* `get_current` to find out"
    nobody = f"127.0.0.1:{free_ports(1)[0]}"
    with Client(nobody, timeout_s=0.1) as client, pytest.raises(OutcomeUnknown, match=said):
        client.compare_and_set("lock", None, b"ann")


@pytest.mark.slow
def test_status_includes_every_node(client: Client, cluster: ClusterConfig) -> None:
    status = client.status()
    assert sorted(status) == sorted(addresses(cluster))
    names = {entry["name"] for entry in status.values() if isinstance(entry, dict)}
    assert names == {"n1", "n2", "n3"}


@pytest.mark.slow
def test_writes_survive_one_dead_node_and_fail_quorum_with_two(own_cluster: ClusterConfig) -> None:
    with Client(addresses(own_cluster)) as client:
        client.multi_put({f"k{number}": b"before" for number in range(100)})
        kill(own_cluster, "n1")
        client.multi_put({f"k{number}": b"after" for number in range(100)})
        readings = client.multi_get([f"k{number}" for number in range(100)])
        assert {reading.value for reading in readings.values()} == {b"after"}
        assert len(list(client.list("k"))) == 100
        kill(own_cluster, "n2")
        with pytest.raises(QuorumFailed, match=r"needed 2 replicas and got 1 \(n3\)") as caught:
            client.put("k0", b"lonely", timeout_s=8)
        assert caught.value.silent == ("n1", "n2") or caught.value.silent == ("n2", "n1")
        assert client.get("k1", r=1).value == b"after"


@pytest.mark.slow
def test_acknowledged_puts_survive_kill_9_of_all_nodes(own_cluster: ClusterConfig) -> None:
    with Client(addresses(own_cluster)) as client:
        client.multi_put({f"k{number}": b"%d" % number for number in range(500)})
        kill(own_cluster, "n1", "n2", "n3")
        ClusterProcesses(own_cluster).up(say=lambda line: None)
        readings = client.multi_get([f"k{number}" for number in range(500)])
        assert [r.value for r in readings.values()] == [b"%d" % number for number in range(500)]
        client.put("k1", b"newer", context=readings["k1"].context)
        assert client.get("k1", r=3).values == (b"newer",)


@pytest.mark.slow
def test_new_client_knows_the_nodes_on_its_host(cluster: ClusterConfig) -> None:
    with Client(addresses(cluster), prefer="n1", timeout_s=DEADLINE_S) as client:
        assert neighbourhood(client).near == {node.name for node in cluster.nodes}


@pytest.mark.slow
def test_client_fails_over_from_a_paused_node(own_cluster: ClusterConfig) -> None:
    with Client(addresses(own_cluster), prefer="n1") as client:
        client.put("k", b"1")
        kill(own_cluster, "n1", with_signal=signal.SIGSTOP)
        try:
            client.put("k", b"2", timeout_s=DEADLINE_S)
            assert client.get("k", timeout_s=DEADLINE_S).value == b"2"
        finally:
            kill(own_cluster, "n1", with_signal=signal.SIGCONT)
        assert client.get("k", r=3).value == b"2"


@pytest.mark.slow
def test_concurrent_puts_continue_while_a_node_is_killed(own_cluster: ClusterConfig) -> None:
    stop = threading.Event()
    acknowledged: dict[str, bytes] = {}

    def write(number: int, client: Client) -> None:
        turn = 0
        while not stop.is_set():
            key = f"{number}/{turn}"
            client.put(key, key.encode())
            acknowledged[key] = key.encode()
            turn += 1

    with Client(addresses(own_cluster)) as client, ThreadPoolExecutor(8) as pool:
        writers = [pool.submit(write, number, client) for number in range(8)]
        wait_until(lambda: len(acknowledged) > 100, "the first puts")
        kill(own_cluster, "n2")
        before = len(acknowledged)
        wait_until(lambda: len(acknowledged) > before + 500, "puts after the death")
        stop.set()
        for writer in writers:
            writer.result()
        readings = client.multi_get(acknowledged)
    assert {key: reading.value for key, reading in readings.items()} == acknowledged


@pytest.mark.slow
def test_two_nodes_cannot_share_a_disk(own_cluster: ClusterConfig, tmp_path: Path) -> None:
    from dynamo.disk.engines import default_engine, disk_class
    from dynamo.errors import NodeFailed

    with pytest.raises(NodeFailed, match="if another process uses this folder"):
        disk_class(default_engine())(own_cluster.nodes[0].data)


@pytest.mark.slow
def test_multi_get_returns_all_values_when_they_exceed_one_reply(
    client: Client,
) -> None:
    items = {f"{{large}}{number}": bytes([number]) * (1 << 20) for number in range(12)}
    client.multi_put(items)
    readings = client.multi_get(items)
    assert {key: reading.value for key, reading in readings.items()} == items
    assert list(readings) == list(items)
