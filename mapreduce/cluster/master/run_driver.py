"""Carries out the requests of one run (`mapreduce.engine.runs.requests`) for the leading master.

Each request runs in its own greenlet, and its calls to the store run in threads. All requests are
idempotent, because a new leader repeats them. So they can also be retried during a store outage.
"""

import math
import time
from collections.abc import Callable, Sequence
from typing import Any, Concatenate, ParamSpec, Protocol, TypeVar

import gevent
from msgspec.structs import replace

from dynamo.errors import DynamoError
from dynamo.store import Store
from mapreduce.cluster import history, inline_output, records
from mapreduce.cluster.history import PastTask
from mapreduce.cluster.master import live_record
from mapreduce.cluster.master.auxiliary_tasks import Errands
from mapreduce.cluster.master.job_table import JobTable
from mapreduce.cluster.master.key_writer import KeyWriter
from mapreduce.cluster.master.masterlog import MasterLog
from mapreduce.cluster.master.outages import is_outage, retry
from mapreduce.cluster.master.stored import rewritten_parts, runs, saved_subjobs, takeover
from mapreduce.cluster.master.stored.decisions import Decisions
from mapreduce.cluster.master.stored.journal import Journal
from mapreduce.cluster.master.table_commit_queue import TableTurns
from mapreduce.cluster.master.threads import Threads, in_own_thread
from mapreduce.cluster.master.vault import Vault
from mapreduce.cluster.records import JobRecord
from mapreduce.cluster.serverlog import in_one_line
from mapreduce.data.outputs import Part
from mapreduce.engine.runs import effects, named_files, requests, schemas
from mapreduce.engine.runs.procedures import Request
from mapreduce.engine.runs.run import Run
from mapreduce.engine.runs.subjob import Subjob, SubjobResult
from mapreduce.engine.runs.tracker import Tracker
from mapreduce.engine.scheduling.events import JobState
from mapreduce.engine.scheduling.scheduler import Scheduler
from mapreduce.engine.store_outages import is_full
from mapreduce.errors import JobError
from mapreduce.features.reuse.cluster.entries import has_cached
from mapreduce.features.reuse.cluster.fingerprinting import Fingerprinter
from mapreduce.features.reuse.cluster.keeper import CacheKeeper
from mapreduce.features.reuse.cluster.store_cache import StoreCache
from mapreduce.features.reuse.requests import FingerprintCode, Look, Resources, UseCache

P = ParamSpec("P")
T = TypeVar("T")

FINGERPRINTS_WAIT_S = 60.0
"""How long a dry run, or a failed run that saves its work, waits for the code's fingerprints."""
OUTAGE_S = 3600.0
"""How long a request waits for the store. There is a limit because a dynamo:// URL may name a store
that is gone for good."""
RETRY_S = 1.0

_OPTIONAL = (
    UseCache,
    requests.SaveUnsupplied,
    requests.Delete,
    requests.DeletePieces,
    requests.SweepAgain,
)
"""Requests that are not retried during an outage, because a run can continue without them."""
_STARTING = (requests.SaveLayout, requests.SaveWhole)
"""Requests that start a step. They give up early on a full store, which the run may be filling."""
_ENDING = (requests.Retract, requests.Sweep)
"""Requests that are retried even if the run is ending, because they remove what it leaves."""
_FINAL = (requests.SaveHistory, requests.SaveEnd)
"""Requests that are retried without a limit, so that no ended job stays recorded as running."""


class Leader(Protocol):
    """The part of `Dispatcher` that a `RunDriver` needs."""

    store: Store
    term: int
    threads: Threads
    scheduler: Scheduler
    tracker: Tracker
    journal: Journal
    decisions: Decisions
    vault: Vault
    table_turns: TableTurns
    master_log: MasterLog
    cache_keeper: CacheKeeper
    errands: Errands
    fingerprinter: Fingerprinter
    records: JobTable
    sandboxed: bool

    def save(self, name: str) -> bool: ...

    def save_end(self, record: JobRecord, write: Callable[[], object]) -> None: ...

    def settle(self, run: Run, unneeded: list[str]) -> None: ...


