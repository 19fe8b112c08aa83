"""Masks what this process prints, for tasks without an executor: inline, replayed and on Spark.

`sys.stdout` and `sys.stderr` are wrapped. Child processes, libraries in C and loggers that have the
old streams write past them, so the file descriptors are diverted too, unless they are terminals: a
debugger needs these, and they are no logs.
"""

import contextlib
import os
import sys
import tempfile
import threading
from collections.abc import Iterable, Iterator, Mapping
from typing import Any, TextIO

from mapreduce.features.environments.masking import masked

POLL_S = 0.05
_BLOCK_BYTES = 1 << 20


@contextlib.contextmanager
def masked_output(env: Mapping[str, str]) -> Iterator[None]:
    """Hide the values of `env` in all that is printed during the block."""
    with contextlib.ExitStack() as stack:
        if env:
            _flush()
            for descriptors in _logs():
                stack.enter_context(_diverted(descriptors, env))
            stack.callback(_flush)
            stack.enter_context(contextlib.redirect_stdout(_MaskedStream(sys.stdout, env)))
            stack.enter_context(contextlib.redirect_stderr(_MaskedStream(sys.stderr, env)))
        yield


@contextlib.contextmanager
def data_output() -> Iterator[TextIO]:
    """The standard output, for data: a `masked_output` inside the block does not change it."""
    stream = sys.stdout
    with contextlib.ExitStack() as stack:
        with contextlib.suppress(OSError):  # without a descriptor it is not diverted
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


def _logs() -> Iterable[list[int]]:
    """The standard descriptors that are no terminals. Those of one file stay together, so that
    their lines keep their order."""
    by_file: dict[tuple[int, int], list[int]] = {}
    for descriptor in (1, 2):
        with contextlib.suppress(OSError):  # it is closed
            file = os.fstat(descriptor)
            if not os.isatty(descriptor):
                by_file.setdefault((file.st_dev, file.st_ino), []).append(descriptor)
    return by_file.values()


@contextlib.contextmanager
def _diverted(descriptors: list[int], env: Mapping[str, str]) -> Iterator[None]:
    """Let the descriptors write to a temporary file, which a thread copies. A pipe would block
    for ever if C code filled it while it has the GIL."""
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
    """Copy whole lines, so that no value is cut, and at the end the rest."""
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
