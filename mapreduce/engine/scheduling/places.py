"""A job keeps its place between its stages.

When a stage ends, the next one can't always start at once: a step is committed and the next one is
planned, or a task waits for a worker near its data. Meanwhile the job's last slot would go to
another job's task, which may take hours, and a small job would wait once for each of its stages.

So the slot is kept for a short time (`Policy.keep_place_s`), as a reservation (`reservations`). The
job comes first among equals (`fairness`); whoever has less still gets the slot.
"""

from collections.abc import Iterator

from mapreduce.engine.scheduling.stages import ScheduledSubjob


class Places:
    """The jobs that have a kept place: one at most of each group. Sets their `place`."""

    def __init__(self) -> None:
        self._by_group: dict[str, tuple[ScheduledSubjob, float]] = {}
        """Group -> the job, and the time at which it loses the place."""

    def __bool__(self) -> bool:
        return bool(self._by_group)

    def stage_ended(self, job: ScheduledSubjob, worker: str, until: float) -> None:
        """The last task of a stage of `job` has ended on `worker`."""
        has_more = job.options.is_followed or not job.current.complete
        if has_more and not job.slots:
            waiting = (one for one in (job, *job.siblings) if len(one.current.waiting))
            self._keep(next(waiting, job), worker, until)

    def step_started(self, job: ScheduledSubjob) -> None:
        """`job` inherits the place that an earlier step of its group has kept."""
        if kept := self._by_group.get(job.group):
            earlier, until = kept
            if not len(earlier.current.waiting):
                self._keep(job, earlier.place, until)

    def give_up(self, group: str) -> None:
        if kept := self._by_group.pop(group, None):
            job, _ = kept
            job.place = ""
            job.person.places -= 1

    def expire(self, now: float) -> None:
        for group, (_, until) in list(self._by_group.items()):
            if until <= now:
                self.give_up(group)

    def between_steps(self) -> Iterator[ScheduledSubjob]:
        """The jobs that have ended, and keep a place for the next step of their group."""
        return (job for job, _ in self._by_group.values() if job.state.ended)

    def _keep(self, job: ScheduledSubjob, worker: str, until: float) -> None:
        self.give_up(job.group)
        self._by_group[job.group] = job, until
        job.place = worker
        job.person.places += 1
