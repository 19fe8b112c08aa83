"""Tests for a client's lifecycle: `close`, program exit, garbage collection, forks and gevent."""

import gc
import pickle
import signal
import socket
import threading
import weakref
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path
from uuid import uuid4

import pytest

from dynamo import Client, files
from dynamo.addresses import with_host
from dynamo.errors import Conflict, RequestError, Unreachable
from dynamo.files.streams import FileWriter
from dynamo.net.transport import hub
from mapreduce.cluster.launch.ports import free_ports
from tests.dynamo.net.client.programs import run
from tests.dynamo.net.conftest import addresses
from tests.support import lengths
from tests.support.waiting import DEADLINE_S, wait_until

PATCH = "from gevent import monkey; monkey.patch_all()\n"
BEGIN = """
import os, sys
from dynamo import Client
address, prefix = sys.argv[1:]
store = Client(address, silence_s=3600)
def put_all(size_bytes=1):
    for number in range(50):
        store.put_async(f"{prefix}{number}", bytes(size_bytes))
"""
LOST = "50 of the last 50 calls of put_async failed while the client closed"


@pytest.fixture
def prefix():
    return f"life:{uuid4().hex}:"


@pytest.fixture
def unused_address():
    return f"127.0.0.1:{free_ports(1)[0]}"


@pytest.mark.max_cases(slow=1)
@pytest.mark.parametrize("patches", ["never", "first", "after-fork"])
@pytest.mark.parametrize("seed", lengths.first(range(20), in_ci=1))
def test_random_mix_of_forks_threads_and_closes_loses_no_write(cluster, client, patches, seed):
    program = Path(__file__).with_name("mixed_use.py").read_text()
    code, accepted, errors = run(program, patches, seed, *addresses(cluster))
    assert (code, errors) == (0, "")
    assert accepted.count(".last") == 3
    assert [key for key, got in client.multi_get(accepted.split()).items() if not got.values] == []


@pytest.mark.slow
def test_client_fetches_the_ring_before_its_first_call(cluster):
    with Client(addresses(cluster)) as client:
        wait_until(lambda: client._sessions._first.router.known, "the ring")
        assert client._router is client._sessions._first.router


def test_unused_client_refuses_pickling_and_closes_its_thread(unused_address):
    before = set(hub._running)
    with (
        Client(unused_address) as client,
        pytest.raises(TypeError, match="create one in each process"),
    ):
        pickle.dumps(client._sessions)
    assert hub._running <= before
    with pytest.raises(Unreachable, match=hub.CLOSED):
        client.get("k")


FORK_DURING_A_LOOKUP = """
import os, socket, sys, threading, time
from dynamo import Client, host_names
host_names.FORK_WAIT_S = 3600
resolver_lock, has_begun, resolve = threading.Lock(), threading.Event(), socket.getaddrinfo
def resolve_slowly(*arguments):
    with resolver_lock:
        has_begun.set()
        time.sleep(0.1)
        return resolve(*arguments)
socket.getaddrinfo = resolve_slowly
store = Client(sys.argv[1], silence_s=3600)
has_begun.wait()
if os.fork():
    os.wait()
else:
    assert not resolver_lock.locked()
store.get("k")
"""


@pytest.mark.max_cases(slow=1)
@pytest.mark.slow
@pytest.mark.parametrize("patch", ["", PATCH], ids=["threads", "gevent"])
def test_child_forked_during_a_name_lookup_can_connect(cluster, patch):
    address = with_host(addresses(cluster)[0], "localhost")
    assert run(patch + FORK_DURING_A_LOOKUP, address) == (0, "", "")


