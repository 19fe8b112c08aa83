"""The cluster's reuse cache on a memory store: limits, and eviction during a look-up."""

import contextlib
import itertools
import re
import threading
from collections.abc import Callable
from types import SimpleNamespace

import gevent
import pytest

from dynamo import files
from dynamo.cli.ui import job_page
from dynamo.cli.views import job_view
from dynamo.files.catalog.collector import GarbageCollector
from dynamo.store import MemoryStore
from mapreduce.cluster import records
from mapreduce.cluster.master import live_record
from mapreduce.cluster.master.run_driver import RunDriver
from mapreduce.cluster.master.stored import runs
from mapreduce.cluster.master.threads import Threads
from mapreduce.data import outputs
from mapreduce.engine.plan import store_keys
from mapreduce.engine.runs.run import End
from mapreduce.engine.scheduling.events import AttemptId, JobState, TaskId
from mapreduce.engine.scheduling.scheduler import Scheduler
from mapreduce.engine.shuffle.pieces import Piece
from mapreduce.engine.tasks.piece_store import PieceSink
from mapreduce.features.outcomes import FullResult
from mapreduce.features.report.record import as_status
from mapreduce.features.reuse.cluster import eviction
from mapreduce.features.reuse.cluster.entries import DAY_S, ENTRIES, RUNS, USES, Limits
from mapreduce.features.reuse.cluster.store_cache import StoreCache
from mapreduce.features.reuse.contract import KEPT_S, Finished, Wanted
from mapreduce.features.reuse.requests import UseCache
from mapreduce.runners import bars
from mapreduce.runners.cluster import notebook
from tests.mapreduce.specs import job_spec
from tests.support.checksums import with_the_same_crc
from tests.support.waiting import DEADLINE_S

DATA = bytes(range(250)) * 40
LIMITS = Limits(size_bytes=10 * len(DATA), age_s=30 * DAY_S)


class SimulatedRun:
    """A simulated job run on the given `day`, whose tasks each write one piece and one part."""

    def __init__(self, store: MemoryStore, name: str, day: float = 0, **fields: object) -> None:
        self.store, spec = store, job_spec(name, **fields)
        self.run = runs.new_run(f"{name}-1", spec, b"", Scheduler())
        self.cache = StoreCache(store, self.run, LIMITS, lambda: day * DAY_S)
        records.save_first(store, records.started(records.new(spec), self.run.id))

    def attempt(self, index: int = 0) -> AttemptId:
        return AttemptId(TaskId(self.run.last.name, "map", index), 1)

    def save(self, *fingerprints: str, ttl_s: float | None = None) -> int:
        return self.cache.save(list(itertools.starmap(self._task, enumerate(fingerprints))), ttl_s)

    def _task(self, index: int, fingerprint: str) -> Finished:
        sink = PieceSink(self.store, self.attempt(index))
        sink.put(0, 0, 0, DATA)
        pieces = sink.finish((Piece(index, 1, 0, 0, 1, 1, len(DATA)),), 0)
        writer = outputs.open_output("store", "/out", self.store, self.run.id).open(
            "part-00000", ""
        )
        writer.write(DATA, 1)
        result = FullResult(pieces=pieces, parts=(writer.close(),))
        return Finished(fingerprint, self.attempt(index), result)

    def restore(self, fingerprint: str) -> FullResult | None:
        return self.cache.restore([Wanted(fingerprint, self.attempt())])[0]

    def read(self, result: FullResult) -> list[bytes | None]:
        key = store_keys.block_key(self.run.last.name, next(iter(result.pieces)), 0)
        part = outputs.open_output("store", "/out", self.store).read_part(result.parts[0])
        return [self.store.get(key).value, b"".join(part)]

    def end(self) -> None:
        self.store.delete(store_keys.status(self.run.spec.name))
        records.clean_up(self.store, self.run.id)
        files.free(self.store, files.chunks_of(self.store, self.run.id))


def saved(store: MemoryStore, name: str, day: float = 0, ttl_s: float | None = None) -> None:
    run = SimulatedRun(store, name, day)
    run.save(name, ttl_s=ttl_s)
    run.end()


def evict(store: MemoryStore, day: float, limits: Limits = LIMITS) -> list[str]:
    """Run eviction and garbage collection, and return the jobs that still have cache entries."""
    eviction.evict(store, limits, day * DAY_S)
    collector = GarbageCollector(store, lease_s=3600, keep_deleted_s=0)
    collector.collect()
    collector.collect()
    return sorted(one.job for one in eviction.usage(store))