class RunDriver:
    """Performs the I/O of one run, and updates the job's record until the run is closed."""

    def __init__(self, leader: Leader, run: Run, *, is_dry: bool = False) -> None:
        self._is_dry = is_dry
        self._leader = leader
        self._run = run
        self._name = run.spec.name
        self._cache = StoreCache(leader.store, run, leader.cache_keeper.limits)
        self._has_cached = False
        self._key_writer: KeyWriter | None = None
        self._rewritten = b""
        """The manifest of the list of rewritten parts, if there is such a list."""
        self._final_record: JobRecord | None = None
        """The job's record once the run has ended. The job may be removed before it is stored."""
        self._history: dict[str, bytes] = {}
        """The history entries and last log lines to store when the run has ended, by key."""

    def perform(self, request: Request[T]) -> T:
        """Carry out a request and return its result, retrying during a store outage."""
        began_at = time.monotonic()
        reason = ""

        def should_retry(error: DynamoError) -> bool:
            nonlocal reason
            waited_s = time.monotonic() - began_at
            if waits := is_outage(error) and waited_s < self._patience_s(request, error):
                reason = self._run.commit_waits_for = f"the store: {in_one_line(str(error))}"
            return waits

        try:
            result: T = retry(lambda: self._perform(request), should_retry, RETRY_S)
            return result
        finally:
            if reason:
                self._run.commit_waits_for = ""

    def _patience_s(self, request: Request[Any], error: DynamoError) -> float:
        """Return for how long to retry a request that fails because of a store outage."""
        run = self._run
        if self._is_dry or self._leader.tracker.is_loading(run):
            return 0.0  # a user or all other jobs are waiting
        if isinstance(request, _FINAL):
            return math.inf
        if run.kill_wanted or run.ending:
            return OUTAGE_S if isinstance(request, _ENDING) else 0.0
        is_start_refused = isinstance(request, _STARTING) and is_full(error)
        if is_start_refused or isinstance(request, requests.SaveTakeover):
            return self._start_patience_s(error)
        return 0.0 if isinstance(request, _OPTIONAL) else OUTAGE_S

    def _start_patience_s(self, error: DynamoError) -> float:
        """Return the limit for a request that must succeed before further tasks can start."""
        run = self._run
        if run.paused:
            return math.inf
        if run.running() and all(subjob.status().committing for subjob in run.running()):
            return OUTAGE_S
        policy = self._leader.scheduler.policy
        return policy.full_store_wait_s if is_full(error) else policy.outage_wait_s

    def _perform(self, request: Request[Any]) -> Any:
        leader = self._leader
        run = self._run
        match request:
            case requests.PlanSplits(subjob):
                with self._leader.vault.url_variables_of(self._run.spec):
                    return self._call(effects.plan_splits, subjob)
            case requests.SaveLayout(subjob):
                return self._call(saved_subjobs.save_layout, subjob, leader.term)
            case requests.FlushJournal(unless_ended):
                return leader.journal.flush(lambda: unless_ended and run.end)
            case requests.LastEntries(subjob):
                return leader.journal.last_entries(subjob.name)
            case requests.ConfirmTerm():
                return leader.decisions.confirm()
            case requests.Decide(subjob, proposal):
                return self._decide(subjob, proposal)
            case requests.DecideRetraction(end):
                return leader.decisions.retract(run.last.name, end)
            case requests.Conclude(conclusion):
                return leader.decisions.conclude(run.id, conclusion._replace(ended_at=time.time()))
            case requests.AwaitTurn():
                return leader.table_turns.take(run)
            case requests.WouldReplace(parts):
                return self._call(effects.would_replace, parts)
            case requests.FindDropped(parts):
                return self._call(runs.find_dropped, parts)
            case requests.CheckNames(names):
                return self._call(named_files.check, names)
            case requests.UnifySchemas(parts):
                return self._unify_schemas(parts)
            case requests.ReadRewritten(rewritten):
                self._rewritten = rewritten
                return leader.threads.call(rewritten_parts.read, leader.store, rewritten)
            case requests.Publish(subjob, parts) if subjob is run.last and self._is_inline(parts):
                return None
            case requests.Publish():
                return self._call(runs.publish, request, leader.sandboxed)
            case requests.WriteKeys():
                self._key_writer = self._key_writer or KeyWriter(leader.store, run)
                return leader.threads.call(self._key_writer.step)
            case requests.StopKeys():
                return self._key_writer.describe_unfinished() if self._key_writer else ""
            case requests.Retract(reason):
                return self._call(runs.retract, reason)
            case requests.SaveResult(subjob, result):
                return self._save_result(subjob, result)
            case requests.Load():
                concluded = leader.decisions.conclusion(run.id)
                return self._call(takeover.load, *leader.decisions.of(run), concluded)
            case requests.SaveTakeover():
                leader.records[self._name] = replace(self._record, takeovers=run.takeovers)
                return leader.save(self._name)
        return self._reuse(request)

    @property
    def _allows_inline(self) -> bool:
        """True if the output may go directly to a waiting program. A restarted job has none."""
        return self._record.is_attached and inline_output.is_allowed(self._run.spec)

    def _is_inline(self, parts: Sequence[Part]) -> bool:
        """Return whether the output goes directly to the waiting program instead of a folder.

        Every leader reaches the same answer, because all have the same winning attempts.
        """
        return self._allows_inline and inline_output.fits(parts)

    def _decide(self, subjob: Subjob, proposal: requests.Decision) -> requests.Decision:
        """Propose how a subjob ends, and return the masters' decision."""
        is_output = subjob is self._run.last and isinstance(proposal, requests.Commit)
        if is_output and self._allows_inline and not inline_output.fits(self._run.output_parts()):
            # The folder check was skipped at submission, in the hope of an inline output. Do it
            # before the decision, after which any leader may publish there.
            self._call(runs.check_output)
        return self._leader.decisions.decide(subjob.name, proposal)

    def _unify_schemas(self, parts: Sequence[Part]) -> bytes:
        leader = self._leader
        run = self._run
        errand = leader.errands.new_name(run.id)
        written, tasks = self._call(rewritten_parts.begin, parts, errand, leader.sandboxed)
        if tasks:
            results = leader.errands.run(
                schemas.subjob_of(run, errand),
                tasks,
                lambda: run.kill_wanted or bool(run.ending),
                max_attempts=run.spec.max_attempts,
                person=run.person,
            )
            if not results:
                raise JobError("the job has ended while its parts were written again")
            written += (part for result in results for part in result.parts)
        return self._call(rewritten_parts.write, written) if written else b""

    def _reuse(self, request: Request[Any]) -> Any:
        leader = self._leader
        run = self._run
        match request:
            case FingerprintCode():
                return leader.fingerprinter.of(run, self._gives_up())
            case Look(query):
                started_at = None if self._is_dry else self._record.started_at
                began_ns = int((started_at or time.time()) * 1e9)
                return leader.fingerprinter.look(run, query, began_ns, self._gives_up())
            case UseCache(effect):
                local_ns = run.spec.caller.began_ns if run.spec.caller else None
                resources = Resources(self._cache, leader.store, run, local_ns)
                with self._leader.vault.url_variables_of(self._run.spec):
                    return in_own_thread(effect, resources)
            case requests.SaveWhole(subjobs):
                return self._call(saved_subjobs.save_whole, subjobs, leader.term)
            case requests.SaveUnsupplied(subjob):
                return leader.threads.call(saved_subjobs.save_unsupplied, leader.store, subjob.name)
        return self._clean_up(request)

    def _gives_up(self) -> Callable[[], bool]:
        """Return a predicate that says when to stop waiting for a fingerprint task."""
        if self._run.ending or self._is_dry:
            deadline = time.monotonic() + FINGERPRINTS_WAIT_S
            return lambda: time.monotonic() > deadline
        return lambda: bool(self._run.ending)

    def _clean_up(self, request: Request[Any]) -> Any:
        leader = self._leader
        match request:
            case requests.Delete(results):
                return self._call(runs.delete, results)
            case requests.DeletePieces(subjob, results):
                return self._call(runs.delete_pieces, subjob, results)
            case requests.DeleteFiles(subjob):
                return self._call(effects.delete_files, subjob)
            case requests.SaveHistory():
                leader.save_end(self._record, lambda: leader.store.multi_put(self._history))
            case requests.Sweep(has_pieces):
                self._call(runs.sweep, self._record, has_pieces)
                if has_pieces and leader.threads.call(has_cached, leader.store, self._run.id):
                    self._has_cached = True
                    leader.cache_keeper.evict_soon()
            case requests.SaveEnd():
                leader.save_end(self._record, self._write_end)
                leader.journal.discard(self._run.subjobs)  # `Forget` would only delete them
                if self._has_cached:  # eviction keeps the run's key until the record is stored
                    leader.cache_keeper.evict_soon()
            case requests.Forget():
                leader.settle(self._run, self._call(runs.unneeded_keys, leader.journal))
                self._history = {}
            case requests.SweepAgain():
                # Until the final record is stored, a new leader needs the list of rewritten parts.
                self._call(runs.sweep_again, b"" if self._run.is_closed else self._rewritten)
            case requests.Wait(seconds):
                gevent.sleep(seconds)
            case _:
                raise TypeError(request)
        return None

    def _write_end(self) -> None:
        store = self._leader.store
        if self._record.has_inline_output:
            inline_output.save(store, self._run.id, self._run.visible)
        if not records.save(store, self._record):  # another master has removed the job
            store.multi_delete(self._history)

    def ended(self) -> None:
        """Build the job's final record and history entries in memory, once the run has ended."""
        run = self._run
        master_log = self._leader.master_log
        assert run.end
        self._key_writer = None
        tasks = {subjob.name: self._note_tasks(subjob) for subjob in run.unfinished()}
        record = replace(
            live_record.refreshed(self._record, run),
            state=run.end.state,
            error=run.end.error,
            ended_at=self._leader.decisions.ended_at(run.id) or time.time(),
            term=self._leader.term,
            takeovers=run.takeovers,
            commit_waits_for="",
            committing=False,
            paused=False,
            kill_wanted=False,
            has_kept_work=bool(run.kept),
            is_silent=run.end.state is JobState.SUCCEEDED and not (run.has_logs or run.takeovers),
            has_inline_output=run.end.state is JobState.SUCCEEDED and self._is_inline(run.visible),
            tasks=(),
        )
        record = self._leader.records[self._name] = records.storable(record)
        self._final_record = record
        master_log.ended(run.last.name, *run.end)
        self._history = history.final_items(record, tasks) | master_log.close(run.id)

    @property
    def _record(self) -> JobRecord:
        return self._final_record or self._leader.records[self._name]

    def _note_tasks(self, subjob: Subjob) -> list[PastTask]:
        """Return an ended subjob's tasks, and add the slowest of them to the job's record."""
        tasks = history.of_subjob(subjob.name, self._run.id, subjob.tasks())
        if not self._final_record:
            self._leader.records[self._name] = history.with_slowest(self._record, tasks)
        return tasks

    def _save_result(self, subjob: Subjob, result: SubjobResult) -> None:
        store = self._leader.store
        call = self._leader.threads.call
        tasks = self._note_tasks(subjob)
        call(history.keep_tasks, store, self._name, self._run.id, subjob.name, tasks)
        call(saved_subjobs.save_result, store, subjob, result)

    def _call(
        self, blocking: Callable[Concatenate[Store, Run, P], T], *args: P.args, **kwargs: P.kwargs
    ) -> T:
        return self._leader.threads.call(blocking, self._leader.store, self._run, *args, **kwargs)
