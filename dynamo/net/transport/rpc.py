"""A zerorpc client without leaks, and a zerorpc server with limits.

Both use zerorpc's protocol, so any zerorpc client can call a `Server`. They replace the layers
between a call and its socket, for these reasons:

- zerorpc's client starts two greenlets for each call. They leak when the call ends by anything but
  its own timeout.
- zerorpc's server unpacks every message, and some messages stop it. Its heartbeats end the calls of
  busy callers; without heartbeats it does not answer those of other clients either, which then
  abandon every call that takes longer than 15 s.
"""

import logging
import resource
import sys
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from typing import Any

import gevent
import msgspec
import zerorpc
from gevent.event import AsyncResult
from zmq.constants import (
    DEALER,
    HEARTBEAT_IVL,
    HEARTBEAT_TIMEOUT,
    LINGER,
    MAXMSGSIZE,
    RCVHWM,
    SRCFD,
    TCP_MAXRT,
)
from zmq.error import ZMQError

from dynamo.errors import UNDECODABLE, TooLarge, Unreachable
from dynamo.net import identity
from dynamo.net.identity import ANY_CLUSTER, Identity
from dynamo.net.transport.access import ANYONE, AccessControl, Caller, caller, connection
from dynamo.net.transport.sockets import SocketContext, shared

log = logging.getLogger("dynamo.rpc")

PING_S = 10.0
SILENCE_S = 30.0
"""A server closes a connection if no complete message arrives for this long after a ping, or if the
caller reads none of its answers: partial messages and unread answers use memory. ZeroMQ answers
pings and reads in its own thread, even if the process is busy."""
WAITING = 16
"""Calls of one connection that a server queues; further ones wait at the caller."""
SPARE = 16
"""Greenlets of a server that wait for calls; further ones end with their call."""

FILES = 1 << 16
"""Maximum number of open files of a server, if the system allows it; often the default is 1,024."""

_HEARTBEAT = "_zpc_hb"


class _Header(msgspec.Struct):
    """A call has a `message_id`; later messages about it have this id in `response_to`."""

    message_id: msgspec.Raw = msgspec.Raw()
    response_to: msgspec.Raw = msgspec.Raw()
    v: int = 1
    cluster: Identity = ANY_CLUSTER
    """The sender's cluster. Plain zerorpc clients send none, and ignore that of the server."""


class _Event(msgspec.Struct, array_like=True):
    """A message of the protocol, with `args` still packed."""

    header: _Header
    name: str
    args: msgspec.Raw


_event = msgspec.msgpack.Decoder(_Event)
_args = msgspec.msgpack.Decoder(list[Any])
_frames = msgspec.msgpack.Decoder(list[memoryview])


def _unpacked(method: str, args: msgspec.Raw) -> list[Any]:
    """The arguments or the result of a call. The frames of `exchange`, which may be large, are
    views of the message instead of copies."""
    try:
        return (_frames if method == "exchange" else _args).decode(args)
    except msgspec.ValidationError:  # no frame: the method reports it
        return _args.decode(args)


