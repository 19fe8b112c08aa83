"""Handles through which a parent polls, kills and waits for its task processes."""

import contextlib
import os
import resource
import signal
import subprocess
from typing import NamedTuple, Protocol, Self

from mapreduce.engine.processes import killing, peak_memory


class Ending(NamedTuple):
    """A process's exit status and lifetime resource usage. Unknown usage figures are 0."""

    code: int
    """The exit code, or the negated number of the signal that killed the process."""
    cpu_s: float = 0.0
    peak_bytes: int = 0

    @classmethod
    def of(cls, status: int, used: resource.struct_rusage) -> Self:
        """Create an `Ending` from the status and resource usage that `os.wait4` returns."""
        code = os.waitstatus_to_exitcode(status)
        return cls(code, used.ru_utime + used.ru_stime, peak_memory.maxrss_bytes(used))


class Launched(Protocol):
    """A handle to a spawned or forked task process. `pid`, `poll` and `kill` are thread-safe."""

    output: int
    """The read end of the pipe for the process's stdout and stderr."""
    has_failed_to_start: bool
    """Whether the process could not be started, which is not the fault of any task."""

    @property
    def pid(self) -> int:
        """The process ID, or 0 before the start and after reaping, when the ID may be reused."""

    def poll(self) -> Ending | None:
        """Return how the process ended, or None if it has not ended yet."""

    def kill(self) -> None:
        """Kill the process and all its descendants."""

    def await_exit(self, most_s: float) -> None:
        """Wait briefly for the exit status, after the process's socket has closed.

        Otherwise a following `kill` could replace the real exit status with SIGKILL.
        """

    def wait(self) -> Ending: ...

    def close(self) -> None:
        """Free the file descriptors of a process that has ended."""

    def disown(self) -> None:
        """Close this handle without killing the process. Call this in a fork of the parent."""


class Spawned:
    """A `Launched` subprocess that leads its own session, with `killing.MARK` set to `mark`."""

    has_failed_to_start = False

    def __init__(self, process: "subprocess.Popen[bytes]", mark: str, is_sandbox: bool) -> None:
        assert process.stdout is not None
        self._process = process
        self._stdout = process.stdout
        self._mark = mark
        self._is_sandbox = is_sandbox
        self.output = process.stdout.fileno()

    @property
    def pid(self) -> int:
        return self._process.pid if self._process.returncode is None else 0

    def poll(self) -> Ending | None:
        code = self._process.poll()
        return None if code is None else Ending(code)

    def kill(self) -> None:
        has_exited = self._process.returncode is not None
        if self._is_sandbox and not has_exited:
            # The kernel kills the whole sandbox with its first process, however fast it forks.
            killing.send(self._process.pid, signal.SIGKILL)
            has_exited = True
        kill = killing.kill_leftovers if has_exited else killing.kill_task
        kill(self._process.pid, self._mark)

    def wait(self) -> Ending:
        if self._process.returncode is None:
            with contextlib.suppress(ChildProcessError):  # another thread has just waited for it
                ending = Ending.of(*os.wait4(self._process.pid, 0)[1:])
                self._process.returncode = ending.code
                # The child's `ru_maxrss` includes this parent's memory before exec, so it is
                # only meaningful if it exceeds the parent's own peak.
                own_bytes = peak_memory.maxrss_bytes(resource.getrusage(resource.RUSAGE_SELF))
                return ending if ending.peak_bytes > own_bytes else ending._replace(peak_bytes=0)
        return Ending(self._process.wait())

    def await_exit(self, most_s: float) -> None:
        if self._is_sandbox:  # bubblewrap exits after the sandboxed process, with its exit code
            with contextlib.suppress(subprocess.TimeoutExpired):
                self._process.wait(most_s)

    def close(self) -> None:
        self._stdout.close()

    def disown(self) -> None:
        self._process.returncode = 0
        self.close()
