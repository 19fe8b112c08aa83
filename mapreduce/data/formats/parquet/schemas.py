"""The description of a Parquet file's schema that a task reports, and the common schema of files.

    description = fields LF fields          `fields` as in `column_types`

The first line has all columns. The second repeats those that contain only nulls, whose types were
guessed: the values in any other file take precedence.
"""

from collections.abc import Collection, Mapping

import pyarrow

from mapreduce.data.formats.arrow.column_types import (
    Schema,
    common_schema,
    parse_schema,
    schema_text,
    type_name,
)
from mapreduce.errors import JobError

REMEDY = (
    "convert the values to one type, set the columns' types, as in types=string,double, or write "
    "the format pickle"
)
NO_COLUMNS = "value:null\n"
"""The description of a file without rows whose task knew no column."""


def describe(schema: Schema, guessed: Collection[str] = ()) -> str:
    """The description of a file, in which the columns `guessed` have only nulls."""
    return f"{schema_text(schema)}\n{schema_text({name: schema[name] for name in guessed})}"


def are_equal(one: str, other: str) -> bool:
    """True if the files with these descriptions have the same schema."""
    return one.partition("\n")[0] == other.partition("\n")[0]


def common(descriptions: Mapping[str, str]) -> Schema:
    """The schema for the values of all files, given by name. Raises JobError if there is none."""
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
                f"{file} and the parts before it have no common type for {error}; yield values of "
                f"one type, {REMEDY}"
            ) from None
    return with_guesses(schema, guesses)


def with_guesses(schema: Schema, guesses: Schema) -> Schema:
    """A schema in which the columns without a type have the one in `guesses`."""
    return {
        name: guesses.get(name, kind) if pyarrow.types.is_null(kind) else kind
        for name, kind in schema.items()
    }


def as_options(schema: Schema) -> str:
    """The options of the output format that set a schema."""
    return f"columns={','.join(schema)}:types={','.join(map(type_name, schema.values()))}"
