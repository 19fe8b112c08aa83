"""Sorts lines bytewise, normally with the system's `sort` command.

If that command lacks the necessary options, as in busybox, this file is run in its place:

    NAMES | python sorting.py --files0-from=- --temporary-directory=FOLDER [--output=FILE]

Each of the NAMES ends with a zero byte. Lines are sorted in memory, written to disk as sorted runs,
and merged. This file imports only the standard library, so that it can be run by its path.
"""

import argparse
import functools
import heapq
import operator
import os
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterable, Iterator
from contextlib import ExitStack
from pathlib import Path
from typing import IO

BUFFER_BYTES = 32 << 20
"""The size of a sorted run. Its lines take several times as much memory."""
FAN_IN = 64
"""The maximum number of runs to merge at once. Each is an open file."""
_TEXT = operator.methodcaller("removesuffix", b"\n")
"""The sort key of a line. It drops the newline, which would sort after bytes such as TAB."""
_SORT = ("sort", "--buffer-size=128M")


def sort_command() -> tuple[str, ...]:
    """Return the system's `sort` command if it has the needed options, or else this script."""
    return _SORT if _takes_options(shutil.which("sort")) else (sys.executable, "-I", "-S", __file__)


@functools.cache
def _takes_options(program: str | None) -> bool:
    if program is None:
        return False
    command = [program, *_SORT[1:], "--merge", "--temporary-directory=.", "--files0-from=-"]
    test = subprocess.run(command, input=b"/dev/null\0", capture_output=True)
    return not test.returncode


def sort_environment() -> dict[str, str]:
    """Return an environment that makes `sort` compare bytes instead of using the locale."""
    return {**os.environ, "LC_ALL": "C"}


def names_for_sort(paths: Iterable[str | Path]) -> bytes:
    """Encode paths for `sort --files0-from=-`, because they may not fit on a command line."""
    return b"".join(os.fsencode(os.path.abspath(path)) + b"\0" for path in paths)  # noqa: PTH100


def sorted_lines(lines: Iterable[bytes], folder: str, files: ExitStack) -> Iterator[bytes]:
    """Sort lines with an external merge sort, and end each line with a newline.

    The sorted runs are temporary files in `folder`, which are closed when `files` exits.
    """
    runs: list[IO[bytes]] = []
    lines = iter(lines)
    while run := list(_next_run(lines)):
        run.sort(key=_TEXT)
        if len(runs) == FAN_IN:
            runs = [_written(heapq.merge(*runs, key=_TEXT), folder, files)]
        runs.append(_written(run, folder, files))
    return heapq.merge(*runs, key=_TEXT)


def _next_run(lines: Iterator[bytes]) -> Iterator[bytes]:
    size_bytes = 0
    for line in lines:
        yield line if line.endswith(b"\n") else line + b"\n"
        size_bytes += len(line)
        if size_bytes >= BUFFER_BYTES:
            return


def _written(lines: Iterable[bytes], folder: str, files: ExitStack) -> IO[bytes]:
    file = tempfile.TemporaryFile(dir=folder)  # noqa: SIM115
    files.enter_context(file)
    file.writelines(lines)
    file.seek(0)
    return file


def _lines_of(names: Iterable[bytes]) -> Iterator[bytes]:
    for name in names:
        with open(name, "rb") as file:  # noqa: PTH123 - a name may not be valid text
            yield from file


def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("--files0-from", choices=["-"], required=True)
    parser.add_argument("--temporary-directory", required=True)
    parser.add_argument("--output")
    parser.add_argument("--merge", action="store_true", help="accepted and ignored")
    options = parser.parse_args()
    names = sys.stdin.buffer.read().split(b"\0")[:-1]
    with ExitStack() as files:
        out = files.enter_context(open(options.output or sys.stdout.fileno(), "wb"))  # noqa: PTH123
        out.writelines(sorted_lines(_lines_of(names), options.temporary_directory, files))


if __name__ == "__main__":
    main()
