"""The output of a job as a table that grows: the options `append` and `overwrite_partitions`.

New files must match the existing files that are kept, in format, partition columns and column
types. The commit itself is in `mapreduce.data.outputs.updates`.
"""

import json
import tempfile
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import Any

from dynamo.store import Store
from mapreduce.data import codecs, formats
from mapreduce.data.formats import hive, partition_types, string_columns
from mapreduce.data.formats.separators import delimiter_name
from mapreduce.data.outputs import Output, Part, holds_output, is_main, partition_checks
from mapreduce.data.outputs.parts import format_extension, part_name, tag_for, tag_in
from mapreduce.data.outputs.updates import Schemas, TableUpdate
from mapreduce.engine.plan import plan_version
from mapreduce.engine.plan.notes import Note
from mapreduce.engine.plan.specs import JobSpec
from mapreduce.engine.runs import table_warnings
from mapreduce.engine.runs.run import Run
from mapreduce.errors import JobError

_FIRST_LINE_BYTES = 64 << 10
_DELIMITER = "delimiter"


def check_output(spec: JobSpec, folder: Output) -> None:
    """Raise `JobError` unless the job may write to the folder."""
    entries = folder.check_free(spec.changes_output)
    if spec.updates_table:
        _check_layout(spec, folder, filter(holds_output, entries))


def in_existing_folders(run: Run, folder: Output, parts: Sequence[Part]) -> Sequence[Part]:
    """Set `run.spellings`, and return the parts with the names under which they are published."""
    # Before version 5, a job may itself write two spellings, whose parts would then collide.
    if not (run.update and run.spec.partition_by) or plan_version.of(run.spec.code.pipeline) < 5:
        return parts
    with _update(run, folder).alone():
        recorded = dict(partition_types.record_in(folder.summary()))
        if {"float", "decimal"}.isdisjoint(recorded.values()):
            return parts
        run.spellings = partition_checks.existing_spellings(recorded, folder.names(), parts)
    return [partition_checks.respelled(part, run.spellings) for part in parts]


def columns_to_fit(run: Run, folder: Output, parts: Sequence[Part], *, sandboxed: bool) -> str:
    """Return the columns of the table's kept files, which the new `parts` must match.

    The result has the form of `Part.schema`. It is "" if no files are kept or the format has no
    columns. If tasks are `sandboxed`, no data file is opened. Adds warnings to the run if the
    parts don't suit the table.
    """
    if not run.update:
        return ""
    update = _update(run, folder)
    with update.alone():
        update.partition_kinds(parts, {})  # fails before any part is rewritten
        columns = _union(run.spec, _kept_schemas(run.spec, update, parts, sandboxed))
        if not sandboxed:
            run.driver_notes += _notes(_compare_first_lines(run.spec, update, parts))
    kept_names = _names_in(run.spec, [columns])
    new_names = _new_names(run.spec, parts)
    if kept_names and new_names and set(kept_names).isdisjoint(new_names):
        raise JobError(next(table_warnings.lacking(str(folder), kept_names, new_names)))
    run.driver_notes += _notes(_warnings(run.spec, update, parts, columns))
    return columns


def commit(
    store: Store,
    run: Run,
    folder: Output,
    parts: Sequence[Part],
    summary: Mapping[str, Any],
    *,
    sandboxed: bool,
) -> None:
    """Add the parts to the table.

    The parts are checked again, because another process may have changed the table since
    `columns_to_fit`.
    """
    spec = run.spec
    update = _update(run, folder)

    def check() -> Schemas:
        run.listings.check_unchanged(store, update.is_replaced(parts))
        schemas = _kept_schemas(spec, update, parts, sandboxed)
        if new_schema := _schema_of(parts):
            if _is_parquet(spec) and schemas:
                from mapreduce.data.formats.parquet.schemas import check_fits  # it needs pyarrow

                check_fits(new_schema, _union(spec, schemas))
            schemas.setdefault(new_schema, []).append(tag_for(folder.update))
        return schemas

    update.commit(parts, summary, check)


def _update(run: Run, folder: Output) -> TableUpdate:
    return TableUpdate(folder, run.table_files, replaces_partitions=run.spec.overwrite_partitions)


# Warnings ----------------------------------------------------------------------------------------


def dropped_partitions(folder: Output, parts: Iterable[Part]) -> list[Note]:
    """Return a warning if replacing the folder's files by `parts` deletes whole partitions."""
    return _notes(table_warnings.dropped(str(folder), folder.names(), (p.name for p in parts)))


