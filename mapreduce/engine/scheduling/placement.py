"""Which pending task runs on which worker: near its data, if the wait for that is short.

The rule is delay scheduling (Zaharia et al., "Delay Scheduling", EuroSys 2010): for a bounded time
a task declines workers far from its data, because a near one is usually free soon. A worker is near
if it is on a host with a replica, because a task reads from any node on its host. A task does not
wait if there is no such worker.

In the paper the job waits, so short tasks near the data can renew its wait while other workers are
idle (SPARK-18886). Here each task has its own wait.

A task that has failed goes before all others, and does not wait for a near worker: if the job is
going to fail, its user should learn that early.
"""

from collections.abc import Callable, Iterable, Iterator
from functools import partial
from itertools import islice

from mapreduce.engine.scheduling import reservations, retry
from mapreduce.engine.scheduling.events import Locality
from mapreduce.engine.scheduling.pending_tasks import PendingTasks, Queue
from mapreduce.engine.scheduling.policy import Policy
from mapreduce.engine.scheduling.stages import ScheduledSubjob, Stage
from mapreduce.engine.scheduling.task_table import Task, Worker
from mapreduce.engine.scheduling.workers import Workers

Pair = tuple[Task, Worker]
Free = Callable[[], Iterator[Worker]]
"""A function that returns the workers that can accept a task, most idle slots first."""
Avoids = Callable[[Task, Worker], bool]
"""A predicate that says whether a task should decline a worker and wait for another."""

LOOKAHEAD = 8
"""How many tasks at the head of a queue are offered to a worker.

A task declines a worker on which it has failed. If all these tasks decline, the rest of the
queue waits too.
"""


def queue(stage: Stage, task: Task, workers: Workers, now: float, policy: Policy) -> None:
    """Queue `task` for a slot, and set the deadline of its locality wait."""
    task.waiting_since = now
    hosts = workers.hosts_of(task.nodes)
    has_near_worker = hosts or workers.any_on(task.nodes)
    stage.waiting.add(task, hosts, now + policy.locality_wait_s if has_near_worker else now)


def choose(
    job: ScheduledSubjob,
    stage: Stage,
    workers: Workers,
    now: float,
    policy: Policy,
    min_idle: float,
    reserved: reservations.Reserved,
) -> Pair | None:
    """Return the next task of `stage` and its worker, or None if no task should start now.

    Only workers with at least `min_idle` idle slots are considered.
    """
    if not len(stage.waiting) or not workers.any_free:
        return None
    free: Free = partial(workers.most_idle_first, (), min_idle)
    if job.excluded or job.options.request or reserved:
        # Filter the workers only once, because there may be many.
        free = partial(iter, reservations.with_room(job, workers, reserved, min_idle))
    first = next(free(), None)
    if first is None:
        return None
    if not (stage.waiting.at_node or stage.waiting.failed):
        # Fast path: without locality preferences or retries, the first free worker will do.
        for task in stage.waiting.for_any_worker(now):
            if not task.may_decline_workers:
                return task, first
    avoids = partial(avoids_worker, job, workers=workers, now=now, policy=policy)
    return (
        _choose_retry(job, stage.waiting, workers, free, avoids)
        or _choose_at_node(stage.waiting, workers, free, avoids)
        or _choose_on_host(stage.waiting, workers, free, avoids)
        or _choose_anywhere(stage.waiting, free, avoids, now)
    )


def _choose_retry(
    job: ScheduledSubjob, waiting: PendingTasks, workers: Workers, free: Free, avoids: Avoids
) -> Pair | None:
    """Choose a failed task to retry, and a worker for it.

    A worker on which the task has failed may be broken. It is chosen here only if the task
    has failed on every capable worker.
    """
    for task in _first(waiting.failed):
        has_untried = any(
            worker.name not in task.failed_on for worker in reservations.capable(job, workers)
        )
        shunned = task.failed_on if has_untried else ()
        allowed = (worker for worker in free() if worker.name not in shunned)
        if accepted := [worker for worker in allowed if not avoids(task, worker)]:
            return task, workers.nearest(accepted, task.nodes)
    return None


def _choose_at_node(
    waiting: PendingTasks, workers: Workers, free: Free, avoids: Avoids
) -> Pair | None:
    if workers.free_nodes.keys().isdisjoint(waiting.at_node):
        return None
    for worker in free():
        for task in _first(waiting.at_node.get(worker.node)):
            if not avoids(task, worker):
                return task, worker
    return None


def _choose_on_host(
    waiting: PendingTasks, workers: Workers, free: Free, avoids: Avoids
) -> Pair | None:
    if workers.free_hosts.keys().isdisjoint(waiting.at_host):
        return None
    for worker in free():
        for task in _first(waiting.at_host.get(worker.host)):
            if not avoids(task, worker):
                return task, worker
    return None


def _choose_anywhere(waiting: PendingTasks, free: Free, avoids: Avoids, now: float) -> Pair | None:
    tasks = waiting.for_any_worker(now)
    if tasks and tasks[0].may_decline_workers:
        tasks = waiting.for_any_worker(now, LOOKAHEAD)
    for task in tasks:
        for worker in free():
            if not avoids(task, worker):
                return task, worker
    return None


def _first(queue: Queue | None) -> Iterable[Task]:
    return islice(queue.values(), LOOKAHEAD) if queue else ()


def avoids_worker(
    job: ScheduledSubjob, task: Task, worker: Worker, workers: Workers, now: float, policy: Policy
) -> bool:
    """Return whether `task` should decline `worker` and wait for another live worker.

    For a limited time, a task avoids workers where it failed or could not reach its data.
    """
    waited_s = now - task.waiting_since
    is_kept = worker.name in task.failed_on and retry.kept_for(job, task, workers)
    if is_kept and waited_s < policy.last_attempt_wait_s:
        return True
    for cut_off in (task.unread_on, task.interrupted_on):
        if worker.name in cut_off and waited_s < policy.unread_wait_s:
            return workers.any_but(cut_off)
    if worker.name in task.failed_on and waited_s < policy.other_worker_wait_s:
        return len(set(task.failed_on)) < workers.usable
    return False


def locality(task: Task, worker: Worker | None, workers: Workers) -> Locality:
    """Return how near `worker` is to the task's data. `worker` is None if it is gone."""
    if not task.nodes:
        return Locality.ANY
    if worker and worker.node in task.nodes:
        return Locality.NODE
    if worker and worker.host and any(workers.hosts.get(n) == worker.host for n in task.nodes):
        return Locality.HOST
    return Locality.REMOTE
