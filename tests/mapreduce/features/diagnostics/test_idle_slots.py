"""A job that leaves most slots idle prints a note with a suitable remedy."""

import asyncio
import gzip
from pathlib import Path

import pytest
from msgspec.structs import replace

from dynamo.store import MemoryStore
from mapreduce import Cluster, Dataset, Job, Mapper
from mapreduce.engine.plan.specs import TaskResult
from mapreduce.engine.runs import effects
from mapreduce.engine.runs.run import Run
from mapreduce.engine.scheduling import events
from mapreduce.engine.scheduling.resources import Capacity
from mapreduce.engine.scheduling.usage import Usage
from mapreduce.engine.tasks.progress import AttemptProgress
from mapreduce.features.diagnostics import idle_slots, stragglers
from mapreduce.features.diagnostics.idle_slots import IdleWatch
from mapreduce.runners.local import one_worker
from tests.support.waiting import wait_until

LINES = Dataset.read("lines.txt")
PER_TASK = "If map(str) is the slow part, give it per_task=N"


@pytest.fixture(autouse=True)
def files(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("lines.txt").write_text(text := "".join(f"{n:03}\n" for n in range(200)))
    Path("lines.gz").write_bytes(gzip.compress(text.encode()))


class SimulatedJob:
    """A simulation of a job's first step on a worker with eight slots, with a manual clock."""

    def __init__(self, job: Job | Dataset, *, taken_slots: int = 0) -> None:
        job = job.to_job() if isinstance(job, Dataset) else job
        spec, _ = job._pickled(output="out", as_objects=True, same_machine=True)
        self.now, self.scheduler = 0, one_worker.scheduler()
        self.watch = IdleWatch(self.scheduler)
        self.run = Run("job", spec, self.scheduler, "local", "work")
        effects.plan_first(MemoryStore(), self.run)
        self.subjob = self.run.of_step(0)
        self.subjob.is_scheduled = True
        self.report()
        if taken_slots:
            self.scheduler.handle(events.JobStarted("other", ((),) * taken_slots, (), 1), 0)
        self.scheduler.handle(replace(self.run.started(self.subjob), slow_start=0.0), 0)

    def report(self) -> None:
        capacity = Capacity(cpus=8, memory_bytes=8 << 30, gpus=1)
        self.scheduler.handle(events.WorkerReported("w1", "", 8, capacity=capacity), self.now)

    def running(self, kind: str = "") -> list[events.AttemptId]:
        attempts = (one.attempt for one in self.scheduler.running(self.subjob.name))
        return [one for one in attempts if kind in ("", one.task.kind)]

    def finish(self, kind: str, but: int = 0) -> "SimulatedJob":
        while attempts := self.running(kind)[but:]:
            self.scheduler.handle(
                events.AttemptSucceeded(attempts[0], "w1", TaskResult()), self.now
            )
        return self

    def notes_after(self, seconds: int, records: int = 100, **known) -> str:
        usage = Usage(records=records)
        for _ in range(seconds):
            self.now += 1
            self.report()
            progress = [
                AttemptProgress(attempt=one, usage=usage, **known) for one in self.running()
            ]
            self.watch.look([self.run], progress, self.now)
        return "\n".join(note.text for note in self.run.driver_notes)


def test_idle_slots_are_reported_once_after_twenty_seconds():
    job = SimulatedJob(LINES.map(str))
    assert not job.notes_after(20)
    said = job.notes_after(1)
    assert said.startswith(f"map(str) runs in 1 map task, on 1 of 8 slots. {PER_TASK}")
    assert "memory=" in said
    assert "per_process" in said
    assert job.notes_after(100) == said


@pytest.mark.slow
def test_idle_slots_at_the_end_of_a_stage_are_reported_only_if_long_lasting():
    job = SimulatedJob(Dataset.range(1000).map(str))
    assert not job.notes_after(30)
    assert not job.finish("map", but=5).notes_after(70)
    assert not job.finish("map", but=4).notes_after(95)
    assert "4 map tasks, on 4 of 8 slots" in job.notes_after(10)


def test_waiting_reducers_do_not_count_as_busy_slots():
    job = SimulatedJob(LINES.map(str).count_by(reducers=20))
    assert "on 1 of 8 slots" in job.notes_after(30)
    assert job.running("reduce")


@pytest.mark.parametrize(
    ("needs", "options", "taken_slots", "slots"),
    [
        ({"cpus": 3}, {}, 0, "3 of 6"),
        ({"memory": "2GiB"}, {}, 0, "1 of 4"),
        ({}, {"max_running": 3}, 0, "1 of 3"),
        ({}, {}, 6, "1 of 2"),
        ({"cpus": 5}, {}, 0, ""),
        ({"gpus": 1}, {}, 0, ""),
        ({}, {"max_running": 1}, 0, ""),
        ({}, {}, 7, ""),
    ],
)
def test_idle_slot_note_counts_only_slots_that_the_job_could_use(
    needs, options, taken_slots, slots
):
    job = SimulatedJob(LINES.map(str, **needs).to_job(**options), taken_slots=taken_slots)
    said = job.notes_after(30)
    assert f"on {slots} slots" in said if slots else not said


@pytest.mark.parametrize(
    ("job", "records", "remedy"),
    [
        (Dataset.read("lines.gz").map(str), 100, PER_TASK),
        (Dataset.range(2).flat_map(range).map(str), 1, PER_TASK),
        (Dataset.read("lines.*", format="whole").map(str), 1, PER_TASK),
        (Dataset.read("lines.*", format="files").map(str), 1, "task_per_file=True"),
        (Job("j", mapper=Mapper, inputs="lines.txt"), 100, "split_bytes=100"),
        (Job("j", mapper=Mapper, inputs="lines.gz"), 100, ""),
        (Dataset.range(2).map(str), 1, ""),
        (LINES.map(float).map(asyncio.sleep, concurrency=2), 100, ""),
        (Dataset.range(200, per_task=100).map(str), 100, ""),
        (Dataset.from_items(range(200), per_task=100).map(str), 100, ""),
        (LINES.map(str).to_job(split_bytes=1000), 100, ""),
        (LINES.map(str).to_job(task_per_file=True), 100, ""),
    ],
)
def test_idle_slot_note_for_map_tasks_suggests_a_suitable_remedy(job, records, remedy):
    said = SimulatedJob(job).notes_after(30, records)
    assert remedy in said if remedy else not said


@pytest.mark.parametrize(
    ("job", "has_one_key", "remedy"),
    [
        (LINES.limit(100).map(str), True, PER_TASK),
        (LINES.distinct().map(str), False, PER_TASK),
        (LINES.map_groups(max, by="value"), False, "If map_groups(max) is"),
        (LINES.map_groups(max), False, "reducers=8"),
        (Job("j", reducer="sum", inputs="lines.txt"), False, "reducers=8"),
        (Job("j", reducer="sum", inputs="lines.txt"), True, ""),
        (Job("j", reducer="sum", inputs="lines.txt", reducers=1), False, ""),
        (LINES.map_groups(max, by="value"), True, ""),
        (LINES.repartition(1).map(str), True, ""),
        (LINES.distinct(reducers=2).map(str), False, ""),
    ],
)
def test_idle_slot_note_for_reduce_tasks_suggests_a_suitable_remedy(job, has_one_key, remedy):
    said = SimulatedJob(job).finish("map").notes_after(30, has_one_key=has_one_key)
    assert remedy in said if remedy else not said


# With real tasks ---------------------------------------------------------------------------------


def until_advised(data: Dataset, output: str = "out", **options):
    """Run a job whose map function blocks until the job's status contains advice."""
    gate = Path("gate").absolute()

    def held(item):
        wait_until(gate.exists, "the advice")
        return item

    def release(status):
        if status.advice:
            gate.touch()

    return data.map(held).write(output, progress=release, **options)


@pytest.mark.slow
@pytest.mark.parametrize("data", [LINES, LINES.limit(50)], ids=["map", "reduce"])
def test_local_job_reports_idle_slots_while_running_and_in_its_notes(data, monkeypatch, capsys):
    monkeypatch.setattr(idle_slots, "MIN_S", 0.0)
    monkeypatch.setattr(stragglers, "MIN_S", float("inf"))
    # Suppress the note about the first stage, in case that stage is slow.
    monkeypatch.setattr(idle_slots, "_smaller_splits", lambda *_: "")
    [note] = until_advised(data, processes=4).notes
    assert "on 1 of 4 slots. If map(held) is the slow part" in note.text
    assert capsys.readouterr().err == f"{note}\n"


@pytest.mark.slow
def test_straggler_note_replaces_the_idle_slot_note(monkeypatch):
    monkeypatch.setattr(idle_slots, "MIN_S", 0.0)
    monkeypatch.setattr(stragglers, "MIN_S", 0.0)
    monkeypatch.setattr(stragglers, "MIN_SHARE", 0.0)
    [note] = until_advised(Dataset.read("lines.gz"), processes=4).notes
    assert "can't be split" in note.text


@pytest.mark.long
def test_cluster_job_reports_idle_slots_once(common_cluster, capsys):
    with Cluster(common_cluster.path) as cluster:
        result = until_advised(LINES, "/idle-slots", cluster=cluster)
    [note] = (note for note in result.notes if note.topic == "idle")
    assert capsys.readouterr().err.count(str(note)) == 1
