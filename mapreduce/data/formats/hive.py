"""Hive's partition columns, which are in the names of folders instead of in the files.

    folder = name "=" value        both percent-encoded, as in sales/year=2024/town=San%20Remo/

The value __HIVE_DEFAULT_PARTITION__ is null. A column has integers if its values in all input files
are integers, otherwise texts. 007 is a text, because the integer would lose the zeros.
"""

import re
from collections.abc import Iterable, Sequence
from urllib.parse import unquote

import msgspec

from mapreduce.data import formats
from mapreduce.data.locations import file_name
from mapreduce.data.slices import InputSpec, Slice

_NULL = "__HIVE_DEFAULT_PARTITION__"
_INTEGER = re.compile(r"0|-?[1-9][0-9]{0,18}")
_TYPES = ("int32", "int64", "string")
"""Each holds the values of those before it."""


def with_columns(slices: Iterable[Slice], inputs: Sequence[InputSpec]) -> Iterable[Slice]:
    """The slices of a job, with `hive_columns` if their format reads these."""
    reads = [getattr(formats.reading(spec.format), "hive", False) for spec in inputs]
    if not any(reads):
        return slices
    slices = list(slices)
    types: dict[str, str] = {}
    for part in slices:
        for name, text in _texts(part.path).items() if reads[part.input] else ():
            types[name] = max(types.get(name, _TYPES[0]), _type_of(text), key=_TYPES.index)
    return [
        msgspec.structs.replace(
            part, hive_columns=tuple((name, types[name]) for name in _texts(part.path))
        )
        if reads[part.input]
        else part
        for part in slices
    ]


def values(part: Slice) -> dict[str, tuple[int | str | None, str]]:
    """The partition columns of a file: name -> value and type. Folders inside an archive are not
    known when a job is planned, so their values are texts.

    >>> values(Slice("/y=2024/town=San%20Remo/a=b", 0, 0, hive_columns=(("y", "int32"),)))
    {'y': (2024, 'int32'), 'town': ('San Remo', 'string')}
    """
    types = dict(part.hive_columns)
    columns = {}
    for name, text in _texts(part.path).items():
        kind = types.get(name, "string")
        columns[name] = (text if text is None or kind == "string" else int(text)), kind
    return columns


def _texts(path: str) -> dict[str, str | None]:
    folders = (folder.partition("=") for folder in file_name(path).split("/")[:-1])
    return {
        unquote(name): None if text == _NULL else unquote(text)
        for name, equals, text in folders
        if name and equals
    }


def _type_of(text: str | None) -> str:
    if text is not None and not _INTEGER.fullmatch(text):
        return "string"
    bits = int(text or 0).bit_length()
    return "int32" if bits < 32 else "int64" if bits < 64 else "string"
