"""The part of a task's random seed that tells its input from other inputs.

A reused task must have drawn what a new task would draw, so a map task's summary depends only on
its own split. No file is read for it, so the summary of the user's files is only their size.
"""

from mapreduce.data.locations import ITEMS
from mapreduce.engine.plan import plan_version
from mapreduce.engine.plan.plan import ExecutionPlan
from mapreduce.engine.plan.specs import MapTask, ReduceTask, SubjobSpec, Task
from mapreduce.engine.usercode.shipping.items import ReadItems
from mapreduce.engine.usercode.shipping.sidefiles import SideFiles


def summary_of(subjob: SubjobSpec, task: Task, side_files: SideFiles) -> str:
    """Return the summary of a task's input, or "" for a job stored before plan version 5."""
    if plan_version.of(subjob.spec.code.pipeline) < 5:
        return ""
    if isinstance(task, ReduceTask):
        return "".join(f" {part}" for part in (subjob.input_summary, *_lists_before(subjob)))
    if not isinstance(task, MapTask):
        return ""
    split = task.split
    if split.slices and split.slices[0].source == "range":
        lists = (part for part in split.slices if part.path.startswith(ITEMS))
        return "".join(f" {ReadItems(side_files).checksum(part)}" for part in lists)
    return f" {split.summary}"


def _lists_before(subjob: SubjobSpec) -> list[str]:
    """Return the paths, which contain digests, of the `Items` that a step's input stems from."""
    if not any(source.path.startswith(ITEMS) for source in subjob.spec.inputs):
        return []
    plan = ExecutionPlan(subjob.spec)
    feeding = {subjob.step}
    paths: set[str] = set()
    for step in range(subjob.step, -1, -1):
        if step in feeding:
            feeding.update(writer for writer in plan.input_steps(step) if writer is not None)
            paths.update(source.path for source in plan.files(step))
    return sorted(path for path in paths if path.startswith(ITEMS))
