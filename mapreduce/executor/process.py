"""The parent's side of one child process that runs tasks.

It has a socket for messages, a pipe for everything that user code prints, and a pipe that closes
when the parent exits.
"""

import contextlib
import os
import selectors
import signal
import time
from collections.abc import Callable, Sequence
from multiprocessing.connection import Connection, Pipe
from pathlib import Path
from typing import Protocol

import msgspec

from dynamo.errors import UNDECODABLE
from mapreduce.engine.plan import store_keys
from mapreduce.engine.plan.notes import Note
from mapreduce.engine.plan.specs import (
    JobSpec,
    MapOutputUpdate,
    SubjobSpec,
    Task,
    TaskSpec,
    slices_of,
)
from mapreduce.engine.processes import killing, sandbox, scratch, task_limits
from mapreduce.engine.processes.launched import Launched
from mapreduce.engine.processes.output_tail import OutputTail
from mapreduce.engine.processes.worker_limits import BindMount
from mapreduce.engine.runs import killed_tasks
from mapreduce.engine.scheduling.events import AttemptId
from mapreduce.engine.tasks.progress import AttemptProgress
from mapreduce.engine.usercode import secrets
from mapreduce.executor import launching
from mapreduce.executor.child_channel import ChildChannel
from mapreduce.executor.launching import Origin
from mapreduce.executor.messages import ChildConfig, Rest, Rested, Resume
from mapreduce.executor.templates import pool
from mapreduce.features.diagnostics.usage_watch import UsageWatch
from mapreduce.features.outcomes import Outcome

_ERROR_LENGTH = 64 << 10
"""Longer errors are cut in the middle, as they are sent to the master and printed."""
_SHOWN_BYTES = 4 << 10
"""How much of the output is shown in the error when a process dies."""
_MESSAGE_BYTES = 256 << 20
"""The maximum size of a message from the child."""
_FLUSH_POLL_S = 0.05
"""The interval at which queued messages are offered to a child that does not read."""
_EXIT_WAIT_S = 0.5
"""How long to wait for a process's exit status after its socket has closed."""

_KILL_WAIT_S = 60.0
_REST_WAIT_S = 60.0
"""How long a process may take to end a run, or to begin the next."""
_SIGNALLED = 128
"""bubblewrap exits with this number plus the signal that killed the sandboxed process."""


class StoreEndpoint(Protocol):
    """A sandbox's connection to the store (see `dynamo.net.server.proxy.ProxyEndpoint`)."""

    folder: str

    def allow(self, prefixes: tuple[str, ...]) -> None:
        """Allow writes of keys with these prefixes, and of no others."""

    def close(self) -> None: ...


OpenEndpoint = Callable[[], StoreEndpoint]


