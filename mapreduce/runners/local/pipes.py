"""Inputs that can be read only once: `-` for stdin, named pipes, and a shell's `<(command)`.

Tasks run in separate processes, read parts of an input, and may be retried. So a pipe is first
copied to a temporary file.
"""

import codecs
import contextlib
import io
import os
import sys
import tempfile
import uuid
from collections.abc import Callable, Generator, Iterator
from contextvars import ContextVar
from functools import partial
from itertools import chain
from pathlib import Path
from typing import BinaryIO, TextIO

import msgspec

from dynamo.store import MemoryStore
from dynamo.system import lookup
from mapreduce.data import outputs
from mapreduce.data.codecs import archive_of, codec_of, packed_as
from mapreduce.data.locations import STDIN, is_open_file
from mapreduce.engine.plan.specs import JobSpec
from mapreduce.engine.processes.inheritance import allocation
from mapreduce.errors import JobError
from mapreduce.runners.bars import copy_bar

_BLOCK_BYTES = 1 << 20
_consumed_stdin: list[BinaryIO] = []
"""The stdin streams from which a run has read data."""
_consumed_pipes: set[tuple[int, int]] = set()
"""The device and inode of each pipe such as /dev/fd/63 from which a run has read data."""


class _Copies:
    """The temporary copies of the pipes that one action reads. `stack` deletes them."""

    def __init__(self, stack: contextlib.ExitStack) -> None:
        self._stack = stack
        self.files: dict[str, str] = {}

    def file_for(self, pipe: str, progress: bool) -> str:
        """Return the path of a pipe's copy, which the first call makes."""
        if pipe not in self.files:
            temporary = tempfile.TemporaryDirectory(prefix="mapreduce-input-", dir=allocation())
            folder = Path(self._stack.enter_context(temporary))
            with copy_bar(f"reading {pipe}", shown=progress) as moved:
                self.files[pipe] = str(_copy(pipe, folder, moved))
        return self.files[pipe]


_copies: ContextVar[_Copies] = ContextVar("copies")


@contextlib.contextmanager
def sharing_copies() -> Iterator[_Copies]:
    """Keep the copies of pipes until the outermost such block ends, for all runs within it."""
    with contextlib.ExitStack() as stack:
        copies = _copies.get(_Copies(stack))
        stack.callback(_copies.reset, _copies.set(copies))
        yield copies


@contextlib.contextmanager
def copied(spec: JobSpec, *, progress: bool) -> Iterator[JobSpec]:
    """Copy the job's pipe inputs to temporary files, and yield a spec that reads the copies."""
    pipes = [path for path in dict.fromkeys(item.path for item in spec.inputs) if is_pipe(path)]
    if not pipes:
        yield spec
        return
    if spec.output:  # fail now rather than after a long copy
        update = uuid.uuid4().hex if spec.updates_table else ""
        output = outputs.open_output("local", spec.output, MemoryStore(), update=update)
        output.check_free(spec.changes_output)
    with sharing_copies() as copies:
        files = {path: copies.file_for(path, progress) for path in pipes}
        inputs = tuple(
            msgspec.structs.replace(item, path=files[item.path], is_copy=True)
            if item.path in files
            else item
            for item in spec.inputs
        )
        yield msgspec.structs.replace(spec, inputs=inputs)


def copy_of(pipe: str) -> str:
    """Return the path of a pipe's copy, within a `copied` block. Otherwise raise `JobError`."""
    if (copies := _copies.get(None)) is None or pipe not in copies.files:
        raise JobError(f"{pipe!r} is a pipe, which can be read only once")
    return copies.files[pipe]


def is_pipe(path: str) -> bool:
    if path == STDIN:
        return not lookup.lexists(path)  # "-" may also be the name of a file
    return is_open_file(path) or lookup.is_fifo(path)


