"""Warnings about tables that a task shares with other programs, such as Spark."""

from collections.abc import Iterable, Iterator

from mapreduce.data.formats import hive
from mapreduce.data.inputs import lake_tables
from mapreduce.data.outputs import Part
from mapreduce.data.slices import Slice
from mapreduce.engine.plan.specs import MapTask, TaskSpec


def warnings(task_spec: TaskSpec, parts: Iterable[Part]) -> Iterator[str]:
    """Yield warnings about lakehouse table inputs, and output folders that Spark would reject."""
    slices = task_spec.split.slices if isinstance(task_spec, MapTask) else ()
    yield from map(lake_tables.warning, sorted({s.table_format for s in slices} - {""}))
    columns = (hive.values(Slice(part.name, 0, 0)) for part in parts)
    empty = {name for row in columns for name, (value, _) in row.items() if value == ""}
    for name in sorted(empty):
        yield (
            f"the partition column {name!r} has an empty string, and Spark will refuse a table "
            f"with the folder {name}=: if Spark is to read it, write None or another value instead"
        )
