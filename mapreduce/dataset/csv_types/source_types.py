"""What type inference has found for a source, in the form in which a job stores it.

The types travel as JSON, because the tasks of a job file compile the pipeline again.
"""

import dataclasses
from collections.abc import Mapping

import msgspec

from mapreduce.dataset.base.operations import Operation
from mapreduce.dataset.csv_types import strict_types
from mapreduce.dataset.csv_types.conversion import FieldName
from mapreduce.dataset.csv_types.declared_types import Typed
from mapreduce.dataset.csv_types.inferred_types import Inferred
from mapreduce.dataset.csv_types.missing_values import MissingValues

DECLARED = "declared"
"""The kind of a field that `types=` names and the sample contains, so it is not misspelled."""
PARTITION = "partition"
"""The kind of a partition column that keeps the type that its reader gives it."""
STRING = "string"
UNCLEAR_NUMBERS, UNCLEAR_DATES = "unclear numbers", "unclear dates"


@dataclasses.dataclass(frozen=True, eq=False, repr=False, kw_only=True)
class ReadOptions:
    """The arguments of `Dataset.read` that decide how fields are converted."""

    conversions: tuple[Operation, ...] = ()
    """Operations such as `types=` that are part of reading, and so repeat for each consumer."""
    infer_types: bool | None = None
    """None means that the user has left the argument out."""
    nulls: MissingValues = dataclasses.field(default_factory=MissingValues)

    @property
    def declared(self) -> Typed:
        """The operation for `types=`, which names no field if the argument is left out."""
        return next((op for op in self.conversions if isinstance(op, Typed)), Typed({}))


class FieldType(msgspec.Struct, frozen=True, array_like=True):
    """How one field is read."""

    name: FieldName
    kind: str
    """The name of a `StrictType`, one of the kinds above, or "unsampled" before plan version 6."""
    notation: str = ""
    delimiters: str = ""
    """The sampled files' delimiters, if the field has a regional notation."""
    marks: tuple[str, ...] = ()
    problem: str = ""
    """For an unclear or unsampled field, the cause and the remedy."""
    placeholder: str = ""
    """For times and decimals, the column's type; see `mapreduce.columns.placeholders`."""
    separator: str = ""
    """For a regional date, the character between its parts."""
    equal_spellings: tuple[str, ...] = ()
    """For floats, two sampled strings such as 3.1 and 3.10, which may be different codes."""
    doubts: str = ""
    """For unclear numbers, the decimal marks with which a copy of their text may be misread."""

    @property
    def is_converted(self) -> bool:
        return self.kind in strict_types.BY_NAME


class SourceTypes(msgspec.Struct, frozen=True, omit_defaults=True):
    """How the CSV and TSV files of one source are read."""

    fields: tuple[FieldType, ...] = ()
    has_other_formats: bool = False
    refusal: str = ""
    """If there is no sample, the reason. A task then fails if it meets a CSV or TSV file."""
    in_folders: tuple[FieldName, ...] = ()
    """The fields whose values name the output's partition folders."""
    widened: tuple[str, ...] = ()
    """The columns of Parquet files that become int64, because SQL would see their widths."""


def encode(by_number: Mapping[int, SourceTypes]) -> str:
    return msgspec.json.encode(by_number).decode()


def decode(encoded: str) -> dict[int, SourceTypes]:
    """Parse the result of `encode`. Plan versions below 5 stored only the fields, or null."""
    stored = msgspec.json.decode(encoded, type=dict[int, SourceTypes | list[FieldType] | None])
    return {
        number: SourceTypes(tuple(types)) if isinstance(types, list) else types
        for number, types in stored.items()
        if types is not None
    }


def conversions(
    source: ReadOptions, types: SourceTypes, input_format: str
) -> tuple[Operation, ...]:
    """Return the source's conversions, together with those that follow from `types`."""
    is_default = source.infer_types is None
    converted = {field.name: field for field in types.fields if field.is_converted}
    inferred = dataclasses.replace(
        late_conversion(source, converted),
        declared=(*source.declared.types, *(f.name for f in types.fields if f.kind == PARTITION)),
        input_format=input_format,
        field_nulls=source.nulls.by_field,
        is_default=is_default,
        is_late=False,
        in_folders=types.in_folders,
    )
    has_work = converted or source.nulls.by_field or not is_default
    others = [inferred] if has_work else []
    match source.conversions:
        case [Typed() as typed, *rest]:
            # Declared fields have the same missing values as inferred fields. They are converted
            # first, so that a rejected row is kept as it was read.
            declared = [field for field in types.fields if field.kind == DECLARED]
            typed = dataclasses.replace(
                typed.with_inferred_nulls(source.nulls, in_strings=not is_default),
                optional=() if typed.rejects else tuple(field.name for field in declared),
                notations=tuple((f.name, f.notation) for f in declared if f.notation),
                placeholders=tuple((f.name, f.placeholder) for f in declared if f.placeholder),
            )
            return typed, *others, *rest
    return *others, *source.conversions


def late_conversion(source: ReadOptions, fields: Mapping[FieldName, FieldType]) -> Inferred:
    """Return the operation that converts `fields` in a later task, by their new names."""
    nulls = dict(source.nulls.by_field)
    return Inferred(
        {name: field.kind for name, field in fields.items()},
        declared=(),
        nulls=source.nulls.listed,
        input_format="",
        default_nulls=source.nulls.defaults,
        field_nulls=tuple((name, nulls[f.name]) for name, f in fields.items() if f.name in nulls),
        notations=tuple((name, f.notation) for name, f in fields.items() if f.notation),
        is_default=True,
        is_late=True,
        entries=source.declared.entries(),
        placeholders=tuple((name, f.placeholder) for name, f in fields.items() if f.placeholder),
    )
