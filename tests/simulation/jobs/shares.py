"""The rules of fair sharing, checked using only a leader's events and actions.

A job is *ready* if one of its tasks would certainly accept any worker. While a user has a ready
job, no slot goes to a user with more slots. With preemption, nobody keeps two slots more than the
waiting user.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING

from mapreduce.engine.plan.store_keys import run_of
from mapreduce.engine.scheduling import events
from mapreduce.engine.scheduling.events import AttemptId, JobStarted, TaskId

if TYPE_CHECKING:
    from tests.simulation.jobs.world import World


class Shares:
    """The slots that each user holds under one leader. `require` raises if a rule is broken."""

    def __init__(self, world: World, require: Callable[[bool, object, str], None]) -> None:
        self._world = world
        self._require = require
        self._jobs: dict[str, JobStarted] = {}
        """The running jobs without failures, whose tasks therefore accept any worker."""
        self._paused: set[str] = set()
        self._open: dict[AttemptId, str] = {}
        """Maps each running attempt to its worker, oldest attempt first."""
        self._assigned: set[AttemptId] = set()
        """The running attempts that this leader assigned, and whose age it therefore knows."""
        self._of_person: Counter[str] = Counter()
        self._of_run: Counter[str] = Counter()
        self._untried: dict[tuple[str, str], set[TaskId]] = {}
        self._maps_left: Counter[str] = Counter()
        self._stage_began_at: dict[str, float] = {}
        self._won_at: dict[str, float] = {}
        """The time of each run's latest result, after which a slot may be reserved for the run."""
        self._preempted_for: str | None = None

    def _person(self, job: str) -> str:
        return self._world.records[run_of(job)].plan.person

    # Bookkeeping ---------------------------------------------------------------------------------

    def note(self, message: events.Event | events.Action) -> None:
        match message:
            case JobStarted():
                self._started(message)
            case events.JobPaused(job=job):
                self._paused.add(job)
            case events.JobResumed(job=job):
                self._paused.discard(job)
            case events.AttemptWon(attempt=attempt):
                self._won_at[run_of(attempt.task.job)] = self._world.now
                self._done(attempt.task)
            case events.AttemptFailed(attempt=attempt):
                self._jobs.pop(attempt.task.job, None)
            case events.JobEnded(job=job):
                self._jobs.pop(job, None)

    def _started(self, job: JobStarted) -> None:
        if not job.failed:
            self._jobs[job.job] = job
        if job.paused:
            self._paused.add(job.job)
        for kind, nodes in (("map", job.map_nodes), ("reduce", job.reduce_nodes)):
            self._untried[job.job, kind] = {TaskId(job.job, kind, n) for n in range(len(nodes))}
        self._maps_left[job.job] = len(job.map_nodes)
        # A new leader waits for workers until the first event after its timer expires.
        recovery_s = self._world.policy.takeover_wait_s + 1.0 if job.resumed else 0.0
        self._stage_began_at[job.job] = self._world.now + recovery_s
        for won in job.done:
            self._done(won.attempt.task)

    def _done(self, task: TaskId) -> None:
        self._untried[task.job, task.kind].discard(task)
        if task.kind == "map":
            self._maps_left[task.job] -= 1
            if not self._maps_left[task.job]:
                began_at = self._stage_began_at
                began_at[task.job] = max(began_at[task.job], self._world.now)

    def hold(self, attempt: AttemptId, worker: str) -> None:
        self._open[attempt] = worker
        self._untried[attempt.task.job, attempt.task.kind].discard(attempt.task)
        self._count(attempt.task.job, 1)

    def release(self, attempt: AttemptId) -> None:
        del self._open[attempt]
        self._assigned.discard(attempt)
        self._count(attempt.task.job, -1)

    def _count(self, job: str, slots: int) -> None:
        self._of_person[self._person(job)] += slots
        self._of_run[run_of(job)] += slots

    def _ready(self, waited_s: float = 0.0) -> Iterator[JobStarted]:
        """Yield the ready jobs that have had a task waiting for `waited_s`.

        Nothing is yielded if tasks may request several slots, because this class counts one slot
        per attempt.
        """
        policy = self._world.policy
        waited_s = max(waited_s, policy.locality_wait_s)
        for name, job in () if self._world.plan.has_requests else self._jobs.items():
            has_task = self._untried[name, "map" if self._maps_left[name] else "reduce"]
            has_room = not job.max_running or self._of_run[run_of(name)] < job.max_running
            has_waited = self._world.now - self._stage_began_at[name] > waited_s + 1e-6
            if has_task and has_room and has_waited and name not in self._paused:
                yield job

    def _kept_for(self, person: str) -> int:
        """Return how many free slots may be reserved for the next stages of a user's jobs."""
        since = self._world.now - self._world.policy.keep_place_s
        return sum(
            at >= since and not self._of_run[run] and self._world.records[run].plan.person == person
            for run, at in self._won_at.items()
        )

    # The rules -----------------------------------------------------------------------------------

    def check_run(self, attempt: AttemptId, priority: float, *, is_prefetched: bool) -> None:
        """Check that assigning a slot to `attempt` is fair.

        A free slot goes to the user with the fewest slots, and to that user's job with the fewest
        slots relative to its priority. A preempted slot goes to the user for whom it was preempted.
        A place in a worker's queue is not a slot, so only a user without slots is entitled to it.
        """
        self._assigned.add(attempt)
        person, run = self._person(attempt.task.job), run_of(attempt.task.job)
        wanting, self._preempted_for = self._preempted_for, None
        if wanting is not None:
            self._require(person == wanting, attempt, f"got the slot that was taken for {wanting}")
            return
        for job in self._ready():
            other = self._person(job.job)
            if is_prefetched and self._of_person[other]:
                continue
            if other == person:
                has_less = (
                    self._of_run[run_of(job.job)] / job.priority < self._of_run[run] / priority
                )
                self._require(not has_less, attempt, f"overtakes {job.job}, which has less")
            else:
                self._world.counted["turns between people"] += 1
                has_less = self._of_person[other] + self._kept_for(other) < self._of_person[person]
                self._require(not has_less, attempt, f"overtakes {other}, who has fewer slots")

    def check_preemption(self, attempt: AttemptId, wanting: str) -> None:
        """Check that preempting `attempt` is fair.

        The attempt must be its user's youngest on the worker, and that user must keep a fair share.
        """
        self._world.counted["taken back"] += 1
        self._preempted_for = wanting
        self._require(self._world.policy.preempt_after_s > 0, attempt, "was preempted unasked")
        if self._world.plan.has_requests:
            return
        person, worker = self._person(attempt.task.job), self._open[attempt]
        has_more = self._of_person[person] >= self._of_person[wanting] + 2
        self._require(has_more, attempt, f"was preempted, but {person} is not above their share")
        younger = [
            other
            for other, at in self._open.items()
            if at == worker and other in self._assigned and self._person(other.task.job) == person
        ]
        self._require(younger[-1:] in ([], [attempt]), attempt, "is not the youngest attempt")

    def check_tick(self, is_full: Callable[[str], bool]) -> None:
        """Check that no user waits too long for a slot that preemption could free."""
        limit_s = self._world.policy.preempt_after_s
        for job in self._ready(limit_s) if limit_s else ():
            least = self._of_person[self._person(job.job)] + 2
            for attempt, worker in self._open.items():
                has_more = self._of_person[self._person(attempt.task.job)] >= least
                text = f"keeps a slot above its person's share, while {job.job} waits"
                self._require(not (has_more and is_full(worker)), attempt, text)
