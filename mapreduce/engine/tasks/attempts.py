"""One attempt at a map or reduce task, from input to stored output.

A map task reads a split, maps it, and stores pieces for the reducers, or output if its step has no
reducer. A reduce task reads the pieces of its partition, reduces them, and stores output. Sampling
for a total order is in `totalorder`.
"""

import contextlib
import functools
import tempfile
import time
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Any

from mapreduce.api import Pair, Reducer, check_partition_reducer, is_partition_reducer
from mapreduce.api.engine_state import EngineState
from mapreduce.columns.sightings import Sighting
from mapreduce.data import outputs
from mapreduce.data.locations import anchored
from mapreduce.data.once import counting_second_passes
from mapreduce.data.outputs.home import Home
from mapreduce.engine.plan import home_nodes, notes
from mapreduce.engine.plan.reject_limit import RejectLimit
from mapreduce.engine.plan.specs import (
    OUR_FILES,
    MapTask,
    ReduceTask,
    SubjobSpec,
    TaskResult,
    TaskSpec,
)
from mapreduce.engine.shuffle.columns import ReducedGroups, Results
from mapreduce.engine.shuffle.partitioning import Partitioning
from mapreduce.engine.shuffle.pieces import Piece, checksum_of
from mapreduce.engine.shuffle.reduce_input import (
    group_by_key,
    group_by_map,
    group_in_ranges,
    reduce_or_group,
)
from mapreduce.engine.tasks import (
    broadcast,
    mapping,
    other_programs,
    output_types,
    shuffle_io,
    totalorder,
)
from mapreduce.engine.tasks.attempt_context import (
    ALL_RECORDS,
    AttemptContext,
    AttemptEnvironment,
    Selection,
)
from mapreduce.engine.tasks.attempt_output import AttemptOutput
from mapreduce.engine.usercode import calling, current, error_context, functions
from mapreduce.engine.usercode.executables.streaming import is_executable_task
from mapreduce.engine.usercode.shipping.loading import Program
from mapreduce.engine.usercode.task_context import RunningContext
from mapreduce.engine.usercode.unjoined_threads import wait_for_threads
from mapreduce.errors import BadPair


@contextlib.contextmanager
def open_attempt(
    subjob: SubjobSpec,
    task_spec: TaskSpec,
    program: Program,
    environment: AttemptEnvironment,
    selection: Selection = ALL_RECORDS,
) -> Iterator[AttemptContext]:
    """Open the output of an attempt, and yield its context. An error discards the output."""
    files = environment.files
    paths = [subjob.output]
    if subjob.spec.outputs:  # every step writes its named outputs to the job's folder
        paths.append(subjob.spec.output)
    if files == "local":
        paths = [anchored(path, environment.folder) for path in paths]
    with contextlib.ExitStack() as stack:
        if not selection.keeps_output:  # write unwanted output to a temporary folder
            unused = tempfile.TemporaryDirectory(prefix="probe-", dir=environment.scratch)
            files = "local"
            paths = [stack.enter_context(unused)]
        store = environment.store
        home = Home(lambda: home_nodes.near(store, subjob.sites))

        def opened(path: str, *, is_intermediate: bool = False) -> outputs.Output:
            return outputs.open_output(
                files,
                path,
                store,
                subjob.run,
                update=subjob.update,
                writer=subjob.writer,
                home=home,
                is_intermediate=is_intermediate,
            )

        folder = named = opened(paths[0], is_intermediate=not subjob.is_last_step)
        if paths[-1] != paths[0]:
            named = opened(paths[-1])
        with AttemptOutput(
            subjob, task_spec.attempt, folder, named, environment.scratch, task_spec.share_name
        ) as output:
            yield make_context(subjob, task_spec, program, environment, output, selection)


