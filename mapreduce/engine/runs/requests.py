"""What a run asks of its driver: all its I/O.

A master carries out every request. A runner on one machine has no successor, so it answers those
about journals, decisions and takeovers without doing anything.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any, NamedTuple

from mapreduce.data.outputs import Part
from mapreduce.engine.plan.notes import Note
from mapreduce.engine.plan.specs import TaskResult
from mapreduce.engine.runs.journal_entries import Entry
from mapreduce.engine.runs.procedures import Request
from mapreduce.engine.runs.run import End
from mapreduce.engine.runs.subjob import Layout, Subjob, SubjobResult, WholeSubjob
from mapreduce.engine.scheduling.events import AttemptId

# Starting a subjob -------------------------------------------------------------------------------


@dataclass(eq=False)
class SaveWhole(Request[None]):
    """Store, all or nothing, the subjobs that hooks supply as a whole, by name; also if there are
    none. They get neither a layout nor a journal. `Load` returns those of the highest term."""

    subjobs: Mapping[str, WholeSubjob[Any]]


@dataclass(eq=False)
class PlanSplits(Request[Layout]):
    """Find the files of the subjob's step, cut them into splits, and locate its tasks' data."""

    subjob: Subjob


@dataclass(eq=False)
class SaveLayout(Request[None]):
    """Store the subjob's layout. From then on a new leader continues the subjob."""

    subjob: Subjob


# The journal and the decisions -------------------------------------------------------------------


class FlushJournal(Request[None]):
    """Answer when all earlier entries are in the store."""


@dataclass(eq=False)
class LastEntries(Request[Sequence[Entry]]):
    """Return the entries of the subjob that are not in the store yet. If they are many, flush them
    and return none. Fails if one can never be stored."""

    subjob: Subjob


class ConfirmTerm(Request[None]):
    """Answer only if this master still leads. Then every later leader sees what it has stored."""


class Commit(NamedTuple):
    """The decision to publish a subjob's output: that of the winners in its journal."""

    summary: Mapping[str, Any]
    """The content of `_SUCCESS`."""
    entries: Sequence[Entry] = ()
    """Those that the journal may lack."""
    rewritten: bytes = b""
    """The answer to `UnifySchemas`."""


Decision = Commit | End
"""The decision about a run's last subjob is the one about the run."""


@dataclass(eq=False)
class Decide(Request[Decision]):
    """Propose how a subjob ends, and return the first proposal of any leader, which is final."""

    subjob: Subjob
    proposal: Decision


@dataclass(eq=False)
class DecideRetraction(Request[None]):
    """Decide that the commit of the job's output is abandoned. This is final, too."""

    end: End | None = None
    """How the run ends, if its visible output is kept. For later leaders this replaces the
    decision to commit."""


# Committing --------------------------------------------------------------------------------------


class AwaitTurn(Request[None]):
    """Answer when no other run of this driver is updating the same table. The turn lasts until the
    run's final record is stored, so no commit is repeated after that of another run."""


@dataclass(eq=False)
class FindDropped(Request[list[Note]]):
    """Return a warning if the output has partitions that `parts` would drop."""

    parts: Sequence[Part]


@dataclass(eq=False)
class CheckNames(Request[None]):
    """Raise `JobError` if the names that the user has given to parts collide."""

    names: Sequence[str]


@dataclass(eq=False)
class UnifySchemas(Request[bytes]):
    """Rewrite the parts whose schema is not the common one. Returns what `ReadRewritten` needs to
    find the new parts; b"" if there are none."""

    parts: Sequence[Part]


@dataclass(eq=False)
class ReadRewritten(Request[dict[str, Part]]):
    rewritten: bytes


@dataclass(eq=False)
class Publish(Request[None]):
    """Make the parts visible in the folder of the subjob's step. This can be repeated."""

    subjob: Subjob
    parts: Sequence[Part]
    summary: Mapping[str, Any]
    merged: str = ""
    """The name of the one file for the main output, or ""."""


class WriteKeys(Request[bool]):
    """Write the next batch of a `keys:PREFIX` output, and return whether the commit is complete.

    A leader's first request writes nothing: it finds out how far earlier leaders have come.
    """


class StopKeys(Request[str]):
    """Abandon a `keys:PREFIX` output. Return a message that says how many keys were written."""


@dataclass(eq=False)
class Retract(Request[None]):
    """Remove what has become visible of the job's output. The error is a `JobFailed` with `reason`
    and what the folder has, if parts of the run may still be visible."""

    reason: str


@dataclass(eq=False)
class SaveResult(Request[None]):
    """Store the result of a subjob that is not the last, and the times of its tasks."""

    subjob: Subjob
    result: SubjobResult


# Taking over -------------------------------------------------------------------------------------


class StoredSubjob(NamedTuple):
    """A subjob that an earlier leader has begun."""

    layout: Layout
    entries: Sequence[Entry]


class StoredRun(NamedTuple):
    """What earlier leaders have stored and decided of a run. Subjobs are given by name."""

    results: Mapping[str, SubjobResult]
    begun: Mapping[str, StoredSubjob]
    """Without those that have a result."""
    decisions: Mapping[str, Decision]
    is_retracted: bool = False
    replaces_output: bool = False
    whole: Mapping[str, WholeSubjob[Any]] | None = None
    """See `SaveWhole`; None if no leader has stored it."""


class Load(Request[StoredRun]):
    """Read what is stored of the run."""


class SaveTakeover(Request[None]):
    """Store the job's record with this term and the run's number of takeovers."""


# Cleaning up -------------------------------------------------------------------------------------


@dataclass(eq=False)
class Delete(Request[None]):
    """Delete the pieces of these attempts, and unless the run has to keep them, their parts."""

    results: Sequence[tuple[AttemptId, TaskResult]]


@dataclass(eq=False)
class DeletePieces(Request[None]):
    """Delete the pieces of a subjob that has succeeded, unless the cache names them. `results` are
    those of its maps; None if an earlier leader had them."""

    subjob: Subjob
    results: Sequence[TaskResult] | None


@dataclass(eq=False)
class DeleteFiles(Request[None]):
    """Delete the files that a step has written for later ones."""

    subjob: Subjob


class SaveHistory(Request[None]):
    """Add the run and its remaining tasks to the job's history."""


@dataclass(eq=False)
class Sweep(Request[None]):
    """Delete the temporary data of the run, which has ended."""

    has_pieces: bool


class SaveEnd(Request[None]):
    """Store the job's final record. From then on no leader takes the run over."""


class Forget(Request[None]):
    """Drop the journals and the decisions of the run, now or soon."""


class SweepAgain(Request[None]):
    """Search for what attempts have written without reporting it, and delete that."""


@dataclass(eq=False)
class Wait(Request[None]):
    seconds: float
