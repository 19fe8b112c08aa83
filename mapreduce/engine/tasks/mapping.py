"""The first half of a map task: it reads the split and calls the mapper."""

import functools
from collections.abc import Callable, Iterator
from typing import Any

from msgspec.structs import replace

from mapreduce.api import Mapper, Pair
from mapreduce.columns.known_types import unrepresentable_time
from mapreduce.data import formats, inputs
from mapreduce.data.formats import Batch, ReadFormat, table_reader
from mapreduce.data.formats.contract import FileTooLarge
from mapreduce.data.formats.pickled import WritePickle
from mapreduce.data.formats.wanted import Wanted
from mapreduce.data.inputs import Reader, Slice, Split
from mapreduce.data.inputs.mixed_formats import MixCheck, members_to_read
from mapreduce.data.inputs.reader import AnyReader, Fetched
from mapreduce.data.locations import ITEMS
from mapreduce.engine.plan import plan_version
from mapreduce.engine.plan.specs import INTERMEDIATE_FORMAT
from mapreduce.engine.plan.task_errors import FinalError
from mapreduce.engine.shuffle import sampling
from mapreduce.engine.tasks import partition_values, pickled_input
from mapreduce.engine.tasks.attempt_context import AttemptContext
from mapreduce.engine.tasks.progress import ProgressReader
from mapreduce.engine.usercode import async_mappers, calling, functions
from mapreduce.engine.usercode.executables.streaming import is_executable_task
from mapreduce.errors import BadRecord


def map_split(task: AttemptContext) -> Iterator[Pair]:
    """Return the mapper's output for the task's split. Reading and mapping happen lazily."""
    mapper = make_mapper(task)
    own = calling.own_method(mapper)
    if own is not None and not task.input.has_old_rules:
        partition_values.check(task.map_task.split.slices, own)
    # Skipping bad records and `limit` both count and display whole records, so the reader
    # must not drop fields or rows.
    needs_rows = task.selection.may_leave_out or task.map_task.limit is not None
    wanted = None if own is None or needs_rows else own.wanted
    as_tables = calling.maps_tables(mapper)
    records = _read_selected(task, wanted, as_tables=as_tables)
    if own is not None and own.csv_refusal:
        records = _without_csv(task, records, own.csv_refusal)
    takes_objects = own is None and not as_tables and not is_executable_task(mapper)
    version = plan_version.of(task.subjob.spec.code.pipeline)
    if takes_objects and version >= 6 and _may_compare_records(task):
        records = map(_without_time_strings, records)
    return call_mapper(task, mapper, records, task.map_task.split)


def _may_compare_records(task: AttemptContext) -> bool:
    """Return whether a `Job` passes its records to any code, or pickles them for a later job."""
    subjob = task.subjob
    if subjob.reducers or not subjob.is_last_step:
        return True
    has_mapper = bool(task.input.mapper) or task.step.mapper not in (None, Mapper)
    return has_mapper or isinstance(formats.writing(subjob.output_format), WritePickle)


def _without_time_strings(batch: Batch) -> Batch:
    for name in batch.column_types.time_strings:
        raise unrepresentable_time(name)
    return batch


def _without_csv(task: AttemptContext, batches: Iterator[Batch], reason: str) -> Iterator[Batch]:
    """Yield the batches, or raise `BadRecord` at CSV rows, whose fields would all be strings."""
    input_format = formats.reading(task.input.format)
    for batch in batches:
        path = task.context.input
        if batch.size and input_format.of_file(path).has_untyped_fields:
            raise BadRecord(
                f"no types were inferred for {path!r}: give read infer_types=False to read its "
                f"fields as strings, or submit the job again. The cause: {reason}"
            )
        yield batch


def make_mapper(task: AttemptContext) -> Any:
    """Create the mapper for the split's input. The default mapper passes records unchanged."""
    own = task.input.mapper
    make = task.program.mappers[own] if own else task.step.mapper
    if task.map_task.split.is_scan and isinstance(make, calling.OwnFactory):
        make = make.for_pairs()
    return calling.instantiate(functions.factory(make or Mapper, Mapper), task.context)


def call_mapper(
    task: AttemptContext, mapper: Any, records: Iterator[Batch], split: Split
) -> Iterator[Pair]:
    """Call an executable, async or plain mapper with records of a split. Returns its pairs."""
    if split.slices:
        task.context.input = split.slices[0].visible_path  # `setup` may use it before any read
    if is_executable_task(mapper):
        are_pairs = task.input_step is not None or split.is_scan
        slices = [replace(part, path=part.visible_path) for part in split.slices]
        return mapper.run_mapper(records, slices, are_pairs=are_pairs)
    if async_mappers.is_async(mapper):
        return async_mappers.map_pairs(mapper, records, task.subjob.step_spec.concurrency)
    return calling.map_pairs(mapper, records)


