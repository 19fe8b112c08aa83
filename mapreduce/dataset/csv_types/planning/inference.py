"""Samples the CSV and TSV files of a pipeline, and infers the types of their fields.

The client infers the types when it submits a job, and the job stores them. So all tasks use the
same types, whatever rows they read.

If an input can't be sampled, the job is submitted all the same, because the input may contain no
CSV file, and the job reports a missing input best. A task that does meet such a file fails.

With `reuse`, cached results remain valid when a file is added, unless that file changes the types.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import replace

import msgspec

from dynamo.errors import DynamoError
from dynamo.store import MemoryStore, Store
from mapreduce.api import JOB_INPUTS, Input, Items, Origin, Result
from mapreduce.data import formats, inputs
from mapreduce.data.formats import by_ending
from mapreduce.data.inputs.mixed_formats import files_to_read
from mapreduce.data.inputs.partition_records import OutputSearch
from mapreduce.data.inputs.reader import Sources
from mapreduce.data.locations import is_scan, source_of
from mapreduce.dataset.csv_types import source_types
from mapreduce.dataset.csv_types.listings import ListedFile, Listing, may_contain_csv
from mapreduce.dataset.csv_types.source_types import SourceTypes
from mapreduce.dataset.plan import sources
from mapreduce.dataset.plan.nodes import Node, Source, in_order, operations_of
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


def has_fields(last: Node, types: Mapping[Source, SourceTypes]) -> bool:
    """Return whether a pipeline has sampled CSV fields, possibly from before a `persist`."""
    has_samples = any(not of_source.refusal for of_source in types.values())
    return has_samples or any(isinstance(n, Source) and n.earlier_lineage for n in in_order(last))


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
    sample = None
    try:
        listings = [_list_files(job_input, store) for job_input in job_inputs]
        if any(listings):
            from mapreduce.dataset.csv_types.planning.sampling import Sample  # slow to import

            sample = Sample()
            sample.read(listings, store)
    except (DynamoError, OSError) as error:
        return SourceTypes(refusal=f"the program could not sample the input: {error}")
    return sample.types_of(source) if sample and sample.in_files else SourceTypes(refusal=_NO_ROWS)


def _list_files(job_input: Input, store: Store | None) -> Listing | None:
    """List an input, or return None if it has no CSV or TSV file."""
    kind, spec = sources.locate(job_input, store)
    # A large table is not listed twice only to find that it has the format that its name says.
    by_name = by_ending.format_of(spec.path.rstrip("/")) if spec.format.startswith("auto") else ""
    if is_scan(spec.path) or by_name.startswith(("parquet", "json")):
        return None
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
    if not any(may_contain_csv(file.path, input_format) for file in listing):
        return None
    splits = inputs.plan(kind, [spec], store, split_bytes=1 << 60, listed={spec.path: listing})
    paths = [file.path for file in files_to_read(spec, listing)]
    source = source_of(kind, spec.path)
    outputs = OutputSearch(Sources(store)[source], source, spec.path)
    files = [ListedFile(part, input_format, outputs) for split in splits for part in split.slices]
    return Listing(input_format, paths, files)
