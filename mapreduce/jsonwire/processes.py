"""The drivers that connect the JSON master and worker to sockets, files, programs and a clock.

Each driver has a queue of events, which it handles one at a time until it is told to stop.
"""

import asyncio
import contextlib
import os
import signal
import socket
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from threading import Thread

from dynamo.system import lookup
from mapreduce.jsonwire import actions, files
from mapreduce.jsonwire.execution import Executor, Guard
from mapreduce.jsonwire.master import MISSED, Master
from mapreduce.jsonwire.messages import Heartbeat, Task, encode
from mapreduce.jsonwire.wire import Heartbeats, Inbox, Outbox, bind
from mapreduce.jsonwire.worker import HOST, Worker

TIMEOUT_BEATS = MISSED + 1
"""The number of heartbeat intervals for which a worker retries a message to the master."""


class Driver:
    """Passes events to a state machine's `handle`, and performs the actions that it returns.

    Subclasses define `perform` for the actions that are specific to the master or the worker.
    """

    def __init__(
        self,
        handle: Callable[[actions.AnyEvent], list[actions.Action]],
        log: Callable[[str], None],
        tick_s: float | None = None,
    ) -> None:
        self._handle = handle
        self._log = log
        self._tick_s = tick_s
        self._loop = asyncio.get_running_loop()
        self._queue: asyncio.Queue[actions.AnyEvent | actions.Report | actions.Stop] = (
            asyncio.Queue()
        )
        self.outbox = Outbox(self.enqueue)
        self._loop.add_signal_handler(signal.SIGTERM, self._queue.put_nowait, actions.Stop())
        self._loop.add_signal_handler(signal.SIGINT, self._queue.put_nowait, actions.Stop())

    def enqueue(self, event: actions.AnyEvent | actions.Report) -> None:
        """Queue an event. May be called from any thread."""
        with contextlib.suppress(RuntimeError):  # the loop has ended
            self._loop.call_soon_threadsafe(self._queue.put_nowait, event)

    def perform(self, action: actions.Action) -> None:
        raise NotImplementedError

    async def run(self, first: list[actions.Action]) -> None:
        """Carry out the `first` actions, then handle events until `Stop`."""
        stop = self._perform_all(first)
        while stop is None:
            event = await self._next()
            if isinstance(event, actions.Report | actions.Stop):
                stop = self._perform_all([event])
            else:
                stop = self._perform_all(self._handle(event))
        if stop.flush_s:
            await self.outbox.flush(stop.flush_s)
        self.outbox.close()

    async def _next(self) -> actions.AnyEvent | actions.Report | actions.Stop:
        try:
            return await asyncio.wait_for(self._queue.get(), self._tick_s)
        except TimeoutError:
            return actions.Tick()

    def _perform_all(self, wanted: list[actions.Action]) -> actions.Stop | None:
        """Perform actions up to the first `Stop`, and return that `Stop` if there is one."""
        for action in wanted:
            if isinstance(action, actions.Report):
                self._log(action.text)
            elif isinstance(action, actions.Stop):
                return action
            elif isinstance(action, actions.Send):
                self.outbox.send(action)
            elif isinstance(action, actions.Drop):
                self.outbox.drop(action.host, action.port)
            else:
                self.perform(action)
        return None


class Clock:
    """A clock in seconds that skips the time in which this process is stopped or suspended.

    Heartbeats can't be received during that time, so it must not count against the workers.

    >>> clock = Clock(max_step_s=1.0, monotonic=iter([0.0, 0.5, 100.0]).__next__)
    >>> clock.now(), clock.now()
    (0.5, 1.5)
    """

    def __init__(self, max_step_s: float, monotonic: Callable[[], float] = time.monotonic) -> None:
        """Create a clock that advances by at most `max_step_s` between two calls of `now`."""
        self._max_step_s = max_step_s
        self._monotonic = monotonic
        self._last = monotonic()
        self._now = 0.0

    def now(self) -> float:
        current = self._monotonic()
        self._now += min(current - self._last, self._max_step_s)
        self._last = current
        return self._now


# The master --------------------------------------------------------------------------------------


async def serve_master(
    port: int, heartbeat_s: float, missed: int, log: Callable[[str], None]
) -> None:
    """Run a master until it receives a `shutdown` message, Ctrl-C or SIGTERM.

    The master listens for messages on TCP `port`, and for heartbeats on UDP `port` - 1.

    The folder `var` is deleted and created again. This happens after the ports are bound, so that a
    second master started by mistake changes nothing. Raises OSError if a port is taken or the
    folder can't be created.
    """
    with (
        bind(socket.SOCK_STREAM, HOST, port) as tcp,
        bind(socket.SOCK_DGRAM, HOST, port - 1) as udp,
    ):
        files.make_var()
        driver = MasterDriver(Master(heartbeat_s, missed), heartbeat_s, log)
        loop = asyncio.get_running_loop()
        beats, _ = await loop.create_datagram_endpoint(lambda: Heartbeats(driver.enqueue), sock=udp)
        server = await Inbox(driver.enqueue).listen(tcp)
        log(f"master listens at {HOST}:{port}, for heartbeats at {port - 1}; Ctrl-C stops it")
        with contextlib.closing(beats), contextlib.closing(server):
            await driver.run([])


