"""Runs a gevent hub (event loop) in its own thread, for programs that don't use gevent.

    open ── stop() ──▶ finishing ── its work is done, or Ctrl-C ──▶ ended

Only the hub's own thread changes this state and closes the sockets. Other threads just request
the shutdown, and may wait for it. So any thread, callback or finalizer can safely stop a hub,
any number of times.
"""

import atexit
import logging
import os
import sys
import threading
from collections import deque
from collections.abc import Callable, Sequence
from concurrent.futures import Future
from contextlib import suppress
from typing import Any, TypeVar

import gevent
import gevent.event
from gevent.hub import Hub, get_hub
from gevent.monkey import get_original, is_module_patched

from dynamo.errors import RequestError, Unreachable
from dynamo.net.transport.sockets import SocketContext
from dynamo.system import finalizers
from dynamo.system.interrupts import RemoteResult, is_interrupt

log = logging.getLogger("dynamo.hub")

Result = TypeVar("Result")

CLOSED = "this client is closed: make a new one"
FORKED = "this client was made before a fork; make a new one in this process"
INTERRUPTED = "this client was closed after Ctrl-C, and so did not wait for its puts"
BLOCKED_S = 10.0
"""How long `close` waits for an event loop that is stuck, for example in a user's callback."""
POLL_S = 0.002
"""How often a stopping `HubThread` checks whether its remaining work is done."""

_running: set["HubThread"] = set()


class HubThread:
    """A thread with a gevent hub that runs the functions posted by other threads, in order.

    The thread closes `context` when it ends.

    A posted function must not block; for long work it spawns a greenlet. In a program with patched
    threads (`gevent.monkey`) this thread is a greenlet of the program's own hub.

    If a posted function raises an error, the thread ends, and all waiting and later calls fail.
    A hub that is still open when the program exits is closed then.
    """

    def __init__(self, name: str, context: SocketContext | None = None) -> None:
        self.at_stop: Callable[[str], object] = lambda reason: None
        """A callback for the start of the shutdown. It takes an error message for waiting calls."""
        self.has_work: Callable[[], bool] = lambda: False
        """A callback that delays the shutdown for as long as it returns True."""
        self.at_end: Callable[[str], object] = lambda reason: None
        """A callback for the end of the shutdown. It takes an error message for waiting calls."""
        self.at_fork: Callable[[], object] = lambda: None
        """Called in a forked child that has inherited the hub's greenlets. Must not block."""
        self._context = context
        self._posted: deque[Callable[[], object]] = deque()
        self._calls: dict[gevent.Greenlet, Future[Any]] = {}
        """The futures that threads wait for, by the greenlet that completes them."""
        self._posting = _native_lock()
        self._pid = os.getpid()
        self._closed = ""
        """The error message for calls after the hub has been closed, or "" while it is open."""
        self._may_finish = True
        self._polls = 0
        self._started: Future[None] = Future()
        self._ended = threading.Event()
        self._thread: threading.Thread | None = None
        """The hub's thread, or None if gevent has patched `threading` and a greenlet is used."""
        if is_module_patched("threading"):
            gevent.spawn(self._main)
        else:
            self._thread = threading.Thread(target=self._main, name=name, daemon=True)
            self._thread.start()
        self._started.result()

    @property
    def is_greenlet(self) -> bool:
        """Whether the hub runs in the program's own event loop, instead of in a real thread."""
        return self._thread is None

    @property
    def is_usable(self) -> bool:
        """Whether functions can be posted: False after `stop`, and in a forked child."""
        return not self._closed and self._pid == os.getpid()

    def post(self, function: Callable[[], object]) -> None:
        """Queue `function` for the hub; returns immediately.

        Raises `Unreachable` when the hub is closed, `RequestError` in a forked child.
        """
        if self._pid != os.getpid():  # check before the lock: it may have been held at the fork
            raise RequestError(FORKED)
        with self._posting:
            if self._closed:
                raise Unreachable(self._closed)
            self._posted.append(function)
            self._wake.send()

    def check_may_wait(self) -> None:
        """Raise `RequestError` if called in the hub's own thread, where waiting would deadlock."""
        if self._thread and self._thread.ident == threading.get_ident() and self.is_usable:
            raise RequestError(
                "a future's callback runs in the client's thread, and can't wait for that client: "
                "use put_async or get_async there, or pass the work to another thread"
            )

    def call(self, function: Callable[[], Result], timeout_s: float | None = None) -> Result:
        """Run `function` in a greenlet, where it may block; return or raise its result.

        Raises the errors of `post`, also if the hub is closed meanwhile, and `TimeoutError`.
        """
        self.check_may_wait()
        answer: Future[Result] = RemoteResult()

        def run() -> None:
            try:
                answer.set_result(function())
            except gevent.GreenletExit:
                answer.set_exception(Unreachable(self._closed))
            except BaseException as error:  # the waiting thread must always get a result
                answer.set_exception(error)
            del self._calls[gevent.getcurrent()]

        def begin() -> None:
            self._calls[gevent.spawn(run)] = answer

        self.post(begin)
        return answer.result(timeout_s)

    def stop(self) -> None:
        """Request the shutdown, without waiting for it.

        The hub refuses new functions, runs those already posted, finishes its work and ends.
        In a forked child this does nothing.
        """
        if self._pid == os.getpid():
            with self._posting:
                if not self._closed:
                    self._closed = CLOSED
                    self._wake.send()

    def close(self) -> None:
        """Stop the hub and wait until it has ended, unless called from inside a hub.

        Pending work is abandoned if the caller is handling Ctrl-C, or receives one while waiting.
        """
        _close([self], sys.exception())

    def _join(self) -> None:
        if self._pid != os.getpid() or in_a_hub():
            return
        # If a signal handler has interrupted `post`, this thread holds a lock that the hub needs
        # in order to end, so waiting would deadlock.
        if self._posting._is_owned():
            return
        polls = self._polls
        while not self._ended.wait(BLOCKED_S):
            if polls == self._polls:
                log.warning("a callback blocks a client that is closing; its puts may be lost")
                return
            polls = self._polls
        if self._thread:
            self._thread.join()

    def _leave_to_parent(self) -> None:
        """Shut down the inherited hub in a forked child, if it runs as a greenlet.

        Unlike threads, greenlets survive a fork, and would repeat the parent's requests on the
        parent's sockets.
        """
        if self._thread is None:
            self._posting = _native_lock()
            self._closed = FORKED
            self._may_finish = False
            self._posted.clear()
            self.at_fork()
            if self._context:
                self._context.leave_to_parent()
            self._work.set()

    # In the hub ----------------------------------------------------------------------------------

    def _main(self) -> None:
        # Tag this greenlet and all that it spawns, so that `in_a_hub` recognizes them.
        gevent.getcurrent().spawn_tree_locals = {HubThread: True}
        try:
            hub = get_hub()
            self._work = gevent.event.Event()
            self._wake = hub.loop.async_()
            self._wake.start(self._work.set)
        except BaseException as error:
            if self._context:
                self._context.close()
            self._started.set_exception(Unreachable(f"a client's thread can't start: {error!r}"))
            return
        _running.add(self)
        self._started.set_result(None)
        try:
            self._serve()
            self._finish()
        except BaseException as error:
            log.exception("the thread of a client has failed")
            with self._posting:
                self._closed = f"this client has failed, make a new one: {error!r}"
        try:
            self._end()
            if self._thread:
                _destroy(hub)
        finally:
            _running.discard(self)
            self._ended.set()

    def _serve(self) -> None:
        while not self._closed:
            self._work.wait()
            self._work.clear()
            self._run_posted()
        # Wait for any `post` or `stop` in progress. Later calls see that the hub is closed.
        with self._posting:
            pass
        self._run_posted()

    def _run_posted(self) -> None:
        while self._posted:
            self._posted[0]()
            self._posted.popleft()

    def _finish(self) -> None:
        self.at_stop(self._closed)
        self._fail_calls()
        while self._may_finish and self.has_work():
            self._polls += 1
            gevent.sleep(POLL_S)

    def _end(self) -> None:
        """Fail all waiting calls, including any that crashed the hub, and close the sockets."""
        self.at_end(self._closed if self._may_finish else INTERRUPTED)
        while self._posted:
            with suppress(Exception):
                self._posted.popleft()()
        self._fail_calls()
        if self._context:
            self._context.close()
        gevent.sleep(0)  # let killed greenlets exit, because suspended greenlets are never freed
        self._wake.stop()
        self._wake.close()

    def _fail_calls(self) -> None:
        for greenlet, answer in list(self._calls.items()):
            greenlet.kill()
            if not answer.done():  # the greenlet had not started
                answer.set_exception(Unreachable(self._closed))


