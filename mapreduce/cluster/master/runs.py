"""Runs of jobs in the store: planning before a run, its commit, and the cleanup after it.

Everything here blocks on the store, so the master calls it in threads. `mapreduce.jobs.run` has the
steps of a run.
"""

import contextlib
import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any

import msgspec

from dynamo.errors import DynamoError
from dynamo.store import Store
from mapreduce.cluster import records
from mapreduce.cluster.history import PastTask
from mapreduce.cluster.master import journal
from mapreduce.data import outputs
from mapreduce.data.inputs import Split
from mapreduce.data.locations import is_url
from mapreduce.data.outputs.store import sweep as sweep_store
from mapreduce.data.parallel import in_parallel
from mapreduce.errors import JobFailed
from mapreduce.jobs import store_keys
from mapreduce.jobs.run import Run, RunState
from mapreduce.jobs.specs import JobSpec, TaskResult
from mapreduce.scheduling.events import AttemptId, JobStarted, JobState

COMMIT_TRIES = 3
ALL_REPLICAS_TIMEOUT_S = 1.0


def plan_new(
    store: Store, spec: JobSpec, code: bytes, run_id: str, is_new: bool
) -> tuple[Run, JobStarted]:
    """Check a job that is not in the store yet, as `records.check` does, and plan its first run.
    `is_new` is True if it is known that no job has its name. Changes nothing."""
    spec = records.complete(spec, code)
    run = Run(run_id, spec, "store", records.work_folder(run_id), code=code)
    checks = [] if is_new else [lambda: records.check_new(store, spec.name)]
    return run, _planned(store, run, *checks)


def save_new(store: Store, run: Run, code: bytes, record: records.JobRecord) -> None:
    """Store a job and its first run. The run has started once the record is stored. If that fails,
    nothing is left."""
    items = records.description(run.spec, code) | _code_items(run, code)
    items |= _start_items(run, record.term)
    try:
        store.multi_put(items)
        records.save_first(store, record)
    except BaseException:
        with contextlib.suppress(DynamoError):
            store.multi_delete([store_keys.status(record.name), *items])
        raise


def plan(store: Store, before: records.JobRecord, run_id: str, term: int) -> tuple[Run, JobStarted]:
    """Plan the splits of a run, check that its output can be written, and store its code. `before`
    is the job's record. Raises the errors of `mapreduce.errors` before it changes anything."""
    spec, code = records.read_spec(store, before.name)
    run = Run(run_id, spec, "store", records.work_folder(run_id), code=code)
    records.recover_output(store, before)
    run.state = RunState(replaces_output=records.has_output(store, before))
    started = _planned(store, run)
    store.multi_put(_code_items(run, code))
    records.forget_run(store, before.run)
    save_subjob_state(store, run, term)
    return run, started


def _planned(store: Store, run: Run, *checks: Callable[[], None]) -> JobStarted:
    """Plan the first subjob of a run, check that the run's output can be written, and run further
    `checks`, all in parallel."""
    started: list[JobStarted] = []
    output = outputs.open_output("store", run.spec.output, store)
    in_parallel(
        lambda: started.append(run.plan(store)),
        output.check_writable if run.state.replaces_output else output.check_absent,
        *checks,
    )
    return started[0]


def plan_next(store: Store, run: Run, term: int) -> JobStarted:
    """Plan a subjob that is not the run's first."""
    started = run.plan(store)
    save_subjob_state(store, run, term)
    return started


# A subjob that has started -----------------------------------------------------------------------


def save_subjob_state(store: Store, run: Run, term: int) -> None:
    """Store the run's state at the start of the current subjob, and its splits. Another master can
    then continue it, and `mapreduce replay` can repeat a task. The state is stored last: once it is
    there, the subjob has started."""
    items = _start_items(run, term)
    state = items.pop(store_keys.subjob_state(run.job, term))
    store.multi_put(items)
    store.put(store_keys.subjob_state(run.job, term), state)


