"""The outcome of an attempt, including the data that features add to a task's result.

The engine knows only the fields of `TaskResult`. Decode results as `FullResult`, or the other
fields are lost. Journals and caches store them by name, so names must stay. Each feature's
findings are defined as plain data, so that reading a result imports no feature.
"""

import msgspec

from mapreduce.engine.plan.notes import Note
from mapreduce.engine.plan.specs import IsolationCost, TaskResult
from mapreduce.engine.scheduling.events import AttemptId, OutageKind, TaskId
from mapreduce.engine.scheduling.usage import Usage
from mapreduce.engine.usercode.fingerprints.prints import Reads, StepPrints
from mapreduce.features.findings import HeavyKey as HeavyKey
from mapreduce.features.findings import HotLine as HotLine

RELOADS = "slow: tasks spend much of their time computing "
"""The beginning of the line that a task prints about repeated loads."""


class Skipped(msgspec.Struct, frozen=True, kw_only=True):
    """A record, reduce key or `Dataset` item that `skip_bad_records` has skipped."""

    number: int
    """The index of the record or key in the task, from 0."""
    input: str = ""
    position: str = ""
    """The shortened `repr` of the record's key. It is empty for a stored item without a key."""
    error: str = ""
    item: str = ""
    """The shortened `repr` of the item, if only an item was skipped."""
    gate: int = 0
    """Where in the pipeline the item was dropped (see `skipping.selection.RECORDS`).

    It is 0 if a whole record or key was skipped.
    """
    index: int = 0
    """The item's index among all items that reached `gate`."""


class LargestKey(msgspec.Struct, frozen=True, array_like=True):
    """The key with the most values in a reduce task."""

    key: str
    """The `repr` of the key, shortened."""
    values: int


class FullResult(TaskResult, frozen=True, kw_only=True):
    """The result of a task, with the fields of each feature."""

    drawn: tuple[str, ...] = ()
    """The random generators from which the task has drawn, which its program then advances."""

    # mapreduce.features.diagnostics
    usage: Usage = Usage()
    largest_key: LargestKey | None = None
    heavy_keys: tuple[HeavyKey, ...] = ()
    """Set by the task that computes the split points of a total order; heaviest first."""
    profile: tuple[HotLine, ...] = ()
    isolation: IsolationCost | None = None
    shuffle_core: str = ""
    """The shuffle implementation in the task's process: "compiled" or "python"."""

    # mapreduce.features.skipping
    records: int = 0
    """In a trial run of the bad-record search, how many records or items reached its gate."""
    gates: tuple[int, ...] = ()
    """The gates (places where items can be skipped) that a trial run found, in order."""
    skipped: tuple[Skipped, ...] = ()

    # mapreduce.features.environments
    libraries: dict[str, str] = msgspec.field(default_factory=dict)
    """With `SubjobSpec.compares_libraries`: the versions of the job's libraries on `worker`."""
    worker: str = ""

    # mapreduce.features.reuse
    code_prints: tuple[StepPrints, ...] = ()
    """The code fingerprints of each step. Only a `FingerprintTask` sets this field."""
    reads: Reads = Reads()
    reused_as: str = ""
    """The fingerprint under which the result was in the cache; "" if the task has run."""
    despite_changes: bool = False
    """True if the result was reused although the job's code has changed since."""


class Outcome(msgspec.Struct, frozen=True, kw_only=True, tag=True):
    """How an attempt ended. If it failed, `result` is None and `error` has the reason."""

    attempt: AttemptId
    result: FullResult | None = None
    error: str = ""
    """The message for the user: the traceback of user code, or how the process ended."""
    lost: tuple[TaskId, ...] = ()
    """Map tasks whose output this reduce attempt could not read."""
    outage: OutageKind | None = None
    """Set if the attempt failed because the store could not serve one of the engine's calls."""
    is_input_changed: bool = False
    """True if no record is to blame: the input changed or is damaged, or see `TaskError`."""
    is_final: bool = False
    """True if the failure ends the job, without further attempts."""
    usage: Usage | None = None
    """The resources that the attempt used, or None if it ended before any measurement."""
    process_cpu_seconds: float = 0.0
    """The total CPU time of the process so far: the baseline for measuring its next attempt."""
    output: str = ""
    """The last 64 KiB that user code printed."""
    has_log: bool = True
    """False if the attempt has neither output nor an error for the worker to store as a log."""
    spent: bool = False
    """True if the attempt's process can't run further attempts.

    If there is neither a result nor an error, the attempt has not begun and must run in
    another process.
    """
    is_returned: bool = False
    """True if the attempt stopped because its process holds an outdated `per_process` result.

    That result comes from an earlier local run. This is not a failure, but the task needs a
    new attempt, because the stopped attempt may have stored pieces.
    """
    keeps_results: bool = False
    """True if the process holds `per_process` results that later tasks of the run will need."""
    has_pandas: bool = False
    """True if the process has loaded pandas, so the program's next local run should preload it."""
    advice: tuple[Note, ...] = ()
    """Notes that tell the user what the program's next local run will have to load again."""


def too_large(size_bytes: int, limit_bytes: int) -> str:
    """Return the error message for a task result that is too large to send or store."""
    return (
        f"the result of a task has {size_bytes:,} bytes, over the limit of {limit_bytes:,}. It "
        "lists the task's counters, its files and one piece for each reducer: use fewer of these. "
        "If the next operation has `per_task`, raise that number, because the task writes a file "
        "for each portion"
    )
