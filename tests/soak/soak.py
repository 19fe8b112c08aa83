"""Runs a soak test: starts the load and fault threads, samples resources, and reports problems."""

import contextlib
import os
import time
import traceback
from collections import Counter, defaultdict
from collections.abc import Callable, Iterator
from functools import partial
from random import Random
from threading import Event, Thread
from typing import Protocol

from dynamo import files
from dynamo.files.catalog import keys
from dynamo.net.client import Client
from mapreduce.cluster.connection import Connection
from mapreduce.cluster.launch.cluster_processes import Server
from mapreduce.engine.plan import store_keys
from tests.soak import report
from tests.soak.calls import Calls, GivenUp, Wrong
from tests.soak.cluster import KEPT, SoakCluster, process_usage
from tests.soak.faults import schedule
from tests.soak.growth import WARM_UP_S, Growth, Limit, Sample, broken, growth
from tests.soak.jobs import Jobs
from tests.soak.large_files import FOLDER, LargeFiles
from tests.soak.load import Files, Keys

LIMITS = {
    "memory MiB": Limit(50.0, 8.0),
    "open files": Limit(30.0, 5.0),
    "threads": Limit(15.0, 3.0),
    "greenlets": Limit(150.0, 20.0),
    "processes": Limit(15.0, 3.0),
    "log KiB": Limit(2000.0, 50.0),
    "temporary files": Limit(30.0, 5.0),
    "data MiB": Limit(200.0, 40.0),
}
"""The growth limit of each resource.

Past leaks give the scale: a dead member cost 150 MiB and 7,200 greenlets per hour, and each thread
that called a master cost two open files.
"""
SURVIVES_RESTART = {"processes", "log KiB", "temporary files", "data MiB"}
"""The resources that persist across a server restart."""
MEMORY_WARM_UP_S = 600.0
"""The warm-up period for a node's memory usage.

Large values bypass the write buffer, so the buffer and the caches take about this long to fill.
Without the warm-up, a node that is killed sooner would appear to leak.
"""
SAMPLE_S = 5.0
PROGRESS_INTERVAL_S = 60.0
END_S = 600.0
"""The time limit for a thread to finish its step, and then to check and delete its data."""
COLLECTED_S = 90.0
"""Enough time for a lease to expire and for the garbage collector to scan twice."""
SLACK_BYTES = 64 << 20
"""The disk overhead allowed for all nodes' databases, including their logs and tombstones."""
MAX_PROBLEMS = 20
"""The soak test stops early after this many problems."""


class Program(Protocol):
    PAUSE_S: float
    """The average pause between two steps."""

    def step(self) -> None: ...

    def end(self) -> None:
        """Check the workload's data one last time, and delete it."""


