"""The cluster that is soaked, and what each of its servers takes of the machine.

Four store nodes, of which one is dead until the end, three masters and three workers. Each server
has a folder of its own for temporary files; processes with that folder in their environment are its
own, also when it has long been killed.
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
"""One server of each kind is never killed: what grows slowly shows in a long life."""
SETTINGS = "reap_after_s = 30\nkeep_deleted_s = 10"
"""No server is away for so long."""

Quantities = dict[str, float]


class SoakProcesses(ClusterProcesses):
    """Servers that tell of their greenlets, each with its own place for temporary files."""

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
    """The servers; only one thread starts and ends them."""

    def __init__(self, folder: Path, all_up: bool = False) -> None:
        """With `all_up` no node is dead, so that the collector can scan."""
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
        """The one that is being killed or has been stopped."""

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
        """Start the dead node, with all that it has missed."""
        self._processes = SoakProcesses(self.config, self._folder)
        self._processes.up(_quiet)

    def stored_bytes(self) -> int:
        """The size of all nodes' folders."""
        return sum(_size_bytes(node.data) for node in self.config.nodes)

    # What may happen to a server -----------------------------------------------------------------

    def kill(self, server: Server, rest: Callable[[], object]) -> None:
        """kill -9; it starts again after `rest()`."""
        with self._is_away(server) as process:
            process.signal(signal.SIGKILL)
            wait_for(lambda: not process.alive, 10.0)
            rest()
            self._processes.up(_quiet)

    def restart(self, server: Server, rest: Callable[[], object]) -> None:
        """Stop it as `mapreduce down` does; it starts again after `rest()`."""
        with self._is_away(server):
            self._processes.down(_quiet, only=[server.label])
            rest()
            self._processes.up(_quiet)

    def stop(self, server: Server, rest: Callable[[], object]) -> None:
        """SIGSTOP, and SIGCONT after `rest()`."""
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

    # What it takes -------------------------------------------------------------------------------

    def missing(self) -> set[Server]:
        """The servers that have ended by themselves."""
        gone = {server for server in self.servers if self._processes.process(server) is None}
        return {s for s in gone if s != self.away and self._processes.process(s) is None}

    def sample(self) -> dict[Server, tuple[int, Quantities]]:
        """The process id and the quantities of each server that runs, and nobody has stopped."""
        families = _families(self._folder / "tmp")
        found = {}
        for server in self.servers:
            process = self._processes.process(server)
            if process is None or server == self.away:
                continue
            with contextlib.suppress(OSError, ValueError):  # it has just ended
                quantities = of_process(process.pid)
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


def of_process(pid: int) -> Quantities:
    """Memory of its own, without mapped files; open files; threads (proc(5)). Raises OSError."""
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
    """The room on disk that all files in a folder take."""
    size_bytes = 0
    for path in folder.rglob("*"):
        with contextlib.suppress(OSError):  # it has just been deleted
            size_bytes += path.stat().st_blocks * 512
    return size_bytes


def _families(scratch: Path) -> Counter[str]:
    """How many processes have their temporary files in each folder of `scratch`."""
    wanted = f"\0TMPDIR={scratch}/".encode()
    found: Counter[str] = Counter()
    for entry in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):  # it has gone, or is another user's
            _, _, rest = (b"\0" + (entry / "environ").read_bytes()).partition(wanted)
            if rest:
                found[rest.partition(b"\0")[0].decode().partition("/")[0]] += 1
    return found


def _quiet(line: str) -> None:
    """What `ClusterProcesses` says is of no interest."""