def run_attempt(
    task: AttemptContext, rename: Callable[[str], str] = lambda name: name
) -> TaskResult:
    """Run an attempt at a map or reduce task. `rename` changes the names of the user's counters.

    Errors of user code are raised unchanged. Raises `PieceLost` for pieces that can't be read, and
    `BadRecord` for input in a wrong format.
    """
    started = time.perf_counter()
    with enter_user_code(task), counting_second_passes(task.counters):
        if task.subjob.sampling:
            pieces = _sample(task)
        elif isinstance(task.task_spec, MapTask):
            pieces = store_pairs(task, mapping.map_split(task))
        else:
            task.output.write(reduce_partition(task), output_types.encoder_factory(task))
            pieces = ()
        if not task.subjob.sampling:
            wait_for_threads(task.context)
        parts = task.output.close()
    counters = +task.counters
    # Unlike built-in counters, user counters are kept even if they are 0 or negative.
    for name, count in task.context.counters.items():
        counters[rename(name)] += count
    _count_output(task.task_spec, counters, parts)
    _report_drops(task)
    task.context._engine.warnings += other_programs.warnings(parts)
    return TaskResult(
        pieces=pieces,
        parts=parts,
        counters=dict(counters),
        seconds=time.perf_counter() - started,
        waited_seconds=task.waited_s,
        notes=tuple(output_types.warnings(task, parts))
        + notes.distinct(task.notes)
        + notes.for_row_fallbacks(task.context._engine.reasons_for_rows)
        + notes.from_warnings(task.context._engine.warnings),
        is_async=task.context._engine.is_async,
        sightings=task.context._engine.sightings,
        checksum=checksum_of(pieces or _input_pieces(task)),
    )


def _input_pieces(task: AttemptContext) -> tuple[Piece, ...]:
    """Return a reduce task's pieces. A reducer may end without reading any, as after `limit(0)`."""
    if task.fetched_pieces is None and isinstance(task.task_spec, ReduceTask):
        return task.task_spec.pieces
    return task.fetched_pieces or ()


def _report_drops(task: AttemptContext) -> None:
    """Report how many records the task's reader has dropped. The inputs of a mapper share one."""
    if (dropped := task.context._engine.reader_drops) is not None:
        name = f"the reader of {task.input.path!r}"
        counts = Sighting(items=task.counters["map_input_records"], dropped=dropped, name=name)
        subject = f"drops of reader {task.subjob.step}.{task.input.mapper}"
        task.context._engine.sightings[subject] = counts


def make_context(
    subjob: SubjobSpec,
    task_spec: TaskSpec,
    program: Program,
    environment: AttemptEnvironment,
    output: AttemptOutput,
    selection: Selection = ALL_RECORDS,
) -> AttemptContext:
    """Make the context of an attempt that writes to `output`."""
    context = RunningContext(
        subjob.spec.name,
        str(task_spec.attempt),
        run=subjob.run,
        step=subjob.step + 1,
        reducers=subjob.reducers,
        params=subjob.spec.params,
        split=task_spec.share_name,
        file_names=[file.name for file in subjob.spec.files if not file.name.startswith(OUR_FILES)],
        scratch=environment.scratch,
        _engine=EngineState(
            find_file=environment.side_files.find,
            find_broadcast=functools.partial(broadcast.table, subjob, environment),
            write_named=output.emit,
            gate_at=selection.gate_at,
            memory_bytes=subjob.spec.memory_bytes,
        ),
    )
    return AttemptContext(subjob, task_spec, program, environment, context, output, selection)


@contextlib.contextmanager
def enter_user_code(task: AttemptContext) -> Iterator[None]:
    """Set up the task's context for running user code, and close its resources afterwards.

    Errors are annotated with the user's method and the input record. Except in a dataset,
    finding the record may require mapping the split again.
    """
    spec = task.subjob.spec
    is_trial = task.subjob.sampling or not task.selection.keeps_output
    limit = None if spec.max_rejects is None or is_trial else RejectLimit(spec)
    with (
        current.running(task.context, spec.outputs, limit),
        task.context.ending,
        error_context.with_error_context(task.context, functools.partial(_locate_record, task)),
    ):
        try:
            yield
        except BadPair as error:
            # Another attempt would repeat a dataset's calls, only to meet the same value.
            error._is_final = _runs_dataset(task) and not task.selection.may_leave_out
            raise


def _runs_dataset(task: AttemptContext) -> bool:
    return task.context._engine.output_types is not None


def _locate_record(task: AttemptContext, error: BadPair) -> str:
    """Describe the method, input and record that produced a bad pair.

    Some bad pairs are detected only later, when they are sorted or encoded. Instead of
    slowing every task by tracking origins, the split is mapped again up to the first matching
    pair. Returns "" for reduce tasks, and if the pair does not recur or can't be recognised.

    A dataset's functions may be slow or paid, so only its bad item is described, if that is known.
    """
    if _runs_dataset(task):
        return _describe_item(task, error)
    is_about = error._is_about
    locations = list[str]()
    if is_about is None or task.task_spec.attempt.task.kind != "map":
        return ""
    again = make_context(
        task.subjob,
        task.task_spec,
        task.program,
        task.environment,
        task.output,
        task.selection.restart(),
    )

    def check(pair: Any, output: str = "") -> None:
        where = again.context._engine.where
        if output == error._output and not locations and is_about(pair) and where:
            locations.append(where(True))

    again.context._engine.write_named = lambda name, key, value: check((key, value), name)
    # Ignore errors, because user code may behave differently the second time.
    with again.context.ending, contextlib.suppress(Exception):
        for pair in mapping.map_split(again):
            check(pair)
            if locations:
                break
    return locations[0] if locations else ""