def allow_connections() -> None:
    """Raise the limit for open files, so that a server can have thousands of links; a link needs
    four."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    wanted = FILES if hard == resource.RLIM_INFINITY else min(hard, FILES)
    if soft != resource.RLIM_INFINITY and soft < wanted:
        resource.setrlimit(resource.RLIMIT_NOFILE, (wanted, hard))


def no_socket(error: ZMQError) -> Unreachable:
    """The error for a process that has no socket left."""
    return Unreachable(f"this process can open no further connection: {error}")


class Client:
    """Calls a server, from any greenlet of one hub.

    A call raises `zerorpc.TimeoutExpired` after `timeout_s`, or after its own `timeout`, and
    `zerorpc.RemoteError` for an error of the server. Replace a client after a timeout: it may hang.
    `close` drops unsent messages.
    """

    def __init__(self, timeout_s: float, context: SocketContext | None = None) -> None:
        self._timeout_s = timeout_s
        self._context = context or shared()
        try:
            self.socket = self._context.socket(DEALER)
        except ZMQError as error:
            raise no_socket(error) from error
        self.socket.setsockopt(LINGER, 0)
        self._answers: dict[bytes, AsyncResult] = {}
        """The results that greenlets wait for, by call id."""
        self._has_answered = False
        self.cluster = ANY_CLUSTER
        """The server's cluster, as in its last answer."""
        self.fd = -1
        """The file of the connection on which the first answer came."""
        self._reader = gevent.spawn(self._read)

    def connect(self, address: str, relay: str = "") -> None:
        self._context.connect(self.socket, address, relay)

    def __call__(self, method: str, *args: object, timeout: float | None = None) -> Any:
        id = msgspec.Raw(msgspec.msgpack.encode(self._context.new_msgid()))
        answer = self._answers[bytes(id)] = AsyncResult()
        limit_s = timeout or self._timeout_s
        header = {"message_id": id, "v": 3, "cluster": self._context.cluster}
        try:
            # The error is no local variable: its traceback would refer to it, a reference cycle.
            with gevent.Timeout(limit_s, zerorpc.TimeoutExpired(limit_s, f"calling {method}")):
                _send(self.socket, [b""], header, method, args)
                event = answer.get()
        finally:
            del self._answers[bytes(id)]
        self.cluster = event.header.cluster
        if event.name == "ERR":
            raise zerorpc.RemoteError(*_args.decode(event.args))
        return _unpacked(method, event.args)[0]

    def close(self) -> None:
        """Close the connection; never blocks."""
        self._reader.kill(block=False)
        self.socket.close()

    def _read(self) -> None:
        with _until_closed(self.socket):
            while True:
                _decode(self.socket.recv_multipart(copy=False), self._receive)

    def _receive(self, route: Sequence[Any], event: _Event) -> None:
        if not self._has_answered:
            self._has_answered = True
            self._context.learn_servers(route[0])
            with suppress(ZMQError):  # some systems tell none for a Unix socket
                self.fd = route[0].get(SRCFD)
        if event.name in ("OK", "ERR"):
            answer = self._answers.get(bytes(event.header.response_to))
            if answer is not None:  # else the call has timed out
                answer.set(event)


