"""A client's per-process state: the thread that owns its sockets, and its id towards nodes.

A session ends when its client is closed or garbage-collected, or when the program exits. Before
that it finishes the puts that no thread waits for: nobody else would notice their loss.
"""

import logging
import os
import sys
import threading
import weakref
from collections.abc import Callable, Sequence
from concurrent.futures import Future, wait
from contextlib import suppress
from typing import Any, NoReturn
from uuid import uuid4

import gevent.events
from gevent.hub import get_hub
from gevent.monkey import is_module_patched

import dynamo.keyfiles as keyfiles
import dynamo.net.client.file_limit as file_limit
from dynamo.errors import Unreachable
from dynamo.net.client.hub_router import HubRouter
from dynamo.net.client.put_order import PutOrder
from dynamo.net.client.rounds import Rounds
from dynamo.net.identity import Identity
from dynamo.net.transport.hub import BLOCKED_S, CLOSED, HubThread
from dynamo.net.transport.sockets import SocketContext
from dynamo.protocol.settings import MAX_REQUEST_S
from dynamo.system.interrupts import is_interrupt

log = logging.getLogger("dynamo.client")

KeyByPut = dict[Future[Any], str]

_unused: "weakref.WeakSet[Session]" = weakref.WeakSet()
"""The sessions that started when their client was created, and have not served a call yet."""


class Session:
    """A client's socket thread and router in one process. See `Client` for the arguments.

    A session refers to its client only through unfinished calls, so an idle client can be
    garbage-collected.
    """

    def __init__(
        self,
        addresses: Sequence[str],
        prefer: str | None,
        relay: str,
        key: keyfiles.KeyFile | None,
        cluster: str,
        next_id: Callable[[], int],
    ) -> None:
        file_limit.ensure_free_descriptors()
        self.id = f"client-{uuid4().hex}"
        self.rounds = Rounds(next_id)
        self.put_order = PutOrder()
        self._last_puts: KeyByPut = {}
        self.context = SocketContext(key, Identity(cluster), may_be_stale=True)
        self.hub = HubThread("dynamo-client", self.context)
        try:
            self.hub.call(
                lambda: self._start(HubRouter(self.id, addresses, prefer, self.context, relay))
            )
        except BaseException:  # after Ctrl-C, for example, nobody else could stop the thread
            self.hub.stop()
            raise
        _at_exit_of_multiprocessing_child(self)

    def await_puts(self) -> None:
        """Wait for unfinished `put_async` calls and warn of failures, without closing."""
        with suppress(Unreachable, TimeoutError):  # the hub is closed, or blocked
            puts = self.hub.call(self.router.async_puts, BLOCKED_S)
            wait(puts, 0.0 if is_interrupt(sys.exception()) else MAX_REQUEST_S)
            _warn_of_failed(puts)

    # Methods that run in the hub thread ----------------------------------------------------------

    def _start(self, router: HubRouter) -> None:
        self.router = router
        self.hub.at_stop = self._stop
        self.hub.has_work = router.has_async_calls
        self.hub.at_end = self._end
        self.hub.at_fork = self._forget_calls

    def _stop(self, reason: str) -> None:
        self._last_puts = self.router.async_puts()
        self.router.fail_calls(reason, but=self._last_puts)

    def _end(self, reason: str) -> None:
        self.router.close(reason)
        _warn_of_failed(self._last_puts)
        self._last_puts = {}

    def _forget_calls(self) -> None:
        self._last_puts = {}
        self.router.forget_calls()


class _Lifeline:
    """An object that is freed together with a client, and whose finalizer stops one session.

    The finalizer can't watch the client itself. A session may start while its client is being
    collected, and Python 3.14 does not call the callbacks of new weak references to such garbage.
    """


