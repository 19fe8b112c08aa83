"""Runs the task that takes the fingerprints of a job's code, in a process on this machine."""

from queue import SimpleQueue

from dynamo.store import MemoryStore
from mapreduce.errors import JobError
from mapreduce.executor.executor import Executor
from mapreduce.jobs.specs import SubjobSpec, Task
from mapreduce.outcomes import FullResult, Outcome


def in_a_process(subjob: SubjobSpec, task_spec: Task) -> FullResult:
    """`subjob` has the job's code. Raises `JobError` if that can't be loaded."""
    done: SimpleQueue[Outcome] = SimpleQueue()
    with Executor(1, MemoryStore, done.put, files="local") as executor:
        return alone(executor, done, subjob, task_spec)


def alone(
    executor: Executor, done: "SimpleQueue[Outcome]", subjob: SubjobSpec, task_spec: Task
) -> FullResult:
    """The same in an idle executor, which reports to `done`. The code stays loaded for tasks."""
    executor.start(subjob, task_spec)
    while (outcome := done.get()).is_returned:
        executor.start(subjob, task_spec)
    if outcome.result is None:
        raise JobError(outcome.error)
    return outcome.result
