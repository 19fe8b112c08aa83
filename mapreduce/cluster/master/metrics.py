"""A master's Prometheus metrics. Standbys report only their election state."""

from collections import Counter
from collections.abc import Iterator, Mapping
from typing import Any

from dynamo.net.server.exporter import Metric
from mapreduce.cluster.master.dispatcher import Dispatcher
from mapreduce.cluster.master.leadership import Leadership
from mapreduce.engine.scheduling.status import Scoreboard
from mapreduce.errors import NotLeader

Figures = Mapping[str, Any]
EMPTY = Scoreboard(0, 0.0, [], [])


def figures(name: str, leadership: Leadership) -> Figures:
    election = {"name": name, "can_vote": leadership.can_vote}
    try:
        dispatcher = leadership.term.dispatcher
    except NotLeader:
        return {**election, "leads": False, "jobs": {}, "tasks": {}, "board": EMPTY}
    return {
        **election,
        "leads": True,
        "jobs": dispatcher.records.count_by_state(),
        "tasks": _tasks(dispatcher),
        "board": dispatcher.scheduler.scoreboard(),
    }


def _tasks(dispatcher: Dispatcher) -> Counter[tuple[str, str]]:
    """Count the tasks of all running jobs by stage and state."""
    tasks: Counter[tuple[str, str]] = Counter()
    for subjob in (subjob for run in dispatcher.tracker.runs() for subjob in run.running()):
        status = subjob.status()
        for stage in ("map", "reduce"):
            for state in ("waiting", "running", "done"):
                tasks[stage, state] += getattr(getattr(status, stage), state)
    return tasks


def _attempts(figures: Figures) -> Iterator[tuple[tuple[str, str], int]]:
    for worker in (*figures["board"].workers, *figures["board"].gone):
        yield (worker.name, "succeeded"), worker.done
        yield (worker.name, "failed"), worker.failed


METRICS = (
    Metric(
        "gauge",
        "mapreduce_master_leads",
        "1 if this master leads.",
        lambda f: {f["name"]: f["leads"]},
        "master",
    ),
    Metric(
        "gauge",
        "mapreduce_master_can_vote",
        "0 if this master can neither lead nor vote, for example because its disk is full.",
        lambda f: f["can_vote"],
    ),
    Metric(
        "gauge",
        "mapreduce_jobs",
        "Jobs by state: new, running, succeeded, failed or killed.",
        lambda f: f["jobs"],
        "state",
    ),
    Metric(
        "gauge",
        "mapreduce_tasks",
        "Tasks of the running jobs by stage, map or reduce, and state: waiting, running or done.",
        lambda f: f["tasks"],
        "stage state",
    ),
    Metric(
        "counter",
        "mapreduce_attempts_total",
        "Ended attempts of tasks, since this master leads; result: succeeded or failed.",
        lambda f: dict(_attempts(f)),
        "worker result",
    ),
    Metric(
        "gauge",
        "mapreduce_slots",
        "Tasks that a worker can run at the same time.",
        lambda f: {worker.name: worker.slots for worker in f["board"].workers},
        "worker",
    ),
    Metric(
        "gauge",
        "mapreduce_slots_used",
        "Tasks that a worker has; it may have more than slots, to start the next one at once.",
        lambda f: {worker.name: worker.running for worker in f["board"].workers},
        "worker",
    ),
    Metric(
        "gauge",
        "mapreduce_workers_lost",
        "Workers that have stopped reporting without a goodbye, and have not returned.",
        lambda f: sum(worker.state == "lost" for worker in f["board"].gone),
    ),
)
