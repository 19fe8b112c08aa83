"""Runs of jobs in the store: what a master does before a run, at its commit, and after its end.

Everything here blocks on the store, so the master calls it in threads.
`mapreduce.engine.runs.lifecycle` decides when.
"""

import contextlib
import itertools
import time
from collections.abc import Iterable, Iterator, Sequence

import msgspec
from msgspec.structs import replace

from dynamo.errors import DynamoError
from dynamo.files import Manifest
from dynamo.files.catalog import calls
from dynamo.files.manifest import manifests_among
from dynamo.store import Store
from mapreduce.cluster import inline_output, records
from mapreduce.cluster.master.stored import journal, saved_subjobs
from mapreduce.data import outputs
from mapreduce.data.locations import KEYS, is_url
from mapreduce.data.outputs import commit_locking
from mapreduce.data.outputs.store import manifest_of
from mapreduce.data.outputs.store import sweep as sweep_store
from mapreduce.data.parallel import in_parallel
from mapreduce.engine.plan import store_keys
from mapreduce.engine.plan.notes import Note
from mapreduce.engine.plan.specs import JobSpec, TaskResult
from mapreduce.engine.runs import effects, named_files, tables
from mapreduce.engine.runs.requests import Publish
from mapreduce.engine.runs.run import Run
from mapreduce.engine.runs.subjob import Subjob, TaskTables
from mapreduce.engine.scheduling.events import AttemptId, JobState
from mapreduce.engine.store_outages import is_full
from mapreduce.errors import InputChanged, JobFailed, OutputExists, TermOver
from mapreduce.features.checks import check_key_overlap
from mapreduce.features.reuse.cluster import eviction
from mapreduce.features.reuse.cluster.entries import has_cached

COMMIT_TRIES = 3


def new_run(id: str, spec: JobSpec, code: bytes, tables: TaskTables) -> Run:
    return Run(id, spec, tables, "store", records.work_folder(id), code=code)


def plan_new(
    store: Store, spec: JobSpec, code: bytes, run_id: str, tables: TaskTables, is_new: bool
) -> Run:
    """Check a job that is not stored yet and plan its first run, without storing anything.

    `is_new` means that the job's name is already known to be unused.
    """
    run = new_run(run_id, records.complete(spec, code), code, tables)
    checks = [] if inline_output.is_allowed(spec) else [lambda: check_output(store, run)]
    checks += [] if is_new else [lambda: records.check_new(store, spec.name)]
    in_parallel(lambda: effects.plan_first(store, run), *checks)
    return run


def save_new(store: Store, run: Run, code: bytes, record: records.JobRecord) -> None:
    """Store a job and its first run, deleting them again on failure.

    The run has started once the record is stored.
    """
    items = records.description(run.spec, code) | _first_items(run, code, record.term)
    try:
        store.multi_put(items)
        records.save_first(store, record)
    except BaseException:
        with contextlib.suppress(DynamoError):
            store.multi_delete([store_keys.status(record.name), *items])
        raise


def plan(
    store: Store,
    before: records.JobRecord,
    run_id: str,
    tables: TaskTables,
    term: int,
    reuse_options: Iterable[str] = (),
) -> Run:
    """Plan a new run of a stored job, and store everything for it except the record.

    `before` is the job's current record. Problems with the input or output are raised before
    the new run is stored.
    """
    spec, code = records.read_spec(store, before.name)
    run = new_run(run_id, records.with_reuse(spec, reuse_options), code, tables)
    records.recover_output(store, before)
    run.replaces_output |= records.has_output(store, before)
    prepare(store, run, code, term)
    records.forget_run(store, before.run)
    return run


def prepare(store: Store, run: Run, code: bytes, term: int) -> None:
    """Plan a run's first steps and check its output. Then store the plan."""
    in_parallel(lambda: effects.plan_first(store, run), lambda: check_output(store, run))
    store.multi_put(_first_items(run, code, term))


def check_output(store: Store, run: Run) -> None:
    """Raise unless the run's output can be written."""
    check_key_overlap(run.spec)  # `run_job` does not repeat the checks of a stored job
    output = run.open_output(store)
    if run.replaces_output and not run.spec.changes_output:  # the folder has the job's own output
        output.check_writable()
    else:
        tables.check_output(run.spec, output)


