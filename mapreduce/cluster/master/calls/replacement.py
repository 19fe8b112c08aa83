"""Replaces a stored job by a new job of the same name.

The old output stays. If the new job has the same folder, its commit replaces the output.

Everything here blocks on the store, so the master calls it in threads.

The new job's specification and code have keys of their own, which its record names (`revision`), so
one put replaces the whole job. The key job:NAME:replaced notes what is left of the old job, which
the next leader deletes if this one does not.
"""

import contextlib
import logging
import secrets

import msgspec

from dynamo.errors import CorruptData, DynamoError
from dynamo.store import Store
from mapreduce.cluster import history, records, side_file_uploads
from mapreduce.cluster.records import JobRecord
from mapreduce.engine.plan import store_keys
from mapreduce.engine.plan.specs import JobSpec
from mapreduce.engine.scheduling.events import JobState
from mapreduce.errors import JobError

log = logging.getLogger("mapreduce.master")


class Replaced(msgspec.Struct, frozen=True, array_like=True):
    """The job that is being replaced."""

    record: JobRecord


def check_replaceable(old: JobRecord, replace: bool = True) -> None:
    """Raise if a new job can't replace the job `old`, which has the same name."""
    if not replace:
        raise records.name_taken(old.name)
    if old.state is JobState.RUNNING:
        raise JobError(
            f"job {old.name!r} is running and can't be replaced: `mapreduce kill_job {old.name}` "
            f"ends it, `mapreduce status {old.name} --wait` waits for it; or choose another name"
        )


def new_record(
    store: Store, old: JobRecord, spec: JobSpec, term: int = 0, login: str = ""
) -> JobRecord:
    """Return the record for a job that is about to replace `old`."""
    record = records.new(spec, secrets.token_hex(4), login)
    replaces_output = spec.changes_output or records.replaces_output(store, spec, old)
    return msgspec.structs.replace(record, term=term, replaces_output=replaces_output)


def replace(store: Store, old: JobRecord, record: JobRecord, spec: JobSpec, code: bytes) -> None:
    """Store a job in the place of `old`, which does not run, and delete what is left of `old`.

    The put of the new record replaces all of the old job at once. If it fails, or the master dies
    before, `old` stays as it was. If the master dies after it, the next leader calls `finish`.
    """
    replaced = Replaced(old)
    items = records.description(spec, code, record.revision)
    store.multi_put({**items, store_keys.replaced(spec.name): msgspec.json.encode(replaced)})
    if not records.save(store, record):
        records.save_first(store, record)
    finish(store, record)


def finish(store: Store, record: JobRecord) -> None:
    """Delete what is left of the job that `record` has replaced. The new job may be running."""
    try:
        if stored := store.get(store_keys.replaced(record.name)).value:
            old = msgspec.json.decode(stored, type=Replaced).record
            if old.revision != record.revision:  # equal if the replacement never took effect
                _forget(store, old, record)
    except (DynamoError, OSError) as error:
        log.warning("can't delete all of the replaced job %s: %s", record.name, error)


def _forget(store: Store, old: JobRecord, record: JobRecord) -> None:
    """Delete the replaced job's data, except recent history and side files still in use."""
    spec, _ = records.read_description(store, record.name, record.revision)
    with contextlib.suppress(CorruptData):  # a job that lost its spec must be replaceable
        old_spec, _ = records.read_description(store, old.name, old.revision)
        used = {side.path for side in spec.files + spec.modules}
        unused = [side for side in old_spec.files + old_spec.modules if side.path not in used]
        side_file_uploads.remove(
            store, msgspec.structs.replace(old_spec, files=tuple(unused), modules=())
        )
    records.forget_latest_run(store, old.run)
    replaced = store_keys.replaced(record.name)  # deleted last, so a failed cleanup can be retried
    current = records.description(spec, b"", record.revision)
    history.forget_old_runs(store, spec.name)
    past = store_keys.past_run(spec.name)
    unused_keys = {key for key in records.keys_of(store, spec.name) if not key.startswith(past)}
    store.multi_delete(unused_keys - {store_keys.status(spec.name), replaced, *current})
    store.delete(replaced)
