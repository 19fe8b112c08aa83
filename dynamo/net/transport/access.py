"""Authenticates the callers of this process's server by their public keys.

For each new connection, ZeroMQ asks this module whether to accept its public key (ZAP, ZeroMQ
RFC 27). By then the peer has proved that it holds the secret key, and no message has been read.
The accepted keys are those of the cluster's servers and of the users in `dynamo.users`.
"""

import logging
import socket
from collections import Counter
from collections.abc import Callable, Iterable
from contextlib import suppress
from contextvars import ContextVar
from pathlib import Path
from typing import Any, NamedTuple

import gevent
from zmq.constants import REP, SRCFD
from zmq.error import ZMQError
from zmq.utils import z85

import dynamo.users as users
from dynamo.errors import DynamoError, NotPermitted
from dynamo.keyfiles import KeyFile, Role
from dynamo.net.transport import tcp
from dynamo.net.transport.sockets import SocketContext
from dynamo.system import atomic

log = logging.getLogger("dynamo.access")

REFRESH_S = 2.0
"""How often the list of users is reloaded, which is how soon a revoked key is refused."""
REPORT_S = 10.0
"""Refusals are counted, and logged at most this often."""
ZAP = "inproc://zeromq.zap.01"


_refused: Counter[str] = Counter()
"""The number of refusals by reason, since they were last logged."""


def note_refusal(reason: str) -> None:
    """Count a refusal for the log."""
    _refused[reason] += 1


class Caller(NamedTuple):
    """The name and role of a caller. `name` is "" if the server accepts callers without a key."""

    name: str
    role: Role

    def refusal(self, role: Role, what: str) -> str:
        """Return why this caller may not do `what`, which requires `role`, or "" if it may."""
        if self.role.includes(role):
            return ""
        reason = f"{self.name} ({self.role}) may not {what}: that needs the role {role}"
        note_refusal(reason)
        return reason

    def require(self, role: Role, what: str) -> None:
        """Raise `NotPermitted` if this caller lacks `role`. `what` describes the action."""
        if refusal := self.refusal(role, what):
            raise NotPermitted(refusal)


SERVER = Caller("server", Role.SERVER)
ANYONE = Caller("", Role.SERVER)
"""The anonymous caller of a server without authentication, who is allowed to do everything."""
caller: ContextVar[Caller] = ContextVar("caller", default=ANYONE)
"""The caller of the call that the current greenlet is handling."""
connection: ContextVar[int] = ContextVar("connection", default=-1)
"""The file descriptor of the connection on which the current call arrived."""


class AccessControl:
    """Accepts or refuses connections to the sockets of `context` by their public keys.

    `read` returns the stored list of users (`users.KEY`), or raises `DynamoError`. The list is
    also cached in a local file, because a server that has just started may not reach the store.
    """

    def __init__(
        self, key: KeyFile, context: SocketContext, read: Callable[[], Iterable[bytes]]
    ) -> None:
        self._key = key
        self._context = context
        self._read = read
        self.on_new_key: Callable[[], None] = lambda: None
        """A callback that makes the server listen again after its key file has changed."""
        self._file = Path(key.path).with_name("people.json")
        self._people: users.People = {}
        with suppress(OSError, DynamoError):
            self._people = users.decode([self._file.read_bytes()])
        self._socket = context.socket(REP)
        self._socket.linger = 0
        self._socket.bind(ZAP)
        self._greenlets = [
            gevent.spawn(run) for run in (self._authenticate, self._refresh, self._report)
        ]

    def close(self) -> None:
        for greenlet in self._greenlets:
            greenlet.kill()
        self._socket.close()

    def caller_of(self, frame: Any) -> Caller | None:
        """Return the caller who sent a ZeroMQ message frame.

        If the caller's key has been revoked since it connected, close the connection and
        return None.
        """
        try:
            known = self._known(frame.get("User-Id"))
        except ZMQError:  # the connection has no key
            known = ANYONE if self._key.accepts_plain else None
        if known is not None:
            return known
        _refused["calls with a revoked key"] += 1
        with suppress(OSError), tcp.duplicate(frame.get(SRCFD)) as connection:
            connection.shutdown(socket.SHUT_RDWR)  # ZeroMQ has no API to close one connection
        return None

    def _known(self, public: str) -> Caller | None:
        if public in self._key.servers:
            return SERVER
        person = self._people.get(public)
        return Caller(person.name, person.role) if person and not person.revoked_at else None

    def _authenticate(self) -> None:
        """Answer ZeroMQ's authentication (ZAP) requests forever."""
        while True:
            version, request, _, address, _, mechanism, *credentials = self._socket.recv_multipart()
            public = z85.encode(credentials[0]).decode() if mechanism == b"CURVE" else ""
            if self._known(public):
                answer = [b"200", b"", public.encode(), b""]
            else:
                answer = [b"400", b"unknown key", b"", b""]
                _refused[f"connections from {address.decode()} without a valid key"] += 1
            self._socket.send_multipart([version, request, *answer])

    def _refresh(self) -> None:
        while True:
            self._context.reload_key()
            if self._context.key is not None:
                before = self._key
                self._key = self._context.key
                if _listens_with(before) != _listens_with(self._key):
                    self.on_new_key()
            try:
                current = users.decode(self._read())
            except DynamoError as error:
                log.debug("can't read the list of keys: %s", error)
            else:
                if current != self._people:
                    _log_changes(self._people, current)
                    self._people = current
                    self._save()
            gevent.sleep(REFRESH_S)

    def _save(self) -> None:
        with suppress(OSError):  # the file is only a cache for the next start
            atomic.write(self._file, users.encode(self._people))

    def _report(self) -> None:
        while True:
            gevent.sleep(REPORT_S)
            for what, times in _refused.most_common(10):
                log.warning("refused, %d times: %s", times, what)
            _refused.clear()


def _log_changes(before: users.People, now: users.People) -> None:
    for public, person in now.items():
        if public not in before:
            log.warning("%s was added by %s", person, person.added_by or "someone")
        if person.revoked_at and not (public in before and before[public].revoked_at):
            log.warning("%s was revoked by %s", person, person.revoked_by or "someone")


def _listens_with(key: KeyFile) -> tuple[object, ...]:
    return key.public, key.servers, key.accepts_plain


def access_control(
    context: SocketContext, read: Callable[[], Iterable[bytes]]
) -> AccessControl | None:
    """Start authenticating the callers of `context`, or return None if it has no key."""
    return None if context.key is None else AccessControl(context.key, context, read)