def _warnings(
    spec: JobSpec, update: TableUpdate, parts: Sequence[Part], columns: str
) -> Iterator[str]:
    table = str(update.folder)
    if spec.overwrite_partitions:
        old = table_warnings.by_partition(update.files.items())
        new = table_warnings.by_partition((part.name, part.size_bytes) for part in parts)
        yield from table_warnings.shrunk(table, old, new)
    yield from table_warnings.exports(table, update.files)
    # Compare with the replaced files if possible, because a rewritten old partition need not
    # have columns that were added to the table later.
    replaced = set(map(tag_in, filter(update.is_replaced(parts), update.files)))
    before = {
        schema: tags for schema, tags in update.known_schemas().items() if replaced & set(tags)
    }
    columns = _union(spec, before) or columns
    yield from table_warnings.lacking(table, _names_in(spec, [columns]), _new_names(spec, parts))


def _compare_first_lines(
    spec: JobSpec, update: TableUpdate, parts: Sequence[Part]
) -> Iterator[str]:
    """Yield warnings if a new CSV or TSV part begins unlike the table's largest kept file."""
    if not spec.output_format.startswith(("csv", "tsv")):
        return
    folder = update.folder
    kept = update.kept(parts)
    part = next((part for part in parts if part.records and is_main(part.name)), None)
    if part and (name := max(kept, key=kept.__getitem__, default="")):
        yield from table_warnings.check_first_lines(
            str(folder),
            _first_line(name, folder.read(name)),
            _first_line(part.name, folder.read_part(part)),
            _new_names(spec, parts),
            formats.writing(spec.output_format),
            may_lack=spec.overwrite_partitions,
            may_guess=bool(delimiter_record(spec)) and _DELIMITER not in (folder.summary() or {}),
        )


def _first_line(name: str, blocks: Iterable[bytes]) -> str:
    content = b""
    for block in codecs.decompressed(name, blocks):
        content += block[: _FIRST_LINE_BYTES - len(content)]
        if b"\n" in content or len(content) == _FIRST_LINE_BYTES:
            break
    return content.splitlines()[0].decode("utf-8-sig", "replace") if content else ""


def _notes(warnings: Iterable[str]) -> list[Note]:
    return [Note(topic="warning", text=text) for text in warnings]


# Format and partition columns --------------------------------------------------------------------


def _check_layout(spec: JobSpec, folder: Output, names: Iterable[str]) -> None:
    extension = format_extension(part_name(0, formats.writing(spec.output_format).extension))
    for name in names:
        if (columns := ",".join(hive.columns_in(name))) != spec.partition_by:
            theirs = f"is partitioned by {columns}" if columns else "has no partitions"
            raise JobError(
                f"the table {folder} {theirs}, and the job has partition_by={spec.partition_by!r}: "
                f"give partition_by={columns!r}, or name another output"
            )
        if format_extension(name) != extension:
            raise JobError(
                f"the table {folder} has files such as {name}, and the job writes the format "
                f"{spec.output_format.partition(':')[0]}: give the table's format, or name another "
                "output"
            )


def delimiter_record(spec: JobSpec) -> dict[str, str]:
    """Return the field of `_SUCCESS` that records the delimiter of a CSV output."""
    if not spec.output_format.startswith("csv"):
        return {}
    form: Any = formats.writing(spec.output_format)
    return {_DELIMITER: delimiter_name(form.reads_back().separator)}


def strings_record(spec: JobSpec, parts: Iterable[Part]) -> dict[str, list[int]]:
    """Return the field of `_SUCCESS` that `string_columns` describes, unless it is empty."""
    if plan_version.of(spec.code.pipeline) < 6:
        return {}
    indexes: set[int] = set()
    copied = set(spec.copied_numbers)  # names, or indexes if the input had no header
    for part in (part for part in parts if part.string_columns):
        header = getattr(formats.writing(spec.output_format), "header", "")
        listed = header.split(",") if header not in ("", "no") else []
        names = dict(enumerate(json.loads(part.schema) if part.schema else listed))
        indexes.update(n for n in part.string_columns if not copied & {n, names.get(n)})
    return {string_columns.FIELD: sorted(indexes)} if indexes else {}


def _check_delimiter(spec: JobSpec, folder: Output) -> None:
    own = delimiter_record(spec).get(_DELIMITER)
    if own and (recorded := (folder.summary() or {}).get(_DELIMITER, own)) != own:
        raise JobError(
            f"the table {folder} has the delimiter {recorded!r}, and the job writes {own!r}: use "
            f"the format csv:delimiter={recorded}, or name another output"
        )


# Columns -----------------------------------------------------------------------------------------


def _schema_of(parts: Iterable[Part]) -> str:
    """Return the main output's schema, taken from its first part."""
    return next((part.schema for part in parts if is_main(part.name)), "")


def _new_names(spec: JobSpec, parts: Iterable[Part]) -> list[str]:
    return _names_in(spec, dict.fromkeys(part.schema for part in parts if is_main(part.name)))