class TaskProcess:
    """The parent's handle to one child process that runs tasks.

    Any thread may use `kill`, `update_reduce` and `printed`. The slot's thread runs the
    attempts and ends the process.
    """

    def __init__(
        self,
        config: ChildConfig,
        origin: Origin,
        open_gate: OpenEndpoint | None = None,
        *,
        is_fork: bool = False,
    ) -> None:
        """Create a scratch folder, start the process, and send it `config`. Raises OSError."""
        self.origin = origin
        self._is_resting = self._is_resumed = self._has_ended = False
        # The store proxy's sockets are in this folder too.
        scratch.provide_root(config.allowance.scratch_root)
        self._endpoint = open_gate() if open_gate else None
        if self._endpoint is not None:
            config = _with_store_sockets(config, self._endpoint.folder)
        self.scratch, self._scratch_lock = scratch.create(config.allowance.scratch_root)
        """The process's own folder, deleted when the process has ended in any way."""
        self._connection: Connection[bytes, bytes]
        self._connection, child_end = Pipe()
        for end in (self._connection, child_end):
            # A program that has patched its sockets for gevent makes them non-blocking.
            os.set_blocking(end.fileno(), True)
        closes_with_parent, self._parent_pipe = os.pipe()
        fds = [child_end.fileno(), closes_with_parent]
        self.allowance = config.allowance
        self._process: Launched
        try:
            if is_fork:
                self._process = pool.fork(origin, fds, self.scratch)
            else:
                self._process = launching.spawned(fds, self.scratch, config.allowance, origin)
        except Exception:
            self._remove_folders()
            self._connection.close()
            os.close(self._parent_pipe)
            raise
        finally:
            child_end.close()
            os.close(closes_with_parent)
        self._tail = OutputTail(self._process.output)
        self._selector = selectors.DefaultSelector()
        self._selector.register(self._connection, selectors.EVENT_READ)
        self._selector.register(self._tail.fd, selectors.EVENT_READ)
        self._channel = ChildChannel(self._connection)
        self._watch = UsageWatch(self._process)
        self._limit_s = self._limited_since = 0.0
        self._is_starting = is_fork
        """Whether the fork may still await its template's imports, which time limits exclude."""
        self._subjob: SubjobSpec | None = None
        """The last subjob that was sent to the child."""
        self.followers: list[Task] = []
        """The rest of the bundle that the process is running. Pass each of them to `run`."""
        self.spent = False
        """True if the process can't run further attempts."""
        self.has_failed = False
        """Whether an attempt has raised an error in this process."""
        self.run_id = ""
        """The run that this process serves, or "" until its slot assigns it to a run."""
        self.has_results = False
        """Whether the process holds results of `per_process` functions."""
        self.rested = Rested()
        """The process's answer to the last `Rest` message."""
        self._fail_reason = ""
        """The reason passed to `fail`, if that has killed the process."""
        with contextlib.suppress(OSError):  # if the child has died, its first attempt reports that
            self._connection.send_bytes(msgspec.msgpack.encode(config))

    @property
    def alive(self) -> bool:
        return self._process.poll() is None

    @property
    def has_folders(self) -> bool:
        """Whether the scratch and socket folders still exist. They may be deleted while idle."""
        gate = [self._endpoint.folder] if self._endpoint else []
        return all(map(os.path.isdir, [self.scratch, *gate]))

    @property
    def has_failed_to_start(self) -> bool:
        return self._process.has_failed_to_start

    @property
    def is_loaded(self) -> bool:
        """Whether the process has received a task of its run, and so has loaded the code."""
        return self._subjob is not None

    @property
    def pid(self) -> int:
        return self._process.pid

    @property
    def printed(self) -> str:
        """The end of what the current attempt has printed so far."""
        return self._tail.text()

    def kill(self) -> None:
        """Kill the process and every process that user code has started from it."""
        self.spent = True
        if not self._has_ended:
            self._process.kill()

    def fail(self, reason: str) -> None:
        """Kill the process, and let its attempt fail with this reason."""
        self._fail_reason = self._fail_reason or reason
        self._watch.measure()
        self.kill()

    def kill_and_wait(self) -> None:
        """Kill a sandboxed process, and wait until its socket has closed.

        The process outlives bubblewrap by a moment. Calling `end` in that moment would make
        the process delete its scratch folder.
        """
        self.kill()
        self._connection.poll(_KILL_WAIT_S)

    def end(self) -> None:
        """Kill the process and release its resources."""
        self.kill()
        self._process.wait()
        self._has_ended = True
        self._remove_folders()
        self._process.close()
        self._close()

    def disown(self) -> None:
        """Close this handle without killing the idle process. Call this in a fork of the parent."""
        self._process.disown()
        self._close()

    def _close(self) -> None:
        self._selector.close()
        os.close(self._parent_pipe)
        self._connection.close()

    def _remove_folders(self) -> None:
        if self._endpoint is not None:
            self._endpoint.close()
        if not self._is_resting:
            scratch.remove(self.scratch)
            os.close(self._scratch_lock)

    def rest(self, rest: Rest) -> None:
        """Tell the process that its run has ended. Call `has_rested` next."""
        with contextlib.suppress(OSError):  # the child has exited, which `has_rested` detects
            self._channel.send([rest])

    def has_rested(self) -> bool:
        """Wait for the answer to `rest`, and return True if the process keeps results.

        Such a process waits for the next run, and its scratch folder is removed meanwhile.
        """
        self.rested = self._answer()
        if self.rested.kept:
            self._remove_folders()
            self._is_resting = True
            self._subjob = None
            self.run_id = ""
        return self._is_resting

    def resume(self, config: ChildConfig) -> bool:
        """Wake an idle process for another run. Return False if that fails."""
        try:
            Path(self.scratch).mkdir(0o700)
            self._scratch_lock = scratch.locked(self.scratch)
            self._is_resting = False
            self._is_resumed = True
            self._channel.send([Resume(config)])
        except OSError:
            return False
        return bool(self._answer().kept)

    def _answer(self) -> Rested:
        """Wait for the child's `Rested` message. Return an empty one if it has died or hangs."""
        with contextlib.suppress(OSError, EOFError, *UNDECODABLE):
            if self._connection.poll(_REST_WAIT_S):
                answer = msgspec.msgpack.decode(self._connection.recv_bytes(), type=Rested)
                self._tail.read()
                self._tail.clear()
                return answer
        return Rested()

    def run(
        self,
        subjob: SubjobSpec,
        task_spec: Task,
        on_progress: Callable[[AttemptProgress], None],
        followers: Sequence[Task] = (),
    ) -> Outcome:
        """Run an attempt, until it ends, the process dies or the time limit is reached."""
        if self._subjob is not None:
            self._tail.read()  # a thread of an earlier task may have printed something since
            self._tail.clear()
            if self.allowance.is_sandboxed:
                self._watch.reset_peaks()
        if self._endpoint is not None:
            self._endpoint.allow(store_keys.written_by_tasks(subjob.run))
        try:
            if self.followers:
                del self.followers[0]
            else:
                self.followers = [*followers]
                tasks = task_spec, *followers
                self._channel.send(tasks if self._subjob == subjob else (subjob, *tasks))
            self._subjob = subjob
            message = self._outcome(task_spec.attempt, on_progress)
            self._check(subjob, task_spec, message)
        except TimeoutError:
            return self._stopped(task_spec, task_limits.too_slow(subjob.spec.time_limit_s))
        except UNDECODABLE as error:  # user code can write to the socket too
            return self._stopped(task_spec, f"the task's process sent an invalid message: {error}")
        except (OSError, EOFError):
            return self._died(subjob.spec, task_spec)
        finally:
            self._channel.clear()
        self._watch.end(message)
        if message.spent or not message.result:
            self.followers.clear()
        # Replace the process after a failure under a disk limit, because leftover files would
        # count against the next attempt.
        self.spent |= message.spent or bool(message.error and self.allowance.disk_mb)
        # Also replace a reused process, because an earlier run's state may have caused the error.
        self.spent |= bool(message.error and self._is_resumed)
        self.has_failed |= bool(message.error)
        self.has_results = message.keeps_results or self._is_resumed
        ignores_limit = subjob.spec.memory_limit_bytes and not task_limits.CAN_LIMIT_MEMORY
        if ignores_limit and self.allowance.worker:  # a local run has warned at its start
            message = _with_warning(message, task_limits.MEMORY_NOT_LIMITED)
        return msgspec.structs.replace(
            message,
            output=self._tail.text(),
            error=shortened(message.error),
            usage=message.usage or self._watch.usage,
        )

    def _outcome(
        self, attempt: AttemptId, on_progress: Callable[[AttemptProgress], None]
    ) -> Outcome:
        """Wait for an attempt's outcome, and meanwhile report its progress and resource usage."""
        self._watch.begin()
        progress = AttemptProgress(attempt=attempt)
        while not isinstance(message := self._receive(), Outcome):
            if message is None:
                self._watch.measure()
            else:
                self.followers.clear()
            if message and message.attempt == attempt:
                self._limited_since += message.waited_s - progress.waited_s
                progress = message
                self._watch.records = message.usage.records if message.usage else 0
            on_progress(msgspec.structs.replace(progress, usage=self._watch.usage))
        return message

    def update_reduce(self, update: MapOutputUpdate) -> None:
        """Send further pieces to the running attempt. Never blocks."""
        self._channel.enqueue(update)

    def limit_time(self, limit_s: float) -> None:
        """Restart the time limit of the current attempt. 0 means no limit."""
        # Set the start first, so the slot's thread never applies a new limit to an old start.
        self._limited_since = time.monotonic()
        self._limit_s = limit_s

    def _receive(self) -> Outcome | AttemptProgress | None:
        """Return the child's next message, or None when its usage is due to be measured.

        Raises EOFError if the child has died, and TimeoutError at the attempt's time limit.
        """
        while (wait_s := self._watch.due_at - time.monotonic()) > 0:
            self._channel.flush()
            if self._channel.has_queued:
                wait_s = min(wait_s, _FLUSH_POLL_S)
            if self._is_starting:
                self._is_starting = not self.pid
                self._limited_since = time.monotonic()
            if limit_s := self._limit_s:
                wait_s = min(wait_s, self._limited_since + limit_s - time.monotonic())
                if wait_s <= 0 and not self._is_starting:
                    raise TimeoutError
            ready = {key.fileobj for key, _ in self._selector.select(wait_s)}
            if self._tail.fd in ready and not self._tail.read():
                self._selector.unregister(self._tail.fd)
            if self._connection in ready:
                message = _messages.decode(self._connection.recv_bytes(_MESSAGE_BYTES))
                self._tail.read()
                return message
            if not ready and not self.alive:  # a dead child's descendants may hold the socket open
                raise EOFError
        return None

    def _check(self, subjob: SubjobSpec, task_spec: Task, outcome: Outcome) -> None:
        """Raise `msgspec.ValidationError` for an outcome that refers to other attempts or runs.

        Sandboxed code could otherwise forge an outcome to reach their data.
        """
        if outcome.attempt != task_spec.attempt:
            raise msgspec.ValidationError(f"an outcome of {outcome.attempt}")
        if others := [str(task) for task in outcome.lost if task.job != subjob.name]:
            raise msgspec.ValidationError(f"the loss of {others[0]}, which is another job's task")
        if self._endpoint is not None and outcome.result is not None:
            from mapreduce.data.outputs.store import is_written_for  # only sandboxes need it

            for part in outcome.result.parts:
                if not is_written_for(part, subjob.run):
                    raise msgspec.ValidationError(f"{part.name} with chunks of another run")
        if outcome.result and outcome.result.pieces and outcome.result.map_output.origin:
            raise msgspec.ValidationError("pieces of another run")

    def _stopped(self, task_spec: Task, reason: str) -> Outcome:
        self._watch.measure()
        self.kill()
        self._watch.wait()  # until then `alive` is True
        return self._failed(task_spec.attempt, reason)

    def _died(self, spec: JobSpec, task_spec: Task) -> Outcome:
        self._process.await_exit(_EXIT_WAIT_S)
        self.kill()
        code = self._watch.wait()
        if self.has_failed_to_start:
            return Outcome(attempt=task_spec.attempt, spent=True)
        if self._fail_reason:
            return self._failed(task_spec.attempt, self._fail_reason)
        if self.allowance.is_sandboxed and code > _SIGNALLED:
            code = _SIGNALLED - code
        error = f"the task's process {_exit_reason(code)} while it ran {task_spec.attempt}"
        if code == -signal.SIGKILL:
            error += f"; {killed_tasks.REMEDY}"
        if spec.memory_limit_bytes and task_limits.CAN_LIMIT_MEMORY:
            error += f"; {task_limits.too_large(spec.memory_limit_bytes)}"
        if self.allowance.memory_mb:
            error += f"; {self.allowance.explained(MemoryError())}"
        if isinstance(task_spec, TaskSpec) and not spec.skip_bad_records:
            if task_input := _describe_input(task_spec):
                error += f"; its input was {task_input}"
            # SIGKILL may mean that other tasks took the memory. Skipping would lose good records.
            if code != -signal.SIGKILL:
                error += "; skip_bad_records would find a record that causes this"
        return self._failed(task_spec.attempt, error)

    def _failed(self, attempt: AttemptId, error: str) -> Outcome:
        self._tail.read()
        env = self._subjob.spec.env if self._subjob else {}
        if printed := secrets.masked(self._tail.text(), env)[-_SHOWN_BYTES:]:
            error += f"; its last output:\n{printed}"
        return Outcome(
            attempt=attempt,
            error=error,
            output=self._tail.text(),
            usage=self._watch.usage,
            spent=True,
        )


