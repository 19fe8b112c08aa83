"""How the sources of a dataset are read, and how large they are."""

import contextlib
import csv
import glob
import math
from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace

from dynamo.errors import DynamoError
from dynamo.store import MemoryStore, Store
from mapreduce.api import JOB_INPUTS, Input, Items, Origin, Result
from mapreduce.columns.exact_columns import NO_TYPE, OTHERS, UNKNOWN, Columns
from mapreduce.data import formats, inputs
from mapreduce.data.columnar.tables import ItemTable
from mapreduce.data.formats import hive
from mapreduce.data.formats.delimited.row_borders import FIELD_CHARACTERS
from mapreduce.data.formats.options import Spelling
from mapreduce.data.inputs import Files, InputSpec, content_sizes
from mapreduce.data.inputs.numbers import parsed
from mapreduce.data.locations import (
    RANGE,
    SCANS,
    is_open_file,
    is_scan,
    is_uploaded,
    is_within_scan,
    with_home,
)
from mapreduce.data.slices import Slice
from mapreduce.dataset.base.operations import Operation
from mapreduce.dataset.base.records import (
    Listed,
    Pairs,
    RejectInvalid,
    UnpackFiles,
    UnpackStored,
    Values,
)
from mapreduce.dataset.csv_types.source_types import SourceTypes
from mapreduce.dataset.plan.nodes import Node, Source
from mapreduce.dataset.verbs import sql_verbs
from mapreduce.engine.plan import plan_version
from mapreduce.engine.usercode.shipping.staged_items import StagedItems
from mapreduce.runners import result_inputs
from mapreduce.runners.result import RunResult

ITEM_BYTES = 100
"""The assumed size of an item, for sources of which only the item count is known."""
COMPRESSION = 5
"""The minimum compression ratio that is assumed when estimating a file's content size."""
RANGE_TASKS = 32
RANGE_NUMBERS = 1_000_000
MAX_TASKS = 10_000
"""The maximum default number of tasks for `Dataset.range`.

A range gets `RANGE_TASKS` tasks, or more if each would exceed `RANGE_NUMBERS` numbers.
"""
MAY_BE_CSV = ("auto", "csv", "tsv")
"""The formats that can read CSV or TSV files."""
_FIT_BIGINT = {"int8", "int16", "int32", "int64", "uint8", "uint16", "uint32"}
_DEFAULTS = {"json": {"values": "yes"}, "jsonlines": {"values": "yes"}, "parquet": {"split": "yes"}}
"""The format options whose defaults differ between a `Dataset` and a plain `Job`."""


class EncodedTables(Items):
    """The source of `from_arrow`. Each item is the table of one task."""


