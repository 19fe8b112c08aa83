"""Who may connect to the server of this process, and what each may do.

ZeroMQ asks for each new connection whether its public key is accepted (ZAP, ZeroMQ RFC 27). It has
then proved that the other side has the secret key, and nothing of a message has been read. Accepted
are the key of the cluster's servers, and those of `dynamo.people`.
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

import dynamo.people as people
from dynamo import atomic
from dynamo.errors import DynamoError, NotPermitted
from dynamo.keyfiles import KeyFile, Role
from dynamo.net.transport import tcp
from dynamo.net.transport.sockets import SocketContext

log = logging.getLogger("dynamo.access")

REFRESH_S = 2.0
"""How often the list of people is read, and how soon a revoked key is refused."""
REPORT_S = 10.0
"""Refusals are counted, and logged at most this often."""
ZAP = "inproc://zeromq.zap.01"


_refused: Counter[str] = Counter()
"""What was refused since the last report."""


def note_refusal(reason: str) -> None:
    """Count a refusal for the log."""
    _refused[reason] += 1


class Caller(NamedTuple):
    """Who makes a call. `name` is "" for one without a key, at a server that needs none."""

    name: str
    role: Role

    def refusal(self, role: Role, what: str) -> str:
        """Why this caller may not do `what`, which needs `role`; "" if it may."""
        if self.role.includes(role):
            return ""
        reason = f"{self.name} ({self.role}) may not {what}: that needs the role {role}"
        note_refusal(reason)
        return reason

    def require(self, role: Role, what: str) -> None:
        """Raise `NotPermitted` if there is a `refusal`."""
        if refusal := self.refusal(role, what):
            raise NotPermitted(refusal)


SERVER = Caller("server", Role.SERVER)
ANYONE = Caller("", Role.SERVER)
"""A server without keys lets everyone do everything."""
caller: ContextVar[Caller] = ContextVar("caller", default=ANYONE)
"""The caller of the current call, in its greenlet."""
connection: ContextVar[int] = ContextVar("connection", default=-1)
"""The connection of the current call: the number of its file."""


class AccessControl:
    """Accepts connections by their keys, in the hub and with the sockets of `context`.

    `read` returns the values of `people.KEY`, or raises `DynamoError`. The last known ones are in
    a file too, as a server that has just started may not reach the store.
    """

    def __init__(
        self, key: KeyFile, context: SocketContext, read: Callable[[], Iterable[bytes]]
    ) -> None:
        self._key = key
        self._context = context
        self._read = read
        self.on_new_key: Callable[[], None] = lambda: None
        """Called when the server must listen with another key."""
        self._file = Path(key.path).with_name("people.json")
        self._people: people.People = {}
        with suppress(OSError, DynamoError):
            self._people = people.decode([self._file.read_bytes()])
        self._socket = context.socket(REP)
        self._socket.linger = 0
        self._socket.bind(ZAP)
        self._greenlets = [gevent.spawn(run) for run in (self._decide, self._refresh, self._report)]

    def close(self) -> None:
        for greenlet in self._greenlets:
            greenlet.kill()
        self._socket.close()

    def caller_of(self, frame: Any) -> Caller | None:
        """Who sent a message, by one of its frames. None if the key was revoked meanwhile: then
        this ends the connection, and the next one is refused."""
        try:
            known = self._known(frame.get("User-Id"))
        except ZMQError:  # the connection has no key
            known = ANYONE if self._key.accepts_plain else None
        if known is not None:
            return known
        _refused["calls with a revoked key"] += 1
        with suppress(OSError), tcp.duplicate(frame.get(SRCFD)) as connection:
            connection.shutdown(socket.SHUT_RDWR)  # ZeroMQ has no call for that
        return None

    def _known(self, public: str) -> Caller | None:
        if public in self._key.servers:
            return SERVER
        person = self._people.get(public)
        return Caller(person.name, person.role) if person and not person.revoked_at else None

    def _decide(self) -> None:
        """Answer ZeroMQ's questions."""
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
                current = people.decode(self._read())
            except DynamoError as error:
                log.debug("can't read the list of keys: %s", error)
            else:
                if current != self._people:
                    _log_changes(self._people, current)
                    self._people = current
                    self._save()
            gevent.sleep(REFRESH_S)

    def _save(self) -> None:
        with suppress(OSError):  # the file only helps the next start
            atomic.write(self._file, people.encode(self._people))

    def _report(self) -> None:
        while True:
            gevent.sleep(REPORT_S)
            for what, times in _refused.most_common(10):
                log.warning("refused, %d times: %s", times, what)
            _refused.clear()


def _log_changes(before: people.People, now: people.People) -> None:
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
    """Control access to the servers of `context`; None if it has no key: they accept everyone."""
    return None if context.key is None else AccessControl(context.key, context, read)
