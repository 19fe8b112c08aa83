"""Runs the task that takes the fingerprints of a job's code, in a new process on this machine."""

from queue import SimpleQueue

from dynamo.store import MemoryStore
from mapreduce.errors import JobError
from mapreduce.jobs.specs import Outcome, SubjobSpec, TaskResult, TaskSpec
from mapreduce.processes.executor import Executor


def in_a_process(subjob: SubjobSpec, task_spec: TaskSpec) -> TaskResult:
    """`subjob` has the job's code. Raises `JobError` if that can't be loaded."""
    done: SimpleQueue[Outcome] = SimpleQueue()
    with Executor(1, MemoryStore, done.put, files="local") as executor:
        executor.start(subjob, task_spec)
        outcome = done.get()
    if outcome.result is None:
        raise JobError(outcome.error)
    return outcome.result