class Soak:
    """A soak test, which applies load and faults to a running cluster."""

    def __init__(
        self, cluster: SoakCluster, seed: int, say: Callable[[str], None], large_files: bool = False
    ) -> None:
        self._large_files = large_files
        self._cluster, self._seed, self._say = cluster, seed, say
        self.calls = Calls()
        self.faults: Counter[str] = Counter()
        self.problems: list[str] = []
        self._stopping = Event()
        self._lives: dict[tuple[str, str], dict[int, list[Sample]]] = defaultdict(dict)
        """The samples of each (server, quantity) pair, grouped by process ID."""
        self._missing: set[Server] = set()
        self._began = time.monotonic()

    def run(self, seconds: float) -> None:
        """Run for `seconds`, then stop all threads and check that no garbage is left."""
        addresses = self._cluster.config.node_addresses.values()
        with contextlib.ExitStack() as held:
            store = held.enter_context(Client(list(addresses)))
            master = Connection(self._cluster.config.master_addresses.values())
            held.callback(master.close)
            faults = self._begun("faults", self._disturb)
            programs = [
                self._begun(name, self._work, p) for name, p in self._programs(store, master)
            ]
            try:
                self._watch(self._began + seconds)
                self._stopping.set()
                faults.join()  # wait until the server hit by the last fault is back
            except BaseException:
                self.calls.given_up.set()
                raise
            finally:
                self._stopping.set()
                for thread in (faults, *programs):
                    thread.join(END_S)
                    if thread.is_alive():
                        self._note(f"{thread.name} has not come to an end after {END_S:.0f} s")
            self._tried(self._cluster.revive)
            self._tried(partial(self._check_nothing_is_left, store))

    def growths(self, warm_up_s: float = WARM_UP_S) -> dict[tuple[str, str], Growth]:
        longer = {
            (node, "memory MiB"): MEMORY_WARM_UP_S for node in self._cluster.config.node_addresses
        }
        found = {
            name: growth(lives.values(), longer.get(name, warm_up_s))
            for name, lives in self._lives.items()
        }
        return {name: one for name, one in found.items() if one}

    # Threads -------------------------------------------------------------------------------------

    def _begun(self, name: str, target: Callable[..., None], *args: object) -> Thread:
        thread = Thread(target=target, args=args, name=name, daemon=True)
        thread.start()
        return thread

    def _programs(self, store: Client, master: Connection) -> Iterator[tuple[str, Program]]:
        for name in ("a", "b", "c"):
            yield f"keys {name}", Keys(store, self.calls, self._random(name), name)
        yield "files", Files(store, self.calls, self._random("files"))
        if self._large_files:
            config = self._cluster.config
            yield "large files", LargeFiles(config, store, self.calls, self._random("large"))
        yield "jobs", Jobs(store, master, self.calls, self._random("jobs"))

    def _random(self, name: str) -> Random:
        return Random(f"{self._seed}/{name}")

    def _work(self, program: Program) -> None:
        pause = self._random(type(program).__name__)
        while not self._stopping.wait(pause.uniform(0.5, 1.5) * program.PAUSE_S):
            self._tried(program.step)
        self._tried(program.end)

    def _disturb(self) -> None:
        perform = {
            "kill": self._cluster.kill,
            "restart": self._cluster.restart,
            "stop": self._cluster.stop,
        }
        for fault in schedule(self._seed, self._cluster.servers, KEPT):
            if self._stopping.wait(fault.pause_s):
                return
            rest = partial(self._stopping.wait, fault.away_s)
            self._log(f"{fault.kind} {fault.server} for {fault.away_s:.1f} s")
            self._tried(partial(perform[fault.kind], fault.server, rest))
            self.faults[fault.kind] += 1

    def _tried(self, action: Callable[[], None]) -> None:
        try:
            action()
        except GivenUp:
            pass
        except Exception as error:
            known = isinstance(error, Wrong)
            self._note(str(error) if known else "".join(traceback.format_exception(error)))

    def _note(self, problem: str) -> None:
        self._say(f"WRONG after {time.monotonic() - self._began:.0f} s: {problem}")
        self._log(problem)
        self.problems.append(problem)

    def _log(self, line: str) -> None:
        """Append a timestamped line to soak.log, next to the servers' logs."""
        with (self._cluster.logs / "soak.log").open("a") as log:
            log.write(f"{time.strftime('%F %T')} {line}\n")

    def _check_nothing_is_left(self, store: Client) -> None:
        """Check that no orphaned chunk, piece or record remains, and that disk space was freed.

        The workloads have deleted their data by now. Only the masters' worker list and the large
        files may remain.
        """
        live = self.calls.insist(lambda: files.stat_many(store, store.list(FOLDER))).values()
        chunks = {
            key: chunk.size_bytes
            for manifest in live
            for extent in manifest.extents
            for key, chunk in extent.keyed_chunks
        }
        marks = {keys.SHARED + upload for upload in keys.uploads_in(live)}
        needed = {store_keys.WORKERS, *chunks, *marks}
        live_bytes = sum(chunks.values()) * self._cluster.config.replicas

        def left() -> dict[str, str]:
            others = (key for key in store.list("") if not key.startswith(FOLDER))
            found = {key: "there" for key in others if key not in needed}
            extra_bytes = self._cluster.stored_bytes() - live_bytes
            return found | (
                {"disks": f"{extra_bytes:,} too large"} if extra_bytes > SLACK_BYTES else {}
            )

        self.calls.expect({}, left, longer_s=COLLECTED_S)
        stored_mb = self._cluster.stored_bytes() / 2**20
        self._say(f"the disks hold {stored_mb:.0f} MiB, the live replicas {live_bytes >> 20} MiB")

    # Samples -------------------------------------------------------------------------------------

    def _watch(self, until: float) -> None:
        """Take samples and print progress until the time is up or there are too many problems."""
        tell_at, before = time.monotonic() + PROGRESS_INTERVAL_S, self.calls.counts
        while (now := time.monotonic()) < until and len(self.problems) < MAX_PROBLEMS:
            self._sample()
            if now >= tell_at:
                counts = self.calls.counts
                self._say(self._progress(until - now, counts - before))
                tell_at, before = tell_at + PROGRESS_INTERVAL_S, counts
            time.sleep(max(0.0, min(until, now + SAMPLE_S) - time.monotonic()))

    def _sample(self) -> None:
        missing = self._cluster.missing()
        for server in missing - self._missing:
            self._note(f"{server} has ended by itself")
        self._missing = missing
        taken = {s.name: found for s, found in self._cluster.sample().items()}
        taken["client"] = os.getpid(), process_usage(os.getpid())
        now = time.monotonic()
        for server, (pid, quantities) in taken.items():
            for quantity, value in quantities.items():
                life = 0 if quantity in SURVIVES_RESTART else pid
                self._lives[server, quantity].setdefault(life, []).append(Sample(now, value))

    def _progress(self, left_s: float, lately: Counter[str]) -> str:
        faults = sum(self.faults.values())
        grown = report.largest(self.growths(), LIMITS)
        return f"{left_s / 60:.0f} min left; {report.counted(lately)}; {faults} faults; {grown}"

    def verdict(self) -> list[str]:
        """Return all problems found, including resource leaks."""
        growths = self.growths()
        # Large files make disk usage swing beyond its limit, so it is checked only at the end.
        if self._large_files:
            growths = {name: one for name, one in growths.items() if name[1] != "data MiB"}
        grown = [
            f"{server} {quantity} grows without end: "
            f"{growths[server, quantity].lasting_per_hour:+,.3g}/h, "
            f"the limit is {LIMITS[quantity].per_hour:g}"
            for server, quantity in broken(growths, LIMITS)
        ]
        return [*self.problems, *grown]
