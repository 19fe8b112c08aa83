"""Starts, restarts and stops the server processes of one Slurm task.

Slurm does not notice when one of these servers dies, and jobs would keep waiting for it.
"""

import ctypes
import os
import signal
import socket
import subprocess
import sys
from collections.abc import Mapping
from pathlib import Path

from dynamo.errors import NodeFailed
from mapreduce.cluster.allocation.signals import WARNINGS
from mapreduce.cluster.launch.processes import wait_for

RESTARTS = 3
STOP_S = 8.0
"""The time between SIGTERM and SIGKILL. The whole shutdown must fit into Slurm's own 30 s."""
_COMMANDS = {
    "node": ("dynamo.cli.dynamo", "serve"),
    "master": ("dynamo.cli.mapreduce", "master"),
    "worker": ("dynamo.cli.mapreduce", "worker"),
}
_PR_SET_PDEATHSIG = 1
_prctl = getattr(ctypes.CDLL(None), "prctl", None)


class Server:
    """A server child process, with extra environment `variables` and a log file in `logs`."""

    def __init__(
        self, kind: str, name: str, config: Path, logs: Path, variables: Mapping[str, str] = {}
    ) -> None:
        self._kind = kind
        self._title = f"{kind} {name} on {socket.gethostname()}"
        self._command = [sys.executable, "-P", "-m", *_COMMANDS[kind], name, f"--config={config}"]
        self._environment = {**os.environ, **variables}
        self._log = logs / f"{name}.log"
        self._restarts = 0
        self._has_exited = False
        self.process = self._started()

    def _started(self) -> "subprocess.Popen[bytes]":
        with self._log.open("ab") as log:
            return subprocess.Popen(
                self._command,
                env=self._environment,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                start_new_session=True,  # so that Ctrl-C reaches only the user's command
                preexec_fn=lambda: _prepare_server(self._kind),
            )

    def revive(self) -> None:
        """Restart the server if it has exited, or raise `NodeFailed` after `RESTARTS` restarts.

        The restart is delayed by one call, because Slurm's SIGTERM reaches children before their
        parents, so this process may be about to stop too.
        """
        if not self._has_exited:
            self._has_exited = self.process.poll() is not None
            return
        ended = f"{self._title} has ended with code {exit_code(self.process)}"
        if self._restarts == RESTARTS:
            last_line = self._log.read_text(errors="replace").strip().rpartition("\n")[2]
            raise NodeFailed(f"{ended} after {RESTARTS} restarts; its log ends with: {last_line}")
        print(f"warning: {ended}, and starts again", file=sys.stderr)
        self._restarts += 1
        self.process = self._started()
        self._has_exited = False


def _prepare_server(kind: str) -> None:
    """Shield a newly forked server from the signals that are meant for the user's command.

    Some Slurm sites send those signals to all processes, but the command still needs the master
    and the nodes to end its job. SIGINT is not blocked in a worker, because its tasks would
    inherit the signal mask.
    """
    end_with_parent()
    for number in WARNINGS:
        signal.signal(number, signal.SIG_IGN)
    if kind != "worker":
        signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGINT])


def end_with_parent() -> None:
    """Ask Linux to send SIGTERM to this child process when its parent dies."""
    if _prctl:
        _prctl(_PR_SET_PDEATHSIG, signal.SIGTERM, 0, 0, 0)


def stop(*processes: "subprocess.Popen[bytes]") -> None:
    for process in processes:
        process.terminate()
    wait_for(lambda: all(process.poll() is not None for process in processes), STOP_S)
    for process in processes:
        process.kill()
        process.wait()


def exit_code(process: "subprocess.Popen[bytes]") -> int:
    """Return an exited process's status as a shell reports it: 128 + N after signal N."""
    return process.returncode if process.returncode >= 0 else 128 - process.returncode


def reserved_port(ip: str) -> socket.socket:
    """Return a socket that reserves a free port, on which a server can nevertheless listen."""
    holder = socket.socket()
    holder.bind((ip, 0))
    holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    return holder
