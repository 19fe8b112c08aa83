"""The operations that convert the fields of a source, given its `source_types`."""

import dataclasses
from collections.abc import Mapping

from mapreduce.dataset.base.operations import Operation
from mapreduce.dataset.csv_types.declared_types import Typed, declared_for
from mapreduce.dataset.csv_types.inferred_types import Inferred
from mapreduce.dataset.csv_types.source_types import (
    DECLARED,
    PARTITION,
    FieldName,
    FieldType,
    ReadOptions,
    SourceTypes,
)


def conversions(
    source: ReadOptions, types: SourceTypes, input_format: str
) -> tuple[Operation, ...]:
    """Return the source's conversions, together with those that follow from `types`."""
    is_default = source.infer_types is None
    converted = {field.name: field for field in types.fields if field.is_converted}
    inferred = dataclasses.replace(
        late_conversion(source, converted),
        declared=(
            *declared_for(source).types,
            *(f.name for f in types.fields if f.kind == PARTITION),
        ),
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
        entries=declared_for(source).entries(),
        placeholders=tuple((name, f.placeholder) for name, f in fields.items() if f.placeholder),
    )
