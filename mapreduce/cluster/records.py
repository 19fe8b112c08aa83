"""Makes, stores and deletes the records of jobs (`mapreduce.features.report.record`).

The record is JSON at `store_keys.status(name)`, next to the job's specification and code.
Everything here blocks on the store, so the master calls it in threads.
"""

import contextlib
import itertools
import logging
import re
import time
import uuid
from collections.abc import Container, Iterable, Iterator
from typing import TypeVar

import msgspec

from dynamo import files, release
from dynamo.errors import CorruptData, DynamoError
from dynamo.keyfiles import Role
from dynamo.own_keys import is_own
from dynamo.store import VALUE_LIMIT_BYTES, Store, check_value
from dynamo.values.versions import NOTHING_SEEN
from mapreduce.cluster import output_removal, side_file_uploads
from mapreduce.data import inputs, outputs
from mapreduce.data.locations import KEYS, PUBLISHING, RUNS, UPDATE, is_url
from mapreduce.data.outputs import commit_locking, snapshots
from mapreduce.data.parallel import in_parallel
from mapreduce.engine.plan import store_keys
from mapreduce.engine.plan.notes import Note
from mapreduce.engine.plan.specs import JobSpec
from mapreduce.engine.runs import piece_deletion, tables
from mapreduce.engine.runs.run import End
from mapreduce.engine.scheduling.events import JobState
from mapreduce.engine.scheduling.status import AttemptStatus, JobStatus, StageStatus
from mapreduce.engine.usercode.shipping import source_check
from mapreduce.errors import JobError, TermOver
from mapreduce.features.checks import check_scans, check_spec
from mapreduce.features.report.record import JobRecord as JobRecord  # a documented import path
from mapreduce.features.reuse.cluster import eviction
from mapreduce.features.reuse.cluster.entries import has_cached

log = logging.getLogger("mapreduce.master")

Status = TypeVar("Status", JobStatus, StageStatus, AttemptStatus)

REUSE_OPTIONS = ("reuse", "reuse_despite_changes", "reuse_check")
LOAD_BATCH_KEYS = 1000
_MAX_CALL_SITE_CHARACTERS = 300


# Making records ----------------------------------------------------------------------------------


def new(spec: JobSpec, revision: str = "", login: str = "") -> JobRecord:
    return JobRecord(
        name=spec.name,
        state=JobState.NEW,
        inputs=tuple(source.path for source in spec.inputs),
        output=spec.output,
        output_format=spec.output_format,
        created_at=time.time(),
        owner=spec.owner,
        login=login,
        labels=spec.labels,
        call_site=spec.call_site[:_MAX_CALL_SITE_CHARACTERS],
        revision=revision,
        replaces_output=spec.changes_output,
        updates_table=spec.updates_table,
        steps=len(spec.steps),
    )


def started(
    record: JobRecord, run: str, term: int = 0, reuse_options: Iterable[str] = ()
) -> JobRecord:
    """Return the job's record for a new run that starts in `term`, with all progress reset."""
    return JobRecord(
        name=record.name,
        state=JobState.RUNNING,
        run=run,
        inputs=record.inputs,
        output=record.output,
        output_format=record.output_format,
        created_at=record.created_at,
        owner=record.owner,
        login=record.login,
        labels=record.labels,
        call_site=record.call_site,
        revision=record.revision,
        replaces_output=record.replaces_output,
        updates_table=record.updates_table,
        steps=record.steps,
        started_at=time.time(),
        term=term,
        worker_protocol=release.PROTOCOLS["worker"],
        reuse_options=tuple(reuse_options),
    )


def person(record: JobRecord) -> str:
    """Return the user whose fair share of slots the job uses.

    That is the job's owner, or the login name if the job was created without a personal key.
    """
    return record.login if record.owner in ("", Role.SERVER) else record.owner


def with_reuse(spec: JobSpec, options: Iterable[str]) -> JobSpec:
    """Return `spec` with these reuse options turned on. Raise `JobError` for other names."""
    added = dict.fromkeys(options, True)
    if unknown := added.keys() - set(REUSE_OPTIONS):
        raise JobError(f"{min(unknown)!r} is not one of the options {', '.join(REUSE_OPTIONS)}")
    return msgspec.structs.replace(spec, **added)


