"""Simulated users, who submit, pause and kill jobs, kill tasks, and drain workers."""

from __future__ import annotations

from typing import TYPE_CHECKING

from mapreduce.engine.plan import store_keys
from mapreduce.engine.runs.lifecycle import Kill, Pause
from mapreduce.engine.scheduling.events import TaskId, TaskKilled
from tests.simulation.jobs.plan import JobPlan
from tests.simulation.jobs.record import Record

if TYPE_CHECKING:
    from tests.simulation.jobs.worker import Worker
    from tests.simulation.jobs.world import World


class Users:
    """The simulated users. Requests are saved in the job's record first, for later leaders."""

    def __init__(self, world: World) -> None:
        self._world = world
        self._dice = world.dice

    def submit(self, job: JobPlan) -> None:
        """Submit a job as `run_job` does, retrying while there is no leader."""
        world = self._world
        if world.leader is None:
            world.after(0.5, self.submit, job)
            return
        world.records[job.name] = world.new_record(job)
        world.leader.start(world.records[job.name])

    def act(self) -> None:
        """Randomly kill or pause a running job, kill a task, or drain a worker."""
        running = [r for r in self._world.records.values() if not r.state.ended]
        if running and self._world.leader:
            record = self._dice.choice(running)
            self._dice.choice((self.kill, self._pause, self._kill_task, self._drain))(record)

    def resume_all(self) -> None:
        for record in self._world.records.values():
            self._resume(record)

    def kill(self, record: Record) -> None:
        record.kill_requested = True
        self._request(record, Kill())

    def _pause(self, record: Record) -> None:
        record.paused = True
        self._request(record, Pause(True))
        self._world.after(self._dice.uniform(0.5, 10.0), self._resume, record)

    def _resume(self, record: Record) -> None:
        if record.paused:
            record.paused = False
            self._request(record, Pause(False))

    def _kill_task(self, record: Record) -> None:
        number = self._dice.randrange(len(record.plan.steps))
        step, subjob = record.plan.steps[number], store_keys.subjob(record.plan.name, number)
        kind = self._dice.choice(("map", "reduce"))
        if count := step.maps if kind == "map" else step.reduces:
            self._world.counted["TaskKilled"] += 1
            self._world.leader.handle(TaskKilled(TaskId(subjob, kind, self._dice.randrange(count))))

    def _drain(self, _: Record) -> None:
        """Drain a worker: it finishes its attempts, and is restarted later."""
        world = self._world
        worker = world.trouble.any_worker()
        worker.draining = True
        world.counted["drains"] += 1
        world.log(worker.name, "drains")
        world.after(self._dice.uniform(1.0, 8.0), self._restart, worker)

    def _restart(self, worker: Worker) -> None:
        if worker.alive and worker.draining:
            worker.crash()
            worker.restart()

    def _request(self, record: Record, event: Kill | Pause) -> None:
        self._world.log("user", f"requests {event} for {record.plan.name}")
        self._world.counted[str(event)] += 1
        if self._world.leader:
            self._world.leader.tell(record, event)
