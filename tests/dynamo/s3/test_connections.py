"""Tests for slow and stalled S3 clients, with an in-process gateway and an in-memory store."""

import io
import random
import socket
import threading
import tracemalloc
from contextlib import ExitStack, closing, contextmanager, suppress
from http.client import HTTPConnection, IncompleteRead

import pytest
import uvicorn
from botocore.auth import S3SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials

from dynamo import files
from dynamo.config import GatewayConfig
from dynamo.errors import Unreachable
from dynamo.s3 import application, buffer_limits, connections, exchange, health, server
from dynamo.s3.callers import Callers
from dynamo.s3.gateway import Gateway
from dynamo.s3.messages import SLICE_BYTES
from dynamo.store import MemoryStore
from tests.dynamo.s3.gateways import MIB
from tests.support.waiting import DEADLINE_S, wait_until

DATA = random.Random(3).randbytes(6 * MIB)
BUFFER_BYTES = 64 << 10
"""The socket buffer size, small enough that the kernel cannot buffer a whole file."""


class InProcessGateway:
    def __init__(self, stack):
        self.store, self._stack = MemoryStore(), stack
        files.write(self.store, "/b/large", io.BytesIO(DATA))
        self._listener = stack.enter_context(socket.create_server(("127.0.0.1", 0)))
        self._listener.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, BUFFER_BYTES)
        self._address = "{}:{}".format(*self._listener.getsockname())
        gateway = Gateway(Callers(None, lambda _: self.store), self._address, is_local=True)
        self.application = application.Application(gateway, self.store)
        settings = server._settings(self.application, GatewayConfig("g", self._address))
        self.server = uvicorn.Server(settings)

    def run(self):
        self.server.run([self._listener])

    def connect(self):
        connection = HTTPConnection(self._address, timeout=DEADLINE_S)
        self._stack.enter_context(closing(connection)).connect()
        connection.sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, BUFFER_BYTES)
        return connection

    def begin(self, method, path, body=None, **headers):
        """Send a request and return its connection. `body` must be a prefix of `DATA`."""
        request = AWSRequest(method, f"http://{self._address}{path}")
        signer = S3SigV4Auth(Credentials("anyone", "anyone"), "s3", "us-east-1")
        signer.payload = lambda _: "UNSIGNED-PAYLOAD"
        signer.add_auth(request)
        size = {"Content-Length": len(DATA)} if body else {}
        connection = self.connect()
        connection.request(method, path, body, {**request.headers, **size, **headers})
        return connection

    def unsigned(self, path):
        connection = self.connect()
        connection.request("GET", path)
        return connection.getresponse().status

    def ended(self, call, status):
        return self.application.counts.copy().requests[call, str(status)]


@contextmanager
def serving():
    with ExitStack() as stack:
        served = InProcessGateway(stack)
        thread = threading.Thread(target=served.run)
        thread.start()
        try:
            yield served
        finally:
            served.server.should_exit = True
            for connection in served.server.server_state.connections.copy():
                connection.loop.call_soon_threadsafe(connection.abort)
            thread.join()
            served.application._threads.shutdown()


@pytest.fixture
def small_gateway(monkeypatch):
    """Yield a gateway that is limited to two threads and two full-speed transfers (lanes)."""
    monkeypatch.setattr(application, "THREADS", 2)
    monkeypatch.setattr(buffer_limits, "LANES", 2)
    monkeypatch.setattr(buffer_limits, "MAX_WAIT_S", 0.2)
    with serving() as served:
        yield served


def held_bytes():
    return tracemalloc.get_traced_memory()[0]


def transfer_threads():
    return [one for one in threading.enumerate() if one.name.startswith(("upload_", "download_"))]


@pytest.fixture
def tracing():
    tracemalloc.start()
    yield
    tracemalloc.stop()


@pytest.mark.slow
def test_waiting_downloads_hold_no_thread_and_little_memory(small_gateway, tracing):
    before = set(transfer_threads())
    replies = [small_gateway.begin("GET", "/b/large").getresponse() for _ in range(12)]
    wait_until(lambda: set(transfer_threads()) <= before, "the end of their threads")
    wait_until(lambda: held_bytes() < len(replies) * 3 * SLICE_BYTES, "little memory")
    assert small_gateway.begin("GET", "/b/large").getresponse().read() == DATA
    for at in range(0, len(DATA), 2 * MIB):
        assert all(reply.read(2 * MIB) == DATA[at : at + 2 * MIB] for reply in replies[:3])


