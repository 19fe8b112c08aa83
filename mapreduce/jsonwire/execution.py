"""Runs the JSON worker's tasks, which either pipe files through an executable or sort them.

An output file is written to a hidden folder next to the output folder, and renamed when it is
complete. So the partial files of a killed worker are never taken for output, and a worker that
was wrongly considered dead can't damage the output when it continues.

A task is always reported as finished, even if something in it has failed: see `Executor._run`.
"""

import asyncio
import contextlib
import json
import os
import secrets
import shutil
import signal
import subprocess
import sys
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from contextlib import asynccontextmanager, contextmanager
from pathlib import Path
from typing import IO, Any, BinaryIO

from dynamo.system import atomic, lookup
from mapreduce.engine.processes import killing
from mapreduce.engine.usercode.executables.piping import why_not
from mapreduce.errors import ProgramFailed
from mapreduce.jsonwire.files import program
from mapreduce.jsonwire.messages import NewSortJob, Task
from mapreduce.jsonwire.sorting import names_for_sort, sort_command, sort_environment

TRIES = 3
"""The maximum number of times that a program is started if signals keep killing it."""
BLOCK_BYTES = 1 << 18


_BOOT = """
import sys
leader = 0
for line in sys.stdin:
    leader = int(line)
import json
sys.path[:] = json.loads(sys.argv[1])
from mapreduce.engine.processes import killing
if leader:
    killing.kill_leftovers(leader, sys.argv[2])
else:
    killing.kill_marked(sys.argv[2])
"""


class Guard:
    """A watchdog process that kills this worker's programs when the worker exits or is killed.

    The watchdog starts with the first program, and reads a pipe from the worker. The worker writes
    a line with the pid of each program that it starts, and 0 when none runs. When the worker exits,
    the pipe closes. The watchdog then kills the last program's session, and all processes with the
    worker's marker in their environment (`mapreduce.engine.processes.killing`). Until then it
    imports almost nothing.
    """

    def __init__(self) -> None:
        self._mark = secrets.token_hex(8)
        self._process: subprocess.Popen[bytes] | None = None

    @property
    def environment(self) -> dict[str, str]:
        """The environment variables by which the watchdog recognizes this worker's programs."""
        return {killing.MARK: self._mark}

    def watch(self, leader: int) -> None:
        """Tell the watchdog the pid of the running program, or 0 if no program is running."""
        with contextlib.suppress(OSError):  # programs can still run if the watchdog has failed
            self._started().write(b"%d\n" % leader)

    def close(self) -> None:
        """Kill any processes that programs have left running, and stop the watchdog."""
        if self._process and self._process.stdin:
            killing.kill_marked(self._mark)
            self._process.kill()
            self._process.stdin.close()
            self._process.wait()
            self._process = None

    def _started(self) -> IO[bytes]:
        """Start the watchdog process if necessary, and return its standard input."""
        if self._process is None:
            path = json.dumps([*map(str, sys.path)])
            self._process = subprocess.Popen(
                [sys.executable, "-I", "-S", "-c", _BOOT, path, self._mark],
                stdin=subprocess.PIPE,
                bufsize=0,
                start_new_session=True,  # so that the watchdog survives Ctrl-C
            )
        assert self._process.stdin
        return self._process.stdin