def unrecoverable(record: JobRecord, reason: str, decided: End | None = None) -> JobRecord:
    """Return the final record of a run that no master can continue.

    The run has failed, unless the masters have already `decided` how it ends.
    """
    remedy = f"`mapreduce run_job {record.name}` starts it again"
    lost = End(JobState.FAILED, f"the state of the run was lost; {remedy}. The cause: {reason}")
    state, error = decided or lost
    return msgspec.structs.replace(
        record, state=state, error=error, ended_at=time.time(), paused=False, kill_wanted=False
    )


def storable(record: JobRecord) -> JobRecord:
    """Return the record, without its counters and summaries if it is too large to store."""
    if (size_bytes := len(msgspec.json.encode(record))) <= VALUE_LIMIT_BYTES:
        return record
    text = (
        f"the counters and summaries are left out: with them the job's record has {size_bytes:,} "
        f"bytes, over the limit of {VALUE_LIMIT_BYTES:,}; use fewer counters"
    )
    notes = (Note(topic="warning", text=text),)
    return msgspec.structs.replace(record, counters={}, told=(), notes=notes)


def since_1970(status: Status) -> Status:
    """Return a scheduler status with its monotonic times converted to Unix timestamps."""
    epoch = time.time() - time.monotonic()
    started_at = status.started_at
    ended_at = status.ended_at
    return msgspec.structs.replace(
        status,
        started_at=None if started_at is None else epoch + started_at,
        ended_at=None if ended_at is None else epoch + ended_at,
    )


# Records in the store ----------------------------------------------------------------------------


def check(store: Store, spec: JobSpec, code: bytes, old: JobRecord | None = None) -> JobSpec:
    """Check that the job could run now, and return `spec` with its class names filled in.

    `old` is the job that it would replace, if any. Nothing is stored. Problems are raised as
    errors from `mapreduce.errors`.
    """
    spec = complete(spec, code)
    in_parallel(
        lambda: inputs.check("store", spec.inputs, store),
        lambda: check_output(store, spec, old),
        lambda: None if old else check_new(store, spec.name),
    )
    return spec


def check_output(store: Store, spec: JobSpec, old: JobRecord | None) -> None:
    """Raise if a new job may not write its output. The replaced job's output is no obstacle."""
    if spec.updates_table or old is None or not replaces_output(store, spec, old):
        update = uuid.uuid4().hex if spec.updates_table else ""
        tables.check_output(spec, outputs.open_output("store", spec.output, store, update=update))


def replaces_output(store: Store, spec: JobSpec, old: JobRecord) -> bool:
    """Return whether the new job may replace the output of the job `old` that it replaces.

    That requires the same folder, which must hold `old`'s output and not be an input.
    """
    folder = spec.output.rstrip("/")
    if old.output.rstrip("/") != folder or any(may_read(src.path, folder) for src in spec.inputs):
        return False
    return has_output(store, old)


def has_output(store: Store, record: JobRecord) -> bool:
    """Return whether the job's folder holds the complete output of a job with its name."""
    if record.updates_table:  # a table also contains the output of other jobs
        return False
    if record.state is not JobState.SUCCEEDED and not record.replaces_output:
        return False
    summary = outputs.open_output("store", record.output, store).summary()
    return summary is not None and summary.get("job") == record.name


def recover_output(store: Store, record: JobRecord) -> None:
    """Complete or undo an output replacement that the job's last run left unfinished.

    The run must have ended. Whatever made its commit fail may also have prevented the old
    output from being restored at the time.
    """
    if record.replaces_output and record.run:
        # Ignore errors, because an output URL may be gone for good. The old output's backup is
        # inside that folder, so it is not lost with the job.
        with contextlib.suppress(DynamoError if is_url(record.output) else JobError, OSError):
            update = record.run if record.updates_table else ""
            output = outputs.open_output("store", record.output, store, update=update)
            if record.state is JobState.SUCCEEDED:
                commit_locking.finish(output, record.run)
            else:
                commit_locking.recover(output, record.run)


def may_read(path: str, folder: str) -> bool:
    """Return whether the input `path` may include files in `folder`.

    A glob is assumed to match everything in the folder that precedes its first wildcard.

    >>> [may_read(path, "/out/wc") for path in ("/out/wc/part-*", "/out", "/o*/wc", "/out/w")]
    [True, True, True, False]
    """
    literal = re.split(r"[*?\[]", path, maxsplit=1)[0]
    prefix = literal.rpartition("/")[0] + "/" if literal != path else path.rstrip("/") + "/"
    return prefix.startswith(f"{folder}/") or f"{folder}/".startswith(prefix)


