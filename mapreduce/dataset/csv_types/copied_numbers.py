"""Refuses a copy of unclear numbers, such as 12.345, that would be read back as certain values.

Their text is unclear only in its context. Among commas 12.345 is a fraction, and so is the pair
10,20 among semicolons.
"""

import itertools
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping
from typing import Any

from mapreduce.api import Context
from mapreduce.data.columnar.stream import TableStream
from mapreduce.data.columnar.tables import ItemTable
from mapreduce.data.formats.contract import shown
from mapreduce.data.formats.wanted import Wanted
from mapreduce.dataset.base.operations import Items, KeepsRows, OnTables, TypesAround
from mapreduce.dataset.csv_types import readings
from mapreduce.dataset.csv_types.notations import TO_SHAPE
from mapreduce.dataset.csv_types.sampled import FieldValues
from mapreduce.dataset.csv_types.unclear_fields import Suspect, fields_of
from mapreduce.values.frozen import frozen


@frozen
class CheckCopies(KeepsRows):
    """Infers the types of the unclear fields that a task has written, as a later `read` would."""

    suspects: Mapping[Any, Suspect]
    delimiter: str
    mark: str
    """The decimal mark with which the fields must not be read."""
    on_tables = OnTables.PASSES

    @property
    def looks_at(self) -> Wanted:
        return Wanted((), any_case=tuple(map(str, self.suspects)))

    def run(self, items: Items, types: TypesAround, context: Context) -> Items:
        examples: dict[Any, dict[str, str]] = {name: {} for name in self.suspects}

        def note(name: Any, values: Iterable[Any]) -> None:
            examples[name].update((v.translate(TO_SHAPE), v) for v in values if type(v) is str)

        def of_item(item: Any) -> Any:
            for name in examples:
                note(name, [fields_of(item).get(name)])
            return item

        def of_table(table: ItemTable) -> ItemTable:
            row = table.row()
            for name in examples.keys() & row.keys():
                note(name, row[name].unique().to_pylist())
            return table

        if not isinstance(items, TableStream):
            return itertools.chain(map(of_item, items), self._check(examples))
        parts = items.map(of_table, lambda rows: map(of_item, rows)).parts
        return TableStream(itertools.chain(parts, self._check(examples)), context)

    def _check(self, examples: Mapping[Any, Mapping[str, str]]) -> Iterator[Any]:
        """Yield nothing, or raise `JobError`. As a generator, this runs after the last item."""
        for name, suspect in self.suspects.items():
            texts = Counter(examples[name].values())
            values = FieldValues(texts, delimiters={self.delimiter})
            values = values.matching(r"\d")  # the reader may take any other string for None
            example = min(values.matching(r"[.,]\d"), default="")
            reading = readings.infer(values) if example else None
            if isinstance(reading, readings.Reading) and reading.decimal_mark == self.mark:
                value = reading.type.parse(reading.notation.rewrite(example))
                event = f"{shown(example)} would be read back from the output as {value}"
                raise suspect.refusal(event, "to copy the text")
        yield from ()
