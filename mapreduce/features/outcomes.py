"""The outcome of an attempt, including the data that features add to a task's result.

The engine knows only the fields of `TaskResult`. Decode results as `FullResult`, or the other
fields are lost. Journals and caches store them by name, so names must stay. Each feature's
findings are defined as plain data, so that reading a result imports no feature.
"""

import hashlib

import msgspec

from mapreduce.engine.plan.notes import Note
from mapreduce.engine.plan.specs import IsolationCost, TaskResult
from mapreduce.engine.scheduling.events import AttemptId, OutageKind, TaskId
from mapreduce.engine.scheduling.usage import Usage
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


class Reads(msgspec.Struct, frozen=True, omit_defaults=True):
    """What a task has read besides its input (`mapreduce.features.reuse.reads`)."""

    files: dict[str, str] = {}
    """The version of each file read, by path. Relative paths start in the tasks' folder."""
    written: tuple[str, ...] = ()
    libraries: str = ""
    """The libraries that were loaded in the task's process, as in "numpy=2.1/six.py=1.17".

    A master holds the results of all tasks, and one string needs far less memory than a dict.
    """
    definitions: dict[str, str] = {}
    """The digests of the user's code that the task loaded by name, such as "shapes:Circle".

    These are unpickled classes and functions, and modules that were sent with the job, such as
    "shapes:". If a task has imported the module itself, the module's file takes the place of its
    classes, as in "shapes:/models/shapes.py". A task reports only the names. The digests are added
    when its result is saved.
    """
    definition_data: dict[str, str] = {}
    """For each of `definitions` that mentions environment variables or data files, their digest.

    It is separate because `reuse_despite_changes` ignores only the code.
    """
    changed: str = ""
    """A file or library that has changed since it was read. The result is then not saved."""
    context: dict[str, str] = {}
    """The values of the context fields `job`, `run` and `task`, if the task read them.

    So are the program's arguments if the task read them, the program's seeds if it drew random
    numbers, and the job's time and memory limits if it skipped records.
    """
    never: str = ""
    """Why the task can't be reused, for example because its reads are not all known."""
    has_rejects: bool = False
    """True if items were rejected or skipped, so that a run with `max_rejects` repeats the task."""
    max_skipped: int = 0
    """The most bad records that one task skipped, among this task and those that it depends on."""


class CodePrint(msgspec.Struct, frozen=True, omit_defaults=True):
    """The fingerprint of all code and values that a step's map or reduce tasks can reach.

    >>> old = CodePrint({"`tokenize` in text.py": "1f", "`STOP` in text.py": "a0"})
    >>> new = CodePrint({"`tokenize` in text.py": "c3", "the library numpy": "77"})
    >>> new.changes(old)
    ['`tokenize` in text.py changed', 'the library numpy is new', '`STOP` in text.py is gone']
    """

    ingredients: dict[str, str] = {}
    """The digest or version of each function, value and library, by its display name."""
    never: str = ""
    """Why these tasks can't be reused; "" if they can."""
    sees_task: bool = False
    """True if the code may read the number of its task, which then is part of the task's input."""
    files: tuple[str, ...] = ()
    """The local modules and side files read while fingerprinting; not part of the digest."""
    named: dict[str, str] = {}
    """The version of each file whose path appears in the code.

    Files that no task writes are later added to `ingredients`.
    """
    mentions: dict[str, tuple[str, ...]] = {}
    """The keys of `named` that each path-like string leads to, by the string's digest."""
    may_read: tuple[str, ...] = ()
    """The keys of `Reads.context` that occur in the code."""
    definitions: tuple[str, ...] = ()
    """The keys of `Reads.definitions` that `ingredients` already covers."""

    @property
    def digest(self) -> str:
        """A hash of `ingredients` that does not depend on their order."""
        encoded = msgspec.json.encode(self.ingredients, order="sorted")
        return hashlib.sha256(encoded).hexdigest()

    def changes(self, earlier: "CodePrint") -> list[str]:
        """Describe the differences from an earlier fingerprint, likeliest causes first."""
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
    """The fingerprint of each mapper, by `InputSpec.mapper`; 0 is the step's own mapper."""
    reduce: CodePrint = CodePrint()
    variables: tuple[int, ...] = ()
    """The checksums of the names of all environment variables that were set."""
    folder: str = ""
    """The tasks' working folder, in which relative paths start."""
    loadable: tuple[str, ...] = ()
    """The keys of `Reads.definitions` that count for a task which has started a process pool."""

    @property
    def all(self) -> tuple[CodePrint, ...]:
        return *self.maps.values(), self.reduce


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
