"""A pysyncobj transport that carries Raft messages between masters over ZeroMQ.

A master listens at one address, and has a socket of its own to send to each other master. With a
key, connections are encrypted (CURVE), and ZeroMQ accepts only those of the cluster's servers:
nothing that others send is decoded. Without a key, whoever reaches the port can run code in the
master, because Raft's log contains pickles.

Messages may be lost, because Raft resends whatever a master lacks. Nothing is queued for a master
that is down. A master's messages are never handled out of order, because pysyncobj would then
delete newer log entries. A master that was paused may receive old messages, but messages from an
earlier term change nothing.

A host name may resolve to the wrong master for a while. That master ignores the messages, or it
would count votes meant for another. The intended master reports that it hears nothing, so the
sender looks up the name again and reconnects.
"""

import logging
import math
import time
from collections.abc import Callable, Collection
from concurrent.futures import Future
from contextlib import suppress
from typing import Any

import msgspec
from pysyncobj import SyncObj
from pysyncobj.node import TCPNode
from pysyncobj.poller import POLL_EVENT_TYPE
from pysyncobj.transport import Transport, TransportNotReadyError
from zmq.constants import NOBLOCK, POLLOUT, PULL, PUSH, REP
from zmq.error import Again, ZMQError
from zmq.sugar.context import Context
from zmq.utils import z85

from dynamo import addresses, host_names, release
from dynamo.errors import UNDECODABLE
from dynamo.keyfiles import KeyFile
from dynamo.net.identity import Identity
from dynamo.net.transport.access import ZAP
from dynamo.net.transport.sockets import secure_client, secure_server, server_keys

log = logging.getLogger("mapreduce.master")

HELLO_S = 0.5
"""The interval between the keepalive messages that a master sends to each other master."""
SILENCE_S = 2.0
"""After this long without a message, a master counts as disconnected and is then reconnected."""
QUEUED = 100
"""The maximum number of messages queued for a connected master. Further messages are dropped."""
MESSAGE_BYTES = 16 << 20
"""The maximum message size. ZeroMQ closes a connection that sends a larger message."""


ReadKey = Callable[[], KeyFile | None]
"""A function that returns the servers' current CURVE key, or None if the cluster has no keys."""


class _Message(msgspec.Struct, array_like=True):
    sender: str
    """The address at which the sender listens."""
    sent_at_ns: int
    """The time of sending, by the sender's monotonic clock, which reveals reordered messages."""
    content: dict[str, Any] | None = None
    """The Raft message, or None for a keepalive."""
    cluster: str = ""
    """The name of the sender's cluster."""
    version: str = ""
    protocols: dict[str, int] = {}
    """The protocol numbers of the sender's release."""
    receiver: str = ""
    """The address that the message is meant for."""
    hears: bool = True
    """Whether the sender has recently received a message from this message's receiver."""


_decoder = msgspec.msgpack.Decoder(_Message)


