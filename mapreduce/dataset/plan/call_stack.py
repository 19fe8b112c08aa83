"""Makes sure that a task's chain of operations fits on the call stack.

Each operation is a generator that pulls items from the operation before it, so the stack grows with
the chain. So a task raises Python's recursion limit, and the size limit of the main thread's stack.
"""

import contextlib
import resource
import sys
from collections.abc import Sequence

from mapreduce.api import Context
from mapreduce.dataset.base.operations import MakesKeys, Operation
from mapreduce.engine.plan import plan_version
from mapreduce.errors import JobError

MAX_OPERATIONS = 1100
"""The most operations of the user in one task. Python 3.12 and 3.13 nest only 5,000 generators."""
FRAMES_PER_OPERATION = 10
OTHER_FRAMES = 3000
"""The frames for the engine, the user's functions, and recursion into deeply nested JSON values."""
BYTES_PER_FRAME = 4 << 10
"""The stack space for each frame. Recursion through the key of `sorted` needs about 2.5 KiB."""


def check_length(operations: Sequence[Operation]) -> None:
    """Raise `JobError` if one task can't apply all these operations."""
    # A join counts once, although the operation that makes its keys has a label too.
    labels = [op.label for op in operations if op.label and not isinstance(op, MakesKeys)]
    if len(labels) > MAX_OPERATIONS and plan_version.current() >= 5:
        raise JobError(
            f"the pipeline has {len(labels):,} operations in a row without a shuffle, up to "
            f"{labels[-1]}, and the limit is {MAX_OPERATIONS:,}: call persist() after every 1,000, "
            "or combine them, as in one with_columns for many fields"
        )


def reserve(operations: Sequence[Operation], context: Context) -> None:
    """Raise the recursion limit as far as these operations need, until the task ends."""
    needed = OTHER_FRAMES + FRAMES_PER_OPERATION * len(operations)
    if (limit := sys.getrecursionlimit()) < needed:
        context.ending.callback(sys.setrecursionlimit, limit)
        sys.setrecursionlimit(needed)
        _enlarge_stack(needed * BYTES_PER_FRAME, context)


def _enlarge_stack(size_bytes: int, context: Context) -> None:
    """Let the stack grow, so that endless recursion raises `RecursionError` instead of crashing."""
    soft, hard = resource.getrlimit(resource.RLIMIT_STACK)
    if soft != resource.RLIM_INFINITY and soft < size_bytes:
        with contextlib.suppress(ValueError, OSError):  # the system may not allow a larger stack
            resource.setrlimit(resource.RLIMIT_STACK, (size_bytes, hard))
            context.ending.callback(resource.setrlimit, resource.RLIMIT_STACK, (soft, hard))
