"""The child process that runs the tasks of one run, one at a time, as its parent sends them.

Its parent, the executor, has it spawned or forked in its own session. When the parent exits, the
child kills itself and every process that user code has started.
"""

import contextlib
import ctypes
import errno
import functools
import gc
import os
import pickle
import signal
import sys
import threading
import traceback
from collections import deque
from collections.abc import Mapping
from multiprocessing.connection import Connection
from pathlib import Path
from typing import TYPE_CHECKING

import msgspec

from dynamo import people
from dynamo.errors import CorruptData, DynamoError
from dynamo.malloc import keep_freed_memory
from dynamo.store import Store, start_threads
from mapreduce.engine.plan.specs import MapOutputUpdate, SubjobSpec, Task
from mapreduce.engine.processes import killing, sandbox, task_limits, worker_limits
from mapreduce.engine.processes.scratch import remove
from mapreduce.engine.scheduling.events import AttemptId, TaskId
from mapreduce.engine.tasks.progress import STATUS_CHARACTERS, AttemptProgress, ProgressReporter
from mapreduce.engine.usercode.isolation import pools
from mapreduce.engine.usercode.isolation.taskcode import LoadedOnce
from mapreduce.engine.usercode.shipping.ownership import has_own_thread
from mapreduce.errors import InputChanged, OutputChanged, PieceLost, ScratchFailed
from mapreduce.executor import handlers
from mapreduce.executor.loaded_code import CodeLoader
from mapreduce.executor.messages import IDLE_EXIT, ChildConfig, Message, Rest, Rested, Resume
from mapreduce.features.diagnostics.metering import Meter, process_cpu_s
from mapreduce.features.environments import masking
from mapreduce.features.outcomes import FullResult, Outcome

if TYPE_CHECKING:
    from mapreduce.executor.warm.resting import Resting

_PACKAGE = str(Path(__file__).parents[1]) + os.sep, "mapreduce/engine/shuffle/", "mapreduce/data/"
"""Tracebacks are shown from the first frame outside of this folder. Frames of the compiled core
have the relative paths of its build."""
_THREAD_LEFT = (
    "warning: a thread still runs the job's code after its task has ended, and what it emits is "
    "lost: join it in cleanup()"
)
_KEPT_BYTES = 64 << 20
"""As much as glibc keeps on its own, once a process has freed a buffer of nearly 32 MiB."""
_EXIT_S = 60.0
"""How long a task pauses so that its process can clean up and exit."""

_messages: msgspec.msgpack.Decoder[list[Message]] = msgspec.msgpack.Decoder(list[Message])


def main(fd: int, parent_pipe: int, scratch: str) -> None:
    """Run tasks that arrive on the socket `fd` until the parent exits, which closes `parent_pipe`.
    `scratch` is the process's own folder."""
    for inherited in (fd, parent_pipe):
        os.set_inheritable(inherited, False)
    killing.adopt_orphans()
    killing.resume_on_parent_death()  # the parent may have stopped this process
    watcher = threading.Thread(target=_end_with_parent, args=(parent_pipe, scratch), daemon=True)
    watcher.start()
    # A slow regular expression lets no other thread run, but it does call handlers of signals.
    signal.signal(signal.SIGIO, lambda *_: watcher.join(_EXIT_S))
    killing.signal_when_closed(parent_pipe)
    for stream in (sys.stdout, sys.stderr):
        # Line buffering, so that a crash loses no complete line.
        stream.reconfigure(line_buffering=True, errors="backslashreplace")  # type: ignore[union-attr]
    collect_seldom()
    with contextlib.suppress(OSError, EOFError):  # the parent has exited; `_end_with_parent` acts
        connection: Connection[bytes, bytes] = Connection(fd)
        config = msgspec.msgpack.decode(connection.recv_bytes(), type=ChildConfig)
        Child(config, connection, scratch).serve()
        _exit(scratch)
    threading.Event().wait()


def collect_seldom() -> None:
    """With millions of live pairs, garbage collections are slow and free nothing."""
    gc.freeze()
    gc.set_threshold(100_000, 50, 100)
    gc.enable()


def _end_with_parent(parent_pipe: int, scratch: str) -> None:
    """Wait for the parent to exit, then clean up. Nothing is ever written to the pipe, so the read
    returns only when the parent's end is closed."""
    os.read(parent_pipe, 1)
    _exit(scratch)