def test_least_recently_used_entries_are_evicted_without_leftovers() -> None:
    store = MemoryStore()
    for day, name in enumerate("abcdef"):
        saved(store, name, day)
    user = SimulatedRun(store, "user", day=6)
    assert user.read(user.restore("a")) == [DATA, DATA]
    user.end()
    assert evict(store, day=7) == ["a", "d", "e", "f"]
    assert evict(store, day=34.5) == ["a", "f"]
    assert evict(store, day=40) == []
    assert list(store.list("")) == []


def test_the_work_of_a_failed_run_expires_after_a_day_unless_it_is_reused() -> None:
    store = MemoryStore()
    for name in "ab":
        saved(store, name, ttl_s=KEPT_S)
    assert SimulatedRun(store, "soon", day=0.9).restore("a")
    assert not SimulatedRun(store, "late", day=1.1).restore("b")
    assert evict(store, day=1.1) == ["a"]


def test_running_job_caches_only_what_fits_and_is_exempt_from_eviction() -> None:
    store = MemoryStore()
    assert SimulatedRun(store, "large").save(*"abcdefg") == 5
    assert evict(store, day=100, limits=Limits(0, 0)) == ["large"]


@pytest.mark.parametrize("has_hold", [True, False], ids=["with a hold", "begun by release 0.6"])
def test_running_job_keeps_a_cached_part_that_has_lost_its_entry(has_hold: bool) -> None:
    store = MemoryStore()
    SimulatedRun(store, "a").save("a")
    if not has_hold:
        store.multi_delete(store.list(USES))
        store.put(RUNS + "a-1", b"")
    store.multi_delete(store.list(ENTRIES))
    evict(store, day=0)
    assert len(list(files.chunks_of(store, "a-1"))) == 1


def test_ended_run_without_a_final_record_loses_only_its_cached_uploads() -> None:
    store = MemoryStore()
    SimulatedRun(store, "a").save("a")
    with files.Writer(store, owner="a-1") as uncached:
        uncached.write(DATA)
    eviction.clear(store, lambda entry: True, ended=["a-1"])
    evict(store, day=0)
    assert list(files.chunks_of(store, "a-1")) == list(uncached.manifest.chunk_keys)


def test_parts_are_neither_saved_nor_restored_for_an_output_at_a_url() -> None:
    store = MemoryStore()
    saved(store, "a")
    run = SimulatedRun(store, "url", output="s3://bucket/out")
    assert (run.save("b"), run.restore("a")) == (0, None)


@pytest.mark.parametrize("prefix", ["piece:cache:entry:", "piece:{", "file:{"])
def test_missing_or_corrupt_cache_data_is_not_restored(prefix: str) -> None:
    store = MemoryStore()
    saved(store, "a")
    [key] = store.list(prefix)
    if prefix != "piece:{":  # Corrupt pieces are detected later, by the reduce tasks.
        store.put(key, b"damaged")
        assert SimulatedRun(store, "second").restore("a") is None
    store.delete(key)
    assert SimulatedRun(store, "third").restore("a") is None


@pytest.mark.parametrize("mib", [1, pytest.param(257, marks=pytest.mark.slow)])
def test_cached_part_is_not_restored_if_altered_even_with_the_same_crc(mib: int) -> None:
    store = MemoryStore()
    run, block = SimulatedRun(store, "a"), bytes(files.CHUNK_BYTES)
    output = outputs.open_output("store", "/out", store, run.run.id)
    part = output.write("part-00000", "", [(block, 1)] * mib)
    finished = Finished("a", run.attempt(), FullResult(parts=(part,)))
    assert StoreCache(store, run.run, Limits()).save([finished])
    assert SimulatedRun(store, "second").restore("a")
    last = max(store.list("file:{"))
    store.delete(last)
    store.put(last, with_the_same_crc(block))
    third = SimulatedRun(store, "third")
    assert third.restore("a") is None
    assert third.run.verified_bytes == (part.size_bytes, part.size_bytes)


