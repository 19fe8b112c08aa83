"""Replaces a run that another release has begun by a new run of the same job.

Tasks of releases with different `worker` protocol numbers may order, hash or encode items
differently, so they must never work on one run. If the masters have already decided how such a run
ends, none of its tasks is left, and the leader takes the run over as usual. Otherwise it has
published nothing, and the job starts again.

The new run has its own id, so it can't read what the old run's tasks wrote, or are still writing.
The job's record is stored last, so the next leader repeats an interrupted restart.

The functions with a `store` argument block, so the master calls them in threads.
"""

import contextlib
import zlib

from msgspec.structs import replace

from dynamo import files, release
from dynamo.errors import DynamoError
from dynamo.store import Store
from mapreduce.cluster import records
from mapreduce.cluster.master.stored import runs
from mapreduce.cluster.records import JobRecord
from mapreduce.data.locations import KEYS
from mapreduce.data.outputs import keys_commit
from mapreduce.data.outputs.parts import tag_for, tag_in
from mapreduce.data.outputs.store import sweep
from mapreduce.engine.plan import store_keys
from mapreduce.engine.plan.notes import Note
from mapreduce.engine.runs.run import Run
from mapreduce.engine.runs.subjob import TaskTables
from mapreduce.errors import JobError

NOTE = Note(topic="warning", text="the job has started again, because the cluster was upgraded")


def is_of_other_release(record: JobRecord) -> bool:
    """Return whether the job's latest run began under another `worker` protocol number."""
    return record.worker_protocol != release.PROTOCOLS["worker"]


def discard(store: Store, old: Run, record: JobRecord) -> None:
    """Delete the data of the run `old`. This works on a full store."""
    records.recover_output(store, record)
    if _has_changed_output(store, old):
        raise JobError(
            f"its run {old.id} has already changed {old.spec.output}, but the masters have lost "
            "their record of that commit; check the output before you run the job again"
        )
    with contextlib.suppress(DynamoError, OSError):  # these files are hidden from readers
        old.open_output(store).abandon()
    records.forget_latest_run(store, old.id)
    store.multi_delete(store.list(store_keys.past_tasks(record.name, old.id)))
    # The folder can contain parts of the run only if the masters have lost their disks.
    paths = files.paths_under(store, old.spec.output) if old.spec.output.startswith("/") else ()
    sweep(store, old.id, runs.manifests_at(store, paths))


def _has_changed_output(store: Store, run: Run) -> bool:
    """Return whether a second run would repeat an update that this run has made.

    That is possible only if the masters have lost their disks. Other kinds of output need no check,
    because the second run refuses a folder that is not empty.
    """
    if run.spec.output.startswith(KEYS):
        return bool(store.get(keys_commit.progress_key(run.id)).values)
    if run.update:
        return tag_for(run.update) in map(tag_in, run.open_output(store).names())
    return run.open_output(store).is_replaced_by(run.id)


def plan(store: Store, record: JobRecord, tables: TaskTables) -> Run:
    """Plan the new run, and store everything for it except the record."""
    # Every leader derives the same id, so an interrupted restart leaves no keys without an owner.
    suffix = zlib.crc32(f"{record.run}:{release.PROTOCOLS['worker']}".encode())
    run_id = f"{record.name}-{suffix:08x}"
    run = runs.plan(store, record, run_id, tables, record.term, record.reuse_options)
    run.driver_notes.append(NOTE)
    return run


def new_record(record: JobRecord, run_id: str) -> JobRecord:
    """Return the job's record for the new run, with what users have asked of the old run."""
    return replace(
        records.started(record, run_id, record.term, record.reuse_options),
        paused=record.paused,
        kill_wanted=record.kill_wanted,
        is_attached=record.is_attached,
        restarted_runs=(*record.restarted_runs, record.run),
    )