def _exit(scratch: str) -> None:
    # A parent that exits normally does this itself; one that was killed can't.
    remove(scratch)
    killing.kill_descendants()
    os.killpg(os.getpgrp(), signal.SIGKILL)


def flush_streams() -> None:
    """Flush everything that was printed, by C code too."""
    for stream in (sys.stdout, sys.stderr):
        try:  # noqa: SIM105 - `suppress` would take longer than the flush
            stream.flush()
        except (OSError, ValueError):
            pass
    with contextlib.suppress(OSError, AttributeError):
        _libc().fflush(None)


@functools.cache
def _libc() -> ctypes.CDLL:
    return ctypes.CDLL(None)


class Child:
    """Runs attempts; keeps the store open and the job's code loaded."""

    def __init__(
        self, config: ChildConfig, connection: "Connection[bytes, bytes]", scratch: str
    ) -> None:
        self._config = config
        self._connection = connection
        self._sending = threading.Lock()
        self._reporter = ProgressReporter(self._send)
        self._scratch = Path(scratch)
        self._store: Store | None = None
        self._subjob: SubjobSpec | None = None
        installed = Path(sandbox.REQUIREMENTS) if config.allowance.is_sandboxed else None
        self._rested = Rested()
        self._resting: Resting | None = None
        if config.may_rest:
            from mapreduce.executor.warm import resting  # only the runs of programs need it

            self._resting = resting.Resting()
        keep = self._resting.results.result if self._resting else None
        self._code = CodeLoader(config.files, self._scratch, installed=installed, keep=keep)
        self._threads = 0
        """The number of threads before user code has started any."""
        self._updates: deque[MapOutputUpdate] = deque()

    def serve(self) -> None:
        """Carry out the parent's messages until it exits. Returns if no further run can follow."""
        while True:
            for message in self._next():
                match message:
                    case SubjobSpec():
                        self._subjob = within(self._config.allowance, message)
                        people.act_for(message.spec.owner)
                    case Task():
                        assert self._subjob is not None
                        self._send(self._outcome(self._subjob, message))
                        self._updates.clear()
                        gc.collect(1)  # a few objects in a cycle may hold megabytes
                    case MapOutputUpdate():
                        self._updates.append(message)  # it may arrive before its attempt
                    case Rest():
                        if not self._rest():
                            return
                        if not self._connection.poll(message.idle_s):
                            os._exit(IDLE_EXIT)  # it has neither a folder nor descendants
                    case Resume():
                        assert self._resting is not None
                        self._config = message.config
                        self._resting.begin_run()
                        self._send(self._rested)

    def _outcome(self, subjob: SubjobSpec, task_spec: Task) -> Outcome:
        meter = Meter(owns_process=True)
        attempt = functools.partial(self._attempt, subjob, task_spec, meter)
        outcome = self._resting.watch(attempt, subjob.spec) if self._resting else attempt()
        is_spent = not self._clean_up() or outcome.spent
        flush_streams()
        return msgspec.structs.replace(
            outcome,
            spent=is_spent,
            keeps_results=not is_spent and self._code.has_results,
            usage=meter.usage,
            process_cpu_seconds=process_cpu_s(),
        )

    def _rest(self) -> bool:
        """End the run. Returns True if this process has results for another."""
        assert self._resting is not None
        self._store = self._subjob = None
        self._updates.clear()
        try:
            self._rested = self._resting.end_run(self._code)
        except Exception:  # the objects of users and libraries may raise anything
            return False
        if killing.kill_descendants():
            return False
        flush_streams()
        self._send(self._rested)
        return bool(self._rested.kept)

    def _next_update(self) -> MapOutputUpdate:
        """The next update for the running attempt. No other messages arrive while it runs."""
        while not self._updates:
            self._updates += (m for m in self._next() if isinstance(m, MapOutputUpdate))
        return self._updates.popleft()

    def _next(self) -> list[Message]:
        return _messages.decode(self._connection.recv_bytes())

    def _send(self, message: Outcome | AttemptProgress | Rested) -> None:
        with self._sending:
            self._connection.send_bytes(msgspec.msgpack.encode(message))

    def _attempt(self, subjob: SubjobSpec, task_spec: Task, meter: Meter) -> Outcome:
        """Run one attempt. Every error, also of user code, becomes part of the outcome."""
        try:
            with task_limits.memory(subjob.spec.memory_limit_bytes):
                result = self._result(subjob, task_spec, meter)
        except PieceLost as error:
            job = task_spec.attempt.task.job
            lost = tuple(TaskId(job, "map", index) for index in sorted(error.map_indexes))
            return Outcome(attempt=task_spec.attempt, error=str(error), lost=lost)
        except LoadedOnce:
            return Outcome(attempt=task_spec.attempt, spent=True)
        except BaseException as error:
            # Also SystemExit: later tasks need this process.
            return Outcome(
                attempt=task_spec.attempt,
                error=self._described(error, subjob),
                is_input_changed=isinstance(error, CorruptData | InputChanged | OutputChanged),
            )
        return Outcome(attempt=task_spec.attempt, result=result)

    def _clean_up(self) -> bool:
        """Kill the processes that a task has left. Returns True if this one can run more tasks."""
        has_thread = threading.active_count() > self._threads and has_own_thread()
        if has_thread:
            with contextlib.suppress(OSError, ValueError):  # user code may have closed the stream
                print(_THREAD_LEFT, file=sys.stderr)
        if killing.kill_descendants():
            self._code.unload()  # its modules may depend on the killed processes
            if pools.may_have_servers():
                pools.remove_leftovers()
                return False
        return not has_thread

    def _result(self, subjob: SubjobSpec, task_spec: Task, meter: Meter) -> FullResult:
        if self._store is None:
            self._store = pickle.loads(self._config.open_store)()
            start_threads(self._store)
            # Before any user code runs, and after the threads of this package have started.
            worker_limits.apply_rlimits(self._config.allowance)
            _tune_malloc(self._config.allowance, subjob)
            self._threads = self._threads or threading.active_count()
        tell = functools.partial(self._tell_of_installing, task_spec.attempt)
        load = functools.partial(self._code.load, subjob, self._store, tell)
        host = handlers.Host(
            self._store,
            self._config.files,
            self._scratch,
            load,
            meter,
            self._config.allowance,
            self._reporter,
            self._next_update,
            tell,
        )
        return handlers.dispatch(host, subjob, task_spec)

    def _tell_of_installing(self, attempt: AttemptId, line: str) -> None:
        """While the job's requirements are installed, that is the attempt's status."""
        text = f"requirements: {line}" if line else ""
        if text:
            print(text, file=sys.stderr)
        status = text[:STATUS_CHARACTERS]
        self._send(AttemptProgress(attempt=attempt, status=status, is_installing=bool(line)))

    def _described(self, error: BaseException, subjob: SubjobSpec) -> str:
        text = describe(error, subjob.spec.env)
        if isinstance(error, ScratchFailed) or full_disk(error):
            text += f"\n{task_limits.room(self._config.place, self._scratch)}"
        if explained := self._config.allowance.explained(error):
            text = f"{text.rstrip()}\n{explained}"
        return text


