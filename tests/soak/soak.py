"""A soak from beginning to end: threads for the load and the faults, samples, the verdict."""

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
from tests.soak.cluster import KEPT, SoakCluster, of_process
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
"""A dead member once cost 150 MiB and 7,200 greenlets an hour, and each thread that called a master
two open files."""
OUTLIVES = {"processes", "log KiB", "temporary files", "data MiB"}
"""What a server leaves to its next life."""
FILLING_S = 600.0
"""The warm-up of a node's memory. Large values bypass its write buffer, so that and its caches take
about so long to fill. A node that is killed sooner would seem to leak."""
SAMPLE_S = 5.0
TELL_S = 60.0
END_S = 600.0
"""So long a thread may take to finish what it does, and to check and delete all that is its own."""
COLLECTED_S = 90.0
"""A lease ends, and two scans pass, within so long."""
SLACK_BYTES = 64 << 20
"""The databases of all nodes, with their logs and tombstones."""
ENOUGH = 20
"""After so many problems there is no more to be learnt."""


class Program(Protocol):
    PAUSE_S: float
    """Between two steps, on the average."""

    def step(self) -> None: ...

    def end(self) -> None:
        """Check once more, and delete everything."""


class Soak:
    """Load and faults on a cluster that runs, for as long as `run` is told."""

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
        """Of each server and quantity the samples by process id."""
        self._missing: set[Server] = set()
        self._began = time.monotonic()

    def run(self, seconds: float) -> None:
        """Return after so long, when all threads have ended and nothing is left in the store."""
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
                faults.join()  # at the end all servers are there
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
        longer = {(node, "memory MiB"): FILLING_S for node in self._cluster.config.node_addresses}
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
        """What happened when, beside the logs of the servers."""
        with (self._cluster.logs / "soak.log").open("a") as log:
            log.write(f"{time.strftime('%F %T')} {line}\n")

    def _check_nothing_is_left(self, store: Client) -> None:
        """All programs have removed what they know of: no chunk, piece or record may be without an
        owner, and the disks must be as small. The masters' list of workers and the large files
        stay."""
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
        """Take samples, and tell of them now and then, until it is time or all is in vain."""
        tell_at, before = time.monotonic() + TELL_S, self.calls.counts
        while (now := time.monotonic()) < until and len(self.problems) < ENOUGH:
            self._sample()
            if now >= tell_at:
                counts = self.calls.counts
                self._say(self._progress(until - now, counts - before))
                tell_at, before = tell_at + TELL_S, counts
            time.sleep(max(0.0, min(until, now + SAMPLE_S) - time.monotonic()))

    def _sample(self) -> None:
        missing = self._cluster.missing()
        for server in missing - self._missing:
            self._note(f"{server} has ended by itself")
        self._missing = missing
        taken = {s.name: found for s, found in self._cluster.sample().items()}
        taken["client"] = os.getpid(), of_process(os.getpid())
        now = time.monotonic()
        for server, (pid, quantities) in taken.items():
            for quantity, value in quantities.items():
                life = 0 if quantity in OUTLIVES else pid
                self._lives[server, quantity].setdefault(life, []).append(Sample(now, value))

    def _progress(self, left_s: float, lately: Counter[str]) -> str:
        faults = sum(self.faults.values())
        grown = report.largest(self.growths(), LIMITS)
        return f"{left_s / 60:.0f} min left; {report.counted(lately)}; {faults} faults; {grown}"

    def verdict(self) -> list[str]:
        """All that is wrong, the growths too."""
        growths = self.growths()
        if self._large_files:  # the data swings by more than its limit; the end is checked instead
            growths = {name: one for name, one in growths.items() if name[1] != "data MiB"}
        grown = [
            f"{server} {quantity} grows without end: "
            f"{growths[server, quantity].lasting_per_hour:+,.3g}/h, "
            f"the limit is {LIMITS[quantity].per_hour:g}"
            for server, quantity in broken(growths, LIMITS)
        ]
        return [*self.problems, *grown]
