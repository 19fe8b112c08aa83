"""Runs of jobs in the store: what a master does before a run, at its commit, and after its end.

Everything here blocks on the store, so the master calls it in threads.
`mapreduce.engine.runs.lifecycle` decides when.
"""

import contextlib
import time
from collections.abc import Iterable, Sequence

from msgspec.structs import replace

from dynamo.errors import DynamoError
from dynamo.store import Store
from mapreduce.cluster import inline_output, records
from mapreduce.cluster.master.stored import journal, saved_subjobs
from mapreduce.data import outputs
from mapreduce.data.locations import KEYS, is_url
from mapreduce.data.outputs import turns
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
from mapreduce.errors import InputChanged, JobFailed, OutputExists, TermOver
from mapreduce.features.report.key_inputs import rewrite_warnings
from mapreduce.features.reuse.cluster import eviction
from mapreduce.features.reuse.cluster.entries import has_cached

COMMIT_TRIES = 3


def new_run(id: str, spec: JobSpec, code: bytes, tables: TaskTables) -> Run:
    run = Run(id, spec, tables, "store", records.work_folder(id), code=code)
    run.driver_notes += [Note(topic="warning", text=text) for text in rewrite_warnings(spec)]
    return run


def plan_new(
    store: Store, spec: JobSpec, code: bytes, run_id: str, tables: TaskTables, is_new: bool
) -> Run:
    """Check a job that is not in the store yet, as `records.check` does, and plan its first run.
    `is_new` is True if it is known that no job has its name. Changes nothing."""
    run = new_run(run_id, records.complete(spec, code), code, tables)
    checks = [] if inline_output.is_allowed(spec) else [lambda: check_output(store, run)]
    checks += [] if is_new else [lambda: records.check_new(store, spec.name)]
    in_parallel(lambda: effects.plan_first(store, run), *checks)
    return run


def save_new(store: Store, run: Run, code: bytes, record: records.JobRecord) -> None:
    """Store a job and its first run. The run has started once the record is stored. If that fails,
    nothing is left."""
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
    """Plan a run of a stored job, check that its output can be written, and store all of it but
    the record. `before` is the job's record. Raises the errors of `mapreduce.errors` before it
    changes anything."""
    spec, code = records.read_spec(store, before.name)
    run = new_run(run_id, records.with_reuse(spec, reuse_options), code, tables)
    records.recover_output(store, before)
    run.replaces_output |= records.has_output(store, before)
    in_parallel(lambda: effects.plan_first(store, run), lambda: check_output(store, run))
    store.multi_put(_first_items(run, code, term))
    records.forget_run(store, before.run)
    return run


def check_output(store: Store, run: Run) -> None:
    """Raise unless the run's output can be written."""
    output = run.open_output(store)
    if run.replaces_output and not run.spec.changes_output:  # the folder has the job's own output
        output.check_writable()
    else:
        tables.check_output(run.spec, output)


def _first_items(run: Run, code: bytes, term: int) -> dict[str, bytes]:
    """The layouts of the first subjobs, and the run's copy of the code if tasks read it. The job's
    own may be replaced during the run."""
    items = {store_keys.code(run.id): code} if run.code is None else {}
    for subjob in run.ready():
        items |= saved_subjobs.layout_items(run, subjob, term)
    return items


# The commit --------------------------------------------------------------------------------------


def find_dropped(store: Store, run: Run, parts: Sequence[outputs.Part]) -> list[Note]:
    return tables.dropped_partitions(run.open_output(store), parts)


def publish(store: Store, run: Run, request: Publish, sandboxed: bool = False) -> None:
    """Make an output visible. If that fails, `retract` removes what has become visible."""
    for tries_left in reversed(range(COMMIT_TRIES)):
        try:
            effects.publish(store, run, request, sandboxed=sandboxed)
            break
        except (InputChanged, OutputExists, TermOver):
            raise
        except (DynamoError, OSError):
            if tries_left:
                time.sleep(0.5)
            elif not (request.subjob is run.last and _is_published(store, run, request)):
                raise


