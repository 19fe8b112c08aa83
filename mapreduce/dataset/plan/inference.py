"""Type inference for `Dataset.read(infer_types=True)`.

The client infers the types before it compiles a pipeline, and the job stores them. So all tasks use
the same types, whatever rows they read. The types travel as JSON, because the tasks of a job file
compile the pipeline again.
"""

import itertools
import json
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

from dynamo.store import MemoryStore, Store
from mapreduce.api import JOB_INPUTS, Input
from mapreduce.data import columnar, formats, inputs
from mapreduce.data.formats import hive
from mapreduce.data.formats.delimited import strict_types
from mapreduce.data.formats.delimited.batch_columns import FieldName
from mapreduce.data.formats.delimited.rows import ReadRows
from mapreduce.data.formats.delimited.strict_types import DEFAULT_NULLS, StrictType
from mapreduce.data.inputs import Slice, csv_sample
from mapreduce.data.locations import is_open_file, is_scan
from mapreduce.dataset.plan import sources
from mapreduce.dataset.plan.nodes import Node, Source, in_order
from mapreduce.dataset.verbs.inferred_types import InferredTypes
from mapreduce.dataset.verbs.rows import SelectOrNone
from mapreduce.errors import JobError

OPTION = "_inferred_types"
"""The internal option of `to_job` that contains the result of `infer`."""
NO_TYPES = "{}"
"""A value for the `_inferred_types` option that leaves all fields as strings."""

_USE_TYPES = "print the schema() of a dataset that reads sample files, and pass its types in types="


def infer(
    last: Node, store: Callable[[], Store | None], input_format: str, job_inputs: Sequence[str] = ()
) -> str:
    """Infer the types for all sources of a pipeline that ask for it.

    `store` returns the cluster's store, or None if the job runs on this machine. The result is
    JSON, or "" if no source asks for inference.
    """
    by_number = {
        number: _infer_source(source, store(), input_format, job_inputs)
        for number, source in enumerate(_inferring_sources(last, input_format))
    }
    return json.dumps(by_number) if by_number else ""


def decode(last: Node, input_format: str, encoded: str) -> dict[Source, InferredTypes]:
    """Return the types of each source that has CSV files, from the result of `infer`."""
    inferring = _inferring_sources(last, input_format)
    if inferring and not encoded:
        raise JobError(
            f"to_job looks at no file, so it can't infer types: {_USE_TYPES} instead of "
            "infer_types=True; a job file may also define the dataset itself, without to_job"
        )
    return {
        inferring[int(number)]: dict(fields)
        for number, fields in json.loads(encoded or NO_TYPES).items()
        if fields is not None
    }


def _inferring_sources(last: Node, input_format: str) -> list[Source]:
    nodes = (node for node in in_order(last) if isinstance(node, Source) and node.infer_types)
    return [source for source in nodes if any(_csv_inputs(source, input_format))]


def _csv_inputs(source: Source, input_format: str) -> Iterator[Input]:
    """Yield the inputs whose format allows CSV or TSV files."""
    for job_input, _ in sources.inputs_of(source, input_format):
        if (job_input.format or "").startswith(sources.MAY_BE_CSV):
            yield job_input


def _infer_source(
    source: Source, store: Store | None, input_format: str, job_inputs: Sequence[str]
) -> list[tuple[FieldName, str]] | None:
    """Return the fields that are not strings, with their types, or None without CSV files."""
    if JOB_INPUTS in source.origins:
        source = replace(source, origins=tuple(job_inputs))
    samples = _sample_fields(_csv_inputs(source, input_format), store)
    if not samples:
        return None
    nulls = ("", *(DEFAULT_NULLS if source.nulls is None else source.nulls))
    names = samples.keys() - sources.declared_fields(source)
    for operation in source.conversions:
        if isinstance(operation, SelectOrNone):
            names &= set(operation.names)
    # The order is fixed, so that a new file changes the job's fingerprint only by its types.
    types = ((name, samples[name].infer(nulls)) for name in sorted(names, key=str))
    return [(name, kind.name) for name, kind in types if kind is not None]


@dataclass
class _FieldSample:
    """The sampled values of one field, in all files."""

    strings: set[Any] = field(default_factory=set)
    arrays: list[Any] = field(default_factory=list)
    """The values that pyarrow has parsed."""
    has_semicolons: bool = False

    def add(self, values: Any, separator: str = "") -> None:
        if isinstance(values, tuple):
            self.strings.update(values)
        else:
            self.arrays.append(values)
        self.has_semicolons |= separator == ";"

    def infer(self, nulls: Sequence[str]) -> StrictType | None:
        """Return the narrowest type that accepts all values, or None for a string field."""
        strings = self.strings - {None, *nulls}
        array = columnar.parsing.present_values(self.arrays, nulls) if self.arrays else ()
        if not strings and not len(array):
            return None
        for kind in strict_types.candidates(has_semicolons=self.has_semicolons):
            unchecked = columnar.parsing.to_check(array, kind.parse, kind.grammar) if array else ()
            if all(map(kind.accepts, itertools.chain(strings, unchecked))):
                return kind
        return None


def _sample_fields(
    job_inputs: Iterable[Input], store: Store | None
) -> dict[FieldName, _FieldSample]:
    samples: dict[FieldName, _FieldSample] = defaultdict(_FieldSample)

    def add_partition_columns(path: str, file_format: formats.ReadFormat) -> None:
        if isinstance(file_format, ReadRows) and file_format.hive:
            for name, (value, _) in hive.values(Slice(path, 0, 0)).items():
                samples[name].add((value,))

    files: list[csv_sample.ListedFile] = []
    for job_input in job_inputs:
        input_format = formats.reading(job_input.format or "")
        if getattr(input_format, "pairs", False):
            raise JobError("infer_types=True needs rows, not pairs: read without pairs=yes")
        all_paths, chosen = _list_files(job_input, store)
        files += (csv_sample.ListedFile(part, input_format) for part in chosen)
        for path in all_paths:
            add_partition_columns(path, input_format.of_file(path))
    for rows in csv_sample.sample(files, MemoryStore() if store is None else store):
        add_partition_columns(rows.path, rows.file_format)  # an archive has folders too
        for name, values in rows.columns.items():
            samples[name].add(values, rows.separator)
    return samples


def _list_files(job_input: Input, store: Store | None) -> tuple[list[str], list[Slice]]:
    """Return the paths in all partitions of an input, and the files that the job will read."""
    kind, spec = sources.locate(job_input, store)
    if is_scan(spec.path):
        return [], []
    if is_open_file(spec.path) or (kind == "local" and Path(spec.path).is_fifo()):
        raise JobError(
            f"infer_types=True can't sample {spec.path!r}, because a pipe can be read only once: "
            f"save its data as a file, or {_USE_TYPES}"
        )
    store = MemoryStore() if store is None else store
    listing = inputs.find(kind, spec, store, None, task_per_file=True)
    splits = inputs.plan(kind, [spec], store, split_bytes=1 << 60, listed={spec.path: listing})
    return [file.path for file in listing], [part for split in splits for part in split.slices]
