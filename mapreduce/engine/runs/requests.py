"""The I/O requests that a run's state machine sends to its driver.

A master carries out every request. No one takes over from a runner on one machine, so such a
runner answers the requests about journals, decisions and takeovers without doing anything.
"""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, NamedTuple

from mapreduce.data.outputs import Part
from mapreduce.engine.plan.notes import Note
from mapreduce.engine.plan.specs import TaskResult
from mapreduce.engine.runs.journal_entries import Entry
from mapreduce.engine.runs.procedures import Request
from mapreduce.engine.runs.run import End
from mapreduce.engine.runs.subjob import Subjob, SubjobResult, TaskLayout, WholeSubjob
from mapreduce.engine.scheduling.events import AttemptId

# Starting a subjob -------------------------------------------------------------------------------


@dataclass(eq=False, repr=False)
class SaveWhole(Request[None]):
    """Atomically store the subjobs whose results all come from hooks, even if there are none.

    These subjobs have no stored layout or journal. `Load` returns the highest term's choice.
    """

    subjobs: Mapping[str, WholeSubjob[Any]]


@dataclass(eq=False, repr=False)
class PlanSplits(Request[TaskLayout]):
    """Find the files of the subjob's step, cut them into splits, and locate its tasks' data."""

    subjob: Subjob


@dataclass(eq=False, repr=False)
class SaveLayout(Request[None]):
    """Store the subjob's layout. From then on a new leader continues the subjob."""

    subjob: Subjob


@dataclass(eq=False, repr=False)
class SaveUnsupplied(Request[None]):
    """Store that the hooks have supplied none of the subjob's tasks, so that all have to run."""

    subjob: Subjob


# The journal and the decisions -------------------------------------------------------------------


@dataclass(eq=False, repr=False)
class FlushJournal(Request[None]):
    """Wait until all earlier journal entries are in the store."""

    unless_ended: bool = False
    """Whether to stop waiting when the run has ended."""


@dataclass(eq=False, repr=False)
class LastEntries(Request[Sequence[Entry]]):
    """Return the subjob's journal entries that are not in the store yet.

    If there are many, flush them and return none. Fails if an entry can never be stored.
    """

    subjob: Subjob


class ConfirmTerm(Request[None]):
    """Answer only if this master still leads. Then every later leader sees what it has stored."""


class Commit(NamedTuple):
    """The decision to publish the output of the winning attempts in a subjob's journal."""

    summary: Mapping[str, Any]
    """The content of `_SUCCESS`."""
    entries: Sequence[Entry] = ()
    """The latest journal entries, which may not have reached the store."""
    rewritten: bytes = b""
    """A reference to the parts that `UnifySchemas` rewrote, or b"" if there are none."""


Decision = Commit | End
"""How a subjob ends. The decision about a run's last subjob also decides the whole run."""


@dataclass(eq=False, repr=False)
class Decide(Request[Decision]):
    """Propose how a subjob ends, and return the first proposal of any leader, which is final."""

    subjob: Subjob
    proposal: Decision


@dataclass(eq=False, repr=False)
class DecideRetraction(Request[None]):
    """Record the final decision that the commit of the job's output is abandoned."""

    end: End | None = None
    """How the run ends, if its visible output is kept. For later leaders this replaces the
    decision to commit."""


class Conclusion(NamedTuple):
    """How a run has ended after the decision to commit its output."""

    end: End
    keep_parts: bool = False
    """The value of `Run.keep_parts`."""
    notes: Sequence[Note] = ()
    """The value of `Run.driver_notes`, which includes the commit's warnings."""
    ended_at: float | None = None
    """The run's end as a Unix timestamp. The master adds it, because a lifecycle has no clock."""


@dataclass(eq=False, repr=False)
class Conclude(Request[None]):
    """Record the final decision that the commit is over, so that no later leader repeats it."""

    conclusion: Conclusion


# Committing --------------------------------------------------------------------------------------


class AwaitTurn(Request[None]):
    """Wait until no other run of this driver is updating the same table.

    The run holds its turn until its final record is stored. Fails if the run is killed first.
    """


@dataclass(eq=False, repr=False)
class WouldReplace(Request[bool]):
    """Return whether committing `parts` would replace or delete existing files or keys."""

    parts: Sequence[Part]