def in_a_hub() -> bool:
    """Return whether the caller runs where waiting for a client could deadlock.

    That is in gevent's event loop, in a `HubThread`, and in the greenlets that it has spawned.
    Users' callbacks and finalizers may run in these places.
    """
    current = gevent.getcurrent()
    inherited = getattr(current, "spawn_tree_locals", None) or ()
    return isinstance(current, Hub) or HubThread in inherited


def _destroy(hub: Hub) -> None:
    """Destroy a gevent hub and end its greenlet.

    `Hub.destroy` alone leaves the greenlet suspended, which keeps the whole client in memory.
    """
    loop = hub.loop
    hub.destroy(destroy_loop=False)
    hub.throw(gevent.GreenletExit)
    loop.destroy()


def _native_lock() -> Any:
    """Return an unpatched thread lock, for short sections that don't switch greenlets.

    The lock is reentrant, because a finalizer or a signal handler may interrupt its holder.
    """
    return get_original("_thread", "RLock")()


def _close(hubs: Sequence[HubThread], cause: BaseException | None) -> None:
    """Stop the hubs in parallel and wait for them. After Ctrl-C they abandon their work."""
    for hub in hubs:
        if is_interrupt(cause):
            hub._may_finish = False
        hub.stop()
    try:
        for hub in hubs:
            hub._join()
    except KeyboardInterrupt as interrupt:
        if not is_interrupt(cause):
            _close(hubs, interrupt)
        raise


class _ClosesHubs:
    """An object whose finalizer closes all hubs just before Python ends its daemon threads.

    Ending a thread in the middle of a greenlet would cause a segmentation fault. An `atexit`
    handler would close the hubs too early, because handlers registered before it run after it and
    may use a client. So this object is only an argument of a handler: `atexit` releases the
    arguments after all handlers have run.
    """

    def __del__(self) -> None:
        # In an interactive session, `sys.last_value` is not the reason for the exit.
        is_interactive = hasattr(sys, "ps1")
        with suppress(KeyboardInterrupt):
            _close(list(_running), None if is_interactive else getattr(sys, "last_value", None))


def _leave_hubs_to_parent() -> None:
    for hub in list(_running):
        hub._leave_to_parent()


finalizers.event_loop_checks.append(in_a_hub)
atexit.register(lambda closes: None, _ClosesHubs())
os.register_at_fork(after_in_child=_leave_hubs_to_parent)
