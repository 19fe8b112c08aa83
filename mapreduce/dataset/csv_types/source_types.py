"""What type inference has found for a source, in the form in which a job stores it.

The types travel as JSON, because the tasks of a job file compile the pipeline again.
"""

import dataclasses
from collections.abc import Callable, Mapping
from typing import Any, Protocol

import msgspec

from mapreduce.dataset.base.operations import Operation
from mapreduce.dataset.csv_types.missing_values import MissingValues

FieldName = str | int
"""The name of a field, or its index in a file without a header."""
Types = Mapping[Any, Callable[[str], Any]]
"""Maps a field's name, or its index in headerless rows, to a type or a parsing function."""

DECLARED = "declared"
"""The kind of a field that `types=` names and the sample contains, so it is not misspelled."""
PARTITION = "partition"
"""The kind of a partition column that keeps the type that its reader gives it."""
STRING = "string"
UNCLEAR_NUMBERS, UNCLEAR_DATES = "unclear numbers", "unclear dates"
_NOT_CONVERTED = DECLARED, PARTITION, STRING, UNCLEAR_NUMBERS, UNCLEAR_DATES, "unsampled"


class Schema(Protocol):
    """A `pyarrow.Schema`. That class can't be named, because pyarrow is optional."""

    @property
    def names(self) -> list[str]: ...

    @property
    def types(self) -> list[Any]: ...


@dataclasses.dataclass(frozen=True, eq=False, repr=False, kw_only=True)
class ReadOptions:
    """The arguments of `Dataset.read` that decide how fields are converted."""

    conversions: tuple[Operation, ...] = ()
    """Operations such as `types=` that are part of reading, and so repeat for each consumer."""
    infer_types: bool | None = None
    """None means that the user has left the argument out."""
    nulls: MissingValues = dataclasses.field(default_factory=MissingValues)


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
        return self.kind not in _NOT_CONVERTED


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
