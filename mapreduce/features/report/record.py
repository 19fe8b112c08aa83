"""The report of a job, which the terminal, notebooks and the dashboard show.

The record is also kept in the store, returned by `job_status` and printed by `--json`.
Records of earlier versions have fewer fields, so each new field needs a default.
"""

import time
from collections.abc import Mapping
from typing import Any

import msgspec
from msgspec.structs import asdict

from mapreduce.engine.plan.notes import Note, advice_in
from mapreduce.engine.scheduling.events import JobState
from mapreduce.engine.scheduling.status import JobStatus, StageStatus
from mapreduce.engine.scheduling.usage import Usage
from mapreduce.features.findings import HotLine
from mapreduce.features.report.summary import SkippedRecord, StepSummary, Summary

TASKS_LIMIT = 100
PARTS_LIMIT = 100

StageRecord = StageStatus
"""The map or reduce tasks of a job. Times are seconds since 1970."""


class TaskRecord(msgspec.Struct, frozen=True, kw_only=True):
    """The status of an attempt.

    `seconds` is how long it has run, and `status` is a message set by user code. `progress`
    ranges from 0 to 1, or is None if unknown.
    """

    attempt: str
    worker: str
    seconds: float
    status: str = ""
    progress: float | None = None
    step: str = ""
    """The attempt's step, written as in `PastTask`, if it is one of `JobRecord.parallel`."""
    usage: Usage | None = None
    """The resources that the attempt has used so far."""


class StepRecord(msgspec.Struct, frozen=True):
    """The progress of one step. The fields have the same meaning as in `JobRecord`."""

    step: int
    sampling: bool
    map: StageRecord
    reduce: StageRecord


class JobRecord(msgspec.Struct, frozen=True, kw_only=True):
    """The status of a job, as shown to users.

    Times are Unix timestamps. Counters include only the winning attempt of each task. `run`
    identifies the latest run in store keys: its logs are under `store_keys.run_keys(run)`.
    `map` and `reduce` describe the current or last step.
    """

    name: str
    state: JobState
    error: str = ""
    run: str = ""
    inputs: tuple[str, ...]
    output: str
    output_format: str
    created_at: float
    step: int = 1
    """The number of the current step, counted from 1."""
    steps: int = 1
    sampling: bool = False
    """True while the input is sampled for the step's total order."""
    started_at: float | None = None
    ended_at: float | None = None
    committing: bool = False
    commit_waits_for: str = ""
    """A message that says what blocks the commit or the start of a step, and the remedy."""
    written_keys: tuple[int, int] = (0, 0)
    """The progress of committing a `keys:` output, as (pairs written, total pairs)."""
    verified_bytes: tuple[int, int] = (0, 0)
    """The progress of checking reused output, as (bytes verified, total bytes)."""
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
    drawn: tuple[str, ...] = ()
    """The random generators from which tasks have drawn, which the job's program advances."""
    output_bytes: int = 0
    main_output_bytes: int | None = None
    """The share of `output_bytes` without named outputs. None in records of earlier releases."""
    output_records: int = 0
    output_parts: tuple[str, ...] = ()
    """The file names of the main output, in partition order.

    It is empty if there are more than `PARTS_LIMIT`; readers then have to list the folder.
    """
    term: int = 0
    """The term of the master that wrote the record. Of two siblings, the newer term's is valid."""
    takeovers: int = 0
    """How many times a new leader has taken over the run."""
    worker_protocol: int = 0
    """The `worker` protocol number of the master that began the run, or 0 if it is unknown."""
    restarted_runs: tuple[str, ...] = ()
    """The half-done runs that upgrades have replaced by `run`."""
    kill_wanted: bool = False
    """True from the user's kill until the run has ended."""
    owner: str = ""
    """The user who may change the job, besides administrators. If empty, anyone may."""
    login: str = ""
    """The login name of the job's creator, as reported by the client (see `records.person`)."""
    labels: dict[str, str] = {}
    call_site: str = ""
    """The file name and line of the call that started the job from Python, as in "report.py:12"."""
    revision: str = ""
    """A tag in the store keys of the spec and code, set if this job replaced another.

    The new spec and code don't overwrite the old ones, so a single put of this record
    replaces the whole job atomically.
    """
    replaces_output: bool = False
    """True if the folder may have an earlier output, which stays until this job succeeds."""
    updates_table: bool = False
    """True if the job updates a table, so its output folder may keep files of other jobs."""
    reuse_options: tuple[str, ...] = ()
    """The reuse options given for the latest run, in addition to those in the job's spec."""
    has_kept_work: bool = False
    """True if the latest run has not succeeded, and a run with reuse can continue it."""
    is_silent: bool = False
    """True if the latest run succeeded and no attempt left output or an error in its log."""
    is_attached: bool = False
    """True if the latest run is killed when no program waits for it any more."""
    has_inline_output: bool = False
    """True if the latest run's output is returned in a reply instead of written to a folder.

    See `mapreduce.cluster.inline_output`.
    """
    inline_output: bytes | msgspec.UnsetType = msgspec.UNSET
    """The encoded output parts. Only `await_job` replies include them, not the store or --json."""


def of_reply(reply: Mapping[str, Any]) -> JobRecord:
    """Convert a master's reply to a `JobRecord`."""
    return msgspec.convert(reply, JobRecord)


def of_summary(plain: Mapping[str, Any], output: str) -> JobRecord:
    """Build a partial `JobRecord` from the `RunResult.summary` of a run without a cluster."""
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


def describes_run(record: JobRecord, run: str) -> bool:
    """Return whether a record is about `run`, or about the run that replaced it in an upgrade."""
    return run == record.run or run in record.restarted_runs


def has_written(record: JobRecord, success: Mapping[str, Any] | None) -> bool:
    """Return whether the contents of a `_SUCCESS` file name the job, and no other run of it."""
    if success is None:
        return False
    return (success.get("job"), success.get("run", record.run)) == (record.name, record.run)


def was_running_at(record: JobRecord, at: float) -> bool:
    """Return whether the time `at` lies within a run that has ended, as that of its commit does."""
    return (record.started_at or 0) <= at <= (record.ended_at or 0)


def current_steps(record: JobRecord) -> list[StepRecord]:
    """Return the first unfinished step, and the later steps that have started in parallel."""
    return [StepRecord(record.step, record.sampling, record.map, record.reduce), *record.parallel]


def shown_state(record: JobRecord) -> str:
    return "paused" if record.paused else record.state.value


def seconds(record: JobRecord) -> float | None:
    """Return the duration of the latest run so far, or None if the job has not started."""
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
        list(record.drawn),
    )
