"""The report of a job, which the terminal, notebooks and the dashboard show.

As plain data it is what the store keeps, what `job_status` returns and what `--json` prints.
Earlier versions have fewer fields, so each new one needs a default.
"""

import time
from collections.abc import Mapping
from typing import Any

import msgspec
from msgspec.structs import asdict

from mapreduce.engine.plan.notes import Note
from mapreduce.engine.scheduling.events import JobState
from mapreduce.engine.scheduling.status import JobStatus, StageStatus
from mapreduce.engine.scheduling.usage import Usage
from mapreduce.features.diagnostics.idle_slots import advice_in
from mapreduce.features.outcomes import HotLine
from mapreduce.features.report.summary import SkippedRecord, StepSummary, Summary

TASKS_LIMIT = 100
PARTS_LIMIT = 100

StageRecord = StageStatus
"""The map or reduce tasks of a job. Times are seconds since 1970."""


class TaskRecord(msgspec.Struct, frozen=True, kw_only=True):
    """A running attempt: `seconds` since its start, `status` as set by user code, `progress` from 0
    to 1, or None if not known."""

    attempt: str
    worker: str
    seconds: float
    status: str = ""
    progress: float | None = None
    step: str = ""
    """As in `PastTask`, if it runs in one of the job's `parallel` steps."""
    usage: Usage | None = None
    """While it runs, what it has used so far."""


class StepRecord(msgspec.Struct, frozen=True):
    """The progress of a step, as in `JobRecord`."""

    step: int
    sampling: bool
    map: StageRecord
    reduce: StageRecord


class JobRecord(msgspec.Struct, frozen=True, kw_only=True):
    """A job as its users see it. Times are seconds since 1970. Counters are those of winning
    attempts. `run` is the name of the latest run in keys: its logs begin with
    `store_keys.run_keys(run)`. `map` and `reduce` belong to the current or last step."""

    name: str
    state: JobState
    error: str = ""
    run: str = ""
    inputs: tuple[str, ...]
    output: str
    output_format: str
    created_at: float
    step: int = 1
    """The current one of the job's `steps`, counted from 1."""
    steps: int = 1
    sampling: bool = False
    """True while the input is sampled for the step's total order."""
    started_at: float | None = None
    ended_at: float | None = None
    committing: bool = False
    commit_waits_for: str = ""
    """What keeps the commit, or the start of a step, from continuing, and the remedy."""
    written_keys: tuple[int, int] = (0, 0)
    """See `JobStatus.written_keys`."""
    verified_bytes: tuple[int, int] = (0, 0)
    """See `JobStatus.verified_bytes`."""
    paused: bool = False
    """True if no further task starts until the job is resumed."""
    map: StageRecord = StageRecord()
    reduce: StageRecord = StageRecord()
    parallel: tuple[StepRecord, ...] = ()
    """The later steps that have started while the current one runs."""
    tasks: tuple[TaskRecord, ...] = ()
    """The running attempts, at most `TASKS_LIMIT`, the oldest first."""
    slowest: tuple[TaskRecord, ...] = ()
    """The winning attempts that took longest in the steps that have ended, the slowest first."""
    first_error: str = ""
    """The error of the first failed attempt, and where it ran. The job may have continued."""
    set_aside: tuple[str, ...] = ()
    """Excluded workers: they get no further tasks of the job, as too many have failed there."""
    backups: int = 0
    """How many backups of slow tasks were started."""
    told: tuple[StepSummary, ...] = ()
    """The summaries of all steps so far."""
    counters: dict[str, int] = {}
    skipped: tuple[SkippedRecord, ...] = ()
    """The first of the records that `skip_bad_records` has left out."""
    notes: tuple[Note, ...] = ()
    """Advice and warnings of the latest run."""
    profile: tuple[HotLine, ...] = ()
    """With the option `profile`: the hottest lines of the finished tasks."""
    output_bytes: int = 0
    output_records: int = 0
    output_parts: tuple[str, ...] = ()
    """The names of the files of the main output, in order of partition. Empty if there are more
    than `PARTS_LIMIT`: then they have to be listed."""
    term: int = 0
    """The term of the master that wrote the record. Of two siblings, the newer term's is valid."""
    takeovers: int = 0
    """How many times a new leader has taken over the run."""
    kill_wanted: bool = False
    """True from the user's kill until the run has ended."""
    owner: str = ""
    """The only one, beside administrators, who may change the job; "": everyone may."""
    login: str = ""
    """The name of its creator's account, as the client has told it: see `records.person`."""
    labels: dict[str, str] = {}
    revision: str = ""
    """In the keys of the specification and code of a job that has replaced another one. So the put
    of its record replaces all of the old job at once."""
    replaces_output: bool = False
    """True if the folder may have an earlier output, which stays until this job succeeds."""
    updates_table: bool = False
    """True if files of other jobs may stay in its folder, next to its own."""
    reuse_options: tuple[str, ...] = ()
    """The options of reuse that were added to the job's own for the latest run."""
    has_kept_work: bool = False
    """True if the latest run has not succeeded, and a run with reuse can continue it."""
    is_silent: bool = False
    """True if the latest run has succeeded, and no attempt has ended with anything for its log."""
    is_attached: bool = False
    """True if the latest run is killed when no program waits for it any more."""
    has_inline_output: bool = False
    """True if the latest run has succeeded without a folder: `mapreduce.cluster.inline_output`."""
    inline_output: bytes | msgspec.UnsetType = msgspec.UNSET
    """Its parts. Only an answer to `await_job` may have this key: no stored record, no `--json`."""


def of_reply(reply: Mapping[str, Any]) -> JobRecord:
    """The record that a master has sent."""
    return msgspec.convert(reply, JobRecord)


def of_summary(plain: Mapping[str, Any], output: str) -> JobRecord:
    """The record of a run without a cluster, as far as `RunResult.summary` tells."""
    summary = msgspec.convert(plain, Summary)
    return JobRecord(
        name=summary.job,
        state=JobState(summary.state),
        inputs=(),
        output=output,
        output_format="",
        created_at=0.0,
        started_at=0.0,
        ended_at=summary.seconds,
        step=len(summary.steps),
        steps=len(summary.steps),
        told=tuple(summary.steps),
        counters=summary.counters,
        skipped=tuple(summary.skipped),
        notes=tuple(summary.notes),
        profile=tuple(summary.profile),
    )


def current_steps(record: JobRecord) -> list[StepRecord]:
    """The first step that has not finished, and the later ones that have started beside it."""
    return [StepRecord(record.step, record.sampling, record.map, record.reduce), *record.parallel]


def shown_state(record: JobRecord) -> str:
    return "paused" if record.paused else record.state.value


def seconds(record: JobRecord) -> float | None:
    """The duration of the latest run, until its end or now."""
    if record.started_at is None:
        return None
    return (time.time() if record.ended_at is None else record.ended_at) - record.started_at


def as_status(record: JobRecord) -> JobStatus:
    job = asdict(record) | {"job": record.name, "parallel": (), "advice": advice_in(record.notes)}
    # The record of a parallel step has only what differs from the job's.
    parallel = [job | asdict(step) for step in record.parallel]
    return msgspec.convert(job | {"parallel": parallel}, JobStatus)


def as_summary(record: JobRecord) -> Summary:
    return Summary(
        record.name,
        record.state.value,
        round(seconds(record) or 0.0, 3),
        list(record.told),
        record.counters,
        list(record.skipped),
        list(record.notes),
        list(record.profile),
    )
