"""Describes the schemas of Parquet parts as strings, and unifies them across an output.

    description = fields LF fields          `fields` as in `column_types`

The first line has all columns. The second repeats those that contain only nulls, whose types were
guessed: the values in any other file take precedence.
"""

from collections.abc import Collection, Iterable, Mapping
from typing import IO, Any

import pyarrow
import pyarrow.parquet
from pyarrow import types

from mapreduce.data.formats.arrow import naive_utc
from mapreduce.data.formats.arrow.column_types import (
    Schema,
    canonical,
    common_schema,
    family,
    parse_schema,
    schema_of,
    schema_text,
    storable,
    type_name,
)
from mapreduce.errors import JobError

REMEDY = (
    "convert the values, declare the column types as in `parquet:types=string,double`, or use the "
    "output format `pickle`"
)
TABLE_REMEDY = "convert the new values, or write the whole table again with overwrite=True"
NO_COLUMNS = "value:null\n"
"""The schema description of an empty part whose task did not know any column names."""


def describe(schema: Schema, guessed: Collection[str] = ()) -> str:
    """Encode a schema as a description. `guessed` names the columns that hold only nulls."""
    return f"{schema_text(schema)}\n{schema_text({name: schema[name] for name in guessed})}"


def described(description: str) -> Schema:
    """Parse the schema from a description that `describe` returned."""
    return parse_schema(description.partition("\n")[0])


def are_equal(first: str, second: str) -> bool:
    """Return whether two descriptions have the same schema, ignoring which types are guessed."""
    return first.partition("\n")[0] == second.partition("\n")[0]


def common(descriptions: Mapping[str, str], table: str = "") -> Schema:
    """Return a schema that fits all files, or raise JobError if there is none.

    `descriptions` maps file names to schema descriptions. `table` describes an existing table
    to which the files are appended: its columns come first and keep their types.
    """
    first_files: dict[str, str] = {}
    for file, description in descriptions.items():
        first_files.setdefault(description, file)
    schema: Schema = {}
    guesses: Schema = {}
    for description, file in first_files.items():
        columns, guessed = map(parse_schema, description.split("\n"))
        guesses = {**guessed, **guesses}
        try:
            schema = common_schema(schema, {**columns, **dict.fromkeys(guessed, pyarrow.null())})
        except TypeError as error:
            raise JobError(
                f"{file} and the parts before it have no common type for {error}; {REMEDY}"
            ) from None
    # Parquet can't store a struct without fields, so dicts that are all empty become nulls.
    extended = _extend_schema(described(table), schema)
    schema = {name: storable(kind, "null") for name, kind in extended.items()}
    return with_guesses(schema, guesses)


def with_guesses(schema: Schema, guesses: Schema) -> Schema:
    """Return `schema` with each null-typed column given its type from `guesses`, if any."""
    return {
        name: guesses.get(name, kind) if pyarrow.types.is_null(kind) else kind
        for name, kind in schema.items()
    }


def as_options(schema: Schema) -> str:
    """Return the `columns=...:types=...` output options that declare this schema."""
    return f"columns={','.join(schema)}:types={','.join(map(type_name, schema.values()))}"


# Tables that grow --------------------------------------------------------------------------------


def of_file(file: IO[bytes], name: str) -> str:
    """Return the schema description of a stored file, or "" if it has no rows."""
    try:
        metadata = pyarrow.parquet.read_metadata(file)
        fields = metadata.schema.to_arrow_schema()
        stored = {**schema_of(fields), **naive_utc.noted(metadata.metadata, fields)}
        schema = {column: canonical(kind) for column, kind in stored.items()}
    except (OSError, ValueError, NotImplementedError) as error:
        raise JobError(f"the columns of {name} can't be read: {error}") from None
    return describe(schema) if metadata.num_rows else ""


def of_table(descriptions: Iterable[str], without: Collection[str] = ()) -> str:
    """Combine the schema descriptions of a table's files. A column keeps its earliest type."""
    schema: Schema = {}
    for description in descriptions:
        schema = _extend_schema(schema, described(description))
    return describe({name: kind for name, kind in schema.items() if name not in without})


def check_fits(description: str, table: str) -> None:
    """Raise `JobError` unless a file can be added to a table as it is."""
    own = described(description)
    grown = _extend_schema(described(table), own)
    for name, kind in own.items():
        if kind != grown[name] and not types.is_null(kind):
            raise _misfit(name, grown[name], kind)


def _extend_schema(table: Schema, new: Schema, within: str = "") -> Schema:
    """Return a table's schema, extended by the additional columns of new rows."""
    added = {
        name: _appended_type(within + name, table.get(name, kind), kind)
        for name, kind in new.items()
    }
    return {**table, **added}


def _appended_type(name: str, old: Any, new: Any) -> Any:
    """Return the type of a table's column after values of type `new` are appended.

    Existing files are not rewritten, and other programs apply one file's type to all files.
    So null types may be filled in and structs may gain fields, but no other type changes.
    """
    if types.is_null(old) or old == new:
        return new
    if types.is_null(new):
        return old
    if family(old) != family(new):
        raise _misfit(name, old, new)
    if types.is_struct(old):
        return pyarrow.struct(_extend_schema(schema_of(old), schema_of(new), f"{name}."))
    if types.is_list(old):
        return pyarrow.list_(_appended_type(f"{name}[]", old.value_type, new.value_type))
    return old


def _misfit(name: str, old: Any, new: Any) -> JobError:
    return JobError(
        f"the column {name!r} is {type_name(old)} in the table, and {type_name(new)} in the new "
        f"rows: {TABLE_REMEDY}"
    )
