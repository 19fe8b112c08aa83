"""The shuffle in a task: a map task writes pairs as pieces, a reduce task reads them as groups."""

import contextlib
import functools
from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from typing import Any

import msgspec

from mapreduce.api import Context, Pair, Step
from mapreduce.columns.known_types import ColumnTypes, KnownTypes
from mapreduce.data.columnar.stream import TableStream, has_kernels
from mapreduce.engine.plan.salts import salts_of_task
from mapreduce.engine.plan.specs import ReduceTask
from mapreduce.engine.shuffle import blocks, contract
from mapreduce.engine.shuffle.columns import Results
from mapreduce.engine.shuffle.combining import CombineAll, Combiner, Fold
from mapreduce.engine.shuffle.contract import Gather as Gather
from mapreduce.engine.shuffle.lines.collector import LineCollector, can_be_sorted
from mapreduce.engine.shuffle.ordering import PLAIN
from mapreduce.engine.shuffle.pairs.collector import PairCollector
from mapreduce.engine.shuffle.partial_aggregation import aggregate_of, partial_aggregation
from mapreduce.engine.shuffle.partitioning import HashPartitioner, Partitioning
from mapreduce.engine.shuffle.piece_writer import PieceWriter
from mapreduce.engine.shuffle.pieces import KEPT_PIECE_TTL_S, PIECE_TTL_S, Group, LineForm, Piece
from mapreduce.engine.shuffle.reduce_input import group_by_key
from mapreduce.engine.shuffle.tables.item_collector import ItemCollector
from mapreduce.engine.tasks import output_types, piece_fetcher
from mapreduce.engine.tasks.attempt_context import AttemptContext
from mapreduce.engine.tasks.piece_store import PieceSink, make_fetch, reporting_all_losses
from mapreduce.engine.usercode import calling, error_context, task_context
from mapreduce.engine.usercode.executables.streaming import Executable, is_executable_task
from mapreduce.engine.usercode.held_values import CombinerWithCleanup


def store_map_output(
    task: AttemptContext,
    pairs: Iterable[Pair],
    partitioning: Partitioning,
    combiner: Callable[..., Any] | None = None,
) -> tuple[Piece, ...]:
    """Store a map task's pairs as pieces."""
    attempt = task.task_spec.attempt
    store = task.environment.pieces if task.selection.keeps_output else None
    are_kept = task.environment.keeps_pieces
    ttl_s = KEPT_PIECE_TTL_S if are_kept else PIECE_TTL_S
    subjob = task.subjob
    salts = salts_of_task(task.environment.pieces, subjob.name, subjob.salts, subjob.sites)
    sink = PieceSink(store, attempt, ttl_s, salts)
    writer = PieceWriter(attempt.task.index, attempt.number, sink.put)
    combine = _make_combiner(combiner, task.context)
    collector = _make_collector(task, pairs, writer, partitioning, combiner, combine)
    stays_here = task.environment.files == "local" and not are_kept
    quick_compression = blocks.for_one_machine(task.subjob.uncompressed_bytes)
    with quick_compression if stays_here else contextlib.nullcontext():
        collector.collect(pairs)
        pieces = _add_types(collector.finish(), output_types.for_reducers(task), writer)
    if isinstance(combine, CombinerWithCleanup):
        combine.check()
    pieces = sink.finish(pieces, task.subjob.attached_bytes)
    task.counters["map_output_bytes"] += sum(piece.size_bytes for piece in pieces)
    task.counters["shuffle_bytes"] += sink.stored_bytes
    task.counters.update(collector.counters)
    return pieces


def _add_types(
    pieces: tuple[Piece, ...], known: KnownTypes | None, writer: PieceWriter
) -> tuple[Piece, ...]:
    """Add the known column types to the pieces, writing an empty piece if there are none."""
    if known is None or not (text := known.value.encode()):
        return pieces
    if not pieces:
        writer.runs = 1
        writer.write(0, [blocks.without_pairs()])
    return tuple(
        msgspec.structs.replace(piece, column_types=text) for piece in pieces or writer.pieces
    )


