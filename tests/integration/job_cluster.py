"""A cluster of real processes, and jobs that tests can pause at a chosen point.

with JobCluster(folder) as cluster:
    job = HeldJob(cluster, folder, "wc", held="map")
    job.wait_until_held()
    cluster.kill("worker", "w1")
    job.let_go()
    job.check_end()
"""

import contextlib
import io
import json
import os
import shutil
import signal
import subprocess
import sys
from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from types import TracebackType

import msgspec

from dynamo import files
from dynamo.cli.options import open_master, open_store
from dynamo.config import ClusterConfig
from mapreduce.cluster import history
from mapreduce.cluster.history import PastTask
from mapreduce.cluster.launch import processes
from mapreduce.cluster.launch.cluster_processes import ClusterProcesses, Server, servers
from mapreduce.cluster.launch.loopback import write_config
from mapreduce.cluster.launch.processes import Process
from mapreduce.engine.plan import store_keys
from mapreduce.engine.plan.specs import JobSpec
from mapreduce.engine.usercode.shipping import source_check
from mapreduce.runners.local import inline
from tests.mapreduce.specs import job_spec
from tests.support.running import free_workers
from tests.support.waiting import wait_until

LOOK_S = 0.1
"""The polling interval for conditions that send requests to the cluster."""
MAPS, REDUCES = 4, 3
TEXTS = [f"to be or not to be, that is n{number}\n" * 5 for number in range(MAPS)]

SOURCE = b"""
import os
import random
import time
import zlib
from pathlib import Path

from mapreduce import Mapper, Reducer


class Held:
    def hold(self, moment):
        wanted, folder = self.context.params["held"], Path(self.context.params["folder"])
        if moment == wanted and not (folder / "open").exists():
            (folder / f"{self.context.task}.held").write_text(str(os.getpid()))
            while not (folder / "open").exists():
                time.sleep(0.01)

    @property
    def number(self):
        return int(self.context.task.partition(".")[0].partition("-")[2])


class MyMapper(Held, Mapper):
    def map(self, key, value):
        self.hold("map" if self.number else "first map")
        self.hold("last map" if self.number == 3 else "other map")
        self.context.count("lines")
        for word in value.split():
            yield word, 1

    def cleanup(self):
        bulk = random.Random(self.number)
        for _ in range(int(self.context.params["bulk"]) >> 14 if self.number else 0):
            yield "bulk %d" % bulk.randrange(30), bulk.randbytes(1 << 14)
        self.hold("store" if self.number == 1 else "other map")


class MyReducer(Held, Reducer):
    def setup(self):
        self.hold("setup")

    def reduce(self, key, values):
        yield key, sum(value if isinstance(value, int) else zlib.crc32(value) for value in values)
        self.hold("reduce")
"""


OWN_MOUNTS = ["unshare", "--mount", *(["--map-root-user"] if os.geteuid() else [])]
"""The prefix that runs a command in a private mount namespace."""


def why_no_mounts() -> str:
    """Return why private mounts are unavailable, or "" if they work."""
    if shutil.which(OWN_MOUNTS[0]) is None:
        return "the command `unshare` (util-linux) is not installed"
    mount = [*OWN_MOUNTS, "mount", "-t", "tmpfs", "tmpfs", "/mnt"]
    tried = subprocess.run(mount, capture_output=True, text=True, check=False)
    return f"mounts are not allowed here: {tried.stderr.strip()}" if tried.returncode else ""


class _Processes(ClusterProcesses):
    """Starts masters whose commits can be paused, and optionally a worker with a small disk."""

    def __init__(self, config: ClusterConfig) -> None:
        super().__init__(config)
        self.has_hash_seeds = False
        """Whether each worker has a different PYTHONHASHSEED, as on separate machines."""
        self._small_disk: tuple[str, Path] | None = None

    @contextlib.contextmanager
    def small_disk_of(self, worker: str, folder: Path) -> Iterator[None]:
        """Give `worker` a 256 KiB scratch disk at `folder` if it starts in the `with` block."""
        self._small_disk = worker, folder
        try:
            yield
        finally:
            self._small_disk = None

    def command(self, server: Server) -> list[str]:
        command = super().command(server)
        if server.kind == "master":
            options = command[command.index("--config") :]
            module = "tests.integration.serve_holding_master"
            return [sys.executable, "-m", module, server.name, *options]
        if server.kind == "worker" and self.has_hash_seeds:
            command = ["env", f"PYTHONHASHSEED={server.name[1:]}", *command]
        if server.kind == "worker" and self._small_disk and self._small_disk[0] == server.name:
            folder = self._small_disk[1]
            # The mount is private to the worker and its children, and vanishes when they exit.
            script = f'mount -t tmpfs -o size=256k tmpfs "{folder}" && exec "$@"'
            set_up = ["sh", "-c", script, "sh"]
            return [*OWN_MOUNTS, *set_up, "env", f"TMPDIR={folder}", *command]
        return command