def complete(spec: JobSpec, code: bytes) -> JobSpec:
    """Run the checks that need no store, and return `spec` with its class names filled in."""
    check_value(code)
    check_spec(spec)
    check_scans(spec)
    if spec.code.kind == "source":
        steps = source_check.check_source(code, spec.code, spec.steps)
        spec = msgspec.structs.replace(spec, steps=steps)
        source_check.check_classes(code, spec)
    for step in spec.steps:
        if step.reducers and not step.reducer:
            raise JobError(f"a step has {step.reducers} reduce tasks and no reducer; give it one")
    return spec


def check_new(store: Store, name: str) -> None:
    """Raise `JobError` if a job with this name exists.

    Only the record is checked. Other keys without a record were left by a master that died while
    storing a job. That job was never acknowledged, so a new job may overwrite them.
    """
    if store.get(store_keys.status(name)).values:
        raise name_taken(name)


def name_taken(name: str) -> JobError:
    return JobError(
        f"there is a job {name!r} already: replace it with --replace, choose another name, or "
        f"remove it with `mapreduce rm {name}`"
    )


def create(store: Store, spec: JobSpec, code: bytes, term: int = 0, login: str = "") -> JobRecord:
    """Store a new job. Its record is stored last, so a job with a record is complete."""
    record = msgspec.structs.replace(new(spec, login=login), term=term)
    store.multi_put(description(spec, code))
    save_first(store, record)
    return record


def description(spec: JobSpec, code: bytes, revision: str = "") -> dict[str, bytes]:
    """Return the store keys and values for a job's specification and code."""
    return {
        store_keys.code(spec.name, revision): code,
        store_keys.spec(spec.name, revision): msgspec.msgpack.encode(spec),
    }


def save_first(store: Store, record: JobRecord) -> None:
    """Save the record of a new job.

    If another master has saved one too, both are kept as siblings and readers use the newer term.
    """
    store.put(store_keys.status(record.name), msgspec.json.encode(record), context=NOTHING_SEEN)


def save(store: Store, record: JobRecord) -> bool:
    """Replace a job's stored record. Return False if there is none, because the job was removed.

    Raises `TermOver` if the stored record has a newer term. Records that are written
    concurrently are kept as siblings, and readers use the newer term.
    """
    stored = store.get(store_keys.status(record.name))
    if not stored.values:
        return False
    if (newest := _newest(stored.values)) and newest.term > record.term:
        raise TermOver(record.term)
    store.put(store_keys.status(record.name), msgspec.json.encode(record), context=stored.context)
    return True


def _newest(values: Iterable[bytes]) -> JobRecord | None:
    """Return the sibling record with the newest term, or None if none can be decoded."""
    records = []
    for value in values:
        with contextlib.suppress(msgspec.MsgspecError):
            records.append(msgspec.json.decode(value, type=JobRecord))
    return max(records, key=lambda record: record.term, default=None)


def read_spec(store: Store, name: str) -> tuple[JobSpec, bytes]:
    """Return a job's current specification and code."""
    record = read(store, name)
    return read_description(store, name, record.revision if record else "")


def read_description(store: Store, name: str, revision: str) -> tuple[JobSpec, bytes]:
    """Return the specification and code of one revision of a job."""
    keys = store_keys.spec(name, revision), store_keys.code(name, revision)
    readings = store.multi_get(keys)
    spec, code = (readings[key].value for key in keys)
    if spec is None or code is None:
        raise CorruptData(f"the job {name!r} has lost its keys {keys[0]} and {keys[1]}")
    return msgspec.msgpack.decode(spec, type=JobSpec), code


def read(store: Store, name: str) -> JobRecord | None:
    """Return a job's record, or None if there is no such job."""
    return _newest(store.get(store_keys.status(name)).values)


def load(store: Store, known: Container[str] = ()) -> dict[str, JobRecord]:
    """Return the records of all jobs whose names are not `known`, by name."""
    return {name: job for batch in load_batches(store, known) for name, job in batch.items()}


def load_batches(store: Store, known: Container[str] = ()) -> Iterator[dict[str, JobRecord]]:
    """Yield the result of `load` in small batches, some of which may be empty."""
    # The delimiter skips the logs of past runs. The listing still includes the names of runs and
    # subjobs, which differ from job names only by having no record.
    prefixes = store.list(store_keys.JOBS, delimiter=":")
    names = filter(store_keys.is_job_name, (prefix.split(":")[1] for prefix in prefixes))
    keys = (store_keys.status(name) for name in names if name not in known)
    while batch := set(itertools.islice(keys, LOAD_BATCH_KEYS)):
        yield _read_records(store, sorted(batch))


