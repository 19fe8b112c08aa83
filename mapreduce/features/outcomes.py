"""How an attempt has ended, with all that the features have found out about it.

The engine knows only the fields of `TaskResult`. Decode results as `FullResult`, or the other
fields are lost. Journals and caches store them by name, so names must stay. Each feature's
findings are defined here as plain data, so that reading a result imports no feature.
"""

import hashlib

import msgspec

from mapreduce.engine.plan.notes import Note
from mapreduce.engine.plan.specs import IsolationCost, TaskResult
from mapreduce.engine.scheduling.events import AttemptId, TaskId
from mapreduce.engine.scheduling.usage import Usage

RELOADS = "reloads"
"""The subject of the note about `FullResult.reload_seconds`."""


class Skipped(msgspec.Struct, frozen=True, kw_only=True):
    """A skipped record, a key with its values, or one item that a `Dataset` made of either."""

    number: int
    """The index of the record or key in the task, from 0."""
    input: str = ""
    position: str = ""
    """The `repr` of its key, shortened."""
    error: str = ""
    item: str = ""
    """The shortened `repr` of the item, if only an item was skipped."""
    gate: int = 0
    """The gate that left the item out; 0 for a whole record or key."""
    index: int = 0
    """The item's index at its gate."""


class HeavyKey(msgspec.Struct, frozen=True, kw_only=True):
    """A key with more pairs than one partition of a total order should have."""

    key: str
    """The `repr` of the key, shortened."""
    share: float
    """The estimated fraction of all pairs that have this key."""


class LargestKey(msgspec.Struct, frozen=True, array_like=True):
    """The key with the most values in a reduce task."""

    key: str
    """The `repr` of the key, shortened."""
    values: int


class HotLine(msgspec.Struct, frozen=True, kw_only=True):
    """A line of the user's code, and the time in it and in the libraries that it calls. The entry
    without a `file` has all other time: reading, shuffling, writing and waiting."""

    file: str = ""
    line: int = 0
    function: str = ""
    source: str = ""
    """The text of the line, if it is known."""
    seconds: float = 0.0

    @property
    def place(self) -> str:
        """Such as "wc.py:12 in map"."""
        if not self.file:
            return "outside the job's code: reading, shuffle, writing"
        return f"{self.file.rpartition('/')[2]}:{self.line} in {self.function}"

    def __str__(self) -> str:
        return f"{self.seconds:.2f} s  {self.place}  {self.source}".rstrip()


class Reads(msgspec.Struct, frozen=True, omit_defaults=True):
    """What a task has read besides its input (`mapreduce.features.reuse.reads`)."""

    files: dict[str, str] = {}
    """A path -> its version. A relative path begins in the folder of the job's tasks."""
    written: tuple[str, ...] = ()
    context: dict[str, str] = {}
    """The fields `job`, `run` and `task` of its context, if it has read them. Also the job's
    limits, if it has skipped records."""
    never: str = ""
    """Why the task can't be reused, for example because its reads are not all known."""


class CodePrint(msgspec.Struct, frozen=True, omit_defaults=True):
    """All code and values that the tasks of one kind can reach.

    >>> old = CodePrint({"`tokenize` in text.py": "1f", "`STOP` in text.py": "a0"})
    >>> new = CodePrint({"`tokenize` in text.py": "c3", "the library numpy": "77"})
    >>> new.changes(old)
    ['`tokenize` in text.py changed', 'the library numpy is new', '`STOP` in text.py is gone']
    """

    ingredients: dict[str, str] = {}
    """A name for people -> a digest, or a version."""
    never: str = ""
    """Why these tasks can't be reused; "" if they can."""
    sees_task: bool = False
    """True if the code may read the number of its task, which then is part of the task's input."""
    files: tuple[str, ...] = ()
    """The local modules and side files that were read for it. They are not part of the digest."""
    named: dict[str, str] = {}
    """The files that the code names -> their versions. Those that no task writes become
    ingredients."""
    may_read: tuple[str, ...] = ()
    """The keys of `Reads.context` that occur in the code."""

    @property
    def digest(self) -> str:
        """Equal for equal ingredients."""
        encoded = msgspec.json.encode(self.ingredients, order="sorted")
        return hashlib.sha256(encoded).hexdigest()

    def changes(self, earlier: "CodePrint") -> list[str]:
        """How this differs from an earlier fingerprint, the likely causes first."""
        new = self.ingredients
        old = earlier.ingredients
        return [
            *(f"{name} changed" for name in new if name in old and new[name] != old[name]),
            *(f"{name} is new" for name in new if name not in old),
            *(f"{name} is gone" for name in old if name not in new),
        ]


