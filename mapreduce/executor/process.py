"""The parent's side of one child process that runs tasks.

It has a socket for messages, a pipe for everything that user code prints, and a pipe that closes
when the parent exits.
"""

import contextlib
import os
import secrets
import selectors
import signal
import subprocess
import time
from collections.abc import Callable, Mapping
from multiprocessing.connection import Connection, Pipe
from pathlib import Path
from typing import Protocol

import msgspec

from dynamo.errors import UNDECODABLE
from mapreduce.diagnostics.usage_watch import UsageWatch
from mapreduce.environments import masking
from mapreduce.executor import launching
from mapreduce.executor.child_channel import ChildChannel
from mapreduce.executor.messages import ChildConfig, Ready, Rest, Resume
from mapreduce.jobs import store_keys
from mapreduce.jobs.specs import JobSpec, MapOutputUpdate, SubjobSpec, Task, TaskSpec, slices_of
from mapreduce.outcomes import Outcome
from mapreduce.processes import killing, sandbox, scratch, task_limits
from mapreduce.processes.output_tail import OutputTail
from mapreduce.processes.worker_limits import BindMount
from mapreduce.scheduling.events import AttemptId
from mapreduce.tasks.progress import AttemptProgress

_ERROR_LENGTH = 64 << 10
"""Longer errors are cut in the middle, as they are sent to the master and printed."""
_SHOWN_BYTES = 4 << 10
"""How much of the output is shown in the error when a process dies."""
_MESSAGE_BYTES = 256 << 20
"""The maximum size of a message from the child."""
_FLUSH_POLL_S = 0.05
"""The interval at which queued messages are offered to a child that does not read."""
_EXIT_WAIT_S = 0.5
"""bubblewrap exits a moment after the sandboxed process, with its exit code."""

_KILL_WAIT_S = 60.0
_READY_WAIT_S = 10.0
"""How long a process may take to end a run, or to begin the next."""
_SIGNALLED = 128
"""bubblewrap exits with this number plus the signal that killed the sandboxed process."""


class StoreEndpoint(Protocol):
    """The connection of a sandboxed process to the store
    (`dynamo.net.server.proxy.ProxyEndpoint`)."""

    folder: str

    def allow(self, prefixes: tuple[str, ...]) -> None:
        """Allow writes of keys with these prefixes, and of no others."""

    def close(self) -> None: ...


OpenEndpoint = Callable[[], StoreEndpoint]