class JobCluster:
    """A cluster of three nodes, three workers and, by default, three masters."""

    def __init__(self, folder: Path, slots: int = 1, masters: int = 3) -> None:
        self.config = write_config(folder, masters=masters, slots=slots)
        self._hold = folder / "hold"
        self._open = contextlib.ExitStack()
        self.processes = _Processes(self.config)
        self.orphans: list[Process] = []
        """The child processes of servers that were killed."""

    def __enter__(self) -> "JobCluster":
        with self._open:
            self._open.callback(self._end)
            self.start()
            self.master = open_master(self.config)
            self._open.callback(self.master.close)
            self.store = self._open.enter_context(open_store(self.config))
            for number, text in enumerate(TEXTS):
                files.write(self.store, f"/books/{number}.txt", io.BytesIO(text.encode()))
            self.wait_for_workers()
            self._open = self._open.pop_all()
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        self._open.close()

    def restore(self) -> None:
        """Resume or restart all servers, and kill the jobs that a test left running."""
        self.let_commits_go_on()
        self._continue_all()
        self.start()
        free_workers(self.master)
        self.wait_for_workers()

    def _end(self) -> None:
        self._continue_all()
        self.processes.down(lambda line: None)

    def _continue_all(self) -> None:
        for process in self.processes.running().values():
            process.signal(signal.SIGCONT)

    # Fault injection -----------------------------------------------------------------------------

    def start(self) -> None:
        """Start the servers that are not running, and wait until they answer."""
        self.processes.up(lambda line: None)

    def kill(self, kind: str, name: str) -> None:
        """Kill a server with SIGKILL and wait until it has exited."""
        victim = self.process(kind, name)
        self.orphans += processes.descendants([victim])
        victim.signal(signal.SIGKILL)
        wait_until(lambda: not victim.alive, f"the end of {kind} {name}")

    def process(self, kind: str, name: str) -> Process:
        (server,) = (s for s in servers(self.config) if (s.kind, s.name) == (kind, name))
        found = self.processes.process(server)
        assert found is not None, f"{server} does not run"
        return found

    def hold_commits(self) -> None:
        self._hold.touch()

    def let_commits_go_on(self) -> None:
        self._hold.unlink(missing_ok=True)

    # Cluster state -------------------------------------------------------------------------------

    @property
    def leader(self) -> str:
        """The name of the leading master."""
        return wait_until(self._leaders, "a master that leads")[0]

    def _leaders(self) -> list[str]:
        return [said["master"] for said in self.master.leader_infos().values() if said["leads"]]

    def wait_for_workers(self) -> None:
        """Wait until all workers are registered and idle."""
        wait_until(
            lambda: [w["running"] for w in self.master.workers()] == [0] * len(self.config.workers),
            "idle workers",
        )

    def wait_until_no_orphan(self) -> None:
        wait_until(
            lambda: not any(process.alive for process in self.orphans),
            "the end of the killed servers' children",
        )
        self.orphans.clear()

    def keys(self, prefix: str) -> set[str]:
        return set(self.store.list(prefix))


