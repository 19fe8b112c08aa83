"""The warning about tasks that were killed from outside, as the kernel does for lack of memory.

Their retries often succeed, so without a warning the job would only seem slow.
"""

import re

from mapreduce.engine.plan.notes import Note
from mapreduce.engine.runs.run import Run
from mapreduce.engine.scheduling.events import AttemptFailed

REMEDY = (
    "if memory ran out, reserve what each task needs with memory= (--memory), as in "
    'map(f, memory="2GiB") or Job(memory="2GiB"), so that fewer tasks run at once; if the task '
    "sorts, groups or joins, you can also shrink its buffer with memory_bytes= (--memory-mib)"
)
_KILLED = r"the task's process was killed by SIGKILL|was killed by signal 9 \(SIGKILL\)"
"""Matches the error of a task or executable killed from outside, but not by the engine."""


def warn_if_killed(run: Run, failure: AttemptFailed) -> None:
    """Add a warning to the run if the attempt was killed, at most once for each step."""
    if not re.search(_KILLED, failure.error):
        return
    step = run.subjobs[failure.attempt.task.job].step + 1
    text = f"a task of step {step} was killed by SIGKILL; {REMEDY}"
    note = Note(topic="warning", text=text, step=step)
    if note not in run.driver_notes:
        run.driver_notes.append(note)
