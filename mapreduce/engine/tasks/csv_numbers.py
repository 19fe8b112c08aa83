"""The warning that a dataset without `types` or `infer_types` reads CSV numbers as strings.

Each task checks its first 200 rows for numeric and nearly numeric fields. The warning appears only
once for each input, however many actions the program runs.
"""

import itertools
from collections.abc import Iterator
from typing import NamedTuple

from mapreduce.data import formats
from mapreduce.data.formats import Batch
from mapreduce.data.formats.delimited import nearly_numeric
from mapreduce.data.formats.delimited.batch_columns import FieldName, first_values
from mapreduce.data.formats.delimited.rows import ReadRows
from mapreduce.data.formats.delimited.strict_types import DEFAULT_NULLS
from mapreduce.data.formats.wanted import Wanted
from mapreduce.data.slices import NUMBERED
from mapreduce.engine.plan.notes import ONCE_PER_PROGRAM, SEEN_IN, Note
from mapreduce.engine.tasks.attempt_context import AttemptContext

MAX_ROWS = 200
MAX_FIELDS = 200
"""Each task checks only its first rows, and the first fields that it uses."""
SHOWN_FIELDS = 8


class _Field(NamedTuple):
    """The hashes of a field's distinct values, and the first file in which the field had a value.

    The values themselves are not kept, because one may take megabytes. `odd_hashes` covers only
    the values that are not numbers.
    """

    path: str
    hashes: set[int]
    odd_hashes: set[int]

    def add(self, strings: set[str]) -> None:
        self.hashes.update(map(hash, strings))
        self.odd_hashes.update(map(hash, nearly_numeric.odd_values(strings)))

    @property
    def holds_numbers(self) -> bool:
        return nearly_numeric.is_tolerated(len(self.odd_hashes), len(self.hashes))


def watch(task: AttemptContext, batches: Iterator[Batch], wanted: Wanted) -> Iterator[Batch]:
    """Yield the same batches, and add a note to the task if a wanted field holds numbers."""
    input_format = formats.reading(task.input.format)
    subject = ONCE_PER_PROGRAM + task.input.path
    fields: dict[FieldName, _Field] = {}
    reads_files = all(part.source not in NUMBERED for part in task.map_task.split.slices)
    remaining = MAX_ROWS if reads_files else 0
    for batch in batches:
        if remaining > 0 and isinstance(input_format.of_file(task.context.input), ReadRows):
            for name, strings in _strings_by_field(batch, min(remaining, batch.size), wanted):
                fields.setdefault(name, _Field(task.context.input, set(), set())).add(strings)
            remaining -= batch.size
            # The note is updated now, because the mapper may never ask for the next batch.
            task.notes[:] = [note for note in task.notes if note.subject != subject]
            if names := [name for name, field in fields.items() if field.holds_numbers]:
                text = f"{_warning(names)}{SEEN_IN}{fields[names[0]].path!r}"
                task.notes.append(Note(topic="warning", text=text, subject=subject))
        yield batch


def _strings_by_field(
    batch: Batch, count: int, wanted: Wanted
) -> Iterator[tuple[FieldName, set[str]]]:
    """Yield the wanted fields that contain strings other than missing values."""
    columns = first_values(batch, count)
    names = (name for name in columns if not isinstance(name, str) or wanted.includes(name))
    for name in itertools.islice(names, MAX_FIELDS):
        values = columns[name] if isinstance(columns[name], tuple) else columns[name].to_pylist()
        if strings := {value for value in values if type(value) is str} - {"", *DEFAULT_NULLS}:
            yield name, strings


def _warning(names: list[FieldName]) -> str:
    listed = ", ".join(map(repr, names[:SHOWN_FIELDS]))
    others = " and other fields" if len(names) > SHOWN_FIELDS else ""
    return (
        f"the numbers in {listed}{others} are read from CSV as strings: pass infer_types=True to "
        "`read` to convert them, or infer_types=False to keep the strings"
    )