class HeldJob:
    """A word count whose tasks pause at the point named `held` until `let_go` is called.

    The option `bulk_bytes` adds random data to the shuffle.
    """

    def __init__(
        self, cluster: JobCluster, folder: Path, name: str, held: str = "", **fields: object
    ) -> None:
        self.cluster, self.name, self._folder = cluster, name, folder
        bulk_bytes = fields.pop("bulk_bytes", 0)
        params = {"held": held, "folder": str(folder), "bulk": str(bulk_bytes)}
        params |= fields.pop("params", {})
        self._code = fields.pop("code_text", SOURCE)
        plain = {"reducers": REDUCES, "split_bytes": len(TEXTS[0]), "backups": False}
        self.spec = job_spec(name, params=params, **plain | fields)
        self._chunks_before = cluster.keys("file:")
        cluster.master.new_job(self.spec, self._code)
        cluster.master.run_job(name)

    def record(self) -> dict:
        return self.cluster.master.job_status(self.name)

    def let_go(self) -> None:
        (self._folder / "open").touch()

    def held(self) -> dict[str, int]:
        """Return the process id of each paused task attempt."""
        found = {path.stem: path.read_text() for path in self._folder.glob("*.held")}
        return {attempt: int(pid) for attempt, pid in found.items() if pid}

    def wait_until_held(self, count: int = 1) -> None:
        wait_until(lambda: len(self.held()) >= count, f"{count} held tasks")

    def past_tasks(self) -> list[PastTask]:
        """Return the tasks of the finished run from the job history."""
        name, run = self.name, self.record()["run"]
        store = self.cluster.store
        wait_until(lambda: run in [r.run for r in history.runs(store, name)], "the history")
        return list(history.tasks(store, name, run))

    def pieces(self) -> set[str]:
        return self.cluster.keys(store_keys.pieces(self.record()["run"]))

    def worker_of(self, kind: str) -> str:
        """Wait for a running task of this kind, and return the worker of the last task listed."""

        def at() -> list[str]:
            return [t["worker"] for t in self.record()["tasks"] if t["attempt"].startswith(kind)]

        wait_until(at, f"a {kind} that runs")
        return at()[-1]

    def wait_for_end(self) -> dict:
        def ended() -> bool:
            return self.record()["state"] not in ("new", "running")

        wait_until(ended, "the end", poll_s=LOOK_S)
        return self.record()

    def check_end(self) -> dict:
        """Check that the job succeeds like a fault-free run and leaves no temporary data."""
        record = self.wait_for_end()
        assert record["state"] == "succeeded", record["error"]
        parts, counters = self._expected()
        output = self.output()
        told = json.loads(output.pop("_SUCCESS"))
        assert output == parts
        assert told["counters"] == record["counters"]
        assert {name: record["counters"].get(name) for name in counters} == counters
        self.check_nothing_is_left()
        return record

    def check_nothing_is_left(self) -> None:
        pieces = f"the end of the pieces {self.pieces()}"
        wait_until(lambda: not self.pieces(), pieces, poll_s=LOOK_S)
        wait_until(
            lambda: self.cluster.keys("file:") - self._chunks_before == self._chunks(),
            "the end of what nobody uses",
            poll_s=LOOK_S,
        )
        self.cluster.wait_until_no_orphan()

    def output(self, without: str = "") -> dict[str, bytes]:
        """Return the content of each output file, keyed by file name."""
        store = self.cluster.store
        paths = {one.rpartition("/")[2]: one for one in files.paths_under(store, self.spec.output)}
        paths.pop(without, None)
        return {name: b"".join(files.read(store, path)) for name, path in paths.items()}

    def _chunks(self) -> set[str]:
        """Return the chunk keys of the job's published output files."""
        store = self.cluster.store
        found = files.stat_many(store, files.paths_under(store, self.spec.output))
        return {key for manifest in found.values() for key in manifest.chunk_keys}

    def _expected(self) -> tuple[dict[str, bytes], Counter[str]]:
        """Return the output files and counters that the inline runner produces for this job."""
        folder = self._folder / "plain"
        shutil.rmtree(folder, ignore_errors=True)
        folder.mkdir()
        for number, text in enumerate(TEXTS):
            (folder / f"{number}.txt").write_text(text)
        result = inline.run(_local(self.spec, self._code, folder), self._code)
        parts = {path.name: path.read_bytes() for path in folder.glob("out/part-*")}
        return parts, Counter(result.counters)


def _local(spec: JobSpec, code: bytes, folder: Path) -> JobSpec:
    """Return a copy of `spec` that uses local files and never pauses."""
    [given] = spec.inputs
    steps = source_check.check_source(code, spec.code, spec.steps)
    if given.path == "/books":
        given = msgspec.structs.replace(given, path=f"{folder}/*.txt")
    return msgspec.structs.replace(
        spec,
        inputs=(given,),
        output=str(folder / "out"),
        steps=steps,
        params={**spec.params, "held": ""},
    )