def _with_warning(outcome: Outcome, text: str) -> Outcome:
    if outcome.result is None:
        return outcome
    notes = *outcome.result.notes, Note(topic="warning", text=text)
    result = msgspec.structs.replace(outcome.result, notes=notes)
    return msgspec.structs.replace(outcome, result=result)


def _with_store_sockets(config: ChildConfig, folder: str) -> ChildConfig:
    """Mount the folder of the store's sockets in the sandbox."""
    binds = (*config.allowance.binds, BindMount(folder, sandbox.STORE))
    allowance = msgspec.structs.replace(config.allowance, binds=binds)
    return msgspec.structs.replace(config, allowance=allowance)


_messages: msgspec.msgpack.Decoder[Outcome | AttemptProgress] = msgspec.msgpack.Decoder(
    Outcome | AttemptProgress
)


def shortened(error: str, most: int = _ERROR_LENGTH) -> str:
    """Cut out the middle of an error message that is longer than `most` characters.

    >>> print(shortened("ValueError: " + 500 * "x", most=30))
    ValueError: xxx
    [482 characters omitted]
    xxxxxxxxxxxxxxx
    """
    omitted = len(error) - most
    if omitted <= 0:
        return error
    half = most // 2
    return f"{error[:half]}\n[{omitted:,} characters omitted]\n{error[-half:]}"


def _describe_input(task_spec: Task) -> str:
    """Return a short description of a map task's input, for an error."""
    if not (slices := slices_of(task_spec)):
        return ""
    first, *others = slices
    if first.source == "scan":
        return f"partition {first.start} of {first.path}"
    more = f" and {len(others)} more" if others else ""
    if first.source == "range":
        return f"{first.path}, the records in range({first.start}, {first.stop}){more}"
    return f"{first.path}, bytes {first.start} to {first.stop}{more}"


def _exit_reason(code: int) -> str:
    """Describe how a process ended.

    >>> _exit_reason(3), _exit_reason(-11), _exit_reason(-40)
    ('ended with exit code 3', 'was killed by SIGSEGV', 'was killed by signal 40')
    """
    if code >= 0:
        return f"ended with exit code {code}"
    name = killing.signal_name(-code) or f"signal {-code}"
    hint = " (by hand, or because memory ran out)" if name == "SIGKILL" else ""
    return f"was killed by {name}{hint}"
