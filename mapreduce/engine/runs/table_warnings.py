"""Warnings and errors about commits that probably lose, duplicate or misalign a table's data."""

import csv
import re
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from typing import Any

from mapreduce.data.formats import hive
from mapreduce.data.formats.contract import shown
from mapreduce.data.outputs.parts import holds_output, is_main, is_part
from mapreduce.errors import JobError

SHOWN = 5
SHRINKAGE = 10
"""Warn if a replaced partition shrinks by this factor: the job probably had only late rows."""

Sizes = Mapping[str, Sequence[int]]
"""Maps a partition folder to the sizes of its files in bytes."""


def by_partition(files: Iterable[tuple[str, int]]) -> Sizes:
    sizes = defaultdict(list)
    for name, size_bytes in files:
        if is_main(name) and (partition := hive.partition_of(name)):
            sizes[partition].append(size_bytes)
    return dict(sizes)


def dropped(table: str, old: Iterable[str], new: Iterable[str]) -> Iterator[str]:
    """Yield a warning if replacing the files `old` by `new` deletes whole partitions."""
    before, after = (set(map(hive.partition_of, filter(is_main, names))) for names in (old, new))
    if gone := sorted(before - after - {""}):
        yield (
            f"overwrite has deleted the partitions of {table} for which the job had no rows: "
            f'{_brief(gone)}; to keep their old rows, give overwrite="partitions" '
            "(--overwrite-partitions)"
        )


def shrunk(table: str, old: Sizes, new: Sizes) -> Iterator[str]:
    """Yield a warning if replaced partitions have become much smaller."""
    losses = [
        f"{partition} from {sum(old[partition]):,} to {sum(new[partition]):,} bytes"
        for partition in sorted(old.keys() & new.keys())
        if _has_shrunk(old[partition], new[partition])
    ]
    if losses:
        yield (
            f"the job has shrunk partitions of {table}: {_brief(losses)}; if you meant to add "
            "rows to these partitions, load them again in full, and use append=True for such rows "
            "in future"
        )


def _has_shrunk(old: Sequence[int], new: Sequence[int]) -> bool:
    """Return whether a partition shrank by more than the factor `SHRINKAGE`, given its file sizes.

    Each file has a header or footer, so the same rows need less space in fewer files. The
    smallest file's size is an upper bound on that overhead, and is subtracted per extra file.

    >>> _has_shrunk([90_000], [800]), _has_shrunk([800] * 100, [2_000])
    (True, False)
    """
    return sum(old) - (len(old) - 1) * min(*old, *new) > SHRINKAGE * sum(new)


def lacking(table: str, old: Collection[str], new: Collection[str]) -> Iterator[str]:
    """Yield a warning if the `new` columns lack some of the table's `old` columns."""
    if new and (missing := [repr(name) for name in old if name not in new]):
        added = _brief([repr(name) for name in new if name not in old])
        yield (
            f"the new rows lack columns of the table {table}: {_brief(missing)}"
            f"{added and f', and have {added} instead'}; rename their fields, or give them None"
        )


def check_first_lines(
    table: str, old: str, new: str, names: list[str], form: Any, *, may_lack: bool, may_guess: bool
) -> Iterator[str]:
    """Yield a warning if new CSV or TSV files have their columns in another order than the table.

    Raises `JobError` if their header has none of the table's names. With `may_guess`, it also
    raises if the table seems to have another delimiter.

    `old` and `new` are the first lines of an existing and a new file, and `form` is the output
    format. `names` are the fields of all new dict rows, of which `new` may list only some. Their
    order is not compared, because the columns are reordered later.
    With `may_lack`, trailing columns may be missing, as when an old partition is rewritten.
    """
    delimiter = form.reads_back().separator
    is_fixed = form.has_header and not form.dicts
    quote = None if form.suffix == ".tsv" else '"'
    old_fields, new_fields = (
        next(csv.reader([line], delimiter=delimiter, quotechar=quote)) for line in (old, new)
    )
    remedy = "give the format the table's header and delimiter, with new columns last"
    shares_no_name = old_fields and set(old_fields).isdisjoint(new_fields + names)
    is_unsplit = shares_no_name and len(old_fields) == 1 < len(new_fields)
    is_whole_row = old.count('"') % 2 == 0  # a quoted field may continue on the next line
    is_unrelated = form.has_header and shares_no_name
    if is_unrelated or (may_guess and is_unsplit and is_whole_row and re.search(r"[^\w.-]", old)):
        raise JobError(
            f"the new files of the table {table} would begin with {shown(new)}, and an older one "
            f"begins with {shown(old)}: {remedy}, or name another output"
        )
    if is_fixed and any(a != b for a, b in zip(old_fields, new_fields)):
        yield (
            f"the new files of the table {table} have the header {shown(new)}, and an older one "
            f"begins with {shown(old)}, so programs that read all files alike mix up the columns: "
            f"{remedy}"
        )
    elif is_fixed and not may_lack:
        yield from lacking(table, old_fields, new_fields)


def exports(table: str, names: Iterable[str]) -> Iterator[str]:
    """Yield a warning if the table's folder contains merged files that no job wrote."""
    if strays := [name for name in names if holds_output(name) and not is_part(name)]:
        yield (
            f"the table {table} has {_brief(strays)}, which no job has written, and whose rows are "
            "read with the others: if they are a copy, move them elsewhere"
        )


def _brief(names: Sequence[str]) -> str:
    """Join the first few names for a message, and count the rest."""
    more = len(names) - SHOWN
    return ", ".join(names[:SHOWN]) + f" and {more:,} more" * (more > 0)
