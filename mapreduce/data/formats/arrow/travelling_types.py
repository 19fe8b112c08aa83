"""The text of `mapreduce.api.known_types`, and columns that get their types back from it.

    text = line *(LF line)
    line = fields TAB fields          `fields` as in `column_types`

A line describes a table whose rows became Python objects. After the tab it repeats the columns
whose times may have become texts. A known type is a preference: a column of the same name gets it
if the values fit it exactly.
"""

import contextlib
import functools
from collections.abc import Collection, Iterable, Sequence
from typing import Any, NamedTuple

import pyarrow

from mapreduce.data.formats.arrow.column_building import array
from mapreduce.data.formats.arrow.column_casts import UNFIT
from mapreduce.data.formats.arrow.column_types import (
    Schema,
    canonical,
    common_type,
    parse_schema,
    schema_text,
)
from mapreduce.data.row_loops import classes_of


class Preferences(NamedTuple):
    """The types that columns get if their values fit."""

    schema: Schema
    texts: Collection[str] = ()
    """The columns in which a text stands for a time. Elsewhere the user has made it a text."""

    def array(self, name: str, values: Sequence[Any]) -> Any:
        """The column `name`. Without values it has no type. Raises one of `UNFIT`."""
        kind = self.schema.get(name)
        if kind is not None and any(value is not None for value in values):
            is_time = pyarrow.types.is_temporal(kind) and name not in self.texts
            if not (is_time and str in classes_of(values)):
                with contextlib.suppress(*UNFIT):
                    return array(values, kind)
        return array(values)


def line_for(fields: Iterable[Any], texts: Collection[str] = ()) -> str:
    """The line for a `pyarrow.Schema`, without the columns whose types have no name."""
    schema = {}
    for field in fields:
        with contextlib.suppress(TypeError, ValueError):
            schema[field.name] = canonical(field.type)
    as_texts = {name: kind for name, kind in schema.items() if name in texts}
    return f"{schema_text(schema)}\t{schema_text(as_texts)}"


@functools.lru_cache(maxsize=16)  # it is asked for each block of rows
def preferences(text: str) -> Preferences:
    """A column of several tables prefers their common type, or else that of the first."""
    schema: dict[str, Any] = {}
    texts: set[str] = set()
    for line in filter(None, text.split("\n")):
        columns, as_texts = map(parse_schema, line.split("\t"))
        texts.update(as_texts)
        for name, kind in columns.items():
            with contextlib.suppress(*UNFIT):
                schema[name] = common_type(schema.get(name, kind), kind)
    return Preferences(schema, texts)
