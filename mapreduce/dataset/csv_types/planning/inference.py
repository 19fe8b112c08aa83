"""Samples the CSV and TSV files of a pipeline, and infers the types of their fields.

The client infers the types when it submits a job, and the job stores them. So all tasks use the
same types, whatever rows they read.

If an input can't be sampled, the job is submitted all the same, because the input may contain no
CSV file, and the job reports a missing input best. A task that does meet such a file fails.

With `reuse`, cached results remain valid when a file is added, unless that file changes the types.
"""

from collections import defaultdict
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field, replace

import msgspec

from dynamo.errors import DynamoError
from dynamo.store import MemoryStore, Store
from mapreduce.api import JOB_INPUTS, Input, Items, Origin, Result
from mapreduce.data import formats, inputs
from mapreduce.data.formats import by_ending, hive
from mapreduce.data.formats.delimited.rows import ReadRows
from mapreduce.data.inputs import Slice
from mapreduce.data.inputs.mixed_formats import files_to_read
from mapreduce.data.inputs.partition_records import OutputSearch
from mapreduce.data.inputs.reader import Sources
from mapreduce.data.locations import is_scan, source_of
from mapreduce.dataset.base.fields import near_miss
from mapreduce.dataset.csv_types import csv_sample, field_choices, source_types
from mapreduce.dataset.csv_types.conversion import FieldName
from mapreduce.dataset.csv_types.csv_sample import ListedFile
from mapreduce.dataset.csv_types.decimal_marks import DecimalMarks
from mapreduce.dataset.csv_types.declared_types import NUMBER_TYPES
from mapreduce.dataset.csv_types.sampled import FieldValues
from mapreduce.dataset.csv_types.source_types import PARTITION, FieldType, SourceTypes
from mapreduce.dataset.plan import sources
from mapreduce.dataset.plan.nodes import Node, Source, in_order, operations_of
from mapreduce.dataset.verbs.rows import SelectOrNone
from mapreduce.dataset.verbs.sql_verbs import UsesSql
from mapreduce.engine.plan import plan_version
from mapreduce.errors import JobError
from mapreduce.runners import result_inputs
from mapreduce.runners.local import pipes

OPTION = "_inferred_types"
"""The internal option of `to_job` that contains the result of `infer`."""

_NO_ROWS = "the sample had no CSV or TSV rows; if an archive has other files too, unpack it"
_NOT_SUBMITTED = "the job was made from the steps of a dataset, instead of by its `to_job`"


def infer(
    last: Node,
    store: Callable[[], Store | None],
    input_format: str,
    job_inputs: Sequence[Origin] = (),
) -> str:
    """Infer the types for all sources of a pipeline, and return them in their stored form.

    `store` returns the cluster's store, or None if the job runs on this machine. The result is ""
    if no source has types to infer.
    """
    applied = (op for node in in_order(last) for op in operations_of(node))
    sees_widths = any(
        e.width_sensitive for op in applied if isinstance(op, UsesSql) for e in op.expressions
    )
    by_number = {}
    for number, source in enumerate(_inferring_sources(last, input_format)):
        of_source = list(_csv_inputs(source, input_format, job_inputs))
        widened = sources.mixed_integers(of_source, store()) if sees_widths else ()
        types = _infer_source(source, of_source, store())
        by_number[number] = msgspec.structs.replace(types, widened=tuple(widened))
    return source_types.encode(by_number) if by_number else ""


def decode(last: Node, input_format: str, encoded: str) -> dict[Source, SourceTypes]:
    """Return the types of each source from the result of `infer`, or from "" before that."""
    inferring = _inferring_sources(last, input_format)
    if not encoded:
        return dict.fromkeys(inferring, SourceTypes(refusal=_NOT_SUBMITTED))
    return {inferring[number]: types for number, types in source_types.decode(encoded).items()}


def reads_pipes(last: Node) -> bool:
    """Return whether a pipeline has an input that must be copied before it can be sampled."""
    origins = (path for node in in_order(last) if isinstance(node, Source) for path in node.origins)
    return any(isinstance(origin, str) and pipes.is_pipe(origin) for origin in origins)


def _inferring_sources(last: Node, input_format: str) -> list[Source]:
    modes = (True, None) if plan_version.current() >= 5 else (True,)
    nodes = (node for node in in_order(last) if isinstance(node, Source))
    return [
        source
        for source in nodes
        if source.infer_types in modes and any(_csv_inputs(source, input_format, [JOB_INPUTS]))
    ]


def _csv_inputs(source: Source, input_format: str, job_inputs: Sequence[Origin]) -> Iterator[Input]:
    """Yield the inputs whose format allows CSV or TSV rows."""
    for job_input, _ in sources.inputs_of(source, input_format):
        name = job_input.format or ""
        if not name.startswith(sources.MAY_BE_CSV):
            continue
        if getattr(formats.reading(name), "pairs", False):
            if source.infer_types:
                raise JobError("infer_types=True needs rows, not pairs: read without pairs=yes")
        elif job_input.path is JOB_INPUTS:
            paths = (path for path in job_inputs if not isinstance(path, Items))
            yield from (replace(job_input, path=path) for path in paths)
        else:
            yield job_input