class _Peer:
    """Another master, and the socket that sends to it."""

    def __init__(self, node: TCPNode, cluster: str) -> None:
        self.node = node
        self._cluster = cluster
        self._rejection = ""
        """The reason why the peer's last message was rejected, or "" if it was not."""
        self.heard_at = self.greeted_at = self.connected_at = -math.inf
        self.was_connected = False
        """The connection state that was last reported to pysyncobj."""
        self._newest_ns = 0
        """The `sent_at_ns` of the newest message accepted from this peer."""
        self.reached_at = -math.inf
        """When the peer last confirmed that it receives our messages, or was last reconnected."""
        self._socket: Any = None
        self._ip: Future[str] | None = None
        """The pending DNS lookup of the peer's host, after which the socket connects."""
        self._had_ip = True

    def connect(self, context: Context, key: KeyFile | None) -> None:
        """Connect to the peer with a new socket, closing any old one.

        ZeroMQ also reconnects by itself, but not after every kind of error.
        """
        if self._socket is not None:
            self._socket.close(linger=0)
        self._socket = context.socket(PUSH)
        self._socket.sndhwm = QUEUED
        self._socket.immediate = True  # queue nothing until there is a connection
        self._socket.handshake_ivl = int(SILENCE_S * 1000)
        self.connected_at = self.reached_at = time.monotonic()
        self._socket.ipv6 = addresses.is_ipv6(self.node.address)
        self._ip = self._ip or host_names.look_up(self.node.address)
        self.connect_if_resolved(key)

    def connect_if_resolved(self, key: KeyFile | None) -> None:
        if self._ip is None or not self._ip.done():
            return
        ip = self._ip.result()
        self._ip = None
        if not ip and self._had_ip:
            log.warning("a master can't be reached: %s", host_names.problems([self.node.address]))
        self._had_ip = bool(ip)
        if not ip:
            return
        self.connected_at = self.reached_at = time.monotonic()
        # During a key rotation the peer may use any of several keys, so connect with each.
        # "" (no encryption) sorts first, because a socket can't turn CURVE off again.
        for server in sorted(server_keys(key)):
            if key and server:
                secure_client(self._socket, key, server)
            self._socket.connect(f"tcp://{addresses.with_host(self.node.address, ip)}")

    @property
    def is_silent(self) -> bool:
        return time.monotonic() - self.heard_at > SILENCE_S

    @property
    def is_connected(self) -> bool:
        """True if messages pass in both directions."""
        return not self.is_silent and bool(self._socket.events & POLLOUT)

    def is_ours(self, message: _Message) -> bool:
        """Return whether a message is from this cluster and from a compatible release.

        The reason for a rejection is logged once.
        """
        rejection = release.mismatch("that master", message.version, message.protocols, "this one")
        if not Identity(self._cluster).matches(Identity(message.cluster)):
            rejection = f"it belongs to the cluster {message.cluster!r}, not to {self._cluster!r}"
        if rejection and rejection != self._rejection:
            log.warning("the master at %s is ignored: %s", message.sender, rejection)
        self._rejection = rejection
        return not rejection

    def hear(self, message: _Message) -> bool:
        """Record the arrival of a message, or return False if a newer message has overtaken it.

        That can happen when the peer reconnects. After a silence any timestamp is accepted,
        because the peer may have restarted on a machine with another clock.
        """
        if message.sent_at_ns < self._newest_ns and not self.is_silent:
            return False
        self._newest_ns = message.sent_at_ns
        self.heard_at = time.monotonic()
        if message.hears:
            self.reached_at = self.heard_at
        return True

    def send(self, sender: str, content: dict[str, Any] | None = None) -> bool:
        """Send a Raft message or keepalive. Return False if disconnected or the queue is full."""
        ours = release.VERSION, release.numbers(release.SERVER_TO_MASTER)
        message = _Message(
            sender,
            time.monotonic_ns(),
            content,
            self._cluster,
            *ours,
            self.node.address,
            not self.is_silent,
        )
        try:
            self._socket.send(msgspec.msgpack.encode(message), NOBLOCK)
        except Again:
            return False
        return True