class Executor:
    """Runs tasks, and logs their errors."""

    def __init__(self, log: Callable[[str], None], guard: Guard) -> None:
        self._log = log
        self._guard = guard

    async def perform(self, task: Task) -> None:
        if isinstance(task, NewSortJob):
            await self._log_errors(self._sort(task), f"sorting into {task.output_file}")
            return
        for source, target in zip(task.input_files, task.outputs):
            work = self._run(task.executable, Path(source), Path(target))
            await self._log_errors(work, f"{task.executable} on {source}")

    async def _log_errors(self, work: Awaitable[None], what: str) -> None:
        try:
            await work
        except (OSError, ValueError, ProgramFailed) as error:
            self._log(f"{what} failed: {error}")

    async def _run(self, executable: str, source: Path, target: Path) -> None:
        """Run a program with the file `source` as its stdin, and write its stdout to `target`.

        As in a shell pipeline, the exit status changes nothing: `grep` returns 1 if it finds
        nothing. It is only logged. A program that was killed by a signal is started again, at most
        `TRIES` times in total. If a program can't be started, its output is an empty file. Raises
        OSError.
        """
        what = f"{executable} on {source}"
        with scratch(target) as part:
            for attempt in range(1, TRIES + 1):
                try:
                    status = await self._run_once(executable, source, part)
                except ProgramFailed as error:
                    self._log(f"{what} could not be run: {error}; {target} is empty")
                    part.write_bytes(b"")
                    return
                if status >= 0:
                    break
                name = killing.signal_name(-status) or f"signal {-status}"
                self._log(f"{what}: killed by {name}, try {attempt} of {TRIES}")
            if status > 0:
                self._log(f"{what}: exit status {status}; its output is kept")

    async def _run_once(self, executable: str, source: Path, part: Path) -> int:
        with opened(source) as stdin, part.open("wb") as file:
            async with (
                pipe() as (stdout, reader),
                self._process(program(executable), stdin=stdin, stdout=stdout) as child,
            ):
                stdout.close()
                # Read to the end first, because the program's children may write after it exits.
                while block := await reader.read(BLOCK_BYTES):
                    file.write(block)
                return await child.wait()

    async def _sort(self, task: NewSortJob) -> None:
        """Sort the lines of a task's input files bytewise into its output file, or raise OSError.

        The `sort` command uses bounded memory, and spills to temporary files near the output.
        """
        present = [file for file in task.input_files if lookup.is_file(file)]
        for missing in sorted(set(task.input_files) - set(present)):
            self._log(f"{missing} does not exist; it is sorted as an empty file")
        with scratch(Path(task.output_file)) as part:
            part.write_bytes(b"")
            if not present:
                return
            options = [f"--temporary-directory={part.parent}", "--files0-from=-"]
            command = [*sort_command(), *options, f"--output={part}"]
            stdin = asyncio.subprocess.PIPE
            environment = sort_environment()
            async with self._process(*command, stdin=stdin, env=environment) as child:
                await child.communicate(names_for_sort(present))
            if child.returncode:
                raise OSError(f"`sort` ended with exit status {child.returncode}")

    @asynccontextmanager
    async def _process(
        self, *command: str, **options: Any
    ) -> AsyncIterator[asyncio.subprocess.Process]:
        """Start a child in its own session, and kill that session when the `with` block ends."""
        environment = {**os.environ, **options.pop("env", {}), **self._guard.environment}
        self._guard.watch(0)  # starts the guard before the first program
        child = await started(*command, env=environment, **options)
        try:
            self._guard.watch(child.pid)
            yield child
        finally:
            await end(child)
            self._guard.watch(0)


async def started(*command: str, **options: Any) -> asyncio.subprocess.Process:
    """Start a child in its own session, or raise `ProgramFailed`. Cancellation kills the child."""
    starting = asyncio.ensure_future(
        asyncio.create_subprocess_exec(*command, start_new_session=True, **options)
    )
    try:
        return await asyncio.shield(starting)
    except (OSError, ValueError) as error:
        raise ProgramFailed(why_not(command[0], Path(), error)) from None
    except asyncio.CancelledError:
        with contextlib.suppress(OSError, ValueError):
            await end(await starting)
        raise


async def end(child: asyncio.subprocess.Process) -> None:
    """Kill the session that `child` leads, and wait for `child`."""
    with contextlib.suppress(ProcessLookupError, PermissionError):
        os.killpg(child.pid, signal.SIGKILL)
    await child.wait()


def opened(source: Path) -> BinaryIO:
    """Open an input file. Raises `ProgramFailed` if it can't be read."""
    try:
        return source.open("rb")
    except (OSError, ValueError) as error:
        raise ProgramFailed(str(error)) from None


@asynccontextmanager
async def pipe() -> AsyncIterator[tuple[BinaryIO, asyncio.StreamReader]]:
    """Open a pipe, and yield its write end, for a child, and an asyncio reader of its other end."""
    reading_end, writing_end = os.pipe()
    reader = asyncio.StreamReader(limit=BLOCK_BYTES)
    transport, _ = await asyncio.get_running_loop().connect_read_pipe(
        lambda: asyncio.StreamReaderProtocol(reader), os.fdopen(reading_end, "rb")
    )
    try:
        with os.fdopen(writing_end, "wb") as stdout:
            yield stdout, reader
    finally:
        transport.close()


@contextmanager
def scratch(target: Path) -> Iterator[Path]:
    """Yield a temporary path, whose file is renamed to `target` on success or deleted on error."""
    target.parent.mkdir(parents=True, exist_ok=True)
    outer = target.parent.parent
    same_disk = outer.stat().st_dev == target.parent.stat().st_dev
    parent = outer if same_disk and os.access(outer, os.W_OK) else target.parent
    folder = parent / f".worker-{os.getpid()}"
    folder.mkdir(exist_ok=True)
    try:
        with atomic.replacing(target, folder / target.name) as part:
            yield part
    finally:
        shutil.rmtree(folder, ignore_errors=True)
