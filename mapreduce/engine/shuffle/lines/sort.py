"""Sorts and merges files of lines with GNU `sort`, by the bytes of their keys.

The sort is stable, in a file and across files. `sort` needs temporary files for data that does not
fit into memory; it creates them in the same folder.
"""

import contextlib
import functools
import os
import shutil
import subprocess
from collections.abc import Iterator, Sequence
from pathlib import Path

from mapreduce.engine.shuffle.pieces import LineForm
from mapreduce.errors import ScratchFailed

READ_BYTES = 1 << 20
_FAN_IN = 32
"""The maximum number of files that `sort` merges at once.

`sort` fails if this exceeds the task's open file limit, which may be as low as 64 (see
`mapreduce.engine.processes.worker_limits`).
"""
_BATCHES = f"--batch-size={_FAN_IN}"

Process = subprocess.Popen[bytes]


def can_sort(form: LineForm) -> bool:
    """Return True if GNU `sort` is installed and supports the format's separator."""
    separator = form.separator
    if len(separator) != 1 or separator == b"\0":
        return False
    program = shutil.which("sort")
    return program is not None and _is_gnu(program)


@functools.cache
def _is_gnu(program: str) -> bool:
    """Return True if the program is a GNU `sort` that supports `--batch-size`.

    Other versions (busybox, BSD, macOS) lack options, or treat a zero byte as a line end.
    """
    try:
        result = subprocess.run(
            [program, _BATCHES, "--version"], stdin=subprocess.DEVNULL, capture_output=True
        )
    except OSError:
        return False
    return result.returncode == 0 and b"(GNU coreutils)" in result.stdout.partition(b"\n")[0]


class Sorting:
    """A background `sort` process for the file `unsorted`, which `finish` deletes.

    >>> import tempfile
    >>> with tempfile.TemporaryDirectory() as folder:
    ...     run = Path(folder, "run")
    ...     _ = run.write_bytes(b"to\\t1\\nbe\\t2\\nto\\t0\\n")
    ...     Sorting(run, LineForm(), memory_bytes=1 << 20).finish().read_bytes()
    b'be\\t2\\nto\\t1\\nto\\t0\\n'
    """

    def __init__(self, unsorted: Path, form: LineForm, memory_bytes: int) -> None:
        self._unsorted = unsorted
        self._sorted = unsorted.with_suffix(".sorted")
        size = ["-S", f"{max(1, memory_bytes >> 10)}K"]
        files = ["-o", self._sorted.name, unsorted.name]
        self._process = _started([*_keys(form), *size, *files], unsorted.parent)

    def finish(self) -> Path:
        """Wait for the sorted file. Raises `ScratchFailed` if `sort` fails, as on a full disk."""
        _end(self._process, self._sorted)
        self._unsorted.unlink()
        return self._sorted

    def close(self) -> None:
        """Kill `sort` if it is still running."""
        _kill(self._process)


def merged(files: Sequence[Path], form: LineForm) -> Iterator[bytes]:
    """Merge sorted files of one folder. Blocks may end inside a line. Raises `ScratchFailed`."""
    if len(files) == 1:
        yield from blocks_of(files[0])
        return
    folder = files[0].parent
    names = [file.name for file in files]
    process = _started(["-m", _BATCHES, *_keys(form), *names], folder)
    assert process.stdout is not None
    try:
        while block := process.stdout.read(READ_BYTES):
            yield block
        _end(process, folder)
    finally:
        _kill(process)


def blocks_of(file: Path) -> Iterator[bytes]:
    """Read a file in blocks."""
    with file.open("rb", buffering=0) as opened:
        while block := opened.read(READ_BYTES):
            yield block


def _keys(form: LineForm) -> list[str]:
    return ["-s", "-t", os.fsdecode(form.separator), "-k", f"1,{form.fields}"]


def _started(arguments: Sequence[str], folder: Path) -> Process:
    return subprocess.Popen(
        ["sort", "-T", ".", *arguments],
        cwd=folder,
        env={**os.environ, "LC_ALL": "C"},
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        bufsize=0,
    )


def _end(process: Process, output: Path) -> None:
    """Wait for `sort` to exit. Raises `ScratchFailed` if it failed."""
    _, stderr = process.communicate()
    if process.returncode:
        reason = stderr.decode(errors="replace").strip() or f"status {process.returncode}"
        raise ScratchFailed(output, f"`sort` failed with {reason}")


def _kill(process: Process) -> None:
    with contextlib.suppress(OSError):
        process.kill()
    with process:  # closes its pipes
        process.wait()