class TaskProcess:
    """One child process. Any thread may call `kill`, `update_reduce` and `printed`, only its slot's
    thread the rest."""

    def __init__(
        self,
        config: ChildConfig,
        open_gate: OpenEndpoint | None = None,
        variables: Mapping[str, str] | None = None,
        *,
        may_rest: bool = False,
    ) -> None:
        """Start the process and send it `config`, with its own scratch folder. `variables` are
        added to its environment. With `may_rest` it can serve later runs too. Raises OSError."""
        self._endpoint = open_gate() if open_gate else None
        if self._endpoint is not None:
            config = _with_store_sockets(config, self._endpoint.folder)
        self.scratch, self._scratch_lock = scratch.create(config.allowance.scratch_root)
        """The process's own folder, deleted when the process has ended in any way."""
        if may_rest:
            began_ns = os.fstat(self._scratch_lock).st_ctime_ns
            config = msgspec.structs.replace(config, began_ns=began_ns)
        self._connection: Connection[bytes, bytes]
        self._connection, child_end = Pipe()
        for end in (self._connection, child_end):
            # A program that has patched its sockets for gevent makes them non-blocking.
            os.set_blocking(end.fileno(), True)
        closes_with_parent, self._parent_pipe = os.pipe()
        fds = [child_end.fileno(), closes_with_parent]
        self._mark = secrets.token_hex(8)
        self.allowance = config.allowance
        try:
            self._process = launching.launched(
                fds, self._mark, self.scratch, config.allowance, variables or {}
            )
        except OSError:
            self._remove_folders()
            raise
        child_end.close()
        os.close(closes_with_parent)
        assert self._process.stdout is not None
        self._tail = OutputTail(self._process.stdout.fileno())
        self._selector = selectors.DefaultSelector()
        self._selector.register(self._connection, selectors.EVENT_READ)
        self._selector.register(self._tail.fd, selectors.EVENT_READ)
        self._channel = ChildChannel(self._connection)
        self._watch = UsageWatch(self._process)
        self._deadline: float | None = None
        self._subjob: SubjobSpec | None = None
        """The last subjob that was sent to the child."""
        self.spent = False
        """True if the process can't run further attempts."""
        self.has_failed = False
        """True if an attempt has raised an error in it."""
        self.kept_for = ""
        """The run whose results of `per_process` it has, if any. It runs no task of another."""
        self._fail_reason = ""
        """The reason passed to `fail`, if that has killed the process."""
        self.kept_bytes = 0
        """As in its last `Ready`."""
        self._is_resting = False
        self._is_resumed = False
        self._unanswered = 0
        """How many `Ready` are due."""
        with contextlib.suppress(OSError):  # it has died already; the first attempt reports it
            self._connection.send_bytes(msgspec.msgpack.encode(config))

    @property
    def alive(self) -> bool:
        return self._process.poll() is None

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
        if self._is_resting:  # it has no descendants, and the search for them is slow
            self._process.kill()
            return
        has_exited = self._process.returncode is not None
        if self.allowance.is_sandboxed and not has_exited:
            # The kernel kills the whole sandbox with its first process, however fast it forks.
            killing.send(self._process.pid, signal.SIGKILL)
            has_exited = True
        kill = killing.kill_leftovers if has_exited else killing.kill_task
        kill(self._process.pid, self._mark)

    def fail(self, reason: str) -> None:
        """Kill the process, and let its attempt fail with this reason."""
        self._fail_reason = self._fail_reason or reason
        self._watch.measure()
        self.kill()

    def kill_and_wait(self) -> None:
        """Kill a sandbox, and wait until it has closed its socket. It outlives bubblewrap by a
        moment, in which `end` would make it delete its scratch folder."""
        self.kill()
        self._connection.poll(_KILL_WAIT_S)

    def end(self) -> None:
        """Kill the process and release its resources."""
        self.kill()
        self._process.wait()
        self._remove_folders()
        self._close()

    def disown(self) -> None:
        """In a fork of the parent: leave a resting process to the parent."""
        self._process.returncode = 0
        self._close()

    def _close(self) -> None:
        self._selector.close()
        if self._process.stdout is not None:
            self._process.stdout.close()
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
        self._ask(rest)

    def has_rested(self) -> bool:
        """True if it has dropped all of its run, and waits for the next without a scratch folder.
        One that has had no task may still be starting, and answers later."""
        if self._subjob is not None and not self._is_ready():
            return False
        self._remove_folders()
        self._is_resting, self._subjob, self.kept_for = True, None, ""
        return True

    def resume(self, config: ChildConfig) -> bool:
        """Let a resting process begin another run. Returns False if it has no scratch folder. If it
        can't serve the run, its first attempt does not begin."""
        try:
            Path(self.scratch).mkdir(0o700)
            self._scratch_lock = scratch.locked(self.scratch)
        except OSError:
            return False
        self._is_resting, self._is_resumed = False, True
        self._ask(Resume(config))
        return True

    def _ask(self, message: Rest | Resume) -> None:
        self._unanswered += 1
        with contextlib.suppress(OSError):  # it has exited, and won't answer
            self._channel.send([message])

    def _is_ready(self) -> bool:
        """Wait for the answers that are due."""
        try:
            while self._unanswered and self._connection.poll(_READY_WAIT_S):
                ready = msgspec.msgpack.decode(self._connection.recv_bytes(), type=Ready)
                self.kept_bytes = ready.kept_bytes
                self._unanswered -= 1
        except (OSError, EOFError, *UNDECODABLE):
            return False
        self._tail.read()
        self._tail.clear()
        return not self._unanswered

    def may_run(self, run: str) -> bool:
        """False for a sandbox that has run the code of another run: it must not see what that has
        left in memory or in the scratch folder. Also False if it is kept for another run."""
        last = self._subjob.run if self.allowance.is_sandboxed and self._subjob else ""
        return (last or self.kept_for) in ("", run)

    def run(
        self,
        subjob: SubjobSpec,
        task_spec: Task,
        on_progress: Callable[[AttemptProgress], None],
    ) -> Outcome:
        """Run an attempt, until it ends, the process dies or the time limit is reached."""
        if self._unanswered and not self._is_ready():
            self.spent = True
            return Outcome(attempt=task_spec.attempt, spent=True)
        if self._subjob is not None:
            self._tail.read()  # a thread of an earlier task may have printed something since
            self._tail.clear()
            if self.allowance.is_sandboxed:
                self._watch.reset_peaks()
        if self._endpoint is not None:
            self._endpoint.allow(store_keys.written_by_tasks(subjob.run))
        try:
            self._channel.send([task_spec] if self._subjob == subjob else [subjob, task_spec])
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
        # The files that a failed attempt has left would count towards the limit of the next one.
        self.spent |= message.spent or bool(message.error and self.allowance.disk_mb)
        # What an earlier run has left may be the cause of an error.
        self.spent |= bool(message.error and self._is_resumed)
        self.has_failed |= bool(message.error)
        self.kept_for = subjob.run if message.keeps_results else ""
        return msgspec.structs.replace(
            message,
            output=self._tail.text(),
            error=shortened(message.error),
            usage=message.usage or self._watch.usage,
        )

    def _outcome(
        self, attempt: AttemptId, on_progress: Callable[[AttemptProgress], None]
    ) -> Outcome:
        """Wait for the end of an attempt, and pass on its progress with what it has used."""
        self._watch.begin()
        progress = AttemptProgress(attempt=attempt)
        while not isinstance(message := self._receive(), Outcome):
            if message is None:
                self._watch.measure()
            elif message.attempt == attempt:
                progress = message
                self._watch.records = message.usage.records if message.usage else 0
            on_progress(msgspec.structs.replace(progress, usage=self._watch.usage))
        return message

    def update_reduce(self, update: MapOutputUpdate) -> None:
        """Send further pieces to the running attempt. Never blocks."""
        self._channel.enqueue(update)

    def limit_time(self, limit_s: float) -> None:
        """Start the time limit of an attempt; 0 is none."""
        self._deadline = time.monotonic() + limit_s if limit_s else None

    def _receive(self) -> Outcome | AttemptProgress | None:
        """The next message of the child, or None when it is time to measure it. Raises EOFError if
        it has died, and TimeoutError at the deadline."""
        while (wait_s := self._watch.due_at - time.monotonic()) > 0:
            self._channel.flush()
            if self._channel.has_queued:
                wait_s = min(wait_s, _FLUSH_POLL_S)
            if self._deadline is not None:
                wait_s = min(wait_s, self._deadline - time.monotonic())
                if wait_s <= 0:
                    raise TimeoutError
            ready = {key.fileobj for key, _ in self._selector.select(wait_s)}
            if self._tail.fd in ready and not self._tail.read():
                self._selector.unregister(self._tail.fd)
            if self._connection in ready:
                message = _messages.decode(self._connection.recv_bytes(_MESSAGE_BYTES))
                self._tail.read()
                return message
            if not ready and not self.alive:  # its own children may hold the socket open
                raise EOFError
        return None

    def _check(self, subjob: SubjobSpec, task_spec: Task, outcome: Outcome) -> None:
        """Raise `msgspec.ValidationError` for an outcome that affects other attempts or runs.
        Sandboxed code could reach their data with one."""
        if outcome.attempt != task_spec.attempt:
            raise msgspec.ValidationError(f"an outcome of {outcome.attempt}")
        if others := [str(task) for task in outcome.lost if task.job != subjob.name]:
            raise msgspec.ValidationError(f"the loss of {others[0]}, which is another job's task")
        if self._endpoint is not None and outcome.result is not None:
            from mapreduce.data.outputs.store import is_written_for  # only sandboxes need it

            for part in outcome.result.parts:
                if not is_written_for(part, subjob.run):
                    raise msgspec.ValidationError(f"{part.name} with chunks of another run")
        if outcome.result and any(piece.origin for piece in outcome.result.pieces):
            raise msgspec.ValidationError("pieces of another run")

    def _stopped(self, task_spec: Task, reason: str) -> Outcome:
        self._watch.measure()
        self.kill()
        self._watch.wait()  # until then `alive` is True
        return self._failed(task_spec.attempt, reason)

    def _died(self, spec: JobSpec, task_spec: Task) -> Outcome:
        if self.allowance.is_sandboxed:
            with contextlib.suppress(subprocess.TimeoutExpired):
                self._process.wait(_EXIT_WAIT_S)
        self.kill()
        code = self._watch.wait()
        if self._fail_reason:
            return self._failed(task_spec.attempt, self._fail_reason)
        if self.allowance.is_sandboxed and code > _SIGNALLED:
            code = _SIGNALLED - code
        error = f"the task's process {_exit_reason(code)} while it ran {task_spec.attempt}"
        if spec.memory_limit_bytes:
            error += f"; {task_limits.too_large(spec.memory_limit_bytes)}"
        if self.allowance.memory_mb:
            error += f"; {self.allowance.explained(MemoryError())}"
        if isinstance(task_spec, TaskSpec) and not spec.skip_bad_records:
            error += (
                f"; {_input_of(task_spec)}skip_bad_records would find a record that causes this"
            )
        return self._failed(task_spec.attempt, error)

    def _failed(self, attempt: AttemptId, error: str) -> Outcome:
        self._tail.read()
        env = self._subjob.spec.env if self._subjob else {}
        if printed := masking.masked(self._tail.text(), env)[-_SHOWN_BYTES:]:
            error += f"; its last output:\n{printed}"
        return Outcome(
            attempt=attempt,
            error=error,
            output=self._tail.text(),
            usage=self._watch.usage,
            spent=True,
        )


def _with_store_sockets(config: ChildConfig, folder: str) -> ChildConfig:
    """Mount the folder of the store's sockets in the sandbox."""
    binds = (*config.allowance.binds, BindMount(folder, sandbox.STORE))
    allowance = msgspec.structs.replace(config.allowance, binds=binds)
    return msgspec.structs.replace(config, allowance=allowance)


_messages: msgspec.msgpack.Decoder[Outcome | AttemptProgress] = msgspec.msgpack.Decoder(
    Outcome | AttemptProgress
)


def shortened(error: str, most: int = _ERROR_LENGTH) -> str:
    """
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


def _input_of(task_spec: Task) -> str:
    """A short description of a map task's input, for an error."""
    if not (slices := slices_of(task_spec)):
        return ""
    first, *others = slices
    more = f" and {len(others)} more" if others else ""
    return f"its input was {first.path}, bytes {first.start} to {first.stop}{more}; "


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
