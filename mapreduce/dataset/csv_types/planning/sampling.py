"""Collects the sampled values of a source's fields, and chooses each field's type."""

from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field

from dynamo.store import MemoryStore, Store
from mapreduce.data import formats
from mapreduce.data.formats import hive
from mapreduce.data.formats.delimited.rows import ReadRows
from mapreduce.data.inputs import Slice
from mapreduce.dataset.base.fields import near_miss
from mapreduce.dataset.csv_types import csv_sample, field_choices
from mapreduce.dataset.csv_types.decimal_marks import DecimalMarks
from mapreduce.dataset.csv_types.declared_types import NUMBER_TYPES, declared_for
from mapreduce.dataset.csv_types.listings import ListedFile, Listing
from mapreduce.dataset.csv_types.sampled import FieldValues
from mapreduce.dataset.csv_types.source_types import PARTITION, FieldName, FieldType, SourceTypes
from mapreduce.dataset.plan.nodes import Source
from mapreduce.dataset.verbs.rows import SelectOrNone
from mapreduce.errors import JobError


@dataclass
class Sample:
    """The sampled values of all fields of a source."""

    in_files: dict[FieldName, FieldValues] = field(default_factory=lambda: defaultdict(FieldValues))
    in_paths: dict[FieldName, set[object]] = field(default_factory=lambda: defaultdict(set))
    """The values of the partition columns."""
    recorded: set[str] = field(default_factory=set)
    """The partition columns whose types were recorded by the job that wrote them."""
    has_other_formats: bool = False

    def read(self, listings: Sequence[Listing | None], store: Store | None) -> None:
        files: list[ListedFile] = []
        self.has_other_formats = not all(listing and listing.files for listing in listings)
        for input_format, all_paths, chosen in filter(None, listings):
            files += chosen
            self.recorded.update(*(file.part.recorded_columns for file in chosen))
            for path in all_paths:
                self._add_path(path, input_format.of_file(path))
        for rows in csv_sample.sample(files, MemoryStore() if store is None else store):
            self._add_path(rows.path, rows.file_format)  # an archive has folders too
            for (name, values), written in zip(rows.columns.items(), rows.written):
                self.in_files[name].add(values, rows.path, rows.separator)
                self.in_files[name].written.add(written)

    def types_of(self, source: Source) -> SourceTypes:
        values = self.in_files
        for name in self.in_paths.keys() - self.recorded if source.infer_types else ():
            values[name].add(tuple(self.in_paths[name]))
        _check_named(source, [*values, *self.in_paths])
        # The order is fixed, so that a new file changes the job's fingerprint only by its types.
        names = sorted(values.keys() | self.in_paths.keys(), key=str)
        for operation in source.conversions:
            if isinstance(operation, SelectOrNone):
                kept = {*operation.names, *declared_for(source).types}
                names = [name for name in names if name in kept]
        return SourceTypes(tuple(_field_types(source, names, values)), self.has_other_formats)

    def _add_path(self, path: str, file_format: formats.ReadFormat) -> None:
        if not isinstance(file_format, ReadRows):
            self.has_other_formats = True
        elif file_format.hive:
            for name, (value, _) in hive.values(Slice(path, 0, 0)).items():
                self.in_paths[name].add(value)


def _field_types(
    source: Source, names: Sequence[FieldName], values: dict[FieldName, FieldValues]
) -> Iterator[FieldType]:
    typed = declared_for(source).with_inferred_nulls(source.nulls, in_strings=False)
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