def read_batches(
    task: AttemptContext, split: Split, wanted: Wanted | None = None, *, as_tables: bool
) -> Iterator[Batch]:
    """Yield the records of `split`, which is the task's split or a sample of it, in batches.

    Sets `context.input` to the current file. With `as_tables` each batch is a `TableBatch`.
    """
    input_spec = task.input
    input_format = input_spec.format
    wanted = wanted and wanted._replace(note=task.context._engine.reasons_for_rows.update)
    whole = task.map_task.split
    if wanted and wanted.as_tables:
        from mapreduce.data.formats.delimited import item_tables  # few jobs need it

        wanted = wanted._replace(parses_tables=item_tables.are_worthwhile(whole.slices, wanted))
    fetched = [] if split is whole else sampling.to_fetch(whole, split)
    read_split = Split(tuple(fetched)) if fetched else split
    sources = task.environment.sources()
    # A format with an explicit `trust` option does not match here, so the user's choice applies.
    is_pickle = input_format == INTERMEDIATE_FORMAT
    untrusted = pickled_input.protect(task, split.slices, sources) if is_pickle else ()
    progress = ProgressReader(AnyReader(sources), read_split.size_bytes)
    task.context._engine.measured = None if split.is_scan else progress.progress
    progress.prepare(split.slices)  # fetches the manifests of the files
    reader: Reader = Fetched(progress, fetched) if fetched else progress
    last_name = ""
    folder = task.environment.folder
    slices = split.slices
    if (version := plan_version.of(task.subjob.spec.code.pipeline)) < 6:
        slices = tuple(replace(p, is_literal=version < 5, predates_version_6=True) for p in slices)
    for part in slices:
        name = pickled_input.UNTRUSTED_FORMAT if part.path in untrusted else input_format
        if name != last_name:  # reuse the reader, as a split may have thousands of small files
            read_format = _choose_format(task, part, name)
            last_name = name
            read_file = (
                table_reader(read_format) if as_tables else _choose_reader(read_format, wanted)
            )
        mix = MixCheck(input_spec, archive=part.path)
        members = inputs.files_of(part, reader, read_format, folder)
        for file, file_reader in members_to_read(input_spec, part, members):
            task.context.input = file.visible_path
            for batch in _with_final_errors(read_file, file, file_reader):
                if batch.column_types:
                    task.context._engine.input_types.add(batch.column_types)
                    if not batch.size:
                        continue
                if file is not part:
                    mix.add(file.path)
                progress.begin(batch)
                yield batch


def _with_final_errors(
    read_file: Callable[[Slice, Reader], Iterator[Batch]], file: Slice, reader: Reader
) -> Iterator[Batch]:
    try:
        yield from read_file(file, reader)
    except FileTooLarge as error:  # no further attempt can help, and no record may be skipped
        raise FinalError(str(error)) from None


def find_sections(task: AttemptContext) -> list[Slice]:
    """Cut the task's split into slices that can be read alone: see `ReadFormat.sections`."""
    reader = AnyReader(task.environment.sources())
    reader.prepare(task.map_task.split.slices)
    input_format = formats.reading(task.input.format)
    sections: list[Slice] = []
    for part in task.map_task.split.slices:
        if not part.file_bytes:
            sections.append(part)
            continue
        ranges = input_format.of_file(part.path).sections(part, reader)
        sections += (
            replace(part, start=start, stop=stop, starts_record=not start) for start, stop in ranges
        )
    return sections


def _choose_reader(
    read_format: ReadFormat, wanted: Wanted | None
) -> Callable[[Slice, Reader], Iterator[Batch]]:
    read_wanted = getattr(read_format, "read_wanted", None)
    if wanted is None or read_wanted is None:
        return read_format.read
    return functools.partial(read_wanted, wanted=wanted)


def _choose_format(task: AttemptContext, part: Slice, name: str) -> ReadFormat:
    if part.source == "range" and part.path.startswith(ITEMS):
        from mapreduce.engine.usercode.shipping.items import ReadItems

        return ReadItems(task.environment.side_files)
    if part.source == "scan":
        from mapreduce.data.inputs.scan import ReadScan

        return ReadScan(task.environment.store, task.counters)
    if name == formats.FILES and part.source != "range":
        from mapreduce.data.formats.files import ReadCopies

        return ReadCopies(task.environment.scratch, task.context.ending)
    return inputs.reading(part, name)


def _read_selected(
    task: AttemptContext, wanted: Wanted | None, *, as_tables: bool
) -> Iterator[Batch]:
    """Read the task's split, and yield and count the selected records."""
    split = task.map_task.split
    left = task.map_task.limit
    task.counters["map_input_bytes"] += split.size_bytes
    if left == 0:
        return
    for batch in read_batches(task, split, wanted, as_tables=as_tables):
        if left is not None:
            batch = batch.part(0, left)
            left -= batch.size
        for selected in task.selection.select_records(batch, task.context.input):
            task.counters["map_input_records"] += selected.size
            yield selected
        if left == 0 or task.selection.is_done:
            return