def range_input(count: int, per_task: int | None) -> str:
    """Return the input path for the numbers from 0 to `count` - 1.

    >>> range_input(100, None), range_input(10**9, None), range_input(100, 7)
    ('range:100:each=4', 'range:1000000000:each=1000000', 'range:100:each=7')
    """
    usual = min(-(-count // RANGE_TASKS), RANGE_NUMBERS)
    return f"{RANGE}{count}:each={per_task or max(1, usual, -(-count // MAX_TASKS))}"


def has_chosen_tasks(origin: Origin) -> bool:
    """Return whether the user has set `per_task` for a source of items or numbers."""
    if isinstance(origin, Items):
        return origin._has_chosen_tasks
    return _is_range(origin) and origin != range_input(parsed(str(origin)).size, None)


def inputs_of(source: Source, input_format: str) -> list[tuple[Input, Operation]]:
    """Return a source's inputs, each with the operation that turns its records into items."""
    pairs = (_input(origin, source, input_format) for origin in source.origins)
    return [(replace(input_, _partitions=source.partitions), reader) for input_, reader in pairs]


def _input(origin: Origin, source: Source, job_format: str) -> tuple[Input, Operation]:
    if isinstance(origin, EncodedTables) or _is_range(origin):
        return Input(origin), Values()
    if isinstance(origin, Items):
        return Input(origin), Listed()
    own_format = source.format
    if isinstance(origin, Result) and own_format is None:
        is_partitioned = result_inputs.is_partitioned(origin)
        own_format = formats.reading_back(origin.output_format, is_partitioned=is_partitioned)
    name = own_format or job_format
    if not isinstance(origin, Result):
        name = with_header(name)
    form = Spelling.of(name)
    form = form.with_defaults(**_DEFAULTS.get(form.name, {}))
    read_format = formats.reading(str(form))
    if form.name == "pickle":
        unpack = UnpackStored if source.runs_with else UnpackFiles
        return Input(origin, str(form)), unpack(("__main__", *source.modules))
    if form.name in ("pairs", "whole", formats.FILES) or getattr(read_format, "pairs", False):
        return Input(origin, str(form)), Pairs()
    if source.rejects_invalid and hasattr(read_format, "invalid"):
        form = form.with_defaults(invalid="bytes")
    has_tables = hasattr(read_format, "read_tables") and getattr(read_format, "header", True)
    return Input(origin, str(form)), Values(str(form) if has_tables else "")


def conversions_of(
    input_: Input, source: Source, types: SourceTypes | None
) -> tuple[Operation, ...]:
    """Return the operations that follow the reader of an input."""
    conversions = source.conversions
    if types is not None and not types.refusal and input_.format:
        from mapreduce.dataset.csv_types import source_conversions  # only CSV files need it

        conversions = source_conversions.conversions(source, types, input_.format)
    if types is not None and types.widened:
        casts = {name: '"{}"::bigint'.format(name.replace('"', '""')) for name in types.widened}
        conversions = sql_verbs.adding(casts, None), *conversions
    if (
        source.rejects_invalid
        and Spelling.of(input_.format or "").options.get("invalid") == "bytes"
    ):
        return RejectInvalid(), *conversions
    return conversions


def with_header(input_format: str) -> str:
    """Add header=yes to a CSV or TSV format, which is the default for datasets.

    >>> with_header("csv:hive=yes"), with_header("tsv:header=no")
    ('csv:hive=yes:header=yes', 'tsv:header=no')
    """
    form = Spelling.of(input_format)
    is_table = form.name in ("csv", "tsv") and form.options.get("pairs") != "yes"
    return str(form.with_defaults(header="yes")) if is_table else input_format


def with_split(job_input: Input) -> Input:
    """Enable the splitting of an input's large CSV files, unless the user has set `split`.

    It stays off if `csv.field_size_limit` was raised, as fields may then be too long to split.
    """
    form = Spelling.of(job_input.format or "")
    if form.name not in ("csv", "auto") or csv.field_size_limit() > FIELD_CHARACTERS:
        return job_input
    return replace(job_input, format=str(form.with_defaults(split="large")))


def with_times(job_input: Input, times: str) -> Input:
    """Add an action's `times` option to an input's format, unless the format already sets it."""
    form = Spelling.of(job_input.format or "")
    if times == "exact" or form.name not in ("parquet", "auto"):
        return job_input
    return replace(job_input, format=str(form.with_defaults(times=times)))


def is_divided_alike(
    job_input: Input, other_format: str | None, store: Callable[[], Store | None]
) -> bool:
    """Return whether another format, as from `with_split`, divides the same files of an input."""
    if job_input.format == other_format:
        return True
    own, other = (formats.reading(name or "auto") for name in (job_input.format, other_format))
    return all(
        own.of_file(file.path).divides(file.size_bytes)
        == other.of_file(file.path).divides(file.size_bytes)
        for file in _files(job_input, store()) or ()
    )


def without_repeats(origins: Sequence[Origin]) -> tuple[Origin, ...]:
    """Drop repeated origins, and the scans whose keys another scan includes.

    A job's plan would do this too, but not for a scan that is stored for several readers.
    """
    if plan_version.current() < 5:
        return tuple(dict.fromkeys(origins))
    scans = [origin for origin in origins if isinstance(origin, str) and origin.startswith(SCANS)]
    included = {scan for scan in scans if any(is_within_scan(scan, other) for other in scans)}
    return tuple(origin for origin in dict.fromkeys(origins) if origin not in included)


def shared_scans(readers: Mapping[Node, int], job_has_scan: bool) -> set[Origin]:
    """Return the `scan:` inputs that are read more than once, given each node's consumer count.

    This looks only at names, not at local files, because tasks compile a job file again on
    other machines and must reach the same result.
    """
    scans: Counter[Origin] = Counter()
    for node, count in readers.items():
        for origin in node.origins if isinstance(node, Source) else ():
            is_named = isinstance(origin, str) and origin.startswith(SCANS)
            if is_named or (origin is JOB_INPUTS and job_has_scan):
                scans[origin] += count
    return {origin for origin, count in scans.items() if count > 1}


def _is_range(origin: Origin) -> bool:
    return isinstance(origin, str) and origin.startswith(RANGE)


def known_bytes(source: Source) -> float:
    """Estimate a source's size without any I/O; infinity if the source has files."""
    return sum(map(_known_bytes, source.origins))


def _known_bytes(origin: Origin) -> float:
    if isinstance(origin, EncodedTables):
        return len(origin._content)
    if isinstance(origin, StagedItems):
        return max(origin.size_bytes, origin.count * ITEM_BYTES)
    if isinstance(origin, Items):
        return origin.count * ITEM_BYTES
    return parsed(str(origin))[0] * ITEM_BYTES if _is_range(origin) else math.inf


def stored_bytes(
    source: Source, store: Store | None, job_inputs: Sequence[str], max_bytes: int
) -> float:
    """Estimate a source's decompressed size; infinity if unknown, as for a pipe or missing file.

    `store` is the cluster's store, or None for a local job. If the size seems to be within
    `max_bytes`, compressed files are read to measure their content.
    """
    origins = job_inputs if JOB_INPUTS in source.origins else source.origins
    size_bytes = 0.0 if origins else math.inf
    for origin in origins:
        size_bytes += _stored_bytes(origin, source, store, max_bytes - size_bytes)
    return size_bytes


def _stored_bytes(origin: Origin, source: Source, store: Store | None, max_bytes: float) -> float:
    if (known := _known_bytes(origin)) < math.inf:
        return known
    name = _input(origin, source, "auto")[0].format or "auto"
    if (parts := _files(Input(origin, name, _partitions=source.partitions), store)) is None:
        return math.inf
    store = MemoryStore() if store is None else store
    packed = [part for part in parts if content_sizes.is_compressed(part, name)]
    packed_bytes = sum(part.size_bytes for part in packed)
    plain_bytes = sum(part.size_bytes for part in parts) - packed_bytes
    content_bytes = packed_bytes * COMPRESSION
    if packed and plain_bytes + content_bytes <= max_bytes:
        measured = content_sizes.measured(packed, name, store, max_bytes - plain_bytes)
        content_bytes = max(content_bytes, measured)
    return plain_bytes + content_bytes


def table_bytes(source: Source, store: Store | None, job_inputs: Sequence[str]) -> float:
    """Estimate a source's size like `stored_bytes`; infinity unless it is read as tables."""
    if JOB_INPUTS in source.origins:
        source = replace(source, origins=tuple(job_inputs))
    if all(has_tables(job_input, lambda: store) for job_input, _ in inputs_of(source, "auto")):
        return stored_bytes(source, store, (), max_bytes=0)
    return math.inf


def has_tables(job_input: Input, store: Callable[[], Store | None]) -> bool:
    """Return whether an input is read as tables: Parquet, large CSV or TSV, or stored tables."""
    name = Spelling.of(job_input.format or "").name
    if name == "pickle" and isinstance(job_input.path, RunResult):
        frames = (frame.pairs for frame in job_input.path._frames() if frame.size)
        return isinstance(next(frames, None), ItemTable)
    if name in MAY_BE_CSV and (files := _files(job_input, store())):
        from mapreduce.data.formats.delimited import item_tables, rows  # few jobs need them

        form = formats.reading(job_input.format or "")
        parses = item_tables.are_worthwhile(files)
        forms = (form.of_file(file.path) for file in files if not file.stand_in)
        return all(
            parses and fmt.has_item_tables
            if isinstance(fmt, rows.ReadRows)
            else hasattr(fmt, "read_wanted")
            for fmt in forms
        )
    return name == "parquet"


def mixed_integers(job_inputs: Iterable[Input], store: Store | None) -> list[str]:
    """Return the integer columns whose width differs between the inputs' Parquet files."""
    kinds = defaultdict(set)
    reader = inputs.open_reader(MemoryStore() if store is None else store)
    for job_input in job_inputs:
        reader.prepare(parts := _files(job_input, store) or [])
        for part in parts:
            form = formats.reading(job_input.format or "").of_file(part.path)
            for field in form.row_type(part, reader) if hasattr(form, "row_type") else ():
                kinds[field.name].add(str(field.type))
    return sorted(name for name, own in kinds.items() if len(own) > 1 and own <= _FIT_BIGINT)


def file_schemas(
    source: Source, input_format: str, store: Store | None, max_files: int | None
) -> Iterator[Columns]:
    """Yield the column names in each input's first files, or `UNKNOWN` if a file doesn't tell."""
    reader = inputs.open_reader(MemoryStore() if store is None else store)
    for job_input, unpack in inputs_of(source, input_format):
        name = job_input.format or ""
        is_table = isinstance(unpack, Values) and name.startswith((*MAY_BE_CSV, "parquet"))
        parts = (_files(job_input, store) or [])[:max_files] if is_table else []
        if not parts:
            yield UNKNOWN
        reader.prepare(parts)
        for part in parts:
            form = formats.reading(name).of_file(part.path)
            columns: Iterable[str] = UNKNOWN
            with contextlib.suppress(DynamoError, OSError):  # the job may never reach this file
                if hasattr(form, "row_type"):
                    columns = [field.name for field in form.row_type(part, reader)]
                elif getattr(form, "has_item_tables", False):
                    batches = form.read(part, reader)
                    columns = next((batch.column_types.columns for batch in batches), UNKNOWN)
            yield dict.fromkeys([*columns, *hive.columns_in(part.path)], NO_TYPE)
            if OTHERS in columns:
                return


def locate(job_input: Input, store: Store | None) -> tuple[Files, InputSpec]:
    """Return where the client finds an input. `store` is None unless the job is for a cluster."""
    origin = job_input.path
    path = (
        glob.escape(result_inputs.folder_of(origin)) if isinstance(origin, Result) else str(origin)
    )
    files: Files = "local" if store is None or is_uploaded(path) else "store"
    path = with_home(path)
    return files, InputSpec(path, job_input.format or "auto", partitions=job_input._partitions)


def _files(job_input: Input, store: Store | None) -> list[Slice] | None:
    """Return a slice for each file of an input, or None if the files can't be listed."""
    files, spec = locate(job_input, store)
    if is_open_file(spec.path) or is_scan(spec.path):
        return None
    try:
        store = MemoryStore() if store is None else store
        splits = inputs.plan(files, [spec], store, split_bytes=1 << 40)
    except DynamoError:
        return None
    return [part for split in splits for part in split.slices]
