"""`filter` with a `pyarrow.compute.Expression`."""

import itertools
import pickle
import sys
from dataclasses import dataclass
from typing import Any, Protocol

from mapreduce.api import Context
from mapreduce.api.known_types import KnownTypes
from mapreduce.data import columnar
from mapreduce.data.columnar.stream import TableStream
from mapreduce.data.columnar.tables import ItemTable
from mapreduce.data.formats import tabular
from mapreduce.data.formats.wanted import Wanted, mentions
from mapreduce.dataset.base.operations import (
    Items,
    KeepsRows,
    OnTables,
    TypesAround,
)
from mapreduce.dataset.verbs import batches
from mapreduce.errors import JobError

LABEL_CHARACTERS = 60


class Expression(Protocol):
    """`pyarrow.compute.Expression`, for type checkers."""

    def isin(self, values: Any, /) -> Any: ...


def is_expression(value: object) -> bool:
    """pyarrow is not imported here: an expression exists only if the program has imported it."""
    return isinstance(value, getattr(sys.modules.get("pyarrow.compute"), "Expression", ()))


@dataclass(frozen=True, eq=False)
class Where(KeepsRows):
    """The items for which the condition is true. It sees the columns that `map_batches` would get
    of their rows, with categories as their values."""

    condition: Any
    holds = True
    on_tables = OnTables.GAINS

    def __post_init__(self) -> None:
        try:
            pickle.dumps(self.condition)
        except NotImplementedError as error:
            raise JobError(
                f"filter can't send {self.condition} to tasks: {error}; give fields by their names"
            ) from None

    @property
    def label(self) -> str:
        text = " ".join(str(self.condition).split())
        text = text[1:-1] if text.startswith("(") else text
        return f"filter({text[:LABEL_CHARACTERS]}{'...' if len(text) > LABEL_CHARACTERS else ''})"

    @property
    def reads_ahead(self) -> int:
        return batches.DEFAULT_SIZE

    def wanted(self, following: Wanted) -> Wanted:
        return following.plus(Wanted((), conditions=(str(self.condition),)))

    def run(self, items: Items, types: TypesAround, context: Context) -> Items:
        if isinstance(items, TableStream):
            return self._of_tables(items, types.before)
        return self._of_rows(items, types.before)

    def _of_rows(self, items: Items, types: KnownTypes) -> Items:
        from mapreduce.data.formats.arrow.row_tables import line_of, table_of  # it needs pyarrow

        text, names = str(self.condition), dict[str, None]()
        types = KnownTypes(types)  # a field that is None for a whole batch keeps its earlier type
        for batch in batches.lists(items, *batches.limits(None)):
            rows = list(map(tabular.as_row, batch))
            fields = dict.fromkeys(itertools.chain.from_iterable(rows))
            names |= {name: None for name in fields if type(name) is str and mentions(text, name)}
            narrow = [tabular.plain({name: row.get(name) for name in names}) for row in rows]
            table = table_of(narrow, types.text)
            types.add(str(line_of(table)))
            mask = columnar.filters.mask_of(self.condition, table, len(rows))
            yield from itertools.compress(batch, mask.to_pylist())

    def _of_tables(self, tables: TableStream, types: KnownTypes) -> Items:
        from mapreduce.data.formats.arrow.row_tables import table_of_columns  # it needs pyarrow

        text = str(self.condition)

        def kept(table: ItemTable) -> ItemTable:
            named = {name: one for name, one in table.row().items() if mentions(text, name)}
            narrow = table_of_columns(named, types.text)
            return table.filter(columnar.filters.mask_of(self.condition, narrow, table.size))

        return tables.map(kept, lambda rows: self._of_rows(rows, types))
