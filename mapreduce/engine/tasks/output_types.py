"""Determines the column types of a task's output (see `mapreduce.columns.known_types`).

Dataset operations track the types. A plain `Job` does not, so the types of its Parquet output
are taken from the tables that `map_table` returned, or else from the job's first input file.
docs/reference/formats.md describes these rules.

The reducer determines which of the types from `map_table` the output keeps:

- Without a reducer, or with a built-in reducer that only selects values, such as `"max"`: all
  types.
- With `"sum"`, `"count"` or `"mean"`: only the type of the key column.
- With the user's own reducer: only `float32` and `float16`, provided that they can represent the
  reducer's results exactly.

When the types come from the first input file:

- The input option `pairs=yes` reads each row as a key and a value, without column names. The types
  are then copied by position, counting from the right, so the last output column takes the type of
  the last input column.
- A time column is written with its original type, even if it was copied as strings because Python
  could not represent its values.
- If the job's code converted times to another zone, they are written in the new zone.
"""

import functools
import re
from collections.abc import Callable, Iterable, Iterator
from dataclasses import replace
from typing import Any

import msgspec

from mapreduce.api import REDUCERS, Listed, Mapper, Max, Min, Pair, Reducer
from mapreduce.columns.exact_columns import NO_TYPE
from mapreduce.columns.known_types import NO_HINT, ColumnTypes, Hint, KnownTypes
from mapreduce.data import formats, inputs
from mapreduce.data.codecs import archive_of, codec_of
from mapreduce.data.formats import typed_output
from mapreduce.data.inputs.reader import AnyReader
from mapreduce.data.locations import file_name
from mapreduce.data.outputs import Part, is_main
from mapreduce.data.slices import Slice
from mapreduce.engine.plan.notes import OF_ALL_WRITERS, Note
from mapreduce.engine.plan.specs import MapTask
from mapreduce.engine.shuffle.columns import Results
from mapreduce.engine.tasks.attempt_context import AttemptContext

_NARROW_FLOAT = re.compile(r"\b(half)?float\b(?!:)")
"""Matches float16 and float32 in a pyarrow type string, which calls float32 "float"."""


def encoder_factory(task: AttemptContext) -> Callable[[], formats.Encoder] | None:
    """Return a factory for output encoders that preserve the known column types, or None."""
    known = task.context._engine.output_types
    if known is None and (form := _untyped_parquet(task)):
        is_map = isinstance(task.task_spec, MapTask)
        reducer = None if is_map or form.types else task.step.reducer
        of_file = _first_file(task, form)
        change = functools.partial(_job_output_types, form, reducer, of_file)
        known = KnownTypes(task.context._engine.input_types, change=change)
    if known is None:
        return None
    in_columns = task.context._engine.stores_columns
    return typed_output.encoder_factory(task.subjob.output_format, known, in_columns=in_columns)


def for_reducers(task: AttemptContext) -> KnownTypes | None:
    """Return the column types that a map task sends to the reducers with its pairs."""
    context = task.context
    if context._engine.output_types is not None or not _untyped_parquet(task):
        return context._engine.output_types
    return KnownTypes(
        context._engine.returned_types, KnownTypes(context._engine.input_types, change=_only_times)
    )


def record_types(task: AttemptContext, pairs: Iterable[Pair]) -> Iterable[Pair]:
    """Pass on the pairs of a map task, and record the types of its tables as they are read."""
    is_job = task.context._engine.output_types is None
    if not (is_job and isinstance(pairs, Results) and _untyped_parquet(task)):
        return pairs
    from mapreduce.data.formats.arrow.tables import TablePairs  # these need pyarrow
    from mapreduce.data.formats.arrow.travelling_types import hint_for

    def note(result: Iterable[Pair]) -> Iterable[Pair]:
        if isinstance(result, TablePairs) and result.table:
            schema = result.table.rename_columns(["key", "value"]).schema
            task.context._engine.returned_types.add(ColumnTypes([hint_for(schema)]))
        return result

    return Results(map(note, pairs.results))


def warnings(task: AttemptContext, parts: Iterable[Part]) -> Iterator[Note]:
    """Yield warnings about dataset columns that lost type information or have unknown types."""
    context = task.context
    if context._engine.output_types is None:
        return
    seen = KnownTypes(context._engine.input_types, context._engine.returned_types)
    for name, loss in sorted(_merged(seen.value).losses.items()):
        yield Note(topic="warning", text=f"the column {name!r} {loss}")
    empty = [part for part in parts if is_main(part.name) and not part.records]
    is_published = not task.subjob.spec.updates_table  # empty files are not added to a table
    if empty and is_published and (form := _untyped_parquet(task)):
        has_names = form.columns or context._engine.output_types.value.complete_columns
        yield from _unknown_types(empty[0].schema, has_names=bool(has_names))


