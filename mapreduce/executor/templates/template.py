"""The program of a template: it imports, forks, and reports how its forks have ended.

It starts no thread and opens no connection, so a fork inherits neither. It exits when the
executor exits, or after `IDLE_S` without a fork.
"""

import contextlib
import gc
import importlib
import os
import select
import signal
import socket
import sys
import time
import warnings
from collections.abc import Iterable
from typing import NamedTuple, NoReturn

import msgspec

from mapreduce.engine.processes import killing, scratch
from mapreduce.engine.processes.launched import Ending
from mapreduce.engine.usercode.fingerprints import loaded_libraries
from mapreduce.engine.usercode.isolation import installed
from mapreduce.executor import child
from mapreduce.executor.messages import IDLE_EXIT
from mapreduce.executor.templates.messages import DESCRIPTORS, PACKET_BYTES, Request

IDLE_S = 300.0


class _Inherited(NamedTuple):
    """The scratch folder and file descriptors that the executor sent for a new fork."""

    scratch: str
    connection: int
    parent_pipe: int
    output: int
    status: int


def main(fd: int, user_path: list[str]) -> None:
    """Serve the requests on the socket `fd`. Forks get `user_path` as their `sys.path`."""
    inherited = _Template(fd).serve()
    # Only forks reach this point, because `serve` never returns in the template.
    os.setsid()
    try:
        os.write(inherited.status, msgspec.msgpack.encode(os.getpid()))
    except OSError:  # the executor has cancelled this fork, or was killed
        scratch.remove(inherited.scratch)
        os._exit(1)
    for stream in (1, 2):
        os.dup2(inherited.output, stream)
    os.close(inherited.output)
    os.close(inherited.status)
    sys.path[:] = user_path
    child.main(inherited.connection, inherited.parent_pipe, inherited.scratch)


class _Template:
    def __init__(self, fd: int) -> None:
        os.set_inheritable(fd, False)
        self._requests = socket.socket(fileno=fd)
        self._imported: set[str] = set()
        self._statuses: dict[int, int] = {}
        """The status sockets of the living forks, by their process ids."""
        self._used_at = time.monotonic()
        self._signals = socket.socketpair()
        """A wakeup socket pair whose first socket becomes readable on SIGCHLD."""
        self._signals[1].setblocking(False)
        signal.set_wakeup_fd(self._signals[1].fileno(), warn_on_full_buffer=False)
        signal.signal(signal.SIGCHLD, lambda *_: None)
        signal.pthread_sigmask(signal.SIG_UNBLOCK, [signal.SIGCHLD])  # The mask is inherited.
        killing.adopt_orphans()
        killing.resume_on_parent_death()

    def serve(self) -> _Inherited:
        """Handle fork requests. This returns in each new fork, but never in the template."""
        events = select.poll()
        for source in (self._requests, self._signals[0]):
            events.register(source, select.POLLIN)
        while True:
            left_ms = max(0.0, self._used_at + IDLE_S - time.monotonic()) * 1000
            ready = dict(events.poll(None if self._statuses else left_ms))
            if not ready:
                _exit()
            if self._signals[0].fileno() in ready:
                self._signals[0].recv(PACKET_BYTES)
                self._report_endings()
            if self._requests.fileno() in ready and (inherited := self._fork()):
                return inherited

    def _fork(self) -> _Inherited | None:
        """Read a request and fork. Return the fork's resources in the fork, and None here."""
        data, fds, _, _ = socket.recv_fds(self._requests, PACKET_BYTES, DESCRIPTORS)
        if not data:
            _exit()
        request = msgspec.msgpack.decode(data, type=Request)
        inherited = _Inherited(request.scratch, *fds)
        os.environ.update(request.thread_counts)
        self._import(request.imports - self._imported)
        importlib.invalidate_caches()  # the user may have written a module since
        self._used_at = time.monotonic()
        # If the fork fails, the executor sees the status socket close, and spawns a process.
        with contextlib.suppress(OSError):
            # Python warns about forking with the threads of OpenBLAS and jemalloc, but both
            # libraries are fork-safe.
            with warnings.catch_warnings(action="ignore"):
                pid = os.fork()
            if not pid:
                self._leave()
                return inherited
            self._statuses[pid] = fds.pop()
        for fd in fds:
            os.close(fd)
        return None

    def _import(self, names: Iterable[str]) -> None:
        if not (names := sorted(names)):
            return
        self._imported.update(names)
        for name in names:
            with contextlib.suppress(Exception):  # a task that needs it will show the error
                importlib.import_module(name)
        child.flush_streams()  # else each fork would print again what an import has printed
        installed.note_for_forks()
        loaded_libraries.note_for_forks()
        # Garbage collection in a fork would write to every object, defeating copy-on-write.
        gc.freeze()

    def _leave(self) -> None:
        """Close the template's sockets and reset its signal handling, in a new fork."""
        signal.set_wakeup_fd(-1)
        signal.signal(signal.SIGCHLD, signal.SIG_DFL)
        for own in (self._requests, *self._signals):
            own.close()
        for status in self._statuses.values():
            os.close(status)

    def _report_endings(self) -> None:
        """Reap finished forks, kill their leftover processes, and report their exit statuses.

        Live forks adopt their own orphans, so any other child was left by a fork that has ended.
        """
        ended: dict[int, Ending] = {}
        with contextlib.suppress(ChildProcessError):
            while (result := os.wait4(-1, os.WNOHANG))[0]:
                if result[0] in self._statuses:
                    ended[self._statuses.pop(result[0])] = Ending.of(*result[1:])
        killing.kill_children(spared=self._statuses)
        for status, ending in ended.items():
            with contextlib.suppress(OSError):  # the executor has closed the status socket
                os.write(status, msgspec.msgpack.encode(ending))
            os.close(status)
            if ending.code != IDLE_EXIT:
                self._used_at = time.monotonic()


def _exit() -> NoReturn:
    """Exit without killing the forks, which detect the executor's exit themselves."""
    os._exit(0)