FORK_AFTER_A_LOOKUP = """
import os, socket, threading, time
from dynamo import host_names
host_names.FORK_WAIT_S = 3600
resolver_lock, per_thread, resolve = threading.Lock(), threading.local(), socket.getaddrinfo
class ResolverState:
    def __del__(self):
        time.sleep(0.1)
        resolver_lock.release()
def resolve_and_lock_until_exit(*arguments):
    resolver_lock.acquire()
    per_thread.state = ResolverState()
    return resolve(*arguments)
socket.getaddrinfo = resolve_and_lock_until_exit
host_names.look_up("localhost:1").result()
if os.fork():
    os.wait()
else:
    assert not resolver_lock.locked()
"""


@pytest.mark.slow
def test_fork_waits_until_the_thread_of_a_finished_lookup_has_exited():
    assert run(FORK_AFTER_A_LOOKUP) == (0, "", "")


LATE_PATCH = "from gevent import monkey; monkey.patch_all(ssl=False)\n"
IN_POOL = "import gevent; in_pool = gevent.get_hub().threadpool.apply\n"
GET_IN_GREENLETS = """
import gevent
gevent.joinall([gevent.spawn(store.get, prefix) for _ in range(8)], raise_error=True)
assert store._hub.is_greenlet
"""
CTRL_C_IN_A_LINK = """
import contextlib, time
def interrupt(future):
    raise KeyboardInterrupt
with contextlib.suppress(KeyboardInterrupt):
    store.get_async(prefix).add_done_callback(interrupt)
    time.sleep(3600)
assert all(pair._reads._greenlet for pair in store._router._ring_refresh.links.values())
"""
GEVENT_PROGRAMS = {
    "patched after creation": BEGIN + LATE_PATCH,
    "first used in a pool": PATCH + IN_POOL + BEGIN + "in_pool(store.put, (prefix, b''))",
    "created in a pool": PATCH + IN_POOL + BEGIN + "store = in_pool(Client, (address,))",
    "interrupted": PATCH + BEGIN + CTRL_C_IN_A_LINK,
}


@pytest.mark.max_cases(slow=1)
@pytest.mark.slow
@pytest.mark.parametrize("name", GEVENT_PROGRAMS)
def test_client_serves_greenlets(cluster, prefix, name):
    program = GEVENT_PROGRAMS[name] + GET_IN_GREENLETS
    assert run(program, addresses(cluster)[0], prefix) == (0, "", "")


# Closing a client --------------------------------------------------------------------------------


@pytest.mark.slow
def test_close_waits_for_puts_and_logs_their_failures(cluster, client, prefix, caplog):
    client.put(f"{prefix}taken", b"", w=3)
    may_go_on = threading.Event()
    with Client(addresses(cluster)) as closing:
        closing._hub.post(may_go_on.wait)
        puts = [closing.put_async(f"{prefix}{number}", b"") for number in range(50)]
        refused = closing.put_async(f"{prefix}taken", b"", if_absent=True)
        closing._hub.stop()
        may_go_on.set()
    assert all(put.result(0).nodes for put in puts)
    assert isinstance(refused.exception(0), Conflict)
    [warning] = caplog.messages
    assert warning.startswith("1 of the last 51 calls of put_async failed")
    assert f"{prefix}taken" in warning


def test_close_waits_for_a_put_until_its_timeout(unused_address):
    with Client(unused_address) as client:
        put = client.put_async("k", b"", timeout_s=0.1)
    assert "no answer after 0.1 s" in str(put.exception(0))


def test_other_calls_fail_while_close_waits_and_ctrl_c_ends_the_wait(unused_address):
    with ThreadPoolExecutor(2) as threads:
        with suppress(KeyboardInterrupt), Client(unused_address, timeout_s=3600) as client:
            put = client.put_async("k", b"")
            others = [client.get_async("k"), threads.submit(client.put, "k", b"")]
            wait_until(lambda: len(client._router._open) == 3, "the calls")
            closing = threads.submit(client.close)
            errors = {str(other.exception(DEADLINE_S)) for other in others}
            has_waited = not (put.done() or closing.done())
            raise KeyboardInterrupt
        closing.result(DEADLINE_S)
    assert (errors, has_waited, str(put.exception(0))) == ({hub.CLOSED}, True, hub.INTERRUPTED)