def _read_records(store: Store, keys: list[str]) -> dict[str, JobRecord]:
    jobs = {}
    for key, reading in store.multi_get(keys).items():
        record = _newest(reading.values)
        if record is not None:
            jobs[record.name] = record
        elif reading.values:
            log.warning("the value of %s is not a job record; ignoring it", key)
    return jobs


def work_folder(run: str) -> str:
    """Return the folder in the store for the intermediate files between a run's steps."""
    return f"/{RUNS}/{run}"


def clean_up(store: Store, run: str) -> None:
    """Delete the pieces of an ended run, unless the reuse cache now manages them."""
    if not has_cached(store, run):
        piece_deletion.drop(store, store_keys.pieces(run))


def forget_steps(store: Store, run: str) -> None:
    """Delete a run's intermediate files, their digests and the split points.

    The cleanup after a failed run skips this, because `mapreduce replay` needs the data.
    """
    store.multi_delete(store.list(store_keys.split_points(run)), durable=False)
    store.multi_delete(store.list(store_keys.step_digests(run)))
    for path in files.paths_under(store, work_folder(run)):
        files.remove(store, path, purge=True)


def journal_keys(store: Store, run: str) -> list[str]:
    """Return the keys of a run's progress, which a new leader needs to continue the run."""
    kinds = (":journal:", ":begun:", ":result", ":unsupplied")
    return [
        key for key in store.list(store_keys.run_keys(run)) if any(kind in key for kind in kinds)
    ]


def forget_run(store: Store, run: str) -> None:
    """Delete a run's intermediate files, splits, journals and logs, as when the job runs again."""
    if run:
        forget_steps(store, run)
        store.multi_delete(store.list(store_keys.run_keys(run)), durable=False)


def forget_latest_run(store: Store, run: str) -> None:
    """Delete everything stored about the latest run of a job that has been removed or replaced."""
    if run:
        forget_run(store, run)
        clean_up(store, run)
        store.delete(store_keys.code(run))


def keys_of(store: Store, name: str) -> list[str]:
    """Return a job's keys, without users' keys that share the prefix, such as job:report:owner."""
    return [key for key in store.list(store_keys.of_job(name)) if is_own(key)]


def remove(store: Store, record: JobRecord, with_output: bool) -> str | None:
    """Delete everything stored about a job, with its history and cache, and optionally its output.

    The record is deleted last, so that a removal that fails can be repeated. Returns a warning if
    the output was kept because it may not be the job's.
    """
    if with_output and record.output.startswith(KEYS):
        raise JobError(
            f"the output {record.output} may have other keys too, so it is not deleted with the "
            "job: remove the job without its output, and the keys with `dynamo delete`"
        )
    if with_output and record.updates_table:
        raise JobError(
            f"the table {record.output} may have rows of other jobs too, so it is not deleted with "
            "the job: remove the job without its output, and the table with `dynamo delete -r`"
        )
    # Free space first, because restoring an old output needs puts.
    eviction.forget_job(store, record.name, ended=[record.run])
    if record.run:
        forget_steps(store, record.run)
    recover_output(store, record)
    spec = None
    with contextlib.suppress(CorruptData):
        spec, _ = read_spec(store, record.name)
    warning = output_removal.remove(store, record, spec) if with_output else None
    if spec is not None:
        with contextlib.suppress(CorruptData):
            side_file_uploads.remove(store, spec)
    forget_latest_run(store, record.run)
    status = store_keys.status(record.name)
    store.multi_delete([key for key in keys_of(store, record.name) if key != status])
    store.delete(status)
    if record.run and has_cached(store, record.run):  # kept if the stored record said "running"
        eviction.forget_job(store, record.name)
    # Delete logs and history that servers stored during the removal. From now on, a server
    # sees that the record is gone and deletes its own late writes.
    store.multi_delete(filter(is_own, store.list(store_keys.past_run(record.name))))
    if record.run:
        store.multi_delete(store.list(store_keys.run_keys(record.run)), durable=False)
    return warning


def describe_output(store: Store, path: str) -> dict[str, object]:
    """Return the paths and sizes of a job's output files."""
    folder = outputs.open_output("store", path, store)
    sizes = snapshots.committed(folder, lambda _: snapshots.sizes_in(folder))
    return {
        "path": path,
        "files": [
            {"path": f"{path}/{name}", "size_bytes": size_bytes}
            for name, size_bytes in sizes.items()
            if name not in (inputs.SUCCESS, PUBLISHING, UPDATE)
        ],
    }
