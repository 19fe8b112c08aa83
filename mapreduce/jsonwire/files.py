"""The JSON master's file operations: creating `var`, listing input, grouping, copying output."""

import os
import re
import shutil
import subprocess
from collections.abc import Iterable, Iterator
from pathlib import Path

from dynamo.system import atomic, lookup
from mapreduce.errors import JobError
from mapreduce.jsonwire import actions
from mapreduce.jsonwire.sorting import names_for_sort, sort_command, sort_environment
from mapreduce.jsonwire.wire import Receiver

VAR = Path("var")
_SERVER_FILE = re.compile(r"MANIFEST-\d{6,}|\d{6,}\.(ldb|sst)|raft\.(journal|dump)|server\.key")
"""The names that reveal a node's database, a master's Raft log or a cluster's key."""


def make_var() -> None:
    """Create an empty folder `var` in the current folder. Deletes an existing one.

    Raises `JobError` if it contains a cluster's data, whose default folder has the same name.
    """
    if VAR.absolute() == Path("/var"):
        raise JobError("the master would delete the system folder /var: start it elsewhere")
    if file := _find_server_file(VAR):
        raise JobError(
            f"the master would delete the folder {VAR.absolute()}, but {file.parent} contains a "
            "cluster's data: start the master in another folder"
        )
    if lookup.is_symlink(VAR) or lookup.is_file(VAR):
        VAR.unlink()
    elif lookup.exists(VAR):
        shutil.rmtree(VAR)
    VAR.mkdir()


def _find_server_file(top: Path) -> Path | None:
    for entry in lookup.tree(top):
        paths = [] if lookup.is_dir(entry) else [entry]
        # A server whose folder is a link to another disk would start empty without that link.
        if lookup.is_symlink(entry):
            paths += lookup.entries(entry)
        if file := next((path for path in paths if _SERVER_FILE.fullmatch(path.name)), None):
            return file
    return None


def work_on(
    action: actions.ListInput | actions.Group | actions.CopyOutput, report: Receiver
) -> None:
    """Carry out an action, and pass the resulting event to `report`."""
    try:
        match action:
            case actions.ListInput(job=job, folder=folder, executables=executables):
                lacking = tuple(name for name in executables if not shutil.which(program(name)))
                report(actions.InputListed(job, input_files(folder), lacking))
            case actions.Group(job=job):
                present, missing = _split_missing(action.sorted_files)
                group(present, action.groups, action.scratch)
                _, missing_maps = _split_missing(action.mapped_files)
                report(actions.FilesDone(job, missing_maps + missing))
            case actions.CopyOutput(job=job):
                present, missing = _split_missing(action.files)
                copy(present, Path(action.folder))
                report(actions.FilesDone(job, missing, older(action.files, Path(action.folder))))
    except OSError as error:
        text = f"{error.filename}: {error.strerror}" if error.filename else str(error)
        report(actions.FilesFailed(action.job, text))
    except ValueError as error:
        report(actions.FilesFailed(action.job, str(error)))


def input_files(folder: str) -> list[str]:
    """Return the sorted paths of the files in a folder, without subfolders and hidden files.

    Raises:
        OSError: The folder can't be read.
        JobError: A name is not valid UTF-8, so it can't be sent as JSON.
    """
    names = [name for name in sorted(os.listdir(folder)) if not name.startswith(".")]  # noqa: PTH208
    paths = (os.path.join(folder, name) for name in names)  # noqa: PTH118
    files = [path for path in paths if lookup.is_file(path)]
    for file in files:
        try:
            file.encode()
        except UnicodeEncodeError:
            raise JobError(f"the name of {file!r} is not UTF-8: rename the file") from None
    return files


def program(executable: str) -> str:
    """Return the absolute path of `executable` if it is a file, else its name for a PATH search."""
    return os.path.abspath(executable) if lookup.is_file(executable) else executable  # noqa: PTH100


def copy(files: list[str], folder: Path) -> None:
    """Copy files into a folder, which is created if needed. No partial file is ever visible."""
    folder.mkdir(parents=True, exist_ok=True)
    for file in map(Path, files):
        with atomic.replacing(folder / file.name) as partial:
            shutil.copyfile(file, partial)