class MasterDriver(Driver):
    """Performs the master's actions.

    File operations run in a daemon thread, so that workers can register during a large job.
    """

    def __init__(self, master: Master, heartbeat_s: float, log: Callable[[str], None]) -> None:
        clock = Clock(max_step_s=heartbeat_s)
        super().__init__(lambda event: master.handle(event, clock.now()), log, heartbeat_s / 4)

    def perform(self, action: actions.Action) -> None:
        match action:
            case actions.MakeFolders(folders=folders):
                self._make(folders)
            case actions.ListInput() | actions.Group() | actions.CopyOutput():
                Thread(target=files.work_on, args=(action, self.enqueue), daemon=True).start()

    def _make(self, folders: list[str]) -> None:
        try:
            for folder in folders:
                Path(folder).mkdir(parents=True, exist_ok=True)
        except OSError as error:  # this job will fail, but the master can still run others
            self._log(f"could not create the folders of a job: {error}")


# The worker --------------------------------------------------------------------------------------


async def serve_worker(
    master_port: int, port: int, heartbeat_s: float, log: Callable[[str], None]
) -> None:
    """Run a worker until it receives a `shutdown` message, Ctrl-C or SIGTERM.

    The worker listens on `port`, and registers with the master on `master_port`. Its running
    programs are killed at the end. Raise OSError if the port is taken.
    """
    with bind(socket.SOCK_STREAM, HOST, port) as tcp:
        worker = Worker(os.getpid(), port, master_port, heartbeat_s * TIMEOUT_BEATS)
        driver = WorkerDriver(worker, heartbeat_s, log)
        server = await Inbox(driver.enqueue).listen(tcp)
        log(f"listens at {HOST}:{port}, works for port {master_port}; Ctrl-C stops it")
        try:
            await driver.run(worker.begin())
        finally:
            server.close()
            await driver.end()


class WorkerDriver(Driver):
    """Carries out the worker's actions. The running task and the heartbeats are asyncio tasks."""

    def __init__(self, worker: Worker, heartbeat_s: float, log: Callable[[str], None]) -> None:
        super().__init__(worker.handle, lambda text: log(f"worker {worker.pid}: {text}"))
        self._worker = worker
        self._heartbeat_s = heartbeat_s
        self._guard = Guard()
        self._executor = Executor(self._log, self._guard)
        self._beats: asyncio.Task[None] | None = None
        self._work: asyncio.Task[None] | None = None

    def perform(self, action: actions.Action) -> None:
        match action:
            case actions.BeginHeartbeats():
                self._beats = asyncio.create_task(self._beat())
            case actions.Perform(task=task):
                self._work = asyncio.create_task(self._perform(task, after=self._work))
            case actions.Abandon():
                if self._work:
                    self._work.cancel()

    async def end(self) -> None:
        """Kill the running program, with every process that it has started."""
        for task in (self._beats, self._work):
            if task:
                task.cancel()
                with contextlib.suppress(asyncio.CancelledError):
                    await task
        self._guard.close()

    async def _perform(self, task: Task, after: "asyncio.Task[None] | None") -> None:
        if after:
            await asyncio.wait([after])  # an abandoned task has to kill its program first
        try:
            await self._executor.perform(task)
        except Exception as error:  # a live worker must report the task, or the job never ends
            self._log(f"a task failed: {error!r}")
        self.enqueue(actions.Performed(task))

    async def _beat(self) -> None:
        beat = encode(Heartbeat(worker_pid=self._worker.pid))
        port = self._worker.master_port
        master = MasterLiveness(port)
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as udp:
            while not master.is_gone():
                with contextlib.suppress(OSError):
                    udp.sendto(beat, (HOST, port - 1))
                await asyncio.sleep(self._heartbeat_s)
        self.enqueue(actions.MasterGone())


_LISTS = {socket.SOCK_STREAM: ("tcp", "tcp6"), socket.SOCK_DGRAM: ("udp", "udp6")}
_LISTENING = {socket.SOCK_STREAM: "0A", socket.SOCK_DGRAM: "07"}
"""The state code by which the tables in /proc/net mark a listening TCP or UDP socket."""


class MasterLiveness:
    """Detects the exit of the master that listened on `port` when this worker registered.

    The protocol has no ping, and an unknown message could crash another implementation of the
    master. So the worker looks up the inode numbers of the master's TCP and UDP sockets in
    /proc/net (psutil omits those numbers). On systems other than Linux, an exit is not detected.

    The master counts as gone only when both sockets have closed. That avoids false alarms with a
    master that never listens for heartbeats, or that reopens one socket for each message.
    """

    def __init__(self, port: int) -> None:
        self._port = port
        self._messages: set[str] = set()
        self._beats: set[str] = set()

    def is_gone(self) -> bool:
        """Return whether the master's original sockets are closed, even if new ones listen now."""
        try:
            return self._check()
        except OSError:  # /proc/net can't be read, so assume that the master is alive
            return False

    def _check(self) -> bool:
        beats = listeners(socket.SOCK_DGRAM, self._port - 1)
        self._beats = self._beats or beats
        self._messages = self._messages or listeners(socket.SOCK_STREAM, self._port)
        if self._beats & beats or not (self._beats and self._messages):
            return False
        return not self._messages & listeners(socket.SOCK_STREAM, self._port)


def listeners(kind: socket.SocketKind, port: int) -> set[str]:
    """Return the inode numbers of the sockets that listen on a local port, or raise OSError."""
    suffix = f":{port:04X}"
    return {
        fields[9]
        for fields in _rows(kind)
        if fields[1].endswith(suffix) and fields[3] == _LISTENING[kind]
    }


def _rows(kind: socket.SocketKind) -> Iterator[list[str]]:
    for name in _LISTS[kind]:
        path = Path("/proc/net", name)
        if lookup.exists(path):
            yield from map(str.split, path.read_text().splitlines()[1:])
