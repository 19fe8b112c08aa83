"""Gives all parts of an output the same schema before they are committed.

A schema is the column types of a Parquet file, or the header of rows that were dicts. Each task
infers it from its own values, so one part may have integers where another has floats, only
nulls, or no rows. Other programs apply the first part's schema to all parts, and fail or round.
So each part that differs from the common schema is rewritten by a task. The run's driver only
compares the schemas, and rewrites the parts without rows.
"""

import json
from collections import defaultdict
from collections.abc import Iterable, Sequence
from typing import Any

from msgspec.structs import replace

from mapreduce.data import formats
from mapreduce.data.outputs import Output, Part, is_main, named_output_of
from mapreduce.engine.plan.specs import JobSpec, RewriteTask, SubjobSpec
from mapreduce.engine.runs import tables
from mapreduce.engine.runs.run import Run
from mapreduce.engine.scheduling.events import AttemptId, TaskId
from mapreduce.errors import BadRecord, JobError


def differing(parts: Iterable[Part]) -> dict[str, list[Part]]:
    """Return all parts of each output whose schemas differ, by output name ("" for the main)."""
    outputs = defaultdict(list)
    for part in parts:
        if part.schema:
            outputs[named_output_of(part.name)].append(part)
    return {
        name: group
        for name, group in outputs.items()
        if _needs_unifying({part.schema for part in group})
    }


def _needs_unifying(schemas: set[str]) -> bool:
    # Parquet can't store a struct without fields, which comes from empty dicts. Unifying
    # either finds the fields in other parts or makes the dicts null.
    return len(schemas) > 1 or any("struct<>" in schema for schema in schemas)


def unify(
    run: Run, folder: Output, parts: Sequence[Part], errand: str, *, sandboxed: bool = False
) -> tuple[list[Part], list[RewriteTask]]:
    """Plan the rewriting of the parts that differ from their output's common schema.

    Returns the replacements for empty parts, which are written at once, and tasks of the
    auxiliary subjob `errand` for the other parts. When the job adds to a table, the schema
    includes the table's columns; see `tables.columns_to_fit` for `sandboxed`.

    Raises `JobError` if there is no common schema.
    """
    spec = run.spec
    parts = tables.in_existing_folders(run, folder, parts)
    outputs = differing(parts)
    if table := tables.columns_to_fit(run, folder, parts, sandboxed=sandboxed):
        outputs[""] = [part for part in parts if part.schema and is_main(part.name)]
    empty: list[Part] = []
    tasks: list[RewriteTask] = []
    for name, group in outputs.items():
        is_parquet = spec.outputs.get(name, spec.output_format).startswith("parquet")
        schema, others = (_common_schema if is_parquet else _common_header)(
            group, "" if name else table
        )
        for part in others:
            attempt = AttemptId(TaskId(errand, "map", len(tasks)), 1)
            task = RewriteTask(attempt=attempt, part=part, schema=schema)
            if part.records:
                tasks.append(task)
            else:
                empty.append(rewrite(spec, folder, task))
    return empty, tasks


def _common_header(parts: Sequence[Part], table: str) -> tuple[str, list[Part]]:
    """Return the common header, and the parts whose header differs from it."""
    deciding = [part for part in parts if part.records] or parts
    headers = [table or "[]", *(part.schema for part in deciding)]
    names = list(dict.fromkeys(name for header in headers for name in json.loads(header)))
    return json.dumps(names), [part for part in parts if json.loads(part.schema) != names]


def _common_schema(parts: Sequence[Part], table: str) -> tuple[str, list[Part]]:
    """Return the common Parquet schema, and the parts whose schema differs from it."""
    from mapreduce.data.formats.parquet import schemas  # it needs pyarrow

    with_rows = [part for part in parts if part.records]
    deciding = with_rows or [part for part in parts if part.schema != schemas.NO_COLUMNS]
    common = schemas.describe(schemas.common({part.name: part.schema for part in deciding}, table))
    return common, [part for part in parts if not schemas.are_equal(part.schema, common)]


def subjob_of(run: Run, errand: str) -> SubjobSpec:
    """Return the subjob spec for the rewrite tasks from `unify`.

    These tasks run no user code, so the job's resource requests and limits don't apply.
    """
    steps = tuple(replace(step, cpus=0, memory=0, gpus=0) for step in run.spec.steps)
    spec = replace(run.spec, steps=steps, time_limit_s=0.0, memory_limit_bytes=0)
    return SubjobSpec(
        name=errand,
        spec=spec,
        run=run.id,
        update=run.update,
        writer=run.writer,
        code=run.code,
        output=spec.output,
    )


def rewrite(spec: JobSpec, folder: Output, task: RewriteTask) -> Part:
    """Write a part with the common schema. Raises `JobError` if that would change a value."""
    part = task.part
    output_format = spec.outputs.get(named_output_of(part.name), spec.output_format)
    form: Any = formats.writing(output_format)
    blocks = folder.read_part(part) if part.records else ()
    if output_format.startswith("parquet"):
        written = _as_parquet(spec, folder, task, blocks, form.compress)
    else:
        names = json.loads(task.schema)
        content = form.with_header(names, blocks, part.name, part.schema)
        strings = tuple(names.index(json.loads(part.schema)[at]) for at in part.string_columns)
        written = replace(folder.write(part.name, "rewritten", content), string_columns=strings)
    return replace(written, schema=task.schema, partition_kinds=part.partition_kinds)


def _as_parquet(
    spec: JobSpec, folder: Output, task: RewriteTask, blocks: Iterable[bytes], compress: str
) -> Part:
    from mapreduce.data.formats.parquet import schemas, writing  # they need pyarrow

    name = task.part.name
    schema = schemas.described(task.schema)
    try:
        return folder.write(name, "rewritten", writing.rewritten(blocks, schema, compress))
    except BadRecord as error:
        is_table = spec.updates_table and is_main(name)
        whole = "the files of the table" if is_table else "the parts of the output together"
        raise JobError(
            f"{whole} need {schemas.as_options(schema)}, and a value in {name} does not fit: "
            f"{error}; {schemas.TABLE_REMEDY if is_table else schemas.REMEDY}"
        ) from None