@pytest.mark.slow
def test_waiting_uploads_hold_no_thread_and_little_memory(small_gateway):
    before, sent_bytes = set(transfer_threads()), 2 * MIB - 1
    uploads = [small_gateway.begin("PUT", f"/b/{number}", DATA[:sent_bytes]) for number in range(6)]

    def stored_bytes():
        chunks = small_gateway.store.multi_get(small_gateway.store.list("file:")).values()
        return sum(len(chunk.value) for chunk in chunks) - len(DATA)

    least_bytes = len(uploads) * (sent_bytes - 2 * SLICE_BYTES)
    wait_until(lambda: stored_bytes() > least_bytes, "the store to have what was sent")
    wait_until(lambda: set(transfer_threads()) <= before, "the end of their threads")
    assert small_gateway.begin("PUT", "/b/quick", DATA).getresponse().status == 200
    for number, upload in enumerate(uploads):
        upload.send(DATA[sent_bytes:])
        assert upload.getresponse().status == 200
        assert b"".join(files.read(small_gateway.store, f"/b/{number}")) == DATA


@pytest.mark.slow
def test_download_stops_when_the_client_disconnects(small_gateway):
    connection = small_gateway.begin("GET", "/b/large")
    connection.getresponse().close()
    connection.close()
    wait_until(lambda: small_gateway.ended("GetObject", 200), "the end of the request")
    assert small_gateway.application.counts.sent_bytes < len(DATA)


@pytest.mark.slow
def test_idle_connection_without_a_complete_request_is_closed(monkeypatch):
    monkeypatch.setattr(connections, "IDLE_S", 0.1)
    with serving() as served:
        mute, slow = served.connect(), served.connect()
        with suppress(ConnectionError):
            slow.send(b"GET / HTTP/1.1\r\nHost: ")
            assert slow.sock.recv(1) == b""
        assert mute.sock.recv(1) == b""


@pytest.mark.guarantee("a client of the S3 gateway is silent")
@pytest.mark.slow
def test_stalled_transfers_time_out_and_store_nothing(small_gateway, monkeypatch):
    monkeypatch.setattr(exchange, "SILENCE_S", 0.3)
    before = list(small_gateway.store.list(""))
    download, upload = (
        small_gateway.begin("GET", "/b/large"),
        small_gateway.begin("PUT", "/b/a", DATA[:100]),
    )
    wait_until(lambda: small_gateway.ended("GetObject", 400), "the end of the download")
    with pytest.raises(IncompleteRead):
        download.getresponse().read()
    assert b"RequestTimeout" in upload.getresponse().read()
    wait_until(
        lambda: not small_gateway.server.server_state.connections, "the end of both connections"
    )
    assert list(small_gateway.store.list("")) == before


@pytest.mark.slow
def test_gateway_sends_100_continue_for_an_empty_upload(small_gateway):
    connection = small_gateway.begin("PUT", "/b/empty", Expect="100-continue")
    assert connection.sock.recv(12, socket.MSG_PEEK) == b"HTTP/1.1 100"
    reply = connection.getresponse()
    assert (reply.status, reply.will_close) == (200, False)
    assert b"".join(files.read(small_gateway.store, "/b/empty")) == b""


@pytest.mark.slow
def test_health_url_needs_no_signature_and_reports_store_availability(small_gateway, monkeypatch):
    def down(*arguments):
        asked.append(arguments)
        raise Unreachable("no node answers")

    asked = []
    assert small_gateway.unsigned("/health") == 200
    assert small_gateway.unsigned("/health/a") == small_gateway.unsigned("/health?location") == 403
    assert b"NoSuchBucket" in small_gateway.begin("GET", "/health").getresponse().read()
    monkeypatch.setattr(small_gateway.store, "_read", down)
    monkeypatch.setattr(health, "FRESH_S", 0)
    assert small_gateway.unsigned("/health") == 503
    monkeypatch.setattr(health, "FRESH_S", 1e9)
    assert (small_gateway.unsigned("/health"), len(asked)) == (503, 1)
