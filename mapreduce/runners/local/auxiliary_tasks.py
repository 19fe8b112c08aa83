"""Runs auxiliary tasks, which belong to no step, in processes on this machine.

Such tasks fingerprint a job's code or rewrite parts of its output.
"""

from collections import deque
from collections.abc import Sequence
from queue import SimpleQueue

from msgspec.structs import replace

from dynamo.store import MemoryStore
from mapreduce.engine.plan.specs import SubjobSpec, Task
from mapreduce.engine.scheduling.events import AttemptId
from mapreduce.errors import JobError
from mapreduce.executor.executor import Executor
from mapreduce.features.outcomes import FullResult, Outcome


def in_a_process(subjob: SubjobSpec, task_spec: Task) -> FullResult:
    """Run an auxiliary task in a new process, with the code of `subjob`.

    Raises `JobError` if the task fails, for example because the code can't be loaded.
    """
    done: SimpleQueue[Outcome] = SimpleQueue()
    with Executor(1, MemoryStore, done.put, files="local") as executor:
        return run_single(executor, done, subjob, task_spec)


def run_single(
    executor: Executor, done: "SimpleQueue[Outcome]", subjob: SubjobSpec, task_spec: Task
) -> FullResult:
    """Run an auxiliary task in an idle executor that reports its outcomes to `done`.

    The job's code remains loaded for later tasks.
    """
    return run_all(executor, done, subjob, [task_spec], slots=1, max_attempts=1)[0]


def run_all(
    executor: Executor,
    done: "SimpleQueue[Outcome]",
    subjob: SubjobSpec,
    tasks: Sequence[Task],
    *,
    slots: int,
    max_attempts: int,
) -> list[FullResult]:
    """Run auxiliary tasks with retries, `slots` at a time, and return their results in order."""
    waiting = deque(tasks)
    running: dict[AttemptId, Task] = {}
    results: dict[int, FullResult] = {}
    while waiting or running:
        while waiting and len(running) < slots:
            task = waiting.popleft()
            running[task.attempt] = task
            executor.start(subjob, task)
        if (outcome := done.get()).attempt not in running:
            continue  # This is a step's attempt, which ended just before it was to be killed.
        task = running.pop(outcome.attempt)
        attempt = outcome.attempt
        if outcome.result is not None:
            results[attempt.task.index] = outcome.result
        elif outcome.is_returned:
            waiting.append(task)
        elif attempt.number < max_attempts:
            waiting.appendleft(replace(task, attempt=AttemptId(attempt.task, attempt.number + 1)))
        else:
            for other in running:
                executor.kill(other)
            raise JobError(outcome.error)
    return [results[task.attempt.task.index] for task in tasks]