def older(files: list[str], folder: Path) -> tuple[str, ...]:
    """Return the names of the outputs that an earlier job with more reducers left in `folder`."""
    current = {Path(file).name for file in files}
    names = (path.name for path in lookup.entries(folder))
    return tuple(name for name in names if name.startswith("input_") and name not in current)


def _split_missing(files: list[str]) -> tuple[list[str], tuple[str, ...]]:
    present = [file for file in files if lookup.is_file(file)]
    return present, tuple(sorted(set(files) - set(present)))


# The group phase ---------------------------------------------------------------------------------
BUFFER_BYTES = 4 * 1024 * 1024
"""The total size of the lines that are buffered for all reducers' input files.

The files are opened only to flush the buffers, as reducers may exceed the limit of open files.
"""


def group(sorted_files: list[str], groups: list[str], scratch: str) -> None:
    """Merge sorted files and distribute their lines to the files `groups`, the reducers' input.

    The key of a line is the part before its first TAB, or the whole line. Keys are assigned
    round-robin in byte order, so the reducers' numbers of keys differ by at most one, and each
    run of a job gives the same groups. Memory use is bounded.

    If a worker has not sorted a file by its bytes, but by a locale for example, the lines are
    sorted again. Raises OSError.
    """
    for path in groups:
        Path(path).write_bytes(b"")
    if not sorted_files:
        return
    merge = ["--merge"] if all(map(is_sorted, sorted_files)) else []
    command = [*sort_command(), *merge, f"--temporary-directory={scratch}", "--files0-from=-"]
    pipe = subprocess.PIPE
    with subprocess.Popen(command, stdin=pipe, stdout=pipe, env=sort_environment()) as sort:
        assert sort.stdin and sort.stdout
        sort.stdin.write(names_for_sort(sorted_files))
        sort.stdin.close()
        _write(distribute_keys(sort.stdout, len(groups)), groups)
    if sort.returncode:
        raise OSError(f"`{' '.join(command)}` ended with exit status {sort.returncode}")


def is_sorted(path: str) -> bool:
    """Return whether the lines of a file are sorted bytewise."""
    return not subprocess.run(["sort", "-C", path], env=sort_environment()).returncode


def distribute_keys(lines: Iterable[bytes], count: int) -> Iterator[tuple[int, bytes]]:
    """Yield (group, line) for sorted lines, assigning the keys round-robin to `count` groups.

    >>> list(distribute_keys([b"a\\t1\\n", b"a\\t2\\n", b"b\\t1\\n", b"c\\t1\\n"], 2))
    [(0, b'a\\t1\\n'), (0, b'a\\t2\\n'), (1, b'b\\t1\\n'), (0, b'c\\t1\\n')]
    """
    group = 0
    keys = 0
    prefix: bytes | None = None
    bare: list[tuple[bytes, int]] = []
    # The lines of a key are adjacent, with one exception: between a line without a TAB, "a", and
    # one with it, "a TAB 1", there may be keys like "a\x01". So a key of a line without a TAB is
    # remembered while the following keys begin with it.
    for line in lines:
        if prefix is None or not line.startswith(prefix):
            key, tab, _ = line.rstrip(b"\n").partition(b"\t")
            prefix = key + tab if tab else None
            while bare and not key.startswith(bare[-1][0]):
                bare.pop()
            if bare and bare[-1][0] == key:
                group = bare[-1][1]
            else:
                group = keys % count
                keys = keys + 1
                if not tab:
                    bare.append((key, group))
        yield group, line


def _write(grouped: Iterable[tuple[int, bytes]], groups: list[str]) -> None:
    buffers: list[list[bytes]] = [[] for _ in groups]
    size_bytes = 0
    for index, line in grouped:
        buffers[index].append(line)
        size_bytes += len(line)
        if size_bytes >= BUFFER_BYTES:
            _append(buffers, groups)
            size_bytes = 0
    _append(buffers, groups)


def _append(buffers: list[list[bytes]], groups: list[str]) -> None:
    for lines, group in zip(buffers, groups):
        if lines:
            with open(group, "ab") as file:  # noqa: PTH123
                file.writelines(lines)
            lines.clear()