@dataclass(eq=False, repr=False)
class FindDropped(Request[list[Note]]):
    """Return a warning if replacing the output by `parts` would delete partition folders."""

    parts: Sequence[Part]


@dataclass(eq=False, repr=False)
class CheckNames(Request[None]):
    """Raise `JobError` if the names that the user has given to parts collide."""

    names: Sequence[str]


@dataclass(eq=False, repr=False)
class UnifySchemas(Request[bytes]):
    """Rewrite the parts whose schema differs from the common schema.

    Returns a reference to the new parts for `ReadRewritten`, or b"" if there are none.
    """

    parts: Sequence[Part]


@dataclass(eq=False, repr=False)
class ReadRewritten(Request[dict[str, Part]]):
    """Return the parts that `UnifySchemas` rewrote, by name."""

    rewritten: bytes


@dataclass(eq=False, repr=False)
class Publish(Request[None]):
    """Make the parts visible in the folder of the subjob's step. This can be repeated."""

    subjob: Subjob
    parts: Sequence[Part]
    summary: Mapping[str, Any]
    merged: str = ""
    """The name of the single file into which the main output is merged, or "" not to merge."""


class WriteKeys(Request[bool]):
    """Write the next batch of a `keys:PREFIX` output, and return whether the commit is complete.

    A leader's first request writes nothing: it finds out how far earlier leaders have come.
    """


class StopKeys(Request[str]):
    """Abandon a `keys:PREFIX` output. Return a message that says how many keys were written."""


@dataclass(eq=False, repr=False)
class Retract(Request[None]):
    """Remove the files that a failed commit has made visible.

    If some may still be visible, raise `JobFailed` with `reason` and the state of the folder.
    """

    reason: str


@dataclass(eq=False, repr=False)
class SaveResult(Request[None]):
    """Store the result of a subjob that is not the last, and the times of its tasks."""

    subjob: Subjob
    result: SubjobResult


# Taking over -------------------------------------------------------------------------------------


class StoredSubjob(NamedTuple):
    """A subjob that an earlier leader has begun."""

    layout: TaskLayout
    entries: Sequence[Entry]


class StoredRun(NamedTuple):
    """What earlier leaders stored and decided about a run. The keys are subjob names."""

    results: Mapping[str, SubjobResult]
    begun: Mapping[str, StoredSubjob]
    """The subjobs that have begun but have no result yet."""
    decisions: Mapping[str, Decision]
    is_retracted: bool = False
    replaces_output: bool = False
    whole: Mapping[str, WholeSubjob[Any]] | None = None
    """The fully reused subjobs from `SaveWhole`, or None if no leader has stored them."""
    unsupplied: Collection[str] = ()
    """The subjobs from `SaveUnsupplied`."""
    conclusion: Conclusion | None = None


class Load(Request[StoredRun]):
    """Read the run's stored state, in order to take the run over."""


class SaveTakeover(Request[None]):
    """Store the job's record with this term and the run's number of takeovers."""


# Cleaning up -------------------------------------------------------------------------------------


@dataclass(eq=False, repr=False)
class Delete(Request[None]):
    """Delete the pieces of these attempts, and their parts unless `Run.keep_parts` is set."""

    results: Sequence[tuple[AttemptId, TaskResult]]


@dataclass(eq=False, repr=False)
class DeletePieces(Request[None]):
    """Delete the pieces of a successful subjob, unless the reuse cache refers to them.

    `results` are its map results, or None if the subjob finished under an earlier leader.
    """

    subjob: Subjob
    results: Sequence[TaskResult] | None


@dataclass(eq=False, repr=False)
class DeleteFiles(Request[None]):
    """Delete the files that a step has written for later ones."""

    subjob: Subjob


class SaveHistory(Request[None]):
    """Add the run and its remaining tasks to the job's history."""


@dataclass(eq=False, repr=False)
class Sweep(Request[None]):
    """Delete the temporary data of the run, which has ended."""

    has_pieces: bool


class SaveEnd(Request[None]):
    """Store the job's final record. From then on no leader takes the run over."""


class Forget(Request[None]):
    """Drop the journals and the decisions of the run, now or soon."""


class SweepAgain(Request[None]):
    """Search for what attempts have written without reporting it, and delete that."""


@dataclass(eq=False, repr=False)
class Wait(Request[None]):
    seconds: float
