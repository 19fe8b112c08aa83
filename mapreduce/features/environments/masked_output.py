"""Masks secrets in this process's output, for inline, replayed and Spark tasks.

These tasks have no executor to mask their output, so `sys.stdout` and `sys.stderr` are
wrapped. Child processes, C libraries and existing log handlers bypass the wrappers, so the
file descriptors are redirected too. Terminals are not redirected, because debuggers need them
and they are not logs.
"""

import contextlib
import os
import sys
import tempfile
import threading
from collections.abc import Iterable, Iterator, Mapping
from typing import Any, TextIO

from mapreduce.engine.usercode.secrets import masked

POLL_S = 0.05
_BLOCK_BYTES = 1 << 20


@contextlib.contextmanager
def masked_output(env: Mapping[str, str]) -> Iterator[None]:
    """Hide the values of `env` in all that is printed during the block."""
    with contextlib.ExitStack() as stack:
        if env:
            _flush()
            for descriptors in _log_descriptors():
                stack.enter_context(_diverted(descriptors, env))
            stack.callback(_flush)
            stack.enter_context(contextlib.redirect_stdout(_MaskedStream(sys.stdout, env)))
            stack.enter_context(contextlib.redirect_stderr(_MaskedStream(sys.stderr, env)))
        yield


@contextlib.contextmanager
def data_output() -> Iterator[TextIO]:
    """Yield a copy of stdout for job results, which a nested `masked_output` does not mask."""
    stream = sys.stdout
    with contextlib.ExitStack() as stack:
        with contextlib.suppress(OSError):  # a stream without a descriptor needs no copy
            copy = os.dup(stream.fileno())
            stream = stack.enter_context(
                os.fdopen(copy, "w", encoding=stream.encoding, errors=stream.errors)
            )
        yield stream


class _MaskedStream:
    def __init__(self, stream: TextIO, env: Mapping[str, str]) -> None:
        self._stream = stream
        self._env = env

    def write(self, text: str) -> int:
        self._stream.write(masked(text, self._env))
        return len(text)

    def writelines(self, lines: Iterable[str]) -> None:
        for line in lines:
            self.write(line)

    def flush(self) -> None:
        self._stream.flush()

    def __getattr__(self, name: str) -> Any:
        return getattr(self._stream, name)


def _flush() -> None:
    for stream in (sys.stdout, sys.stderr):
        with contextlib.suppress(OSError, ValueError):  # user code may have closed it
            stream.flush()


def _log_descriptors() -> Iterable[list[int]]:
    """Return the stdout and stderr descriptors that are not terminals, grouped by file.

    Descriptors for the same file are redirected together, so their lines keep their order.
    """
    by_file: dict[tuple[int, int], list[int]] = {}
    for descriptor in (1, 2):
        with contextlib.suppress(OSError):  # the descriptor is closed
            file = os.fstat(descriptor)
            if not os.isatty(descriptor):
                by_file.setdefault((file.st_dev, file.st_ino), []).append(descriptor)
    return by_file.values()


@contextlib.contextmanager
def _diverted(descriptors: list[int], env: Mapping[str, str]) -> Iterator[None]:
    """Redirect descriptors to a temporary file, which a thread masks and copies to the original.

    A pipe would deadlock if C code filled it while holding the GIL.
    """
    ended = threading.Event()
    original = os.dup(descriptors[0])
    with tempfile.TemporaryFile("a+b") as file:
        copier = threading.Thread(target=_copy, args=(file.fileno(), original, env, ended))
        copier.start()
        try:
            for descriptor in descriptors:
                os.dup2(file.fileno(), descriptor)
            yield
        finally:
            for descriptor in descriptors:
                os.dup2(original, descriptor)
            ended.set()
            copier.join()
            os.close(original)


def _copy(source: int, target: int, env: Mapping[str, str], ended: threading.Event) -> None:
    """Copy and mask a growing file until `ended`, in whole lines so that no secret is split."""
    offset = 0
    unfinished = b""
    is_last = False
    with contextlib.suppress(OSError), os.fdopen(target, "wb", closefd=False) as log:
        while not is_last:
            is_last = ended.wait(POLL_S)
            while block := os.pread(source, _BLOCK_BYTES, offset):
                offset += len(block)
                lines, newline, unfinished = (unfinished + block).rpartition(b"\n")
                log.write(_masked_bytes(lines + newline, env))
            log.flush()
        log.write(_masked_bytes(unfinished, env))


def _masked_bytes(data: bytes, env: Mapping[str, str]) -> bytes:
    return masked(data.decode(errors="surrogateescape"), env).encode(errors="surrogateescape")
