"""Warnings about tables that a task shares with other programs, such as Spark."""

from collections.abc import Iterable, Iterator

from mapreduce.data.formats import hive
from mapreduce.data.outputs import Part
from mapreduce.data.slices import Slice


def warnings(parts: Iterable[Part]) -> Iterator[str]:
    """Yield warnings about output folders that Spark would reject."""
    columns = (hive.values(Slice(part.name, 0, 0)) for part in parts)
    empty = {name for row in columns for name, (value, _) in row.items() if value == ""}
    for name in sorted(empty):
        yield (
            f"the partition column {name!r} has an empty string, and Spark will refuse a table "
            f"with the folder {name}=: if Spark is to read it, write None or another value instead"
        )