class RaftTransport(Transport):  # type: ignore[misc]
    """Connects the master `me` with `others`. When the key changes, all connections are replaced.

    After the constructor, everything runs in pysyncobj's thread. Raises `TransportNotReadyError`
    if it can't listen at `listen`, by default its own address.
    """

    def __init__(
        self,
        raft: SyncObj,
        me: TCPNode,
        others: Collection[TCPNode],
        read_key: ReadKey,
        cluster: str = "",
        listen: str = "",
    ) -> None:
        super().__init__(raft, me, others)
        self._raft = raft
        self._poller = raft._poller
        self._me = me
        self._listen = listen or me.address
        self._peers = {node.address: _Peer(node, cluster) for node in others}
        self._began_at = time.monotonic()
        self._read_key = read_key
        self._key = read_key()
        self._sockets: dict[Any, Callable[..., None]] = {}
        """The message handler of each socket that this transport reads."""
        try:
            self._open()
        except ZMQError as error:
            self.destroy()
            raise TransportNotReadyError(str(error)) from error
        raft.addOnTickCallback(self._on_tick)

    def send(self, node: TCPNode, message: dict[str, Any]) -> bool:
        peer = self._peers[node.address]
        return not peer.is_silent and peer.send(self._me.address, message)

    def disconnected_s(self, node: TCPNode) -> float:
        """Return how long the current attempt to connect to `node` has lasted; 0.0 if connected."""
        peer = self._peers[node.address]
        return 0.0 if peer.is_connected else time.monotonic() - peer.connected_at

    def unheard(self) -> list[str] | None:
        """Return the addresses of the silent masters, or None if it is too early to tell.

        This method may be called from any thread.
        """
        if time.monotonic() - self._began_at < SILENCE_S:
            return None
        return [address for address, peer in self._peers.items() if peer.is_silent]

    def destroy(self) -> None:
        for socket in self._sockets:
            self._poller.unsubscribe(socket.fd)
        self._sockets = {}
        self._context.destroy(linger=0)

    def _open(self) -> None:
        self._context = Context()
        self._zap_socket = self._context.socket(REP)
        self._zap_socket.bind(ZAP)
        incoming = self._context.socket(PULL)
        incoming.maxmsgsize = MESSAGE_BYTES
        incoming.handshake_ivl = incoming.heartbeat_ivl = int(SILENCE_S * 1000)
        if self._key and not self._key.accepts_plain:
            secure_server(incoming, self._key)
        incoming.ipv6 = addresses.is_ipv6(self._listen)
        incoming.bind(f"tcp://{self._listen}")
        for peer in self._peers.values():
            peer.connect(self._context, self._key)
        self._sockets = {self._zap_socket: self._answer, incoming: self._receive}
        for socket in self._sockets:
            self._poller.subscribe(socket.fd, self._read, POLL_EVENT_TYPE.READ)

    def _on_tick(self) -> None:
        """Send keepalives, reconnect where needed, and report connection changes to pysyncobj.

        pysyncobj calls this method at least every 50 ms.
        """
        if self._key != (key := self._read_key()) or not self._sockets:
            self.destroy()
            self._key = key
            self._open()
        if self._read():  # an exception in pysyncobj may have left messages unread
            # Wake pysyncobj, or it would sleep before it acts on the messages just read.
            self._raft._SyncObj__pipeNotifier.notify()
        now = time.monotonic()
        for peer in self._peers.values():
            peer.connect_if_resolved(self._key)
            if now - peer.greeted_at > HELLO_S and peer.send(self._me.address):
                peer.greeted_at = now
            is_connected = peer.is_connected
            if is_connected != peer.was_connected:
                peer.was_connected = is_connected
                notify = self._onNodeConnected if is_connected else self._onNodeDisconnected
                notify(peer.node)
            if is_connected:
                peer.connected_at = now
            if now - peer.connected_at > SILENCE_S or now - peer.reached_at > 2 * SILENCE_S:
                peer.connect(self._context, self._key)

    def _read(self, *_: int) -> bool:
        """Handle all waiting messages, and return whether there were any.

        ZeroMQ signals new messages only after a socket has been drained.
        """
        has_read = False
        for socket, handle in self._sockets.items():
            with suppress(Again):
                while True:
                    handle(*socket.recv_multipart(NOBLOCK))
                    has_read = True
        return has_read

    def _answer(self, version: bytes, request: bytes, *about: bytes) -> None:
        """Answer a ZAP authentication request (ZeroMQ RFC 27), accepting only the servers' keys."""
        _domain, _address, _identity, mechanism, *credentials = about
        servers = self._key.servers if self._key else ()
        is_server = mechanism == b"CURVE" and z85.encode(credentials[0]).decode() in servers
        status = b"200" if is_server else b"400"
        self._zap_socket.send_multipart([version, request, status, b"", b"", b""])

    def _receive(self, data: bytes, *_: bytes) -> None:
        """Pass a peer's message to pysyncobj, unless it is invalid, misaddressed or stale."""
        try:
            message = _decoder.decode(data)
        except UNDECODABLE:
            return
        if message.receiver not in ("", self._me.address):
            return
        peer = self._peers.get(message.sender)
        if peer and peer.is_ours(message) and peer.hear(message) and message.content is not None:
            self._onMessageReceived(peer.node, message.content)