class StepPrints(msgspec.Struct, frozen=True):
    """The fingerprints of one step's code."""

    maps: dict[int, CodePrint]
    """For each `InputSpec.mapper` among the step's inputs; 0 is the step's own mapper."""
    reduce: CodePrint = CodePrint()

    @property
    def all(self) -> tuple[CodePrint, ...]:
        return *self.maps.values(), self.reduce


class FullResult(TaskResult, frozen=True, kw_only=True):
    """The result of a task, with the fields of each feature."""

    # mapreduce.features.diagnostics
    usage: Usage = Usage()
    largest_key: LargestKey | None = None
    heavy_keys: tuple[HeavyKey, ...] = ()
    """Set by the task that computes the split points of a total order; heaviest first."""
    profile: tuple[HotLine, ...] = ()
    isolation: IsolationCost | None = None
    reload_seconds: dict[str, float] = msgspec.field(default_factory=dict)
    """The time spent refilling each cache or global that isolation had reset."""
    shuffle_core: str = ""
    """What the task's process has for the shuffle: "compiled" or "python"."""

    # mapreduce.features.skipping
    records: int = 0
    """How many records, groups or items have arrived at the gate of a probe."""
    gates: tuple[int, ...] = ()
    """The gates for items that a probe has found in the task, in order."""
    skipped: tuple[Skipped, ...] = ()

    # mapreduce.features.environments
    libraries: dict[str, str] = msgspec.field(default_factory=dict)
    """With `SubjobSpec.compares_libraries`: the versions of the job's libraries on `worker`."""
    worker: str = ""

    # mapreduce.features.reuse
    code_prints: tuple[StepPrints, ...] = ()
    """For each step, from a `FingerprintTask`."""
    reads: Reads = Reads()
    reused_as: str = ""
    """The fingerprint under which the result was in the cache; "" if the task has run."""
    despite_changes: bool = False
    """True if it is reused although it is from other code."""


class Outcome(msgspec.Struct, frozen=True, kw_only=True, tag=True):
    """How an attempt ended. If it failed, `result` is None and `error` has the reason."""

    attempt: AttemptId
    result: FullResult | None = None
    error: str = ""
    """For people: the traceback of user code, or how the process ended."""
    lost: tuple[TaskId, ...] = ()
    """Map tasks whose output this reduce attempt could not read."""
    is_input_changed: bool = False
    """True: it has failed because what it reads was changed or damaged, so no record is bad."""
    usage: Usage | None = None
    """None if it has ended before anything was measured."""
    process_cpu_seconds: float = 0.0
    """The processor time of its process so far, from which that of the next attempt counts."""
    output: str = ""
    """The last 64 KiB that user code printed."""
    has_log: bool = True
    """False if its worker has nothing to store of it: neither output nor an error."""
    spent: bool = False
    """True: its process can't run further attempts. If there is neither a result nor an error, the
    attempt has not begun and must run in another process."""
    is_returned: bool = False
    """True: the process has an outdated result of an earlier local run. That is no failure, but the
    task needs a new attempt, as this one may have stored pieces."""
    keeps_results: bool = False
    """True: its process has results of `per_process`, which later tasks of the run will need."""
    advice: tuple[Note, ...] = ()
    """For a program with local runs: what the next one will load again."""


def too_large(size_bytes: int, limit_bytes: int) -> str:
    """The error for a result that can't be sent or stored."""
    return (
        f"the result of a task has {size_bytes:,} bytes, over the limit of {limit_bytes:,}. It "
        "lists the task's counters, its files and one piece for each reducer: use fewer of these. "
        "Before an operation with per_task each portion is a file, so raise per_task"
    )
