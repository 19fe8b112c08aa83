"""Runs a server whose disk can be slowed down.

    python -m tests.support.slow_disk MODULE ARGUMENTS...    # for `python -m MODULE ...`

If a file FOLDER.fsync exists next to a node's folder, each commit with fsync is delayed by the
number of seconds in that file. With `inf`, the commit hangs until the file changes.
"""

import runpy
import sys
import time
from collections.abc import Sequence
from pathlib import Path

from dynamo.disk.contract import Write
from dynamo.disk.local import LocalDisk
from mapreduce.cluster.launch.cluster_processes import ClusterProcesses, Server

POLL_S = 0.01


class SlowDiskProcesses(ClusterProcesses):
    """Starts the servers of a cluster with this program."""

    def command(self, server: Server) -> list[str]:
        command = super().command(server)
        place = command.index("-m") + 1
        return [*command[:place], "tests.support.slow_disk", *command[place:]]


def delay_fsync(folder: Path, fsync_s: float) -> None:
    """Delay each fsync of the node that uses `folder`. Pass 0.0 to remove the delay."""
    new = folder.with_suffix(".new")
    new.write_text(str(fsync_s))
    new.replace(folder.with_suffix(".fsync"))


def _delay_s(folder: Path) -> float:
    try:
        return float(folder.with_suffix(".fsync").read_text())
    except FileNotFoundError:
        return 0.0


def main(module: str) -> None:
    commit = LocalDisk.commit

    def late(
        self: LocalDisk, writes: Sequence[Write], *, sync: bool, use_reserve: bool = False
    ) -> None:
        began_at = time.monotonic()
        while sync and time.monotonic() < began_at + _delay_s(self._folder):
            time.sleep(POLL_S)
        commit(self, writes, sync=sync, use_reserve=use_reserve)

    LocalDisk.commit = late  # type: ignore[method-assign]
    sys.modules.pop(module, None)
    runpy.run_module(module, run_name="__main__", alter_sys=True)


if __name__ == "__main__":
    main(sys.argv.pop(1))