def _infer_source(source: Source, job_inputs: Sequence[Input], store: Store | None) -> SourceTypes:
    sample = _Sample()
    try:
        sample.read(job_inputs, store)
    except (DynamoError, OSError) as error:
        return SourceTypes(refusal=f"the program could not sample the input: {error}")
    if not sample.in_files:
        return SourceTypes(refusal=_NO_ROWS)
    values = sample.in_files
    for name in sample.in_paths.keys() - sample.recorded if source.infer_types else ():
        values[name].add(tuple(sample.in_paths[name]))
    _check_named(source, [*values, *sample.in_paths])
    # The order is fixed, so that a new file changes the job's fingerprint only by its types.
    names = sorted(values.keys() | sample.in_paths.keys(), key=str)
    for operation in source.conversions:
        if isinstance(operation, SelectOrNone):
            kept = {*operation.names, *source.declared.types}
            names = [name for name in names if name in kept]
    return SourceTypes(tuple(_field_types(source, names, values)), sample.has_other_formats)


def _field_types(
    source: Source, names: Sequence[FieldName], values: dict[FieldName, FieldValues]
) -> Iterator[FieldType]:
    typed = source.declared.with_inferred_nulls(source.nulls, in_strings=False)
    not_numbers = {name for name, kind in typed.types.items() if kind not in NUMBER_TYPES}
    marks = DecimalMarks({n: v for n, v in values.items() if n not in not_numbers}, source.nulls)
    for name in names:
        # In rows without a header, `types` may count from the end.
        key = name - len(values) if isinstance(name, int) and name not in typed.types else name
        if key in typed.types:
            sampled = values.get(name, FieldValues())
            yield field_choices.declared(key, sampled, typed, marks)
        elif name in values:
            yield field_choices.inferred(name, values[name], source.nulls, marks)
        else:
            yield FieldType(name, PARTITION)


def _check_named(source: Source, names: Sequence[FieldName]) -> None:
    """Raise `JobError` if `nulls` misspells a field, because the entry would have no effect."""
    for name, _ in source.nulls.by_field:
        if name not in names and (cause := near_miss(name, names)):
            raise JobError(f"nulls names the field {name!r}, which the files lack{cause}")


@dataclass
class _Sample:
    """The sampled values of all fields of a source."""

    in_files: dict[FieldName, FieldValues] = field(default_factory=lambda: defaultdict(FieldValues))
    in_paths: dict[FieldName, set[object]] = field(default_factory=lambda: defaultdict(set))
    """The values of the partition columns."""
    recorded: set[str] = field(default_factory=set)
    """The partition columns whose types were recorded by the job that wrote them."""
    has_other_formats: bool = False

    def read(self, job_inputs: Sequence[Input], store: Store | None) -> None:
        files: list[ListedFile] = []
        for job_input in job_inputs:
            input_format = formats.reading(job_input.format or "")
            all_paths, chosen = _list_files(job_input, store)
            files += chosen
            self.has_other_formats |= not chosen
            self.recorded.update(*(file.part.recorded_columns for file in chosen))
            for path in all_paths:
                self._add_path(path, input_format.of_file(path))
        for rows in csv_sample.sample(files, MemoryStore() if store is None else store):
            self._add_path(rows.path, rows.file_format)  # an archive has folders too
            for (name, values), written in zip(rows.columns.items(), rows.written):
                self.in_files[name].add(values, rows.path, rows.separator)
                self.in_files[name].written.add(written)

    def _add_path(self, path: str, file_format: formats.ReadFormat) -> None:
        if not isinstance(file_format, ReadRows):
            self.has_other_formats = True
        elif file_format.hive:
            for name, (value, _) in hive.values(Slice(path, 0, 0)).items():
                self.in_paths[name].add(value)


def _list_files(job_input: Input, store: Store | None) -> tuple[list[str], list[ListedFile]]:
    """Return the paths in all partitions of an input, and the files that the job will read.

    Both are empty if the input has no CSV or TSV file.
    """
    kind, spec = sources.locate(job_input, store)
    # A large table is not listed twice only to find that it has the format that its name says.
    by_name = by_ending.format_of(spec.path.rstrip("/")) if spec.format.startswith("auto") else ""
    if is_scan(spec.path) or by_name.startswith(("parquet", "json")):
        return [], []
    if kind == "local" and pipes.is_pipe(spec.path):
        spec = msgspec.structs.replace(spec, path=pipes.copy_of(spec.path))
    parts = None
    if isinstance(job_input.path, Result) and job_input.path.parts:
        path, parts = result_inputs.resolve(job_input.path)
        spec = msgspec.structs.replace(spec, path=path)
    store = MemoryStore() if store is None else store
    listing = inputs.find(kind, spec, store, None, task_per_file=True)
    if parts:
        listing = parts.select(spec.path, listing)
    input_format = formats.reading(spec.format)
    if not any(csv_sample.may_contain_csv(file.path, input_format) for file in listing):
        return [], []
    splits = inputs.plan(kind, [spec], store, split_bytes=1 << 60, listed={spec.path: listing})
    paths = [file.path for file in files_to_read(spec, listing)]
    source = source_of(kind, spec.path)
    outputs = OutputSearch(Sources(store)[source], source, spec.path)
    return paths, [ListedFile(part, input_format, outputs) for s in splits for part in s.slices]