def _is_parquet(spec: JobSpec) -> bool:
    return spec.output_format.startswith("parquet")


def _kept_schemas(
    spec: JobSpec, update: TableUpdate, parts: Sequence[Part], sandboxed: bool
) -> Schemas:
    """Return the schemas of the files that the commit keeps, oldest first.

    All files of one commit share a schema. If `_SUCCESS` does not record that schema, it is
    read from one of the files.
    """
    kept = update.kept(parts)
    _check_layout(spec, update.folder, kept)
    if any(kept.values()):
        _check_delimiter(spec, update.folder)
    if not sandboxed:
        _check_header(spec, update.folder, kept, _schema_of(parts))
    by_tag = defaultdict(list)
    for name in sorted(kept, key=kept.__getitem__):
        by_tag[tag_in(name)].append(name)
    known = {tag: schema for schema, tags in update.known_schemas().items() for tag in tags}
    schemas: Schemas = {}
    for tag in filter(by_tag.__contains__, known | dict.fromkeys(sorted(by_tag))):
        schema = known.get(tag, "")
        if not schema and _schema_of(parts):
            schema = _stored_schema(spec, update.folder, by_tag[tag], sandboxed)
        if schema:
            schemas.setdefault(schema, []).append(tag)
    return schemas


def _stored_schema(spec: JobSpec, folder: Output, names: Sequence[str], sandboxed: bool) -> str:
    """Return the schema of the first of these files that has rows, or "" if all are empty."""
    if sandboxed:
        raise JobError(
            f"the columns of the table {folder} can't be checked, because the files of sandboxed "
            'tasks are not opened: write a new table with append=True or overwrite="partitions" '
            "from the first job on"
        )
    read = _parquet_schema if _is_parquet(spec) else _header
    return next(filter(None, (read(spec, folder, name) for name in names)), "")


def _parquet_schema(spec: JobSpec, folder: Output, name: str) -> str:
    from mapreduce.data.formats.parquet.schemas import of_file  # it needs pyarrow

    with tempfile.TemporaryFile() as copy:  # the footer is at the end, and the file may be large
        copy.writelines(folder.read(name))
        return of_file(copy, f"{folder}/{name}")


def _header(spec: JobSpec, folder: Output, name: str) -> str:
    if not getattr(formats.writing(spec.output_format), "has_header", False):
        return ""
    row = _first_row(spec, folder, name)
    return "" if row is None else json.dumps(row)


def _check_header(spec: JobSpec, folder: Output, kept: Mapping[str, int], schema: str) -> None:
    """Refuse to add files without a header to a table whose files have one.

    Readers would mistake the first row of each new file for its header. An existing header is
    recognized by the column names in `schema`.
    """
    if not (kept and schema) or getattr(formats.writing(spec.output_format), "has_header", True):
        return
    name = max(kept, key=kept.__getitem__)  # the largest file, since others may be empty
    first = set(_first_row(spec, folder, name) or ())
    columns = set(json.loads(schema))
    if first and (first <= columns or columns <= first):
        raise JobError(
            f"the files of the table {folder} have a header, such as {name}, and the job writes "
            "none: leave header=no out, because each file needs its own header"
        )


def _first_row(spec: JobSpec, folder: Output, name: str) -> list[Any] | None:
    """Return a file's column names if the job's format has a header, else its first row."""
    codec = codecs.codec_of(name)
    written = ":".join(
        option for option in spec.output_format.split(":") if "compress=" not in option
    )
    rows = formats.decode_output(
        written + f":compress={codec}" * bool(codec), folder.read(name), name
    )
    return next((list(row) for _, row in rows), None)


def _union(spec: JobSpec, schemas: Schemas) -> str:
    """Return one schema with the columns of all `schemas`, except the partition columns.

    An older file may contain a partition column. New files would fill that column with nulls,
    which would hide the values in their folder names.
    """
    if not schemas:
        return ""
    in_folders = spec.partition_by.split(",") if spec.partition_by else []
    if _is_parquet(spec):
        from mapreduce.data.formats.parquet.schemas import of_table  # it needs pyarrow

        return of_table(schemas, without=in_folders)
    return json.dumps([name for name in _names_in(spec, schemas) if name not in in_folders])


def _names_in(spec: JobSpec, schemas: Iterable[str]) -> list[str]:
    """Return the distinct column names of the schemas, in order of first appearance."""
    parse: Callable[[str], Iterable[str]] = json.loads
    if _is_parquet(spec):
        from mapreduce.data.formats.parquet.schemas import described  # it needs pyarrow

        parse = described
    return list(dict.fromkeys(name for schema in schemas if schema for name in parse(schema)))