def test_close_from_the_client_thread_returns_and_lets_puts_finish(cluster, prefix, caplog):
    with Client(addresses(cluster)) as client:
        put, context = client.put_async(prefix, b""), client._context
        client._hub.post(client.close)
        wait_until(lambda: context.closed, "the end of the client")
    assert put.result(0).nodes
    assert not caplog.messages


@pytest.mark.parametrize("call", [Client.status, lambda store: store.put("never put", b"")])
def test_a_call_that_would_block_the_clients_own_thread_is_refused(client, call):
    with pytest.raises(RequestError, match="use put_async or get_async there"):
        client._hub.call(lambda: call(client), DEADLINE_S)
    assert client.get("never put").values == ()


def test_close_gives_up_on_a_blocked_client(unused_address, monkeypatch, caplog):
    may_go_on = threading.Event()
    with Client(unused_address) as client, monkeypatch.context() as impatient:
        impatient.setattr(hub, "BLOCKED_S", 0.01)
        client._hub.post(may_go_on.wait)
        client.close()
        may_go_on.set()
    assert "a callback blocks a client" in caplog.text


@pytest.mark.parametrize(
    "call", [Client.status, Client._sightings, lambda store: store._log_deletion("/a", 0, 0, False)]
)
def test_close_aborts_a_request_to_an_unresponsive_node(call):
    with socket.create_server(("127.0.0.1", 0)) as silent, ThreadPoolExecutor(1) as thread:
        with Client(f"127.0.0.1:{silent.getsockname()[1]}") as client:
            asking = thread.submit(lambda: [call(client) for _ in range(1000)])
            wait_until(lambda: len(client._context.connections) == 2, "the question")
        assert client._context.closed
        assert isinstance(asking.exception(DEADLINE_S), Unreachable)


# Program exit ------------------------------------------------------------------------------------

EXITS = {
    "plain": BEGIN + "put_all()",
    "large values": BEGIN + "store.put(prefix + '0', bytes(500_000)); put_all(500_000)",
    "gevent": PATCH + BEGIN + "put_all(100_000)",
    "exit handler": "import atexit; atexit.register(lambda: put_all(100_000))" + BEGIN,
    "multiprocessing": BEGIN
    + "import multiprocessing; multiprocessing.get_context('fork').Process(target=put_all).start()",
}


@pytest.mark.max_cases(slow=1)
@pytest.mark.slow
@pytest.mark.parametrize("name", EXITS)
def test_a_normal_exit_waits_for_puts(cluster, client, prefix, name):
    assert run(EXITS[name], addresses(cluster)[0], prefix) == (0, "", "")
    assert len(list(client.list(prefix))) == 50


IN_A_FORKSERVER = """
import multiprocessing, sys
sys.path.insert(0, sys.argv.pop())
import application
multiprocessing.get_context("forkserver").Process(target=application.put_all, args=[99999]).start()
"""


@pytest.mark.max_cases(slow=1)
@pytest.mark.slow
@pytest.mark.parametrize("at_import", ["", "store.get('k')"], ids=["unused", "used"])
def test_a_forkservers_child_waits_for_puts(cluster, client, prefix, tmp_path, at_import):
    (tmp_path / "application.py").write_text(BEGIN + at_import)
    assert run(IN_A_FORKSERVER, addresses(cluster)[0], prefix, tmp_path) == (0, "", "")
    assert len(list(client.list(prefix))) == 50


CTRL_C_WHILE_CLOSING = """
import signal
signal.signal(signal.SIGINT, signal.default_int_handler)
put_all()
hub = store._hub
hub._ended.wait = lambda _: (vars(hub._ended).pop("wait"), signal.raise_signal(signal.SIGINT))
"""