class Sessions:
    """The sessions of one client, one for each process that uses the client.

    The first session starts with the client, so that it learns of new nodes even while it is idle.
    A forked child inherits neither the thread nor the sockets of its parent, and starts its own
    session at its first call.
    """

    def __init__(self, connect: Callable[[], Session]) -> None:
        self._connect = connect
        self._by_process: dict[int, Session] = {}
        self._connecting: dict[int, threading.RLock] = {}
        """A lock for each process id, held while that process's session starts.

        A child can't use its parent's lock, which may have been held during the fork, or
        created before gevent patched the process.
        """
        self._lifelines: list[_Lifeline] = []
        self._is_closed = False
        self._first: Session | None = None
        if _may_start_early():
            self._first = self._start()
            _unused.add(self._first)

    def __reduce__(self) -> NoReturn:
        # The pickle would contain the user's secret key.
        raise TypeError("cannot pickle a dynamo.Client: create one in each process")

    def here(self) -> Session:
        """Return this process's session, starting it if necessary."""
        pid = os.getpid()
        if session := self._by_process.get(pid):
            return session
        with self._connecting.setdefault(pid, threading.RLock()):
            return self._by_process.get(pid) or self._begin(pid)

    def close(self) -> None:
        """Close this process's session. The sessions of other processes stay open."""
        self._is_closed = True
        if session := self._by_process.get(os.getpid(), self._first):
            session.hub.close()

    def _begin(self, pid: int) -> Session:
        if self._is_closed or sys.is_finalizing():
            raise Unreachable(CLOSED)
        session = self._first if self._first and self._first.hub.is_usable else self._start()
        self._by_process[pid] = session
        _unused.discard(session)
        if self._is_closed:  # another thread closed the client while this one was connecting
            session.hub.stop()
        return session

    def _start(self) -> Session:
        session = self._connect()
        lifeline = _Lifeline()
        self._lifelines.append(lifeline)
        weakref.finalize(lifeline, _drop, self._by_process, session).atexit = False
        return session


def _may_start_early() -> bool:
    """Return whether a new client can start its session now, instead of at its first call."""
    # uWSGI forks without holding the GIL. If the client's thread held it, the child would hang.
    if "uwsgi" in sys.modules or sys.is_finalizing():
        return False
    # The session would be a greenlet, which stops running when a thread of gevent's pool is idle.
    return not is_module_patched("threading") or bool(get_hub().main_hub)


def _close_unused_before_patching(event: object) -> None:
    """Close the unused sessions when gevent begins to patch. A client's first call replaces them.

    Waiting for that call would be too late, because a real thread can't end cleanly once
    `threading` is patched.
    """
    if isinstance(event, gevent.events.GeventWillPatchEvent):
        for session in list(_unused):
            if not session.hub.is_greenlet:
                session.hub.close()


gevent.events.subscribers.append(_close_unused_before_patching)


def _drop(by_process: dict[int, Session], session: Session) -> None:
    """Stop and forget the session of a client that was garbage-collected.

    The finalizer of another object, such as an open file, may still use the client, and then
    starts a new session.
    """
    by_process.clear()
    session.hub.stop()


def _at_exit_of_multiprocessing_child(session: Session) -> None:
    """Make a child of `multiprocessing`, which skips exit handlers, wait for the session's puts."""
    if "multiprocessing.util" in sys.modules:
        from multiprocessing.util import register_after_fork

        _add_finalizer(session)
        # A forkserver's child first imports its target's module, and then clears all finalizers.
        register_after_fork(session, _add_finalizer)


def _add_finalizer(session: Session) -> None:
    from multiprocessing import parent_process
    from multiprocessing.util import Finalize

    if parent_process() and session.hub.is_usable:
        # Finalizers run before the child's other threads end, so the session must stay open.
        alive = weakref.WeakMethod(session.await_puts)
        Finalize(session, lambda: (await_puts := alive()) and await_puts(), exitpriority=-1)


def _warn_of_failed(puts: KeyByPut) -> None:
    if failed := [put for put in puts if not put.done() or put.exception()]:
        log.warning(
            "%s of the last %s calls of put_async failed while the client closed, and may not be "
            "stored; wait for their futures to handle that. The first, for %r: %s",
            f"{len(failed):,}",
            f"{len(puts):,}",
            puts[failed[0]],
            failed[0].exception() if failed[0].done() else "the process has ended",
        )
