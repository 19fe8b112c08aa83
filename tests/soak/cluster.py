"""The soak test's cluster, and measurements of each server's resource usage.

The cluster has three masters, three workers and four store nodes, one of which is down until the
end. Each server has its own temporary folder. A process with that folder in its environment is
attributed to the server, even long after the server was killed.
"""

import contextlib
import os
import signal
from collections import Counter
from collections.abc import Callable, Iterator
from dataclasses import replace
from pathlib import Path

from dynamo.config import ClusterConfig
from mapreduce.cluster.launch.cluster_processes import ClusterProcesses, Server, servers
from mapreduce.cluster.launch.loopback import write_config
from mapreduce.cluster.launch.processes import Process, wait_for

DEAD = "n4"
KEPT = {"n1", "m1", "w1"}
"""One server of each kind is never killed, because slow leaks only show in long-lived processes."""
SETTINGS = "reap_after_s = 30\nkeep_deleted_s = 10"
"""Short retention settings. No injected fault keeps a server down for as long as `reap_after_s`."""

Quantities = dict[str, float]


class SoakProcesses(ClusterProcesses):
    """Server processes that report their greenlet counts and have separate temporary folders."""

    def __init__(self, config: ClusterConfig, folder: Path) -> None:
        super().__init__(config)
        self._folder = folder

    def scratch(self, server: Server) -> Path:
        return self._folder / "tmp" / server.label

    def greenlets(self, server: Server) -> Path:
        return self._folder / "greenlets" / server.label

    def command(self, server: Server) -> list[str]:
        python, *options, module, verb, name, config, file = super().command(server)
        for folder in (self.scratch(server), self.greenlets(server).parent):
            folder.mkdir(parents=True, exist_ok=True)
        telling = ["tests.soak.serve", str(self.greenlets(server))]
        served = [*telling, module, verb, name, config, file]
        return ["env", f"TMPDIR={self.scratch(server)}", python, *options, *served]


class SoakCluster:
    """The servers of a soak test. Only one thread may start and stop them."""

    def __init__(self, folder: Path, all_up: bool = False) -> None:
        """Configure the cluster. With `all_up`, no node stays down, so the collector can scan."""
        self._folder = folder
        self._all_up = all_up
        self.config = write_config(
            folder, nodes=4, masters=3, workers=3, slots=1, settings=SETTINGS
        )
        self.logs = self.config.data / "log"
        nodes = tuple(node for node in self.config.nodes if all_up or node.name != DEAD)
        living = replace(self.config, nodes=nodes)
        self.servers = servers(living)
        self._data = {one.name: one.data for one in (*nodes, *self.config.masters)}
        self._processes = SoakProcesses(living, folder)
        self.away: Server | None = None
        """The server that an injected fault has currently killed or stopped, if any."""

    def __enter__(self) -> "SoakCluster":
        everybody = SoakProcesses(self.config, self._folder)
        try:
            everybody.up(_quiet)
            if not self._all_up:
                everybody.down(_quiet, only=[f"node-{DEAD}"])
        except BaseException:
            everybody.down(_quiet)
            raise
        return self

    def __exit__(self, *_: object) -> None:
        for process in self._processes.running().values():
            process.signal(signal.SIGCONT)
        self._processes.down(_quiet)

    def revive(self) -> None:
        """Start the node that has been down, and has missed all writes, since the test began."""
        self._processes = SoakProcesses(self.config, self._folder)
        self._processes.up(_quiet)

    def stored_bytes(self) -> int:
        """Return the total size of all nodes' data folders."""
        return sum(_size_bytes(node.data) for node in self.config.nodes)

    # Fault injection -----------------------------------------------------------------------------

    def kill(self, server: Server, rest: Callable[[], object]) -> None:
        """Kill a server with SIGKILL, and restart it after `rest()` returns."""
        with self._is_away(server) as process:
            process.signal(signal.SIGKILL)
            wait_for(lambda: not process.alive, 10.0)
            rest()
            self._processes.up(_quiet)

    def restart(self, server: Server, rest: Callable[[], object]) -> None:
        """Stop a server as `mapreduce down` does, and restart it after `rest()` returns."""
        with self._is_away(server):
            self._processes.down(_quiet, only=[server.label])
            rest()
            self._processes.up(_quiet)

    def stop(self, server: Server, rest: Callable[[], object]) -> None:
        """Pause a server with SIGSTOP, and resume it after `rest()` returns."""
        with self._is_away(server) as process:
            process.signal(signal.SIGSTOP)
            try:
                rest()
            finally:
                process.signal(signal.SIGCONT)

    @contextlib.contextmanager
    def _is_away(self, server: Server) -> Iterator[Process]:
        process = self._processes.process(server)
        assert process is not None, f"{server} has ended by itself"
        self.away = server
        try:
            yield process
        finally:
            self.away = None

    # Resource usage ------------------------------------------------------------------------------

    def missing(self) -> set[Server]:
        """Return the servers that have exited unexpectedly."""
        gone = {server for server in self.servers if self._processes.process(server) is None}
        return {s for s in gone if s != self.away and self._processes.process(s) is None}

    def sample(self) -> dict[Server, tuple[int, Quantities]]:
        """Return the process ID and resource usage of each running, unpaused server."""
        families = _process_counts(self._folder / "tmp")
        found = {}
        for server in self.servers:
            process = self._processes.process(server)
            if process is None or server == self.away:
                continue
            with contextlib.suppress(OSError, ValueError):  # the process may have just exited
                quantities = process_usage(process.pid)
                quantities["processes"] = families[server.label]
                pid, greenlets = self._processes.greenlets(server).read_text().split()
                if int(pid) == process.pid:
                    quantities["greenlets"] = int(greenlets)
                quantities["log KiB"] = self._processes.log(server).stat().st_size / 1024
                scratch = self._processes.scratch(server)
                quantities["temporary files"] = sum(1 for _ in scratch.rglob("*"))
                if data := self._data.get(server.name):
                    quantities["data MiB"] = _size_bytes(data) / 2**20
                found[server] = process.pid, quantities
        return found


def process_usage(pid: int) -> Quantities:
    """Return a process's memory (without mapped files), open file count and thread count.

    The values come from proc(5). Raises OSError if the process has exited.
    """
    told = Path(f"/proc/{pid}/status").read_text().splitlines()
    status = {
        name: rest.split()[0]
        for name, _, rest in (line.partition(":") for line in told)
        if rest.split()
    }
    return {
        "memory MiB": (int(status["RssAnon"]) + int(status["VmSwap"])) / 1024,
        "open files": len(os.listdir(f"/proc/{pid}/fd")),  # noqa: PTH208
        "threads": int(status["Threads"]),
    }


def _size_bytes(folder: Path) -> int:
    """Return the disk space used by all files in a folder."""
    size_bytes = 0
    for path in folder.rglob("*"):
        with contextlib.suppress(OSError):  # the file may have just been deleted
            size_bytes += path.stat().st_blocks * 512
    return size_bytes


def _process_counts(scratch: Path) -> Counter[str]:
    """Count the processes that use each subfolder of `scratch` as their TMPDIR."""
    wanted = f"\0TMPDIR={scratch}/".encode()
    found: Counter[str] = Counter()
    for entry in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):  # the process has exited, or belongs to another user
            _, _, rest = (b"\0" + (entry / "environ").read_bytes()).partition(wanted)
            if rest:
                found[rest.partition(b"\0")[0].decode().partition("/")[0]] += 1
    return found


def _quiet(line: str) -> None:
    """Discard a progress message from `ClusterProcesses`."""
