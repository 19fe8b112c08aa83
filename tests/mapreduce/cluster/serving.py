"""Run a master or worker as a separate process that uses a folder as its store.

python -m tests.mapreduce.cluster.serving master NAME PLACES FOLDER
python -m tests.mapreduce.cluster.serving worker NAME SLOTS PLACES FOLDER

PLACES lists the masters as JSON: {NAME: [ADDRESS, ELECTION_ADDRESS]}.
"""

import functools
import io
import json
import re
import signal
import subprocess
import sys
from pathlib import Path
from types import TracebackType
from typing import Any

from dynamo import files
from dynamo.config import MasterConfig
from dynamo.store import Written
from mapreduce.cluster.connection import Connection
from mapreduce.cluster.launch.ports import free_ports
from mapreduce.cluster.master import server as master
from mapreduce.cluster.worker import server as worker
from mapreduce.engine.scheduling.scheduler import Policy
from mapreduce.runners.local.folderstore import FolderStore
from tests.support.paths import ROOT
from tests.support.running import free_workers
from tests.support.waiting import DEADLINE_S, FOREVER_S, wait_until

TEXT = "".join(f"line {n} of to be or not to be, n{n % 7}\n" for n in range(1000))


class SingleNodeStore(FolderStore):
    """A folder store that poses as a cluster with a single node named "folder".

    While a file named `hold` exists beside the folder, commits wait before their second part.
    """

    def _write(self, key: str, value: bytes | None, options: Any) -> Written:
        if value is not None and re.fullmatch("/out/.*/part-00001", key):
            wait_until(lambda: not self._hold.exists(), "the end of the hold")
        return super()._write(key, value, options)

    @property
    def _hold(self) -> Path:
        return self._folder.parent / "hold"

    def locate(self, key: str, **options: Any) -> tuple[str, ...]:
        return ("folder",)


class Cluster:
    """Master and worker processes that share a folder as their `store`."""

    def __init__(self, folder: Path, workers: int = 2, slots: int = 2, masters: int = 1) -> None:
        self.folder = folder
        self.store = FolderStore(folder)
        ports = iter(free_ports(2 * masters))
        self.places = {
            f"m{number}": [
                f"127.0.0.1:{next(ports)}",
                f"127.0.0.1:{next(ports)}" if masters > 1 else "",
            ]
            for number in range(1, masters + 1)
        }
        self.address = self.places["m1"][0]
        self.connection = Connection([address for address, _ in self.places.values()])
        self.processes: dict[str, subprocess.Popen[bytes]] = {}
        self._workers = [f"w{number}" for number in range(1, workers + 1)]
        self._slots = slots
        try:
            self._start_missing()
        except BaseException:
            self.end_all()
            raise

    def __enter__(self) -> "Cluster":
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        self.end_all()

    def restore(self) -> None:
        """Undo all that a test has done to the servers, and end its jobs."""
        self.let_commits_go_on()
        for name, process in list(self.processes.items()):
            process.send_signal(signal.SIGCONT)
            if process.poll() is not None or name not in (*self.places, *self._workers):
                self.end(name, signal.SIGTERM)
        self._start_missing()
        free_workers(self.connection)

    def _start_missing(self) -> None:
        for name in self.places:
            if name not in self.processes:
                self.start_master(name)
        wait_until(lambda: len(self.connection.leader_infos()) == len(self.places), "all masters")
        self.wait_for_leader()
        for name in self._workers:
            if name not in self.processes:
                self.start_worker(name, self._slots)
        self.wait_for_workers(len(self._workers))

    def end_all(self) -> None:
        for name in sorted(self.processes, reverse=True):
            self.end(name, signal.SIGTERM)
        self.connection.close()

    def start_master(self, name: str = "m1") -> None:
        self._start(name, "master", name, json.dumps(self.places))

    def wait_for_leader(self) -> str:
        """Wait until a master leads, and return its name."""
        return wait_until(self.leaders, "a master that leads")[0]

    def leaders(self) -> list[str]:
        """Return the names of the masters that claim to be the leader."""
        return [said["master"] for said in self.connection.leader_infos().values() if said["leads"]]

    def hold_commits(self) -> None:
        """Make commits pause before they publish their second part."""
        (self.folder.parent / "hold").touch()

    def let_commits_go_on(self) -> None:
        (self.folder.parent / "hold").unlink(missing_ok=True)

    def start_worker(self, name: str, slots: int = 2, cut_off_from: str = "") -> None:
        """Start a worker. If `cut_off_from` names a master, the worker can't reach that master."""
        places = dict(self.places)
        if cut_off_from:
            places[cut_off_from] = [f"127.0.0.1:{free_ports(1)[0]}", ""]
        self._start(name, "worker", name, str(slots), json.dumps(places))

    def wait_for_workers(self, count: int) -> None:
        wait_until(lambda: len(self.connection.workers()) == count, f"{count} workers")

    def _start(self, name: str, *arguments: str) -> None:
        command = [sys.executable, "-m", "tests.mapreduce.cluster.serving", *arguments]
        with (self.folder.parent / f"{name}.log").open("ab") as log:
            self.processes[name] = subprocess.Popen(
                [*command, str(self.folder)], cwd=ROOT, stdout=log, stderr=log
            )

    def log(self, name: str) -> str:
        return (self.folder.parent / f"{name}.log").read_text()

    def end(self, name: str, number: int) -> int:
        process = self.processes.pop(name)
        process.send_signal(number)
        return process.wait(DEADLINE_S)


def cluster_with_books(folder: Path, workers: int = 2) -> Cluster:
    """Start a cluster in a new folder, with eight files under /books."""
    folder.mkdir()
    cluster = Cluster(folder, workers)
    for part in range(8):
        text = io.BytesIO(TEXT[part * 17 :].encode())
        files.write(cluster.store, f"/books/{part}.txt", text)
    return cluster


def master_configs(places: dict[str, list[str]], folder: Path) -> list[MasterConfig]:
    """Return the masters' configurations, with Raft folders beside the store's folder."""
    return [
        MasterConfig(name, address, election, folder.parent / f"{name}.raft")
        for name, (address, election) in places.items()
    ]


def main(kind: str, name: str, *arguments: str) -> None:
    *given, places_given, folder = arguments
    places = json.loads(places_given)
    if kind == "master":
        masters = master_configs(places, Path(folder))
        me = next(master for master in masters if master.name == name)
        # Use long timeouts, so that a busy machine or a waiting task is not treated as a fault. The
        # master still notices a killed worker, because its connection closes.
        policy = Policy(worker_timeout_s=30.0, backup_after_s=FOREVER_S)
        master.serve(me, masters, SingleNodeStore(folder), lambda: None, policy)
    else:
        open_store = functools.partial(FolderStore, folder)
        addresses = [address for address, _ in places.values()]
        worker.serve(name, "folder", int(given[0]), addresses, open_store)


if __name__ == "__main__":
    main(*sys.argv[1:])
