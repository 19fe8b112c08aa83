"""The retry policy: backoff, exclusion of failing workers, and when a job gives up.

A retry runs before tasks that have not run yet, even if the free worker is far from the task's
input.
"""

from mapreduce.engine.scheduling import reservations
from mapreduce.engine.scheduling.policy import Policy
from mapreduce.engine.scheduling.stages import ScheduledSubjob
from mapreduce.engine.scheduling.task_table import Task, Worker
from mapreduce.engine.scheduling.workers import Workers


def reason_to_give_up(task: Task, max_attempts: int, max_losses: int, error: str) -> str:
    """Return why the job must fail because of `task`, or "" if the task can be retried.

    `error` ended the last attempt. Failures are the task's own fault. Losses come from its workers
    or its input; with more than `max_losses` the task is the likely cause, for example because it
    exhausts the memory of every machine it runs on.
    """
    if task.failures >= max_attempts:
        times = "its only attempt" if max_attempts == 1 else f"all {max_attempts} attempts"
        return f"{task.id} failed in {times}; the last error:\n{error}"
    if task.losses > max_losses:
        return (
            f"{task.id} was lost {task.losses} times, the limit is {max_losses}: it may crash the "
            f"workers that run it; the last time: {error}"
        )
    return ""


def backoff_s(failures: int, policy: Policy) -> float:
    """Return the delay before the next attempt, which lets a temporary problem pass.

    >>> [backoff_s(failures, Policy()) for failures in range(1, 9)]
    [0.0, 1.0, 2.0, 4.0, 8.0, 16.0, 30.0, 30.0]
    """
    if failures < 2:
        return 0.0
    return min(policy.longest_backoff_s, policy.backoff_s * 2.0 ** min(failures - 2, 60))


def kept_for(job: ScheduledSubjob, task: Task, workers: Workers) -> list[Worker]:
    """Return the workers that a failed task saves its last attempt for.

    These are the capable workers on which it has not failed, since the others may be broken.
    The list is empty while the task has more than one attempt left.
    """
    if not task.failed_on or task.failures < job.options.max_attempts - 1:
        return []
    capable = reservations.capable(job, workers)
    return [worker for worker in capable if worker.name not in task.failed_on]


def exclude_worker(
    job: ScheduledSubjob, task: Task, worker: str, workers: Workers, policy: Policy
) -> None:
    """Count a failure of `task` on `worker`, and exclude the worker from `job` if it has too many.

    At most half of the workers are excluded. If tasks fail everywhere, the job is at fault, and it
    must end when a task has used all its attempts.
    """
    task.failed_on = (*task.failed_on, worker)
    failed = job.failed_on.setdefault(worker, set())
    failed.add(task.id)
    if len(failed) >= policy.set_aside_after and workers.get(worker):
        job.excluded[worker] = None
        if len(job.excluded) > workers.usable // 2:
            del job.excluded[worker]


def readmit_workers(job: ScheduledSubjob, workers: Workers, gone: Worker) -> None:
    """Readmit excluded workers, oldest first, until at most half of the workers are excluded.

    This is called when the worker `gone` is lost, leaves or starts draining.
    """
    job.excluded.pop(gone.name, None)
    job.failed_on.pop(gone.name, None)
    while len(job.excluded) > workers.usable // 2:
        del job.excluded[next(iter(job.excluded))]
