"""Carries the column types of the tables that `map_table` returns to a Parquet output.

Between map and reduce, rows become Python objects, which don't tell float32 from double. So each
piece names the types of its map task's first table. They are only preferences: a column gets its
type if the values fit it exactly.
"""

import contextlib
import functools
import itertools
import re
from collections.abc import Callable, Iterable, Iterator
from typing import Any

import msgspec

from mapreduce.api import REDUCERS, Listed, Max, Min, Pair, Reducer
from mapreduce.data import formats, shuffle
from mapreduce.data.shuffle import Piece
from mapreduce.tasks.attempt_context import AttemptContext

_NARROW_FLOAT = re.compile(r"\b(half)?float\b(?!:)")
"""In the text of a type. pyarrow calls float32 "float"."""


def stored(
    task: AttemptContext, pairs: Iterable[Pair], store: Callable[[Iterable[Pair]], Iterable[Piece]]
) -> tuple[Piece, ...]:
    """The pieces that `store` makes of a map task's pairs, with the types of its tables."""
    if not isinstance(pairs, shuffle.Results) or not _has_open_types(task):
        return tuple(store(pairs))
    from mapreduce.data.formats.arrow.column_types import canonical, type_name
    from mapreduce.data.formats.arrow.tables import TablePairs

    types: list[str] = []

    def noted(result: Iterable[Pair]) -> Iterable[Pair]:
        if not types and isinstance(result, TablePairs) and result.table:
            with contextlib.suppress(TypeError, ValueError):  # the output will refuse such a type
                types.extend([type_name(canonical(kind)) for kind in result.table.schema.types])
        return result

    pieces = store(shuffle.Results(map(noted, pairs.results)))
    text = ",".join(types)
    return tuple(msgspec.structs.replace(piece, column_types=text) for piece in pieces)


def typed(
    task: AttemptContext, pairs: Iterator[Pair]
) -> tuple[Iterator[Pair], Callable[[], formats.Encoder] | None]:
    """The pairs of a reduce task, and what creates an encoder that keeps the types of the tables;
    None if there were none."""
    if not _has_open_types(task) or isinstance(pairs, shuffle.Results):  # tables have types
        return pairs, None
    first = list(itertools.islice(pairs, 1))  # a reduce that started early has all pieces then
    pairs = itertools.chain(first, pairs)
    pieces = sorted(task.fetched, key=lambda piece: piece.map_index)
    text = next((piece.column_types for piece in pieces if piece.column_types), "")
    from mapreduce.data.formats.arrow.column_types import parse_types
    from mapreduce.data.formats.parquet.options import ParquetOptions
    from mapreduce.data.formats.parquet.writing import ParquetEncoder

    form = formats.writing(task.subjob.output_format)
    assert isinstance(form, ParquetOptions)
    with contextlib.suppress(ValueError):
        key, value = parse_types(text)
        if preferred := _after(task.step.reducer, form, key, value):
            return pairs, functools.partial(ParquetEncoder, form, preferred)
    return pairs, None


def _has_open_types(task: AttemptContext) -> bool:
    """True if the step writes Parquet without `types=`, and its code knows of no types."""
    name = task.subjob.output_format
    if task.context.output_types is not None:
        return False
    return name.startswith("parquet") and not getattr(formats.writing(name), "types", "")


def _after(reducer: Any, form: Any, key: Any, value: Any) -> dict[str, Any]:
    """Column -> the type that it should have after the reducer."""
    from mapreduce.data.formats.arrow.column_types import parse_types, type_name

    if reducer is Listed:
        return _by_column(form, key, *parse_types(f"list<{type_name(value)}>"))
    if reducer in (Reducer, Min, Max):
        return _by_column(form, key, value)
    if reducer in REDUCERS.values():
        return _by_column(form, key, None)
    # The user's reducer may compute. New integers often fit by chance, new floats rarely do.
    columns = _by_column(form, key, value)
    return {name: kind for name, kind in columns.items() if _NARROW_FLOAT.search(str(kind))}


def _by_column(form: Any, key: Any, value: Any) -> dict[str, Any]:
    from mapreduce.data.formats.arrow.column_types import family

    columns = {form.names[0]: key} if form.keys and form.key_fields == 1 else {}
    if value is None:
        return columns
    if family(value) == "struct" and form.spreads_dicts:
        return {field.name: field.type for field in value} | columns
    return columns | {form.value_names[0]: value} if len(form.value_names) == 1 else columns
