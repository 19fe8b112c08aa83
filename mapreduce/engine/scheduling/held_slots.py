"""Holding a slot for a job between its stages. The held slot is called the job's *place*.

When a stage ends, the next one can't always start at once: a step is committed and the next one is
planned, or a task waits for a worker near its data. Meanwhile the job's last slot would go to
another job's task, which may take hours, and a small job would wait once for each of its stages.

So the slot is reserved for `Policy.keep_place_s` (see `reservations`). The job also wins
ties in `fairness`, but a job that is further below its fair share can still take the slot.
"""

from collections.abc import Iterator

from mapreduce.engine.scheduling.stages import ScheduledSubjob


class Places:
    """The jobs for which a slot is held between stages, at most one per group.

    This class maintains `ScheduledSubjob.place` and `Person.places`.
    """

    def __init__(self) -> None:
        self._by_group: dict[str, tuple[ScheduledSubjob, float]] = {}
        """For each group, the job that holds a slot and the time when the hold expires."""

    def __bool__(self) -> bool:
        return bool(self._by_group)

    def stage_ended(self, job: ScheduledSubjob, worker: str, until: float) -> None:
        """Hold the slot on `worker` if it was the group's last and more stages follow."""
        has_more = job.options.is_followed or not job.current.complete
        if has_more and not job.slots:
            waiting = (member for member in (job, *job.siblings) if len(member.current.waiting))
            self._keep(next(waiting, job), worker, until)

    def step_started(self, job: ScheduledSubjob) -> None:
        """Pass a slot held by an earlier step of the group to `job`, unless that step needs it."""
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
        """Return the ended jobs that hold a slot for the next step of their group."""
        return (job for job, _ in self._by_group.values() if job.state.ended)

    def _keep(self, job: ScheduledSubjob, worker: str, until: float) -> None:
        self.give_up(job.group)
        self._by_group[job.group] = job, until
        job.place = worker
        job.person.places += 1