def _describe_item(task: AttemptContext, error: BadPair) -> str:
    where = task.context._engine.where
    if where and error._find_pair and (pair := error._find_pair()):
        return f"{where(False)}, at the item {error_context.shown(pair[1])}"
    return ""


def _sample(task: AttemptContext) -> tuple[Piece, ...]:
    """Run a map or reduce task of the sampling subjob that precedes a total order."""
    if isinstance(task.task_spec, MapTask):
        return totalorder.sample_keys(task)
    totalorder.store_split_points(task)
    return ()


def _count_output(
    task_spec: TaskSpec, counters: Counter[str], parts: Sequence[outputs.Part]
) -> None:
    for part in parts:
        if outputs.is_main(part.name):
            counters[f"{task_spec.attempt.task.kind}_output_records"] += part.records
        else:
            counters["named_output_records"] += part.records
        counters["output_bytes"] += part.size_bytes


# Map and reduce ----------------------------------------------------------------------------------


def store_pairs(task: AttemptContext, pairs: Iterable[Pair]) -> tuple[Piece, ...]:
    """Store a map task's pairs as pieces or as output. Consuming `pairs` runs the mapper."""
    step = task.step
    reducers = task.subjob.reducers
    if step.reducer is None:
        task.output.write(pairs, output_types.encoder_factory(task))
        return ()
    partitioner = shuffle_io.make_partitioner(step, reducers)
    if step.total_order and reducers > 1:
        partitioner = totalorder.load_partitioner(task)
    combiner = step.combiner
    assert not isinstance(combiner, str)  # a `Step` replaces names by classes
    partitioning = Partitioning(reducers, partitioner, step.group_key)
    pairs = output_types.record_types(task, pairs)
    return shuffle_io.store_map_output(task, pairs, partitioning, combiner)


def reduce_partition(task: AttemptContext) -> Iterator[Pair]:
    """Return the reducer's output for the task's partition. The reducer runs lazily."""
    assert task.step.reducer is not None and not isinstance(task.step.reducer, str)
    reducer = calling.instantiate(functions.factory(task.step.reducer, Reducer), task.context)
    gather: shuffle_io.Gather = group_by_key
    if is_partition_reducer(reducer):
        check_partition_reducer(task.step, task.selection.may_leave_out)
        gather = group_by_map
    if is_executable_task(reducer):
        return reducer.run_reducer(shuffle_io.fetch_groups(task, gather), task.counters)
    if aggregate := shuffle_io.named_reducer(task):
        gather = functools.partial(reduce_or_group, aggregate)
        groups = shuffle_io.fetch_groups(task, gather)
        if isinstance(groups, ReducedGroups):
            return _keep_table(groups.pairs, task.subjob)
        return calling.reduce_pairs(reducer, groups, task.counters)
    if calling.reduces_tables(reducer) and not task.selection.may_leave_out:
        gather = functools.partial(group_in_ranges, task.context)
        return calling.reduce_pairs(reducer, shuffle_io.fetch_groups(task, gather), task.counters)
    # Fetch lazily, so that the reducer's `setup` runs before the task waits for pieces. An
    # identity reducer has nothing to set up.
    waits_now = calling.takes_pairs(reducer)
    fetch = shuffle_io.fetch_groups if waits_now else shuffle_io.fetch_groups_lazily
    return calling.reduce_pairs(reducer, fetch(task, gather), task.counters)


def _keep_table(pairs: Iterable[Pair], subjob: SubjobSpec) -> Iterator[Pair]:
    """Return the pairs, preserving their Arrow table if they have one and a later step follows."""
    if subjob.is_last_step or not hasattr(pairs, "table"):
        return iter(pairs)
    from mapreduce.data.formats.arrow import table_frames  # it needs pyarrow

    return Results(iter([table_frames.with_plain_types(pairs.table)]))
