"""The virtual cluster with a cache, which is evicted, damaged and collected at random times."""

from collections import Counter
from collections.abc import Callable

from dynamo.files.catalog.collector import GarbageCollector
from dynamo.files.catalog.scan import Scan
from dynamo.files.smallfiles import write_many
from mapreduce.engine.plan import store_keys
from mapreduce.engine.scheduling.events import JobState
from mapreduce.features.outcomes import FullResult
from mapreduce.features.reuse.cluster import entries, eviction
from mapreduce.features.reuse.cluster.entries import Limits
from tests.simulation.jobs.messages import Assignment
from tests.simulation.jobs.reuse import work
from tests.simulation.jobs.reuse.plan import FILES, ReusePlan, Version, drawn
from tests.simulation.jobs.reuse.record import StoredRecord
from tests.simulation.jobs.rules import check
from tests.simulation.jobs.world import Run, World

COLLECT_S = 5.0


def simulate(plan: ReusePlan) -> Run:
    return Run.of(ReuseWorld(plan))


def simulate_seed(seed: int) -> Run:
    return simulate(drawn(seed))


class ReuseWorld(World):
    plan: ReusePlan
    records: dict[str, StoredRecord]

    def __init__(self, plan: ReusePlan, log: Callable[[str], None] | None = None) -> None:
        super().__init__(plan, log=log)
        self._collector = GarbageCollector(self.keys, lease_s=3600, keep_deleted_s=0)
        self._repeats: list[str] = []
        """The runs that started after an identical job had succeeded."""
        write_many(self.keys, {f"/in/{n}": work.encoded(work.numbers_of(n)) for n in range(FILES)})

    def new_record(self, job: Version) -> StoredRecord:
        done = (one.plan for one in self.records.values() if one.state is JobState.SUCCEEDED)
        if any(one.reuse and (one.files, one.code) == (job.files, job.code) for one in done):
            self._repeats.append(job.name)
        return StoredRecord(self, job)

    def run_map(self, assignment: Assignment, worker: str) -> FullResult:
        return work.run_map(self.keys, self._version(assignment), assignment.specs)

    def reduce_input(self, assignment: Assignment, worker: str) -> work.ReduceInput:
        record = self.records[assignment.specs.subjob.run]
        if not (record.announced or self.plan.damages or self.has_two_leaders or self.former):
            job, pieces = assignment.specs.subjob.name, assignment.specs.task.pieces
            keys = [store_keys.block_key(job, piece, 0) for piece in pieces if piece.origin]
            check(all(self.keys.get(key).values for key in keys), f"pieces of {job} were evicted")
        return work.ReduceInput(self.keys, record.plan, assignment.specs)

    def _version(self, assignment: Assignment) -> Version:
        return self.records[assignment.specs.subjob.run].plan

    def tasks_that_ran(self) -> Counter[str]:
        """Return the number of tasks that each run executed."""
        tasks = {attempt.task for attempt in self.attempts}
        return Counter(store_keys.run_of(task.job) for task in tasks)

    # Fault injection -----------------------------------------------------------------------------

    def _begin(self) -> None:
        super()._begin()
        self._collect()
        for count, happens in (self.plan.evictions, self._trim), (self.plan.damages, self._damage):
            for _ in range(count):
                self.at(self.dice.uniform(0.0, self.plan.trouble_s), happens)
        if self.plan.rots_at is not None:
            self.at(self.plan.rots_at, self._rot)

    def _collect(self) -> None:
        self._collector.collect()
        self.after(COLLECT_S, self._collect)

    def after_request(self) -> None:
        if self.plan.always == "evicts":
            self.evict(Limits(0, 0.0))
        elif self.plan.always == "loses entries":
            self.keys.multi_delete(list(self.keys.list(entries.ENTRIES)))

    def _trim(self) -> None:
        self.evict(Limits(self.dice.choice((0, 5_000, 20_000)), self.dice.choice((5.0, 1000.0))))

    def evict(self, limits: Limits) -> None:
        self.log("cache", f"evicts to {limits}")
        self.counted["evictions"] += 1
        eviction.evict(self.keys, limits, self.now)
        self._collector.collect()
        self._collector.collect()

    def _damage(self) -> None:
        if keys := [*self.keys.list(entries.ENTRIES), *self.keys.list("piece:{"), *self._chunks()]:
            key = self.dice.choice(keys)
            self.log("cache", f"damages {key}")
            self.counted["damages"] += 1
            if key.startswith("piece:{") or self.dice.random() < 0.5:
                self.keys.delete(key)
            else:
                self.keys.put(key, b"damaged")

    def _rot(self) -> None:
        self.keys.multi_put(dict.fromkeys(self._chunks(), b"damaged"))

    def _chunks(self) -> list[str]:
        """Return the chunks that only the cache references.

        The list is empty while a job is running, because that job would lose its own output parts.
        """
        if not all(record.state.ended for record in self.records.values()):
            return []
        found = Scan(self.keys).run()
        only_cached = found.of_cache - found.of_files
        return sorted(key for upload in only_cached for key in found.chunks.get(upload, ()))

    # Final checks --------------------------------------------------------------------------------

    def _settle(self) -> None:
        super()._settle()
        plan = self.plan
        if not (plan.evictions or plan.damages or plan.rots_at or plan.always):
            again = [run for run in self._repeats if self.tasks_that_ran()[run]]
            check(not again, f"{again} have run tasks although nothing had changed")
            self.counted["repeats"] += len(self._repeats)
        self.evict(Limits(0, 0.0))
        left = list(self.keys.list("piece:cache:"))
        check(not left, f"the cache was emptied, but has {left}")
        for record in self.records.values():
            if record.state is JobState.SUCCEEDED:
                record.check_output()
