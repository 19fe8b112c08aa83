"""A process that runs tasks, as the process that has launched it sees it."""

import contextlib
import os
import resource
import signal
import subprocess
from typing import NamedTuple, Protocol, Self

from mapreduce.engine.processes import killing, peak_memory


class Ending(NamedTuple):
    """How a process has ended, and what it has used in its whole life; 0 if that is not known."""

    code: int
    """Its exit code, or the negative number of the signal that has killed it."""
    cpu_s: float = 0.0
    peak_bytes: int = 0

    @classmethod
    def of(cls, status: int, used: resource.struct_rusage) -> Self:
        """From the results of `os.wait4`."""
        code = os.waitstatus_to_exitcode(status)
        return cls(code, used.ru_utime + used.ru_stime, peak_memory.maxrss_bytes(used))


class Launched(Protocol):
    """Any thread may use `pid`, `poll` and `kill`."""

    output: int
    """The pipe to which it prints."""
    has_failed_to_start: bool
    """True if it has ended without having begun, through no fault of a task."""

    @property
    def pid(self) -> int:
        """0 until it has begun, and after it was waited for: another process may get its id."""

    def poll(self) -> Ending | None:
        """None until it has ended."""

    def kill(self) -> None:
        """Kill it, and every process that it has started."""

    def await_exit(self, most_s: float) -> None:
        """Its socket has closed. Wait if `kill` could still hide how it has ended."""

    def wait(self) -> Ending: ...

    def close(self) -> None:
        """Free the file descriptors of a process that has ended."""

    def disown(self) -> None:
        """In a fork of the launching process: close, and leave the process alone."""


class Spawned:
    """A child that leads its own session, and has `mark` in its environment."""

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
                # The kernel's mark also covers this process before exec.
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