def within(allowed: worker_limits.WorkerLimits, subjob: SubjobSpec) -> SubjobSpec:
    """Lower the job's `memory_bytes` to half of the worker's memory limit, so that tasks spill
    before they reach the limit."""
    limit = allowed.task_memory_bytes // 2
    if not limit or subjob.spec.memory_bytes <= limit:
        return subjob
    spec = msgspec.structs.replace(subjob.spec, memory_bytes=limit)
    return msgspec.structs.replace(subjob, spec=spec)


def _tune_malloc(allowed: worker_limits.WorkerLimits, subjob: SubjobSpec) -> None:
    """Keep freed buffers in a worker's tasks, unless they would count against a limit. Local tasks
    receive no chunks: they would gain little time, for a higher peak."""
    if allowed.worker and not (allowed.memory_mb or subjob.spec.memory_limit_bytes):
        keep_freed_memory(_KEPT_BYTES)


def full_disk(error: BaseException) -> bool:
    """True if the error means that a disk is full."""
    return isinstance(error, OSError) and error.errno in (errno.ENOSPC, errno.EDQUOT)


def describe(error: BaseException, env: Mapping[str, str]) -> str:
    """Format an error for the user, with the traceback from the first frame of user code, and
    without the values of the job's variables `env`.

    An error of this system without user code in its traceback is one line.
    """
    trace = error.__traceback__
    while trace is not None and trace.tb_frame.f_code.co_filename.startswith(_PACKAGE):
        trace = trace.tb_next
    if trace is None and isinstance(error, DynamoError):
        return masking.masked_error(f"{type(error).__name__}: {error}", env)
    shown = trace or error.__traceback__
    return masking.masked_error("".join(traceback.format_exception(type(error), error, shown)), env)