def _copy(path: str, folder: Path, moved: Callable[[int], None]) -> Path:
    """Copy a pipe to a file in `folder`, and return the file's path.

    If the data is compressed or an archive, the file name receives the matching suffix.
    """
    name = "stdin" if path == STDIN else Path(path).name
    try:
        with contextlib.closing(_blocks(path)) as blocks, (folder / name).open("wb") as file:
            first = next(blocks, b"")
            if _is_stdin(path):
                _record_stdin_use(path, has_data=bool(first))
            elif is_open_file(path) and lookup.is_fifo(path):
                _record_pipe_use(path, has_data=bool(first))
            end = "" if codec_of(name) or archive_of(name) else packed_as(first)
            for block in chain([first], blocks):
                file.write(block)
                moved(len(block))
    except UnicodeError as error:
        raise JobError(
            f"the input {path!r} is not {sys.stdin.encoding} text, but your program has begun to "
            "read stdin as text; use `sys.stdin.buffer` instead of `input` or `sys.stdin`"
        ) from error
    except OSError as error:
        raise JobError(
            f"the input {path!r} can't be copied to a file in {str(folder.parent)!r}: "
            f"{error.strerror}; if the disk is full, set TMPDIR to a folder on a larger one"
        ) from error
    return (folder / name).rename(folder / (name + end))


def _record_stdin_use(path: str, *, has_data: bool) -> None:
    """Raise `JobError` if stdin is empty only because an earlier run has consumed its data."""
    if has_data:
        _consumed_stdin.append(sys.stdin.buffer)
    elif sys.stdin.buffer in _consumed_stdin:
        raise JobError(
            f"the input {path!r} can't be read again, because an earlier run has read all of "
            "stdin: save the data to a file, and use that file as the input"
        )


def _record_pipe_use(path: str, *, has_data: bool) -> None:
    """Raise `JobError` if a pipe is empty only because an earlier run has consumed its data."""
    status = Path(path).stat()
    if has_data:
        _consumed_pipes.add((status.st_dev, status.st_ino))
    elif (status.st_dev, status.st_ino) in _consumed_pipes:
        raise JobError(
            f"the input {path!r} can't be read again, because an earlier run has read all of the "
            "pipe: save the data to a file, and use that file as the input"
        )


def _is_stdin(path: str) -> bool:
    """Return whether `path` is `-`, or another name for the pipe that `sys.stdin` reads."""
    if path == STDIN:
        return True
    try:
        stdin = os.fstat(sys.stdin.buffer.fileno())
    except (AttributeError, OSError, TypeError, ValueError):  # stdin is None, closed or replaced
        return False
    return lookup.is_fifo(path) and os.path.samestat(Path(path).stat(), stdin)


def _blocks(path: str) -> Generator[bytes, None, None]:
    """Yield the rest of a pipe's data, including what Python has read ahead from stdin."""
    if not _is_stdin(path):
        with Path(path).open("rb") as pipe:
            yield from iter(partial(pipe.read, _BLOCK_BYTES), b"")
        return
    with _blocking(sys.stdin.buffer):
        if _has_buffered_text(sys.stdin):
            # Encoding restores the original bytes, unless the program has made stdin translate
            # newlines or replace invalid characters.
            text = iter(partial(sys.stdin.read, _BLOCK_BYTES), "")
            yield from codecs.iterencode(text, sys.stdin.encoding, sys.stdin.errors or "strict")
        else:
            yield from iter(partial(sys.stdin.buffer.read, _BLOCK_BYTES), b"")


@contextlib.contextmanager
def _blocking(stream: BinaryIO) -> Iterator[None]:
    """Make reads wait for data. A non-blocking pipe would seem to end when its writer pauses."""
    with contextlib.ExitStack() as stack:
        # A program may have replaced stdin with an object that has no file descriptor.
        with contextlib.suppress(AttributeError, TypeError, io.UnsupportedOperation):
            descriptor = stream.fileno()
            stack.callback(os.set_blocking, descriptor, os.get_blocking(descriptor))
            os.set_blocking(descriptor, True)
        yield


def _has_buffered_text(stream: TextIO) -> bool:
    """Return whether a stream may hold text that it has read ahead, as it does after `input()`."""
    if isinstance(stream, io.TextIOWrapper):
        try:
            stream.reconfigure(errors=stream.errors)  # a no-op, but refused after a text read
        except io.UnsupportedOperation:
            return True
    return False
