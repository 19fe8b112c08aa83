"""The part of a task's random seed that tells its input from other inputs.

A reused task must have drawn what a new task would draw, so a map task's summary depends only on
its own split. The user's files are summarized by the split's size and its first bytes. A URL's
version replaces these bytes, because each request to a remote storage is slow, and may cost money.
"""

import contextlib
import zlib

from mapreduce.data.inputs.reader import Sources
from mapreduce.data.locations import ITEMS
from mapreduce.data.slices import Split
from mapreduce.engine.plan import plan_version
from mapreduce.engine.plan.plan import ExecutionPlan
from mapreduce.engine.plan.specs import MapTask, ReduceTask, SubjobSpec, Task
from mapreduce.engine.usercode.shipping.items import ReadItems
from mapreduce.engine.usercode.shipping.sidefiles import SideFiles
from mapreduce.errors import NotUploaded

HEAD_BYTES = 64 << 10


def summary_of(
    subjob: SubjobSpec, task: Task, side_files: SideFiles, sources: Sources | None
) -> str:
    """Return the summary of a task's input, or "" for a job stored before plan version 5.

    Without `sources`, no file is read.
    """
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
    if split.content or sources is None:
        return f" {split.summary}"
    return f" {split.summary} {zlib.crc32(_head_of(split, sources))}"


def _head_of(split: Split, sources: Sources) -> bytes:
    """Return the first bytes of a split as they are stored, or the version of its URL."""
    first = next((part for part in split.slices if part.size_bytes and not part.stand_in), None)
    if first is None:
        return b""
    if first.source == "url":
        return first.version.encode()
    head = b""
    source = sources[first.source]
    source.prepare([first])
    with contextlib.suppress(NotUploaded):  # the mapper of `take` handles it when it reads
        for block in source.read(first, first.start, min(first.stop, first.start + HEAD_BYTES)):
            head += block
            if len(head) >= HEAD_BYTES:
                break
    return head[:HEAD_BYTES]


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