def _first_items(run: Run, code: bytes, term: int) -> dict[str, bytes]:
    """Return the keys and values to store when a run starts.

    They hold the layouts of the first subjobs, and the code if tasks read it from the store. The
    run needs its own copy of the code, because the job's code may be replaced during the run.
    """
    items = {store_keys.code(run.id): code} if run.code is None else {}
    for subjob in run.ready():
        items |= saved_subjobs.layout_items(run, subjob, term)
    return items


# The commit --------------------------------------------------------------------------------------


def find_dropped(store: Store, run: Run, parts: Sequence[outputs.Part]) -> list[Note]:
    return tables.dropped_partitions(run.open_output(store), parts)


def publish(store: Store, run: Run, request: Publish, sandboxed: bool = False) -> None:
    """Make an output visible, with a few retries. After an error, it may be partly visible."""
    for tries_left in reversed(range(COMMIT_TRIES)):
        try:
            effects.publish(store, run, request, sandboxed=sandboxed)
            break
        except (InputChanged, OutputExists, TermOver):
            raise
        except (DynamoError, OSError):
            if tries_left:
                time.sleep(0.5)
            elif request.subjob is run.last and _is_published(store, run, request):
                with contextlib.suppress(DynamoError, OSError):  # readers go by `_SUCCESS`
                    run.open_output(store).unmark()
            else:
                raise


def _is_published(store: Store, run: Run, request: Publish) -> bool:
    """Return whether the job's output is complete even though this commit raised an error.

    Such an output must be kept, because the old output can't be restored any more, or because
    readers may have seen the output that an earlier leader has published.
    """
    with contextlib.suppress(DynamoError, OSError):
        output = outputs.open_output("store", run.spec.output, store)
        if run.replaces_output:
            return output.is_replaced_by(run.id)
        return run.takeovers > 0 and output.summary() == request.summary
    return False


def retract(store: Store, run: Run, reason: str) -> None:
    """Remove the visible output of a commit that failed for `reason`."""
    if run.replaces_output:
        _restore(store, run, reason)
        return
    try:
        output = outputs.open_output("store", run.spec.output, store)
        output.retract(_published_names(run), run.merged_name)
    except (DynamoError, OSError) as error:
        folder = run.spec.output
        how = "" if is_url(folder) else f" with `dynamo delete -r {folder}`"
        raise JobFailed(
            run.spec.name,
            "could not be committed",
            f"{reason}\nand a part of its output may be visible and could not be removed: {error}\n"
            f"if {folder} has files, remove it{how}; then `mapreduce run_job {run.spec.name}` "
            "runs the job again",
        ) from error


def _published_names(run: Run) -> list[str]:
    """Return the names of all files that any leader's commit of this run may publish."""
    added = named_files.FILE_LIST if run.writes_files else run.merged_name
    return [*filter(None, [added]), *(part.name for part in run.visible)]


def _restore(store: Store, run: Run, reason: str) -> None:
    """Restore the old output after a failed commit.

    If that is not possible, raise `JobFailed` with a description of the folder's state.
    """
    try:
        output = run.open_output(store)
        commit_locking.recover(output, run.id, _published_names(run))
        is_replaced = output.is_replaced_by(run.id)
    except (DynamoError, OSError) as error:
        if is_full(error):
            _free_space_to_restore(store, run)
        raise JobFailed(
            run.spec.name,
            "could not be committed",
            f"{reason}\nand {run.spec.output} could not be checked or restored: {error}\n"
            "if it has a _SUCCESS, it is complete: it is the new output if that file names the run "
            f"{run.id}, else the old one; if it has none, `mapreduce run_job {run.spec.name}` "
            "restores the old output first",
        ) from error
    if is_replaced:
        raise JobFailed(
            run.spec.name,
            "could not confirm its commit in time",
            f"{reason}\nbut its new output in {run.spec.output} is complete, and has replaced the "
            "old one",
        )


def _free_space_to_restore(store: Store, run: Run) -> None:
    """Delete the pieces and parts of a retracted run, because restoring the old output needs puts.

    No part is visible at this point, because a restore deletes the new files before any put.
    """
    with contextlib.suppress(DynamoError, OSError):
        records.clean_up(store, run.id)
        output = run.open_output(store)
        if not output.is_replaced_by(run.id):
            for part in run.visible:
                output.discard(part)


# The cleanup -------------------------------------------------------------------------------------