@pytest.mark.max_cases(slow=2)
@pytest.mark.slow
@pytest.mark.parametrize(
    ("end", "code"),
    [
        ("put_all(); raise KeyboardInterrupt", -signal.SIGINT),
        (CTRL_C_WHILE_CLOSING, 0),
        ("with store:\n try: put_all(); raise KeyboardInterrupt\n finally: sys.exit(3)", 3),
    ],
    ids=["before the exit", "during the exit", "handled"],
)
def test_exit_does_not_wait_for_puts_after_ctrl_c(unused_address, end, code):
    ended, _, errors = run(BEGIN + end, unused_address, "")
    assert (ended, errors.count(LOST)) == (code, 1)


FORK = """
store.put_async("k", b"").add_done_callback(lambda _: print("a callback"))
store.status()
if os.fork():
    os._exit(os.wait()[1] != 0)
store.status()
store.close()
"""


@pytest.mark.max_cases(slow=1)
@pytest.mark.slow
@pytest.mark.parametrize("first", ["", PATCH], ids=["threads", "gevent"])
def test_a_fork_neither_waits_for_its_parents_puts_nor_reports_them(unused_address, first):
    assert run(first + BEGIN + FORK, unused_address, "") == (0, "", "")


# Clients that are never closed -------------------------------------------------------------------


@pytest.mark.slow
def test_unreferenced_client_closes_after_its_requests_finish(cluster, prefix):
    client = Client(addresses(cluster))
    context, get = client._context, client.get_async(prefix)
    del client
    assert get.result(DEADLINE_S).values == ()
    wait_until(lambda: context.closed, "the end of the client")


def test_router_of_a_closed_client_is_garbage_collected(cluster, prefix):
    with Client(addresses(cluster)) as client:
        client.put(prefix, b"")
        router = weakref.ref(client._router)
    del client
    wait_until(lambda: gc.collect() >= 0 and router() is None, "the router to be freed")


@pytest.mark.slow
def test_listings_and_files_keep_their_client_alive(cluster, client, prefix):
    client.put(prefix, b"")
    listing = Client(addresses(cluster)).list(prefix)
    with FileWriter(Client(addresses(cluster)), f"/{prefix}") as file:
        gc.collect()
        file.write(bytes(9999))
    assert list(listing) == [prefix]
    assert b"".join(files.read(Client(addresses(cluster)), f"/{prefix}")) == bytes(9999)


@pytest.mark.slow
def test_file_garbage_collected_with_its_client_is_still_written(cluster, client, prefix):
    cycle = [FileWriter(Client(addresses(cluster)), f"/{prefix}")]
    cycle.append(cycle)
    cycle[0].write(b"late")
    del cycle
    gc.collect()
    wait_until(lambda: client.get(f"/{prefix}").values, "the file")


FEW_FILES = """
import gc, resource
gc.disable()
resource.setrlimit(resource.RLIMIT_NOFILE, (512, 512))
"""
IN_CYCLES = """
for _ in range(60):
    cycle = [Client(address)]
    cycle += [cycle, cycle[0].get(prefix)]
"""
WITHOUT_FILES = """
import contextlib
store.close()
with contextlib.ExitStack() as opened:
    with contextlib.suppress(OSError):
        while True:
            last = opened.enter_context(open(os.devnull))
    last.close()
    Client(address)
"""


@pytest.mark.max_cases(slow=1)
@pytest.mark.slow
@pytest.mark.parametrize("first", ["", PATCH], ids=["threads", "gevent"])
def test_clients_in_reference_cycles_do_not_exhaust_file_descriptors(cluster, prefix, first):
    assert run(first + BEGIN + FEW_FILES + IN_CYCLES, addresses(cluster)[0], prefix) == (0, "", "")


@pytest.mark.slow
def test_running_out_of_file_descriptors_suggests_sharing_a_client(unused_address):
    code, _, errors = run(BEGIN + FEW_FILES + WITHOUT_FILES, unused_address, "")
    assert code == 1
    assert "its limit is 512): share one client" in errors
