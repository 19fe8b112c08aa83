"""`Dataset.explain`: describes a job's steps, and where it uses Arrow tables or rows."""

from collections.abc import Callable
from typing import Any

from dynamo import passwords
from mapreduce.api import JOB_INPUTS, Input, Items, Result, Step, inputs_in
from mapreduce.data.columnar.stream import has_kernels
from mapreduce.dataset.csv_types.inferred_types import Inferred
from mapreduce.dataset.plan import table_path
from mapreduce.dataset.plan.chains import Chain, portion_records
from mapreduce.dataset.plan.sources import EncodedTables
from mapreduce.dataset.shuffles.joins import LookupJoin
from mapreduce.dataset.shuffles.key_filters import KeyFilter, ToBitmaps
from mapreduce.dataset.verbs.batches import FromFile, MapTables, ToTables
from mapreduce.job import Job

NEEDS = ("cpus", "memory", "gpus", "concurrency")


def explain(job: Job, has_tables: Callable[[Input], bool] = lambda src: False) -> str:
    """Describe a job's steps. `has_tables` tells whether an input can be read as tables."""
    lines: list[str] = []
    writes_tables: dict[int, bool] = {}
    for number, step in enumerate(job.steps, 1):
        needs = [f"{name}={value}" for name in NEEDS if (value := getattr(step, name, 0))]
        earlier = (src.path for src in inputs_in(step.inputs) if isinstance(src.path, Step))
        needs += [f"per_task={count}" for count in map(portion_records, earlier) if count]
        lines.append(f"step {number}" + (f" ({', '.join(needs)})" if needs else ""))
        small_sides = [writes_tables[id(side)] for side in step.broadcast]
        are_tables = True
        for src in inputs_in(step.inputs):
            is_step = isinstance(src.path, Step)
            reads_tables = writes_tables[id(src.path)] if is_step else has_tables(src)
            reads_tables &= has_kernels() and not job.skip_bad_records
            text, sends_tables = _path(src.mapper or step.mapper, reads_tables, small_sides)
            lines.append(f"  map     {_describe(src, job)}: {text}")
            are_tables &= sends_tables
        lines += (f"  gets    all of {_describe(Input(side), job)}" for side in step.broadcast)
        if step.reducer is not None:
            features = {"combine": step.combiner is not None, "total order": step.total_order}
            how = [*filter(features.get, features), f"reducers={step.reducers}"]
            text, are_tables = _path(step.reducer, are_tables, small_sides)
            lines += f"  shuffle {', '.join(how)}", f"  reduce  {text}"
        writes_tables[id(step)] = are_tables
    return passwords.hidden("\n".join(lines))


def _path(chain: Any, has_tables: bool, small_sides: list[bool]) -> tuple[str, bool]:
    """Describe a chain's operations, and return also whether its results are tables.

    "[tables]" or "[rows]" is inserted wherever the representation changes. `small_sides` says
    for each broadcast whether it consists of tables.
    """
    assert isinstance(chain, Chain)
    operations = chain.operations
    are_tables = has_tables and table_path.gains_from_tables(operations)
    labels = []
    marked = has_tables and not are_tables
    for at, operation in enumerate(operations):
        had_tables = are_tables
        if isinstance(operation, FromFile | ToTables | MapTables):  # each item is a table
            are_tables = True
        elif isinstance(operation, Inferred) and operation.remembered:  # its results are rows
            are_tables = False
        elif isinstance(operation, LookupJoin):
            are_tables &= not operation.load and small_sides[operation.index]
        else:
            are_tables &= table_path.keeps_tables(operation)
            are_tables |= table_path.begins_tables(operations, at)
        marked |= had_tables and not are_tables
        if label := "key filter" if isinstance(operation, KeyFilter) else operation.label:
            mark = ""
            if are_tables != marked:
                mark = "[tables] " if are_tables else "[rows] "
            labels.append(mark + label)
            marked = are_tables
        are_tables &= not isinstance(operation, ToBitmaps)
    unlabelled = f"[tables] {chain.__name__}" if are_tables else chain.__name__
    return " > ".join(labels) or unlabelled, are_tables


def _describe(source: Input, job: Job) -> str:
    match source.path:
        case Step():
            return f"step {next(n for n, step in enumerate(job.steps, 1) if step is source.path)}"
        case EncodedTables():
            return "a table"
        case Items():
            return f"{source.path.count:,} items"
        case Result():
            return "a stored result"
        case _:
            return "the job's inputs" if source.path is JOB_INPUTS else str(source.path)
