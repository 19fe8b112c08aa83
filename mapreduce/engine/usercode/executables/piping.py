"""Runs a program of the user: feeds its standard input and reads its output at the same time.

One loop serves all three pipes, so there is no deadlock if a program writes much before it reads.
Input is generated when the program can take it. Output is yielded in blocks up to the size of the
pipe.
"""

import contextlib
import fcntl
import os
import selectors
import struct
import subprocess
import termios
from collections.abc import Callable, Generator, Iterator, Mapping, Sequence
from pathlib import Path
from typing import NamedTuple

from dynamo.system import lookup
from mapreduce.engine.processes import killing, peak_memory
from mapreduce.errors import ProgramFailed

PIPE_BYTES = 512 << 10
"""The requested size of the stdin and stdout pipes. Large pipes let the program run ahead.

The system may refuse, because pipe(7) limits each user's pipes to 64 MiB in total.
"""
_POLL_S = 0.05
_INT = struct.Struct("i")


class Ended(NamedTuple):
    """How a program ended.

    `status` is its exit status, or a negated signal number. `unread` is true if the program
    did not read all of its input.
    """

    status: int
    unread: bool

    def __str__(self) -> str:
        if self.status < 0:
            number = -self.status
            name = killing.signal_name(number) or "unknown"
            return f"was killed by signal {number} ({name})"
        return f"exited with status {self.status}"


def started(
    words: Sequence[str], folder: Path, environment: Mapping[str, str]
) -> "subprocess.Popen[bytes]":
    """Start a program in `folder`. Raises `ProgramFailed` if that fails."""
    pipe = subprocess.PIPE
    try:
        return subprocess.Popen(
            words, cwd=folder, env=environment, stdin=pipe, stdout=pipe, stderr=pipe, bufsize=0
        )
    except (OSError, ValueError) as error:
        raise ProgramFailed(f"can't be started: {why_not(words[0], folder, error)}") from None


def why_not(program: str, folder: Path, error: Exception) -> str:
    """Explain to the user why a program could not be started in `folder`."""
    path = folder / program
    if isinstance(error, PermissionError):
        return why_not_executable(program, folder)
    if isinstance(error, FileNotFoundError) and "/" in program and lookup.is_file(path):
        with path.open("rb") as file:
            first = file.readline(200).decode(errors="replace").strip()
        return f"{program!r} names an interpreter that is not on this machine, in {first!r}"
    if isinstance(error, FileNotFoundError):
        return f"there is no program {program!r} on this machine"
    if getattr(error, "errno", 0) == 8:  # ENOEXEC
        return f"{program!r} is not a program for this machine, and has no #! line"
    return str(error)


def why_not_executable(program: str, folder: Path) -> str:
    """Explain why the system denies the permission to run a program in `folder`."""
    with contextlib.suppress(OSError):
        path = (folder / program).resolve()
        if os.statvfs(path).f_flag & getattr(os, "ST_NOEXEC", 0):  # only Linux has the flag
            return (
                f"{program!r} can't run, because {path.parent} is on a disk that is mounted with "
                f"noexec: name its interpreter in the command, as in 'sh {program}', or use "
                "another disk; workers keep a job's programs in their TMPDIR"
            )
    return f"{program!r} is not executable: run `chmod +x {program}`"


def piped(
    process: "subprocess.Popen[bytes]", feed: Iterator[bytes], take_error: Callable[[bytes], None]
) -> Generator[bytes, None, Ended]:
    """Write `feed` to a program's stdin, yield its stdout, and pass its stderr to `take_error`.

    If the generator is closed early, the program is killed with all its descendants.
    """
    with contextlib.closing(_Pipes(process, feed, take_error)) as pipes:
        yield from pipes.served()
        return pipes.ended()


class _Pipes:
    def __init__(
        self,
        process: "subprocess.Popen[bytes]",
        feed: Iterator[bytes],
        take_error: Callable[[bytes], None],
    ) -> None:
        assert process.stdin and process.stdout and process.stderr
        self._process = process
        self._feed = feed
        self._waiting = memoryview(b"")
        self._take_error = take_error
        self._in = process.stdin.fileno()
        self._out = process.stdout.fileno()
        self._err = process.stderr.fileno()
        self._unread = -1
        """A read descriptor for the stdin pipe, opened after `feed` ends to detect unread input."""
        self._was_refused = False
        self._selector = selectors.DefaultSelector()
        for fd, event in (
            (self._err, selectors.EVENT_READ),
            (self._in, selectors.EVENT_WRITE),
            (self._out, selectors.EVENT_READ),
        ):
            os.set_blocking(fd, False)
            if fd != self._err and hasattr(fcntl, "F_SETPIPE_SZ"):  # only Linux has it
                with contextlib.suppress(OSError):
                    fcntl.fcntl(fd, fcntl.F_SETPIPE_SZ, PIPE_BYTES)
            self._selector.register(fd, event)

    def served(self) -> Iterator[bytes]:
        """Serve all pipes until the program has closed its input and its output."""
        open_fds = self._selector.get_map()
        while self._in in open_fds or self._out in open_fds:
            ready = {key.fd for key, _ in self._selector.select()}
            if self._err in ready:
                self._read_error()
            if self._in in ready:
                self._write()
            if self._out in ready:
                if block := os.read(self._out, PIPE_BYTES):
                    yield block
                else:
                    self._selector.unregister(self._out)

    def ended(self) -> Ended:
        """Wait until the program exits. Reads its standard error to the end."""
        open_fds = self._selector.get_map()
        while not peak_memory.reap(self._process, wait=self._err not in open_fds):
            if self._selector.select(_POLL_S):
                self._read_error()
        while self._err in open_fds and self._selector.select(0):
            self._read_error()
        return Ended(self._process.returncode, self._was_refused or self._has_unread())

    def close(self) -> None:
        if self._process.poll() is None:
            killing.kill_tree(self._process.pid)
            self._process.wait()
        self._selector.close()
        for stream in (self._process.stdin, self._process.stdout, self._process.stderr):
            if stream is not None:
                stream.close()
        if self._unread >= 0:
            os.close(self._unread)
            self._unread = -1

    def _write(self) -> None:
        try:
            while not self._waiting:
                block = next(self._feed, None)
                if block is None:
                    return self._end_input()
                self._waiting = memoryview(block)
            self._waiting = self._waiting[os.write(self._in, self._waiting) :]
        except BlockingIOError:
            pass
        except BrokenPipeError:
            self._was_refused = True
            self._close_input()

    def _end_input(self) -> None:
        with contextlib.suppress(OSError):  # without /proc, unread input is not detected
            path = f"/proc/self/fd/{self._in}"
            self._unread = os.open(path, os.O_RDONLY | os.O_NONBLOCK | os.O_CLOEXEC)
        self._close_input()

    def _close_input(self) -> None:
        assert self._process.stdin is not None
        self._selector.unregister(self._in)
        self._process.stdin.close()

    def _has_unread(self) -> bool:
        """Return whether the program has left data in its input pipe."""
        if self._unread < 0:
            return False
        data = fcntl.ioctl(self._unread, termios.FIONREAD, _INT.pack(0))
        return bool(_INT.unpack(data)[0])

    def _read_error(self) -> None:
        if block := os.read(self._err, PIPE_BYTES):
            self._take_error(block)
        else:
            self._selector.unregister(self._err)
