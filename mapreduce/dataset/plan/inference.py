"""Type inference for `Dataset.read(infer_types=True)`.

The client infers the types before it compiles a pipeline, and the job stores them. So all tasks use
the same types, whatever rows they read. The types travel as JSON, because the tasks of a job file
compile the pipeline again.

With `reuse`, cached results remain valid when a file is added, unless that file changes the types.
"""

import itertools
import json
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence, Sized
from dataclasses import dataclass, field, replace
from typing import Any, NamedTuple

import msgspec

from dynamo.store import MemoryStore, Store
from dynamo.system import lookup
from mapreduce.api import JOB_INPUTS, Input, Result
from mapreduce.data import columnar, formats, inputs
from mapreduce.data.formats import hive
from mapreduce.data.formats.contract import shown
from mapreduce.data.formats.delimited import nearly_numeric, strict_types
from mapreduce.data.formats.delimited.batch_columns import FieldName
from mapreduce.data.formats.delimited.rows import ReadRows
from mapreduce.data.formats.delimited.strict_types import DEFAULT_NULLS, FLOAT, StrictType
from mapreduce.data.inputs import Slice, csv_sample
from mapreduce.data.locations import is_open_file, is_scan
from mapreduce.dataset.plan import sources
from mapreduce.dataset.plan.nodes import Node, Source, in_order
from mapreduce.dataset.verbs.inferred_types import DECLARED, InferredTypes
from mapreduce.dataset.verbs.rows import SelectOrNone
from mapreduce.errors import JobError
from mapreduce.runners import result_inputs
from mapreduce.runners.start_warnings import warn_once

OPTION = "_inferred_types"
"""The internal option of `to_job` that contains the result of `infer`."""
NO_TYPES = "{}"
"""A value for the `_inferred_types` option that leaves all fields as strings."""
SHOWN_FIELDS = 8

_USE_TYPES = "take the schema() of a dataset that reads sample files, and pass it as types="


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
    """Return the entries of the source's `InferredTypes`, or None without CSV files."""
    if JOB_INPUTS in source.origins:
        source = replace(source, origins=tuple(job_inputs))
    samples, is_partial = _sample_fields(_csv_inputs(source, input_format), store)
    if not samples:
        return None
    nulls = ("", *(DEFAULT_NULLS if source.nulls is None else source.nulls))
    names = samples.keys() - sources.declared_fields(source)
    for operation in source.conversions:
        if isinstance(operation, SelectOrNone):
            names &= set(operation.names)
    # The order is fixed, so that a new file changes the job's fingerprint only by its types.
    fields = {name: samples[name].without(nulls) for name in sorted(names, key=str)}
    types = {name: values.infer() for name, values in fields.items()}
    strings = {name: fields[name] for name, kind in types.items() if kind is None}
    regional = {name: text for name, f in strings.items() if (text := f.regional_number())}
    _warn_of_regional_numbers(strings, regional)
    _warn_of_odd_values({name: strings[name] for name in strings if name not in regional}, nulls)
    if is_partial:
        _warn_of_empty_fields(strings)
    declared = [(name, DECLARED) for name in sources.declared_fields(source) if name in samples]
    return [(name, kind.name) for name, kind in types.items() if kind is not None] + declared


def _warn_of_regional_numbers(
    fields: Mapping[FieldName, "_FieldValues"], examples: Mapping[FieldName, str]
) -> None:
    """Warn about the string fields that contain numbers such as 1,005.00 or 3,5."""
    if names := list(examples)[:SHOWN_FIELDS]:
        listed = ", ".join(f"{name!r} contains {shown(examples[name])}" for name in names)
        warn_once(
            f"numbers in {fields[names[0]].path!r} stay strings, so '9' is above '10', because "
            f"{listed}{_others(examples)}: convert them in `with_columns`, or declare str in "
            "types=; see docs/reference/dataset-methods.md#spreadsheet-exports"
        )


def _warn_of_odd_values(fields: Mapping[FieldName, "_FieldValues"], nulls: Sequence[str]) -> None:
    """Warn about the string fields that would be numeric without a few of their values."""
    odd = {name: values for name, sample in fields.items() if (values := sample.odd_values())}
    if not odd:
        return
    names = list(odd)[:SHOWN_FIELDS]
    listed = ", ".join(f"{name!r} contains {' and '.join(map(shown, odd[name]))}" for name in names)
    advised = dict.fromkeys(itertools.chain(filter(None, nulls), *(odd[name] for name in names)))
    warn_once(
        f"numbers in {fields[names[0]].path!r} stay strings, so '9' is above '10', because "
        f"{listed}{_others(odd)}: give read nulls=[{', '.join(map(shown, advised))}] if these "
        "stand for a missing value in every field, or declare a type such as float or str in types="
    )


def _warn_of_empty_fields(fields: Mapping[FieldName, "_FieldValues"]) -> None:
    if names := [name for name, sample in fields.items() if sample.is_empty]:
        warn_once(
            f"the sample of {fields[names[0]].path!r} has no value for "
            f"{', '.join(map(repr, names[:SHOWN_FIELDS]))}{_others(names)}, so any later values "
            f"are strings: declare the type, as in types={{{names[0]!r}: float}}"
        )