def _is_published(store: Store, run: Run, request: Publish) -> bool:
    """True if the job's output is known to be complete although this commit has failed, and must
    stay: an older one can't be put back, or an earlier leader may have announced the success."""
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
        outputs.open_output("store", run.spec.output, store).retract(_published_names(run))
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
    """The files that the commit of any leader may have made visible, or may still."""
    added = named_files.FILE_LIST if run.writes_files else run.merged_name
    return [*filter(None, [added]), *(part.name for part in run.visible)]


def _restore(store: Store, run: Run, reason: str) -> None:
    """Put back the output that a failed commit was to replace. Raises `JobFailed`, which says what
    the folder has, unless that is the old output."""
    try:
        output = run.open_output(store)
        turns.recover(output, run.id, _published_names(run))
        is_replaced = output.is_replaced_by(run.id)
    except (DynamoError, OSError) as error:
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


# The cleanup -------------------------------------------------------------------------------------


def delete(store: Store, run: Run, results: Sequence[tuple[AttemptId, TaskResult]]) -> None:
    """Delete what unused attempts have written. Parts in the cache are protected by their marks."""
    is_swept_soon = run.end and not run.is_closed  # that drops all pieces, for much less
    if is_swept_soon or has_cached(store, run.id):
        results = [(attempt, replace(result, pieces=())) for attempt, result in results]
    effects.delete(store, run, results)


def delete_pieces(
    store: Store, run: Run, subjob: Subjob, results: Sequence[TaskResult] | None
) -> None:
    """See `DeletePieces`. A small shuffle has stored nothing, and costs no call."""
    pieces = (piece for result in results or () for piece in result.pieces)
    is_stored = results is None or any(store_keys.own_block_keys(subjob.name, pieces))
    if is_stored and not has_cached(store, run.id):
        effects.delete_pieces(store, run, subjob, results)


def sweep(store: Store, run: Run, record: records.JobRecord, has_pieces: bool = True) -> None:
    """Delete the temporary data of a run that has ended."""
    if has_pieces:
        records.clean_up(store, run.id)
    if record.state is JobState.KILLED and not run.is_interrupted:
        eviction.forget_job(store, record.name, only_unasked=True)
    records.recover_output(store, record)
    _delete_leftovers(store, run)
    if len(run.subjobs) > 1 and record.state is not JobState.FAILED:
        records.forget_steps(store, run.id)


def unneeded_keys(store: Store, run: Run, written: journal.Journal) -> list[str]:
    """What is stored of a run for its tasks and for a master that takes it over. If no other master
    has led the run, this one has `written` all its journals, and needs no list of them."""
    keys = [store_keys.code(run.id)] if run.code is None else []
    if run.takeovers or run.spec.reuses:
        return keys + records.journal_keys(store, run.id)
    for subjob in filter(lambda subjob: subjob.is_begun, run.subjobs.values()):
        keys += [store_keys.subjob_state(subjob.name, written.term), *written.keys(subjob.name)]
        keys += [] if subjob is run.last else [store_keys.subjob_result(subjob.name)]
    return keys


def sweep_again(store: Store, run: Run) -> None:
    """Delete what killed attempts have written after `sweep`, and parts never reported."""
    records.clean_up(store, run.id)
    _sweep_parts(store, run)
    _delete_leftovers(store, run)


def _delete_leftovers(store: Store, run: Run) -> None:
    """Delete temporary files that attempts of an ended run may have left next to its output."""
    with contextlib.suppress(DynamoError, OSError):
        run.open_output(store).abandon()


def _sweep_parts(store: Store, run: Run) -> None:
    """The run knows which parts are visible; a listing might not show all of them yet. A failed run
    of several steps keeps the data between them."""
    assert run.end
    if run.keep_parts or (run.end.state is JobState.FAILED and len(run.subjobs) > 1):
        return
    has_no_chunks = is_url(run.spec.output) or run.spec.output.startswith(KEYS)
    visible = () if has_no_chunks else run.visible
    sweep_store(store, run.id, visible if run.end.state is JobState.SUCCEEDED else None)
