"""Carries out the requests of a run with the master's own code, and checks the output."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import msgspec

from dynamo import files
from dynamo.errors import DynamoError
from mapreduce.cluster import records
from mapreduce.cluster.master.stored import runs, saved_subjobs
from mapreduce.engine.plan import store_keys
from mapreduce.engine.runs import effects, requests
from mapreduce.engine.runs.procedures import Request
from mapreduce.engine.runs.requests import SaveWhole
from mapreduce.engine.runs.run import Run
from mapreduce.engine.runs.subjob import Subjob, TaskLayout, TaskTables
from mapreduce.engine.scheduling.events import JobState
from mapreduce.errors import TermOver
from mapreduce.features.reuse.cluster.entries import Limits
from mapreduce.features.reuse.cluster.store_cache import StoreCache
from mapreduce.features.reuse.requests import FingerprintCode, Resources, UseCache
from tests.simulation.jobs.record import Record
from tests.simulation.jobs.reuse import work
from tests.simulation.jobs.reuse.plan import Version
from tests.simulation.jobs.rules import Violation, check

if TYPE_CHECKING:
    from tests.simulation.jobs.reuse.world import ReuseWorld


class StoredRecord(Record):
    plan: Version
    _world: ReuseWorld
    _has_looked = False

    def new_run(self, tables: TaskTables) -> Run:
        return runs.new_run(self.plan.name, self.plan.spec, b"", tables)

    def begin(self, run: Run, term: int) -> None:
        self._save(JobState.RUNNING, term)
        super().begin(run, term)

    def perform(self, request: Request[Any], run: Run, term: int) -> Any:
        result = self._perform(request, run, term)
        self._has_looked |= isinstance(request, requests.ConfirmTerm)
        if self._has_looked and self.plan.starts_at:
            self._world.after_request()
        return result

    def _perform(self, request: Request[Any], run: Run, term: int) -> Any:
        world, store = self._world, self._world.keys
        match request:
            case FingerprintCode():
                return work.code_fingerprints(self.plan)
            case UseCache(effect):
                cache = StoreCache(store, run, Limits(), lambda: world.now)
                return effect(Resources(cache, store, run))
            case SaveWhole(subjobs):
                return saved_subjobs.save_whole(store, run, subjobs, term)
            case requests.Delete(results):
                return runs.delete(store, run, results)
            case requests.DeletePieces(subjob, results):
                return runs.delete_pieces(store, run, subjob, results)
            case requests.DeleteFiles(subjob):
                return effects.delete_files(store, run, subjob)
            case requests.Sweep(has_pieces):
                return runs.sweep(store, run, self._as_stored(run.end.state), has_pieces)
            case requests.SweepAgain():
                return runs.sweep_again(store, run)
            case requests.Publish() if self.state.ended and term != world.term:
                raise TermOver(term)  # the main job simulation covers late commits
        return super().perform(request, run, term)

    def check_output(self) -> None:
        store, (expected, _) = self._world.keys, work.evaluate(self.plan)
        paths = [path for path in files.paths_under(store, self.plan.spec.output) if "part" in path]
        try:
            output = work.read_files(store, paths)
        except DynamoError as error:
            raise Violation(f"the output of {self.plan.name} is damaged: {error}") from error
        check(output == expected, f"the output of {self.plan.name} differs from a fresh run")

    def _layout(self, run: Run, subjob: Subjob) -> TaskLayout:
        return effects.plan_splits(self._world.keys, run, subjob)

    def _publish(self, request: requests.Publish, run: Run) -> None:
        effects.publish(self._world.keys, run, request)
        self.published[request.subjob.name] = []
        if request.subjob is run.last:
            self.check_output()
            read, (_, expected) = request.summary["counters"]["read"], work.evaluate(self.plan)
            check(read == expected, f"{run.id} has counted {read} numbers, not {expected}")

    def _save(self, state: JobState, term: int) -> None:
        super()._save(state, term)
        stored = msgspec.json.encode(self._as_stored(state))
        self._world.keys.put(store_keys.status(self.plan.job), stored)

    def _as_stored(self, state: JobState) -> records.JobRecord:
        started = records.started(records.new(self.plan.spec), self.plan.name)
        return msgspec.structs.replace(started, state=state)