def test_a_part_without_digests_is_not_restored(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("dynamo.files.writing.digest_of", lambda chunk: b"")
    monkeypatch.setattr("dynamo.files.manifest.digest_of", lambda chunk: b"")
    store = MemoryStore()
    saved(store, "a")
    assert SimulatedRun(store, "second").restore("a") is None


def test_users_see_how_much_reused_output_is_verified(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setenv("FORCE_COLOR", "1")
    store = InterruptedStore()
    first = SimulatedRun(store, "a")
    output = outputs.open_output("store", "/out", store, first.run.id)
    for name in "xy":
        part = output.write("part-00000", "", [(bytes(2 << 20), 1)])
        finished = Finished(name, first.attempt(), FullResult(parts=(part,)))
        assert StoreCache(store, first.run, Limits()).save([finished])
    second, seen = SimulatedRun(store, "second"), []
    started = records.started(records.new(second.run.spec), second.run.id)

    def watch() -> None:
        seen.append(live_record.refreshed(started, second.run))
        store.before = 0

    store.before, store.meanwhile = 0, watch
    assert all(second.cache.restore([Wanted(name, second.attempt()) for name in "xy"]))
    record = seen[-1]  # the job record just before the second part is read
    assert "  verify   2 of 4 MiB of reused output checked" in job_view.details(record)
    assert job_page.stages(record)[0][:2] == ("verify", 50.0)
    assert job_page.headline(record) == "Checking the output that is reused."
    assert "2 of 4" in notebook.job(record)
    with bars.job_bars() as show:
        show(as_status(record))
    assert re.search("verify .*2/4", capsys.readouterr().err)
    assert second.run.verified_bytes == (4 << 20, 4 << 20)


def test_killed_run_stops_restoring_cached_parts() -> None:
    store = MemoryStore()
    saved(store, "a")
    killed = SimulatedRun(store, "killed")
    killed.run.ending = End(JobState.KILLED)
    assert killed.restore("a") is None


def test_slow_cache_lookups_do_not_exhaust_the_masters_threads() -> None:
    store, threads, go_on = MemoryStore(), Threads(1), threading.Event()
    keeper = SimpleNamespace(limits=LIMITS)
    vault = SimpleNamespace(url_variables_of=lambda spec: contextlib.nullcontext())
    leader = SimpleNamespace(store=store, threads=threads, cache_keeper=keeper, vault=vault)
    drivers = [RunDriver(leader, SimulatedRun(store, name).run) for name in "ab"]
    slow = UseCache(lambda _: go_on.wait(DEADLINE_S))
    look_ups = [gevent.spawn(driver.perform, slow) for driver in drivers]
    gevent.sleep(0)
    threads.call(go_on.set)
    threads.close()
    assert [one.get() for one in look_ups] == [True, True]


@pytest.mark.slow
def test_large_cache_record_is_returned_only_intact_and_to_its_owner() -> None:
    store = MemoryStore()
    run, record = SimulatedRun(store, "a"), DATA * 1000
    run.cache.write_record("key", record)
    assert run.cache.read_record("key") == record
    assert SimulatedRun(store, "b", owner="eve").cache.read_record("key") is None
    store.put(next(store.list("file:{")), b"damaged")
    assert run.cache.read_record("key") is None


def test_restored_data_remains_readable_after_its_cache_entry_is_replaced() -> None:
    store = MemoryStore()
    saved(store, "a")
    user, other = SimulatedRun(store, "user"), SimulatedRun(store, "other")
    result = user.restore("a")
    other.save("a")
    other.end()
    evict(store, day=0)
    assert user.read(result) == [DATA, DATA]


class InterruptedStore(MemoryStore):
    """A memory store that calls `meanwhile` once `before` more operations have been made."""

    before = -1
    meanwhile: Callable[[], object]

    def __getattribute__(self, name: str) -> object:
        if name in ("get", "put", "list", "multi_get", "multi_put", "multi_delete"):
            self.before -= 1
            if self.before == -1:
                self.meanwhile()
        return super().__getattribute__(name)


@pytest.mark.slow
@pytest.mark.parametrize("interrupted", ["look-up", "eviction"])
def test_concurrent_eviction_never_deletes_data_that_a_lookup_returns(interrupted: str) -> None:
    outcomes = set()
    for before in itertools.count():
        store, found = InterruptedStore(), []
        saved(store, "a")
        user = SimulatedRun(store, "user")
        calls = [lambda: found.append(user.restore("a")), lambda: evict(store, day=100)]  # noqa: B023
        first, store.meanwhile = calls if interrupted == "look-up" else reversed(calls)
        store.before = before
        first()
        if store.before >= 0:
            break
        evict(store, day=100)
        assert found[0] is None or user.read(found[0]) == [DATA, DATA], before
        outcomes.add(found[0] is None)
    assert outcomes == {True, False}