def _make_collector(
    task: AttemptContext,
    pairs: Iterable[Pair],
    writer: PieceWriter,
    partitioning: Partitioning,
    combiner: Callable[..., Any] | None,
    combine: Combiner | None,
) -> contract.MapOutputCollector:
    """Make the collector for lines, tables or pairs. `combine` was made from `combiner`."""
    memory_bytes = task.subjob.spec.memory_bytes
    ordering = task.ordering
    if can_be_sorted(pairs) and ordering == PLAIN and _preserves_form(combiner, pairs.form):
        assert combine is None or isinstance(combine, CombineAll)
        sorting = LineCollector(
            writer,
            partitioning,
            form=pairs.form,
            scratch=task.environment.scratch,
            combine=combine,
            memory_bytes=memory_bytes,
        )
        task.context.ending.callback(sorting.close)
        return sorting
    # Don't pre-aggregate when sampling, because those values are weights, not reducer input.
    may_aggregate = combiner is None and not ordering.sort_values and not task.subjob.sampling
    merge = partial_aggregation(task.step.reducer) if may_aggregate else combine
    collector = PairCollector(writer, partitioning, merge, ordering, memory_bytes)
    if isinstance(pairs, TableStream):
        return ItemCollector(writer, partitioning, ordering, collector)
    if not (isinstance(pairs, Results) and ordering == PLAIN and has_kernels()):
        return collector
    aggregate = aggregate_of(task.step.reducer, combiner)
    has_combiner = combiner is not None
    if has_combiner and aggregate is None:
        return collector
    from mapreduce.engine.shuffle.tables.collector import TableCollector  # it needs pyarrow

    return TableCollector(writer, partitioning, collector, aggregate, has_combiner, memory_bytes)


def _preserves_form(combiner: Any, form: LineForm) -> bool:
    """Return True if there is no combiner, or it writes lines in the same format as it reads."""
    return combiner is None or (isinstance(combiner, Executable) and combiner._form == form)


def named_reducer(task: AttemptContext) -> str | None:
    """Return the name of the step's built-in reducer if it may run on tables, or else None.

    That requires that the attempt processes all groups, in the default order.
    """
    is_plain = task.selection.is_whole and task.ordering == PLAIN
    return aggregate_of(task.step.reducer) if is_plain else None


def fetch_groups_lazily(task: AttemptContext, gather: Gather = group_by_key) -> Iterator[Group]:
    """Call `fetch_groups` only when the first group is read."""
    yield from fetch_groups(task, gather)


def fetch_groups(task: AttemptContext, gather: Gather) -> Iterator[Group]:
    """Wait for the partition's pieces, and let `gather` fetch them and merge them into groups."""
    assert isinstance(task.task_spec, ReduceTask)
    fetch = make_fetch(task.environment.pieces, task.task_spec.attempt.task.job)
    pieces = piece_fetcher.fetched_pieces(
        task.task_spec, task.wait_for_update, fetch, task.environment.scratch
    )
    fetched = task.context.ending.enter_context(pieces)
    task.fetched_pieces = fetched.pieces
    for column_types in {piece.column_types for piece in fetched.pieces}:
        task.context._engine.input_types.add(ColumnTypes.decode(column_types))
    with_pairs = (piece for piece in fetched.pieces if piece.records or not piece.column_types)
    fetched = fetched._replace(pieces=tuple(with_pairs))
    task.context.ending.enter_context(reporting_all_losses(fetched.pieces, fetched.fetch))
    task.counters.update(
        reduce_input_records=sum(piece.records for piece in fetched.pieces),
        reduce_input_bytes=sum(piece.size_bytes for piece in fetched.pieces),
    )
    task.progress.records = task.counters["reduce_input_records"]
    task.context._engine.measured = task.progress.fraction
    groups = gather(
        fetched.pieces,
        fetched.fetch,
        ordering=task.ordering,
        memory_bytes=task.subjob.spec.memory_bytes,
        scratch=task.environment.scratch,
        counters=task.counters,
        progress=task.progress,
    )
    return task.selection.select_groups(groups)


def make_partitioner(step: Step, reducers: int) -> Callable[[Any, int], int] | None:
    """Return the step's custom partitioner or `do_hash` as a function, or None if it has none."""
    if step.do_hash is not None:
        return HashPartitioner(step.do_hash, reducers)
    partitioner: Any = step.partitioner
    partition: Callable[[Any, int], int] | None = partitioner
    if isinstance(partitioner, type) or hasattr(partitioner, "partition"):
        instance = partitioner() if isinstance(partitioner, type) else partitioner
        partition = instance.partition
    return partition


def _make_combiner(combiner: Any, context: Context) -> Combiner | None:
    """Make the user's combiner from a class, an executable, or a function of two values."""
    if combiner is None:
        return None
    kind = getattr(combiner, "func", combiner)  # unwrap a `functools.partial`
    if not isinstance(kind, type | Executable):
        return Fold(combiner)
    instance = calling.instantiate(combiner, context)
    if is_executable_task(instance):
        instance.context = task_context.for_combiner(context)
        return CombineAll(instance.run_combiner)
    if not hasattr(instance, "reduce_all"):
        return calling.set_up_combiner(instance)
    instance.context = task_context.for_combiner(context)
    return CombineAll(functools.partial(_combine_all, instance))


def _combine_all(combiner: Any, groups: Iterable[Group]) -> Iterator[Pair]:
    with error_context.with_error_context(combiner.context):
        yield from calling.reduce_pairs(combiner, groups, Counter())