def delete(store: Store, run: Run, results: Sequence[tuple[AttemptId, TaskResult]]) -> None:
    """Delete what discarded attempts wrote. Cached parts survive, as markers protect them."""
    # The final cleanup drops all pieces by prefix, which is much cheaper than deleting by key.
    is_swept_soon = run.end and not run.is_swept
    if is_swept_soon or has_cached(store, run.id):
        results = [(attempt, replace(result, pieces=())) for attempt, result in results]
    effects.delete(store, run, results)


def delete_pieces(
    store: Store, run: Run, subjob: Subjob, results: Sequence[TaskResult] | None
) -> None:
    """Delete a finished subjob's pieces, unless none were stored or the reuse cache has them."""
    pieces = (piece for result in results or () for piece in result.pieces)
    is_stored = results is None or any(store_keys.own_block_keys(subjob.name, pieces))
    if is_stored and not has_cached(store, run.id):
        effects.delete_pieces(store, run, subjob, results)


def sweep(store: Store, run: Run, record: records.JobRecord, has_pieces: bool = True) -> None:
    """Delete the temporary data of a run that has ended. This works on a full store."""
    if has_pieces:
        records.clean_up(store, run.id)
    if record.state is JobState.KILLED and not run.is_interrupted:
        eviction.forget_job(store, record.name, only_unasked=True)
    if record.state is JobState.FAILED:
        # Finished steps keep their files for `mapreduce replay`, but a step may be half published.
        for subjob in run.subjobs.values():
            if subjob.is_begun and not (subjob.result or subjob.sampling or subjob is run.last):
                effects.delete_files(store, run, subjob)
    elif len(run.subjobs) > 1:
        records.forget_steps(store, run.id)
    try:
        records.recover_output(store, record)
    except DynamoError as error:
        if not is_full(error):  # otherwise the job's next run or its removal tries again
            raise
    _delete_leftovers(store, run)


def unneeded_keys(store: Store, run: Run, written: journal.Journal) -> list[str]:
    """Return the keys of a run's code copy and progress, which can be deleted after its end.

    If no other master led the run, the journal `written` knows its keys, which saves a listing.
    """
    keys = [store_keys.code(run.id)] if run.code is None else []
    if run.takeovers or run.spec.reuses:
        return keys + records.journal_keys(store, run.id)
    for subjob in filter(lambda subjob: subjob.is_begun, run.subjobs.values()):
        keys += [store_keys.subjob_state(subjob.name, written.term), *written.keys(subjob.name)]
        keys += [] if subjob is run.last else [store_keys.subjob_result(subjob.name)]
    return keys


def sweep_again(store: Store, run: Run, kept_manifest: bytes = b"") -> None:
    """Delete what killed attempts have written after `sweep`, and parts never reported.

    The chunks of the file with the encoded manifest `kept_manifest` are not deleted.
    """
    records.clean_up(store, run.id)
    if not run.keep_parts:
        kept = [msgspec.msgpack.decode(kept_manifest, type=Manifest)] if kept_manifest else []
        sweep_store(store, run.id, itertools.chain(kept, _published_files(store, run)))
    _delete_leftovers(store, run)


def _delete_leftovers(store: Store, run: Run) -> None:
    """Delete temporary files that attempts of an ended run may have left next to its output."""
    with contextlib.suppress(DynamoError, OSError):
        run.open_output(store).abandon()


def _published_files(store: Store, run: Run) -> Iterator[Manifest]:
    """Yield the files that an ended run leaves in the store: its output or intermediate files.

    The files are not listed, because a listing might not show all of them yet.
    """
    assert run.end
    is_in_store = not (is_url(run.spec.output) or run.spec.output.startswith(KEYS))
    if run.end.state is JobState.SUCCEEDED and is_in_store:
        yield from map(manifest_of, run.visible)
    elif run.end.state is JobState.FAILED:
        for subjob in run.subjobs.values():
            names = subjob.result.sizes if subjob.result else ()
            yield from manifests_at(store, (f"{run.folder(subjob.step)}/{name}" for name in names))


def manifests_at(store: Store, paths: Iterable[str]) -> Iterator[Manifest]:
    """Yield the manifests of the files at `paths`, including all siblings."""
    for _, reading in calls.read_all(store, paths, calls.majority(store)):
        yield from manifests_among(reading.values)
