"""The pool of template processes that this program or worker has started.

The pool has no background thread, so the user's program can still fork safely. A template
exits by itself after a long idle time, or when the program has ended.
"""

import _socket  # gevent can't patch it: its sockets belong to one thread
import array
import atexit
import contextlib
import dataclasses
import os
import secrets
import select
import signal
import socket
import threading
from collections.abc import Sequence

import msgspec

from mapreduce.engine.processes import killing
from mapreduce.engine.processes.launched import Ending
from mapreduce.executor import launching, thread_counts
from mapreduce.executor.launching import Origin
from mapreduce.executor.templates.fork import Fork
from mapreduce.executor.templates.messages import Request

MAX_TEMPLATES = 4
"""The maximum number of template processes. The least recently used is ended first."""
_BUSY_WAIT_MS = 50


class TemplateBusy(OSError):
    """The template's request socket is full, because it reads no requests while it imports."""


class _Template:
    """The executor's side of one template."""

    def __init__(self, origin: Origin) -> None:
        self.origin = origin
        """The starting state of the forks. Its `libraries` grow as the template imports more."""
        self._forks: set[Fork] = set()
        self._is_retired = False
        self._mark = secrets.token_hex(8)
        """The value of `killing.MARK` that identifies the template and all its forks."""
        self._requests, theirs = _socket_pair()
        with contextlib.ExitStack() as unless_started, contextlib.closing(theirs):
            unless_started.callback(self._requests.close)
            self._process = launching.template(theirs.fileno(), self._mark, origin)
            unless_started.pop_all()

    @property
    def is_alive(self) -> bool:
        return self._process.poll() is None

    def can_serve(self, origin: Origin) -> bool:
        """Return True if this template's forks would match those of a new one for `origin`."""
        variables = {**self.origin.variables, **self._counts_to_set(origin)}
        adapted = dataclasses.replace(self.origin, variables=variables, libraries=origin.libraries)
        return adapted == origin and self.origin.libraries <= origin.libraries

    def _counts_to_set(self, origin: Origin) -> dict[str, str]:
        """Return the thread counts of `origin`, or none if a library may have read the old ones."""
        # An inheritance may name another Python, whose startup imports are unknown here.
        if self.origin.libraries or origin.inheritance or thread_counts.may_be_read_at_startup():
            return {}
        return thread_counts.counts_in(origin.variables)

    def fork(self, origin: Origin, fds: Sequence[int], scratch: str) -> Fork:
        self.resume()
        writable = select.poll()
        writable.register(self._requests.fileno(), select.POLLOUT)
        if not writable.poll(_BUSY_WAIT_MS):
            raise TemplateBusy
        imports = origin.engine | origin.libraries
        request = msgspec.msgpack.encode(Request(imports, scratch, self._counts_to_set(origin)))
        with contextlib.ExitStack() as unless_sent, contextlib.ExitStack() as sent:
            status, their_status = _socket_pair()
            unless_sent.callback(status.close)
            sent.callback(their_status.close)
            output, their_output = os.pipe()
            unless_sent.callback(os.close, output)
            sent.callback(os.close, their_output)
            rights = array.array("i", [*fds, their_output, their_status.fileno()])
            ancillary = [(socket.SOL_SOCKET, socket.SCM_RIGHTS, rights)]
            self._requests.sendmsg([request], ancillary, socket.MSG_NOSIGNAL)
            unless_sent.pop_all()
        self.origin = origin
        self._forks.add(fork := Fork(self, status, output))
        return fork

    def resume(self) -> None:
        self._process.send_signal(signal.SIGCONT)

    def clean_up(self) -> Ending:
        killing.kill_marked(self._mark)
        return Ending(self._process.wait())

    def release(self, fork: Fork) -> None:
        with _lock:
            self._forks.discard(fork)
            if self._is_retired:
                self.retire()

    def retire(self) -> None:
        """End the template process now, or else when its last fork has been closed."""
        self._is_retired = True
        if not self._forks:
            self._process.kill()
            self._process.wait()
            self._close()

    def disown(self) -> None:
        """Close this handle without killing the template. Call this in a fork of the program."""
        self._process.returncode = 0
        self._close()

    def _close(self) -> None:
        self._requests.close()
        assert self._process.stdout is not None
        self._process.stdout.close()


def _socket_pair() -> tuple[_socket.socket, _socket.socket]:
    """Return a non-blocking socket for the executor, and a blocking one for its peer."""
    ours, theirs = _socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
    ours.setblocking(False)
    theirs.setblocking(True)
    return ours, theirs


_lock = threading.RLock()
_templates: list[_Template] = []
"""The template processes, with the most recently used first."""


def fork(origin: Origin, fds: Sequence[int], scratch: str) -> Fork:
    """Request a process that inherits `fds`, with its own folder `scratch`. Raises OSError."""
    with _lock:
        for template in _templates.copy():
            if not template.is_alive or template.origin.surroundings != origin.surroundings:
                _retire(template)
        suitable = (template for template in _templates if template.can_serve(origin))
        best = max(suitable, key=lambda template: len(template.origin.libraries), default=None)
        best = best or _Template(origin)
        _templates[:] = [best, *(template for template in _templates if template is not best)]
        for template in _templates[MAX_TEMPLATES:]:
            _retire(template)
        return best.fork(origin, fds, scratch)


def start_first(origin: Origin) -> None:
    """Start a template process ahead of its first fork, unless there is one. Raises OSError."""
    with _lock:
        if not _templates:
            _templates.append(_Template(origin))


def _retire(template: _Template) -> None:
    _templates.remove(template)
    template.retire()


@atexit.register
def end_templates() -> None:
    """End all template processes. A template with live forks ends after its last fork."""
    with _lock:
        while _templates:
            _retire(_templates[0])


def _disown() -> None:
    global _lock
    _lock = threading.RLock()
    while _templates:
        _templates.pop().disown()


os.register_at_fork(after_in_child=_disown)