class Server(zerorpc.Server):  # type: ignore[misc]
    """Answers calls of the public methods of `service`, each in a greenlet.

    A call over `limit_bytes` is refused with `TooLarge`, without unpacking it. Above twice that
    size, ZeroMQ closes the connection, and the caller gets no answer. At most `calls_at_once` calls
    run at the same time. Calls for another cluster than that of `context` are refused.
    """

    def __init__(
        self,
        service: object,
        limit_bytes: int,
        *,
        calls_at_once: int | None = None,
        waiting: int = WAITING,
        context: SocketContext | None = None,
        access: AccessControl | None = None,
    ) -> None:
        super().__init__(
            service, context=context or shared(), pool_size=calls_at_once, heartbeat=None
        )
        for reader_or_writer in self._multiplexer, self._events._recv, self._events._send:
            reader_or_writer.close()  # this class reads and writes the socket itself
        self._socket = self._events._socket
        self._limit_bytes = limit_bytes
        self._access = access
        self._running: set[tuple[bytes, bytes]] = set()
        """Running calls: (caller, call id)."""
        self._reading: set[gevent.Greenlet] = set()
        """The greenlets that wait for a call."""
        self._is_stopping = False
        for option, value in (
            (MAXMSGSIZE, 2 * limit_bytes),
            (RCVHWM, waiting),
            (HEARTBEAT_IVL, int(PING_S * 1000)),
            (HEARTBEAT_TIMEOUT, int(SILENCE_S * 1000)),
            (TCP_MAXRT, int(SILENCE_S * 1000)),
        ):
            self._socket.setsockopt(option, value)

    def listen(self, address: str) -> None:
        """Serve at `address` ("host:port"). With `access`, only for callers with a key. Raises
        `ZMQError`."""
        self._context.listen(self._socket, address)
        if self._access is not None:
            self._access.on_new_key = lambda: self._listen_again(address)

    def _listen_again(self, address: str) -> None:
        """Use the new key for new connections; the others continue."""
        self._socket.unbind(f"tcp://{address}")
        while True:
            try:
                self._context.listen(self._socket, address)
            except ZMQError:  # ZeroMQ closes the port in its own thread
                gevent.sleep(0.01)
            else:
                return

    def run(self) -> None:
        """Answer calls until the server is closed, or this greenlet killed; then end the running
        ones."""
        self._task_pool.spawn(self._serve)
        try:
            self._task_pool.join(raise_error=True)
        finally:
            self._is_stopping = True
            gevent.killall(list(self._reading))
            self._task_pool.join()

    def _serve(self) -> None:
        """Read calls and answer them. A greenlet does this for many calls, because to start one
        takes longer than most calls."""
        with _until_closed(self._socket):
            while not self._is_stopping and len(self._reading) < SPARE:
                _decode(self._next_message(), self._receive)

    def _next_message(self) -> Sequence[Any]:
        """The next message. If no other greenlet waits for the one after it, one is started."""
        reader = gevent.getcurrent()
        self._reading.add(reader)
        try:
            message: Sequence[Any] = self._socket.recv_multipart(copy=False)
        finally:
            self._reading.discard(reader)
        if not self._reading and not self._task_pool.full():
            self._task_pool.spawn(self._serve)
        return message

    def _receive(self, route: Sequence[Any], event: _Event) -> None:
        """Answer a call, or a heartbeat for a running one."""
        id, call_id = event.header.message_id, event.header.response_to
        if call_id:
            if event.name == _HEARTBEAT and (route[0].bytes, bytes(call_id)) in self._running:
                self._reply(route, call_id, _HEARTBEAT, (0,))
        elif id:
            who = self._access.caller_of(route[0]) if self._access else ANYONE
            if who is not None:
                self._answer(route, event, who)

    def _answer(self, route: Sequence[Any], event: _Event, who: Caller) -> None:
        caller.set(who)
        connection.set(route[0].get(SRCFD))
        id = event.header.message_id
        call = route[0].bytes, bytes(id)
        self._running.add(call)
        try:
            identity.check(self._context.cluster, event.header.cluster)
            self._reply(route, id, "OK", (self(event.name, *self._args_of(event)),))
        except Exception:
            texts = self._print_traceback(event.header.v < 2, sys.exc_info())
            self._reply(route, id, "ERR", [_encodable(text) for text in texts])
        finally:
            self._running.discard(call)

    def _args_of(self, event: _Event) -> list[Any]:
        size_bytes = len(memoryview(event.args))
        if size_bytes > self._limit_bytes:
            raise TooLarge("call", size_bytes, self._limit_bytes)
        return _unpacked(event.name, event.args)

    def _reply(self, route: Sequence[Any], id: msgspec.Raw, name: str, args: Sequence[Any]) -> None:
        header = {
            "message_id": self._context.new_msgid(),
            "v": 3,
            "response_to": id,
            "cluster": self._context.cluster,
        }
        _send(self._socket, route, header, name, args)


def _encodable(text: str) -> str:
    """Escape what UTF-8 can't represent: bytes of file names that are not text."""
    return text.encode(errors="backslashreplace").decode()


def _send(
    socket: Any, route: Sequence[Any], header: dict[str, Any], name: str, args: Sequence[Any]
) -> None:
    socket.send_multipart([*route, msgspec.msgpack.encode((header, name, args))], copy=False)


def _decode(message: Sequence[Any], receive: Callable[[Sequence[Any], _Event], None]) -> None:
    """Pass the parts of a message to `receive`, unless they are invalid."""
    *route, data = message
    try:
        event = _event.decode(data.buffer)
    except UNDECODABLE as error:
        log.debug("ignored an invalid zerorpc message: %s", error)
    else:
        receive(route, event)


@contextmanager
def _until_closed(socket: Any) -> Iterator[None]:
    """End the block when the socket is closed, or the greenlet killed."""
    try:
        yield
    except ZMQError:
        if not socket.closed:
            raise
    except gevent.GreenletExit:
        return  # else it would be the greenlet's result, whose traceback refers to the reader