def _unknown_types(description: str, *, has_names: bool) -> Iterator[Note]:
    """Yield a warning if an empty Parquet file has unknown column names or types."""
    from mapreduce.data.formats.arrow.column_types import type_name  # these need pyarrow
    from mapreduce.data.formats.parquet.schemas import described

    columns = {name: type_name(kind) for name, kind in described(description).items()}
    unknown = [name for name, kind in columns.items() if kind == NO_TYPE]
    if has_names and not unknown:
        return
    what = "its columns"
    names = "NAME,NAME"
    kinds = "TYPE,TYPE"
    if has_names:
        what = f"the type of {', '.join(map(repr, unknown))}"
        names = ",".join(columns)
        kinds = ",".join("TYPE" if name in unknown else columns[name] for name in columns)
    yield Note(
        topic="warning",
        subject=OF_ALL_WRITERS,
        text=f"the output has no rows that could tell {what}, so other programs may misread it "
        f'beside other outputs: write it with format="parquet:columns={names}:types={kinds}", '
        "where TYPE is int64, double, string or the like",
    )


def _merged(types: ColumnTypes) -> Hint:
    """Merge the hints. Only pyarrow creates hints, so it may be missing if there are none."""
    if not types.hints:
        return NO_HINT
    from mapreduce.data.formats.arrow.travelling_types import merged

    return merged(types)


# Jobs that don't track column types --------------------------------------------------------------


def _untyped_parquet(task: AttemptContext) -> Any:
    """Return the step's output format if it is Parquet without declared types, or else None."""
    name = task.subjob.output_format
    form: Any = formats.writing(name) if name.startswith("parquet") else None
    return None if form is None or form.declares_types else form


def _only_times(types: ColumnTypes) -> ColumnTypes:
    read = _merged(types)
    return ColumnTypes([Hint(texts=read.texts, in_utc=read.in_utc)])


def _job_output_types(form: Any, reducer: Any, of_file: Hint, types: ColumnTypes) -> ColumnTypes:
    """Return the column types for the output of a plain `Job`.

    `of_file` contains the types from the job's first input file, and `types` those of this
    task's input.
    """
    from mapreduce.data.formats.arrow.column_types import names_of, types_of

    read = _merged(types)
    if reducer is not None and read.schema.keys() == {"key", "value"}:
        tables = types_of(read.schema)
        if schema := _types_after_reducer(reducer, form, tables["key"], tables["value"]):
            return ColumnTypes([Hint(names_of(schema), in_utc=read.in_utc)])
    texts = {**of_file.texts, **read.texts}
    in_utc = {**of_file.in_utc, **read.in_utc}
    return ColumnTypes([replace(of_file, texts=texts, in_utc=in_utc)])


def _types_after_reducer(reducer: Any, form: Any, key: Any, value: Any) -> dict[str, Any]:
    """Return the output column types that a reducer preserves from its key and value types."""
    from mapreduce.data.formats.arrow.column_types import parse_types, type_name

    if reducer is Listed:
        return _by_column(form, key, *parse_types(f"list<{type_name(value)}>"))
    if reducer in (Reducer, Min, Max):
        return _by_column(form, key, value)
    if reducer in REDUCERS.values():  # sums, counts and means inherit no type
        return _by_column(form, key, None)
    # A user's reducer may compute new values, so keep only narrow float types. Computed
    # floats rarely fit those by chance, whereas computed integers often fit a narrow integer
    # type.
    columns = _by_column(form, key, value)
    return {name: kind for name, kind in columns.items() if _NARROW_FLOAT.search(str(kind))}


def _by_column(form: Any, key: Any, value: Any) -> dict[str, Any]:
    from mapreduce.data.formats.arrow.column_types import family, schema_of

    columns = {form.names[0]: key} if form.keys and form.key_fields == 1 else {}
    if value is None:
        return columns
    if family(value) == "struct" and form.spreads_dicts:
        return {**schema_of(value), **columns}
    return columns | {form.value_names[0]: value} if len(form.value_names) == 1 else columns


def _first_file(task: AttemptContext, form: Any) -> Any:
    """Return the output column types that are inherited from the job's first input file."""
    from mapreduce.data.formats.parquet.reading import ReadParquet

    subjob = task.subjob
    first = task.subjob.first_slice
    nothing = Hint()
    if first is None or first.source == "scan" or subjob.step:
        return nothing
    read = inputs.reading(first, subjob.inputs[first.input].format).of_file(first.path)
    if not isinstance(read, ReadParquet):
        return nothing
    has_rows_by_name = not read.pairs and not form.keys
    if not (form.takes_input_types or has_rows_by_name or _only_copies(task)):
        return nothing
    folder = task.environment.folder
    reader = AnyReader(task.environment.sources())
    reader.prepare([first])
    for file, file_reader in inputs.files_of(_with_file_size(first), reader, read, folder):
        return form.hint_like(read.row_type(file, file_reader), by_position=read.pairs)
    return nothing


def _only_copies(task: AttemptContext) -> bool:
    """Return True if no user code can change a pair."""
    classes = (*task.program.mappers, task.step.combiner, task.step.reducer)
    return all(cls in (None, Mapper, Reducer) for cls in classes)


def _with_file_size(part: Slice) -> Slice:
    """Set a slice's `file_bytes` if its file is seekable, so only the Parquet footer is read."""
    name = file_name(part.path)
    is_stream = codec_of(name) or archive_of(name) or name.startswith("http") or name != part.path
    if part.file_bytes or is_stream:
        return part
    return msgspec.structs.replace(part, file_bytes=part.stop)
