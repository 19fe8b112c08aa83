"""The state of one job that all masters share: its record, their decisions, and its outputs.

`Record` performs the requests of the job's run, and checks each request against the guarantees to
users. The real code stores and loads layouts, results and journals.
"""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING, Any

from dynamo.errors import DynamoError
from mapreduce.cluster import records
from mapreduce.cluster.master.stored import saved_subjobs, takeover
from mapreduce.data.slices import Slice, Split
from mapreduce.engine.runs import requests
from mapreduce.engine.runs.procedures import Request
from mapreduce.engine.runs.run import End, Run
from mapreduce.engine.runs.subjob import Subjob, TaskLayout, TaskTables
from mapreduce.engine.scheduling.events import AttemptId, JobState
from mapreduce.errors import TermOver
from tests.simulation.jobs.plan import JobPlan
from tests.simulation.jobs.rules import check
from tests.simulation.jobs.work import COUNTERS, evaluate, writer_of

if TYPE_CHECKING:
    from tests.simulation.jobs.world import World

ONLY_LEADERS = (
    requests.ConfirmTerm
    | requests.Decide
    | requests.DecideRetraction
    | requests.Conclude
    | requests.Forget
)
"""The requests that need a majority of the masters."""


class Record:
    def __init__(self, world: World, plan: JobPlan) -> None:
        self.plan = plan
        self.state = JobState.RUNNING
        self.term = 0
        self.takeovers = 0
        self.paused = False
        self.kill_requested = False
        self.announced: JobState | None = None
        """The final state that was announced to users."""
        self.ended_at = 0.0
        self.published: dict[str, list[AttemptId]] = {}
        """Maps each subjob to the attempts whose output parts are visible."""
        self._counters: dict[int, Counter[str]] = {}
        """The expected counters of each published step, computed by a sequential run."""
        self._world = world
        self._decisions: dict[str, requests.Decision] = {}
        self._is_retracted = False
        self._conclusion: requests.Conclusion | None = None
        self._has_failed = False
        """True once no leader can let the run succeed."""

    def new_run(self, tables: TaskTables) -> Run:
        return Run(self.plan.name, self.plan.spec, tables, "store", "/work")

    def begin(self, run: Run, term: int) -> None:
        """Plan and store the first subjobs, as a master does before it accepts a job."""
        self.term = term
        for subjob in run.ready():
            subjob.layout = self._layout(run, subjob)
            saved_subjobs.save_layout(self._world.keys, run, subjob, term)

    def perform(self, request: Request[Any], run: Run, term: int) -> Any:
        """Carry out a request of the master of `term`."""
        keys = self._world.keys
        if isinstance(request, ONLY_LEADERS) and term != self._world.term:
            raise TermOver(term)
        match request:
            case requests.PlanSplits(subjob):
                return self._layout(run, subjob)
            case requests.SaveLayout(subjob):
                saved_subjobs.save_layout(keys, run, subjob, term)
            case requests.SaveResult(subjob, result):
                saved_subjobs.save_result(keys, subjob, result)
            case requests.Decide(subjob, proposal):
                decision = self._decisions.setdefault(subjob.name, proposal)
                self._has_failed |= isinstance(decision, End)
                return decision
            case requests.DecideRetraction():
                self._is_retracted = self._has_failed = True
            case requests.Conclude(conclusion):
                self._conclusion = self._conclusion or conclusion
            case requests.SaveUnsupplied(subjob):
                saved_subjobs.save_unsupplied(keys, subjob.name)
            case requests.Publish():
                is_late = request.subjob is run.last and self.announced and term == self._world.term
                check(not is_late, f"{run.id} is published after its end was announced")
                self._publish(request, run)
            case requests.Retract():
                self.published.pop(run.last.name, None)
            case requests.Load() if self.state.ended and term != self._world.term:
                raise TermOver(term)  # the ended job's journals may already be deleted
            case requests.Load():
                return takeover.load(
                    keys, run, dict(self._decisions), self._is_retracted, self._conclusion
                )
            case requests.SaveTakeover():
                self._save(JobState.RUNNING, term)
                self.takeovers = run.takeovers
            case requests.Delete(results):
                for attempt, _ in results:
                    self._delete(attempt)
            case requests.DeletePieces(subjob):
                self._check_unneeded(f"the pieces of {subjob}", [subjob])
                self._world.store.sweep([subjob.name])
            case requests.DeleteFiles(subjob):
                steps = run.subjobs.values()
                readers = [one for one in steps if subjob.step in run.plan.needs(one.step)]
                self._check_unneeded(f"the files of {subjob}", readers)
            case requests.Sweep():
                self._world.store.sweep(run.subjobs)
            case requests.SaveEnd():
                self._save(run.end.state, term)
            case requests.Forget():
                keys.multi_delete(records.journal_keys(keys, run.id))
        return None

    def announce(self, run: Run) -> None:
        """Record and check a master's announcement to users that the run has ended."""
        name, state = self.plan.name, run.end.state
        check(self.announced in (None, state), f"{name} was {self.announced}, and is now {state}")
        is_visible = run.last.name in self.published
        check(is_visible == (state is JobState.SUCCEEDED), f"{name} is {state}: {self.published}")
        if self.announced is None:
            self._world.counted[state.value] += 1
            self.announced, self.ended_at = state, self._world.now

    def _save(self, state: JobState, term: int) -> None:
        if term < self.term:
            raise TermOver(term)
        self.state, self.term = state, term

    def _layout(self, run: Run, subjob: Subjob) -> TaskLayout:
        for need in subjob.needs:
            check(need.name in self.published, f"{subjob} begins without the output of {need}")
        step = self.plan.steps[subjob.step]
        source = "scan" if step.is_scan else "store"
        splits = [
            Split((Slice("/in", 0, 1, nodes=nodes, source=source),)) for nodes in step.map_nodes
        ]
        return TaskLayout(splits, step.reduce_nodes)

    def _check_unneeded(self, data: str, readers: list[Subjob]) -> None:
        """Check that none of `readers` can still need the data that is being deleted.

        No leader runs a task of a subjob whose commit is decided.
        """
        for reader in readers:
            is_done = isinstance(self._decisions.get(reader.name), requests.Commit)
            check(is_done or self.state.ended, f"{data} are deleted while {reader} may read them")

    def _delete(self, attempt: AttemptId) -> None:
        is_used = attempt in self.published.get(attempt.task.job, ()) and not self._has_failed
        check(not is_used, f"the output of {attempt.task.job} was discarded: {attempt}")
        self._world.store.discard(attempt)

    def _publish(self, request: requests.Publish, run: Run) -> None:
        """Publish an output, after checking that it exists and matches a sequential run."""
        world, name = self._world, request.subjob.name
        winners = list(map(writer_of, request.parts))
        if self._has_failed and request.subjob is not run.last:
            self.published[name] = winners  # the run has failed, so no step reads this output
            return
        is_new = name not in self.published
        if is_new and not world.has_two_leaders and world.chance(world.plan.commits):
            world.failed_commits.add(name)
            self.published[name] = winners[:1]
            raise DynamoError("no quorum")
        for winner in winners:
            check(winner in world.store.parts, f"the output of {name} was discarded: {winner}")
        step, maps = request.subjob.step, (t for t in request.subjob.tasks() if t.id.kind == "map")
        read = [one.number for task in maps for one in task.attempts if one.state == "succeeded"]
        expected, self._counters[step] = evaluate(self.plan.steps[step], read)
        output = [world.store.parts[winner] for winner in winners]
        check(output == expected, f"the output of {name} differs from a sequential run")
        before = self.published.get(name, [])
        check(before == winners[: len(before)], f"{name} was committed with two sets of parts")
        self.published[name] = winners
        if request.subjob is run.last:
            self._check_counters(request.summary["counters"])

    def _check_counters(self, summed: dict[str, int]) -> None:
        name = self.plan.name
        is_wide = any(step.wide_maps for step in self.plan.steps)
        check(not is_wide, f"{name} has committed although a later leader would lack a result")
        check(not self.plan.must_fail, f"{name} has committed although its mapper raises")
        counters = +Counter({counter: summed.get(counter, 0) for counter in COUNTERS})
        expected = sum(self._counters.values(), Counter())
        check(counters == expected, f"the counters of {name} are {counters}, not {expected}")
        self._world.counted["skipped"] += counters["skipped"]