def _others(names: Sized) -> str:
    return f" (and {len(names) - SHOWN_FIELDS:,} more fields)" if len(names) > SHOWN_FIELDS else ""


@dataclass
class _FieldSample:
    """The sampled values of one field, in all files."""

    strings: set[Any] = field(default_factory=set)
    arrays: list[Any] = field(default_factory=list)
    """The values that pyarrow has parsed."""
    has_semicolons: bool = False
    path: str = ""
    """The first sampled file that has the field."""

    def add(self, path: str, values: Any, separator: str = "") -> None:
        self.path = self.path or path
        if isinstance(values, tuple):
            self.strings.update(values)
        else:
            self.arrays.append(values)
        self.has_semicolons |= separator == ";"

    def without(self, nulls: Sequence[str]) -> "_FieldValues":
        array = columnar.parsing.present_values(self.arrays, nulls) if self.arrays else ()
        return _FieldValues(self.strings - {None, *nulls}, array, self.has_semicolons, self.path)


class _FieldValues(NamedTuple):
    """A complete `_FieldSample` without its missing values."""

    strings: set[str]
    array: Any
    has_semicolons: bool
    path: str

    @property
    def is_empty(self) -> bool:
        return not self.strings and not len(self.array)

    def infer(self) -> StrictType | None:
        """Return the narrowest type that accepts all values, or None for a string field."""
        if self.is_empty:
            return None
        array = self.array
        for kind in strict_types.candidates(has_semicolons=self.has_semicolons):
            unchecked = columnar.parsing.to_check(array, kind.parse, kind.grammar) if array else ()
            if all(map(kind.accepts, itertools.chain(self.strings, unchecked))):
                return kind
        return None

    def odd_values(self) -> list[str]:
        """Return the values that are not numbers if the field is nearly numeric, otherwise []."""
        odd = nearly_numeric.odd_values(self._candidates())
        return sorted(odd) if self._tolerates(odd) else []

    def regional_number(self) -> str:
        """Return a value such as 1,005.00 if the field is nearly numeric with such values."""
        regional = []

        def others() -> Iterator[str]:
            for text in self._candidates():
                if nearly_numeric.REGIONAL_NUMBER.fullmatch(text):
                    regional.append(text)
                else:
                    yield text

        odd = nearly_numeric.odd_values(others())
        return min(regional) if regional and self._tolerates(odd) else ""

    def _candidates(self) -> Iterator[str]:
        """Yield at least the values that are not numbers."""
        yield from self.strings
        # The first values rule out most string fields, which saves a pass over the whole array.
        yield from map(str, self.array[: nearly_numeric.ENOUGH_VALUES])
        if self.array:
            yield from columnar.parsing.to_check(self.array.unique(), FLOAT.parse, FLOAT.grammar)

    def _tolerates(self, odd: Sized) -> bool:
        if len(odd) > nearly_numeric.MAX_ODD_VALUES:
            return False
        distinct = self.array.unique()[: nearly_numeric.ENOUGH_VALUES] if self.array else ()
        return nearly_numeric.is_tolerated(len(odd), len(self.strings.union(map(str, distinct))))


def _sample_fields(
    job_inputs: Iterable[Input], store: Store | None
) -> tuple[dict[FieldName, _FieldSample], bool]:
    """Return the sample of each field, and whether the sample omits a part of the input."""
    is_partial = False
    samples: dict[FieldName, _FieldSample] = defaultdict(_FieldSample)

    def add_partition_columns(path: str, file_format: formats.ReadFormat) -> None:
        if isinstance(file_format, ReadRows) and file_format.hive:
            for name, (value, _) in hive.values(Slice(path, 0, 0)).items():
                samples[name].add(path, (value,))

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
            samples[name].add(rows.path, values, rows.separator)
        is_partial |= rows.is_partial
    return samples, is_partial


def _list_files(job_input: Input, store: Store | None) -> tuple[list[str], list[Slice]]:
    """Return the paths in all partitions of an input, and the files that the job will read."""
    kind, spec = sources.locate(job_input, store)
    if is_scan(spec.path):
        return [], []
    if is_open_file(spec.path) or (kind == "local" and lookup.is_fifo(spec.path)):
        raise JobError(
            f"infer_types=True can't sample {spec.path!r}, because a pipe can be read only once: "
            f"save its data as a file, or {_USE_TYPES}"
        )
    parts = None
    if isinstance(job_input.path, Result) and job_input.path.parts:
        path, parts = result_inputs.resolve(job_input.path)
        spec = msgspec.structs.replace(spec, path=path)
    store = MemoryStore() if store is None else store
    listing = inputs.find(kind, spec, store, None, task_per_file=True)
    if parts:
        listing = parts.select(spec.path, listing)
    splits = inputs.plan(kind, [spec], store, split_bytes=1 << 60, listed={spec.path: listing})
    return [file.path for file in listing], [part for split in splits for part in split.slices]
