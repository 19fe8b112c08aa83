"""A test harness that runs tasks in an `Executor` with a folder-backed store."""

import functools
import os
from pathlib import Path
from queue import SimpleQueue
from typing import Any

from dynamo.store import Store
from mapreduce.engine.plan.specs import MapTask, SubjobSpec
from mapreduce.engine.processes.worker_limits import UNLIMITED, WorkerLimits
from mapreduce.executor.executor import Executor
from mapreduce.features.outcomes import Outcome
from mapreduce.runners.local.folderstore import FolderStore
from tests.mapreduce.task_specs import map_order
from tests.support.waiting import DEADLINE_S, wait_until


class Bench:
    """An executor with a folder-backed store, and a queue of its task outcomes."""

    def __init__(self, folder: Path, slots: int = 1, allowance: WorkerLimits = UNLIMITED) -> None:
        self.folder = folder
        self.allowance = allowance
        self.store: Store = FolderStore(folder / "store")
        self.done: SimpleQueue[Outcome] = SimpleQueue()
        os.environ["MAPREDUCE_BENCH"] = str(folder)  # lets `others` identify child processes
        open_store = functools.partial(FolderStore, folder / "store")
        self.executor = Executor(
            slots, open_store, self.done.put, files="local", allowance=allowance
        )

    def order(
        self, setup: str, *, job: str = "job", number: int = 1, index: int = 0, **fields: Any
    ) -> tuple[SubjobSpec, MapTask]:
        """Return a subjob and a map task whose mapper only runs the statements in `setup`.

        `fields` are passed to the `JobSpec`.
        """
        body = "\n        ".join(setup.splitlines())
        source = (
            "import os, sys, time, signal, subprocess, itertools\n"
            "class MyMapper:\n"
            "    def setup(self):\n"
            f"        {body}\n"
            "    def map(self, key, value):\n"
            "        yield value, len(value)\n"
            "    def cleanup(self): ...\n"
            "class MyReducer: ...\n"
        )
        return map_order(self.store, source, job=job, number=number, index=index, **fields)

    def run(self, setup: str, **options: object) -> Outcome:
        self.executor.start(*self.order(setup, **options))  # type: ignore[arg-type]
        return self.done.get(timeout=DEADLINE_S)

    def others(self) -> list[int]:
        """Return the ids of this bench's live processes, except template and task processes."""
        mark = f"MAPREDUCE_BENCH={self.folder}\0".encode()
        marked = [
            int(p.parent.name) for p in Path("/proc").glob("[0-9]*/environ") if mark in read(p)
        ]
        return [pid for pid in marked if alive(pid) and not (is_child(pid) or is_fork(pid))]

    def told(self, name: str) -> str:
        """Wait until a task has written the file `name`, and return its content."""
        path = self.folder / name
        wait_until(lambda: path.exists() and path.read_text().endswith("\n"), name)
        return path.read_text().strip()

    def tell(self, name: str, value: str) -> str:
        """Return a Python statement that writes the expression `value` to the file `name`."""
        return f"open({str(self.folder / name)!r}, 'w').write(str({value}) + '\\n')"


def read(path: Path) -> bytes:
    """Read a file in /proc. Return b"" if its process has exited or belongs to another user."""
    try:
        return path.read_bytes()
    except OSError:
        return b""


def stat(pid: int) -> list[bytes]:
    """Return the fields of /proc/PID/stat after the command, or [] if the process has exited."""
    return read(Path(f"/proc/{pid}/stat")).rpartition(b")")[2].split()


def alive(pid: int) -> bool:
    """True unless the process is gone or a zombie."""
    return stat(pid)[:1] not in ([], [b"Z"])


def is_child(pid: int) -> bool:
    """Return whether `pid` is a direct child of this process."""
    return stat(pid)[1:2] == [str(os.getpid()).encode()]


def is_fork(pid: int) -> bool:
    """Return whether `pid` is a task process forked by one of this process's template processes."""
    _, parent, _, session, *_ = stat(pid) or [b"0"] * 4
    command = read(Path(f"/proc/{int(parent)}/cmdline"))
    return int(session) == pid and is_child(int(parent)) and b"template.main" in command