def _code_items(run: Run, code: bytes) -> dict[str, bytes]:
    """The run's copy of the code, if tasks read it. The job's own may be replaced during the
    run."""
    return {} if run.sends_code else {store_keys.code(run.id): code}


def _start_items(run: Run, term: int) -> dict[str, bytes]:
    """What is stored at the start of the current subjob."""
    parts = journal.packed(map(msgspec.msgpack.encode, run.splits))
    items = {store_keys.plan(run.job, term, n): part for n, part in enumerate(parts)}
    items[store_keys.subjob_state(run.job, term)] = msgspec.msgpack.encode((len(parts), run.state))
    return items


def last_subjob(store: Store, run: Run) -> tuple[str, int] | None:
    """The last subjob of a run that has started, and the term in which it started.

    If two masters have started it, the newer term is valid: the other master's term had ended
    before it assigned any task.
    """
    for subjob in reversed(run.all_phases):
        keys = store.list(store_keys.subjob_state(subjob))
        if terms := [int(key.rpartition(":")[2]) for key in keys]:
            return subjob, max(terms)
    return None


def read_subjob_state(store: Store, subjob: str, term: int) -> tuple[RunState, list[Split]]:
    """What `save_subjob_state` has stored."""
    value = store.get(store_keys.subjob_state(subjob, term)).values[0]
    parts, state = msgspec.msgpack.decode(value, type=tuple[int, RunState])
    return state, _plan(store, [store_keys.plan(subjob, term, n) for n in range(parts)])


def read_plan(store: Store, subjob: str) -> list[Split]:
    """The splits of a subjob's map tasks; empty if they are no longer stored."""
    keys = sorted(store.list(store_keys.plan(subjob)))
    newest = keys[-1].rpartition(":")[0] if keys else ""
    return _plan(store, [key for key in keys if key.startswith(newest)])


def _plan(store: Store, keys: list[str]) -> list[Split]:
    readings = store.multi_get(keys)
    return [
        split
        for key in keys
        for split in msgspec.msgpack.decode(readings[key].values[0], type=list[Split])
    ]


# The end -----------------------------------------------------------------------------------------


def commit(
    store: Store, run: Run, results: Sequence[TaskResult], summary: Mapping[str, Any]
) -> None:
    """Make the output visible. If that fails, `retract` removes what has become visible."""
    for tries_left in reversed(range(COMMIT_TRIES)):
        try:
            run.commit(store, results, summary)
            break
        except (DynamoError, OSError):
            if tries_left:
                time.sleep(0.5)
            elif not _has_replaced(store, run):
                raise


def _has_replaced(store: Store, run: Run) -> bool:
    """True if the run's complete output is known to have taken the place of an older one. A write
    can fail and still take effect, and the old output can't be put back after that."""
    if run.is_last and run.state.replaces_output:
        with contextlib.suppress(DynamoError, OSError):
            return outputs.open_output("store", run.spec.output, store).is_replaced_by(run.id)
    return False


def retract(store: Store, run: Run, reason: str) -> None:
    """Remove the visible output of a commit that failed for `reason`."""
    if not run.is_last:
        return  # the data between steps is removed with the run
    if run.state.replaces_output:
        _restore(store, run, reason)
        return
    try:
        outputs.open_output("store", run.spec.output, store).retract()
    except (DynamoError, OSError) as error:
        run.keep_parts = True
        raise JobFailed(
            run.spec.name,
            "could not be committed",
            f"{reason}\nand a part of its output is visible and could not be removed: {error}\n"
            f"remove it with `dynamo delete -r {run.spec.output}`",
        ) from error


