"""Warnings of what a commit takes from a table, or hides in it. A sound load gets none."""

import csv
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from typing import Any

from mapreduce.data.formats import hive
from mapreduce.data.formats.contract import shown
from mapreduce.data.outputs.parts import holds_output, is_main, is_part

SHOWN = 5
SHRINKAGE = 10
"""A partition that becomes so many times smaller has probably got only some late rows."""

Sizes = Mapping[str, Sequence[int]]
"""A partition -> the sizes of its files in bytes."""


def by_partition(files: Iterable[tuple[str, int]]) -> Sizes:
    sizes = defaultdict(list)
    for name, size_bytes in files:
        if is_main(name) and (partition := hive.partition_of(name)):
            sizes[partition].append(size_bytes)
    return dict(sizes)


def dropped(table: str, old: Iterable[str], new: Iterable[str]) -> Iterator[str]:
    """For a job that replaces the whole table, by the names of the files."""
    before, after = (set(map(hive.partition_of, filter(is_main, one))) for one in (old, new))
    if gone := sorted(before - after - {""}):
        yield (
            f"overwrite has deleted the partitions of {table} for which the job had no rows: "
            f'{_some(gone)}; to keep their old rows, give overwrite="partitions" '
            "(--overwrite-partitions)"
        )


def shrunk(table: str, old: Sizes, new: Sizes) -> Iterator[str]:
    """For a job that replaces partitions."""
    found = [
        f"{one} from {sum(old[one]):,} to {sum(new[one]):,} bytes"
        for one in sorted(old.keys() & new.keys())
        if _has_shrunk(old[one], new[one])
    ]
    if found:
        yield (
            f"the job has shrunk partitions of {table}: {_some(found)}; if it had only late rows "
            "for them, load them again in full, and add such rows with append=True"
        )


def _has_shrunk(old: Sequence[int], new: Sequence[int]) -> bool:
    """Each file has a header or a footer, so the same rows need less in fewer files. That overhead
    is at most the smallest file.

    >>> _has_shrunk([90_000], [800]), _has_shrunk([800] * 100, [2_000])
    (True, False)
    """
    return sum(old) - (len(old) - 1) * min(*old, *new) > SHRINKAGE * sum(new)


def doubled(table: str, old: Sizes, new: Sizes) -> Iterator[str]:
    """For a job that adds partitions."""
    present = {one for partition in old for one in _levels(partition)}
    known = {hive.likely_values(one): one for one in sorted(present)}
    added = sorted({one for partition in new for one in _levels(partition)} - present)
    found = [
        f"{one} beside {other}" for one in added if (other := known.get(hive.likely_values(one)))
    ]
    if found:
        yield (
            f"the job has written {_some(found)} in {table}, and the rows of both stay: if they "
            "are one value, delete the new folder and write the value as the table spells it; "
            "read(types={NAME: str}) keeps that spelling"
        )


def _levels(partition: str) -> Iterator[str]:
    while partition:
        yield partition
        partition = partition.rpartition("/")[0]


def lacking(table: str, old: Collection[str], new: Collection[str]) -> Iterator[str]:
    """For the columns of the table and those of the new rows."""
    if new and (missing := [repr(name) for name in old if name not in new]):
        added = _some([repr(name) for name in new if name not in old])
        yield (
            f"the new rows lack columns of the table {table}: {_some(missing)}"
            f"{added and f', and have {added} instead'}; rename their fields, or give them None"
        )


def misaligned(table: str, old: str, new: str, form: Any, *, may_lack: bool) -> Iterator[str]:
    """For the first lines of an old file and of a new one in the format `form`. The header of dicts
    gets the table's order later. An old partition `may_lack` the last columns."""
    delimiter = form.reads_back().separator
    is_fixed = form.has_header and not form.dicts
    theirs, own = (next(csv.reader([line], delimiter=delimiter)) for line in (old, new))
    difference = ""
    if len(theirs) == 1 < len(own) and theirs[0] not in own:
        difference = f"the delimiter {delimiter!r}"
    elif is_fixed and any(one != other for one, other in zip(theirs, own)):
        difference = f"the header {shown(new)}"
    elif form.has_header and theirs and set(theirs).isdisjoint(own):
        difference = "a header of their own"
    if difference:
        yield (
            f"the new files of the table {table} have {difference}, and an older one begins with "
            f"{shown(old)}, so programs that read all files alike mix up the columns: give the "
            "format the table's header and delimiter, with new columns last"
        )
    elif is_fixed and not may_lack:
        yield from lacking(table, theirs, own)


def exports(table: str, names: Iterable[str]) -> Iterator[str]:
    """For merged files that no job has written."""
    if found := [name for name in names if holds_output(name) and not is_part(name)]:
        yield (
            f"the table {table} has {_some(found)}, which no job has written, and whose rows are "
            "read with the others: if they are a copy, move them elsewhere"
        )


def _some(names: Sequence[str]) -> str:
    more = len(names) - SHOWN
    return ", ".join(names[:SHOWN]) + f" and {more:,} more" * (more > 0)