def _restore(store: Store, run: Run, reason: str) -> None:
    """Put back the output that a failed commit was to replace. Raises `JobFailed`, which says what
    the folder has, unless that is the old output."""
    run.keep_parts = True  # the new output may be complete, and the old one deleted
    try:
        output = outputs.open_output("store", run.spec.output, store)
        output.recover(run.id)
        run.keep_parts = output.is_replaced_by(run.id)
    except (DynamoError, OSError) as error:
        raise JobFailed(
            run.spec.name,
            "could not be committed",
            f"{reason}\nand {run.spec.output} could not be checked or restored: {error}\n"
            "if it has a _SUCCESS, it is complete: it is the new output if that file names the run "
            f"{run.id}, else the old one; if it has none, `mapreduce run_job {run.spec.name}` "
            "restores the old output first",
        ) from error
    if run.keep_parts:
        raise JobFailed(
            run.spec.name,
            "could not confirm its commit in time",
            f"{reason}\nbut its new output in {run.spec.output} is complete, and has replaced the "
            "old one",
        )


def discard(store: Store, run: Run, attempt: AttemptId, result: TaskResult) -> None:
    """Delete the output of an attempt that is not used."""
    with contextlib.suppress(DynamoError, OSError):
        run.discard(store, attempt, result)


def is_traceable(run: Run, record: records.JobRecord, tasks: Iterable[PastTask]) -> bool:
    """True if the results of a run name all that its attempts have stored: it has one subjob and
    one master, and no attempt has failed, was killed or lost, or has searched for bad records: that
    may kill processes."""
    attempts = (attempt for task in tasks for attempt in task.attempts)
    return (
        record.state is JobState.SUCCEEDED
        and len(run.all_phases) == 1
        and not record.takeovers
        and not run.rewritten
        and not run.spec.skip_bad_records
        and all(attempt.state == "succeeded" for attempt in attempts)
    )


def delete_pieces(store: Store, run: Run, results: Iterable[TaskResult]) -> bool:
    """Delete the pieces of a traceable run. Returns False unless all replicas have confirmed it: a
    replica that was down may still have some."""
    pieces = (piece for result in results for piece in result.pieces)
    keys = [key for piece in pieces for key in store_keys.block_keys(run.job, piece)]
    if not keys:
        return True
    replicas = store.locate(keys[0])
    try:
        deleted = store.multi_delete(
            keys, w=len(replicas), timeout_s=ALL_REPLICAS_TIMEOUT_S, durable=False
        )
    except DynamoError:
        return False
    return all(set(store.locate(key)) <= set(written.nodes) for key, written in deleted.items())


def sweep(store: Store, run: Run, record: records.JobRecord, has_pieces: bool = True) -> None:
    """Delete the temporary data of a run that has ended."""
    if has_pieces:
        records.clean_up(store, run.id)
    records.recover_output(store, record)
    delete_leftovers(store, run)
    if len(run.all_phases) > 1 and record.state is not JobState.FAILED:
        records.forget_steps(store, run.id)


def unneeded_keys(
    store: Store, run: Run, record: records.JobRecord, written: journal.Journal
) -> list[str]:
    """What is stored of a run for its tasks and for a master that takes it over. If no other master
    has led the run, this one has `written` all its journals, and needs no list of them."""
    if record.takeovers:
        keys = records.journal_keys(store, run.id)
    else:
        keys = [store_keys.subjob_state(subjob, written.term) for subjob in run.all_phases]
        keys += [key for subjob in run.all_phases for key in written.keys(subjob)]
    return [*_code_items(run, b""), *keys]


def delete_leftovers(store: Store, run: Run) -> None:
    """Delete temporary files that attempts of an ended run may have left next to its output."""
    with contextlib.suppress(DynamoError, OSError):
        outputs.open_output("store", run.spec.output, store).abandon()


def sweep_parts(store: Store, run: Run, state: JobState) -> None:
    """Delete parts that no attempt has reported, after the run has ended in `state`.

    The run knows which parts are visible; a listing might not show all of them yet. A failed run of
    several steps keeps the data between them.
    """
    if run.keep_parts or (state is JobState.FAILED and len(run.all_phases) > 1):
        return
    visible = () if is_url(run.spec.output) else run.visible
    sweep_store(store, run.id, visible if state is JobState.SUCCEEDED else None)
