"""Detects misspelt fields in SQL expressions, by reporting which fields each task has seen.

See `mapreduce.columns.sightings` for how the reports of all tasks are combined.
"""

import contextlib
import zlib
from collections.abc import Iterable, Iterator, Mapping, Sequence

from mapreduce.api import Context
from mapreduce.columns.exact_columns import NO_TYPE, OTHERS, Columns
from mapreduce.columns.sightings import Sighting
from mapreduce.data import sql
from mapreduce.data.columnar.tables import Column
from mapreduce.data.formats.tabular import Row
from mapreduce.data.sql.expression import Expression
from mapreduce.data.sql.paths import NameIndex, Path, Search, dotted, lower
from mapreduce.errors import JobError


class NameCheck:
    """Tracks which fields of one operation's SQL expressions occur in a task's rows.

    It reports after each batch, because a task may stop early. `subject` must identify the
    operation uniquely, and be the same in all tasks.
    """

    def __init__(self, subject: str, expressions: Iterable[Expression], context: Context) -> None:
        self._named_by = {path: expr for expr in expressions for path in expr.paths}
        self._numbers = {path: number for number, path in enumerate(self._named_by)}
        self._search = Search(self._named_by)
        self.subject = f"{zlib.crc32(ascii(subject).encode()):08x}"
        self._context = context
        context._engine.sightings |= {self._subject_of(path): Sighting() for path in self._named_by}

    def look_at_rows(self, rows: Sequence[Row]) -> None:
        sought = list(self._search.missing)
        self._search.look_at(rows)
        for path in sought:
            is_found = path not in self._search.missing
            complaint = "" if is_found else self._complaint(path)
            self._context._engine.sightings[self._subject_of(path)] = Sighting(
                is_found, False, complaint
            )

    def look_at_columns(self, columns: Mapping[str, Column]) -> None:
        if not (sought := {path[0] for path in self._search.missing}):
            return
        used = {name: columns[name] for name in NameIndex(columns).of(sought)}
        # The other columns matter only as suggestions for a missing field.
        has_all = sought == set(map(lower, used))
        self.look_at_rows([sql.input_types.example_row(used if has_all else columns)])

    def finish(self, schemas: Sequence[Columns]) -> None:
        """Look for still-missing fields in the input's `schemas`, after the last row."""
        if not self._search.missing:
            return
        examples = list(map(sql.input_types.example_of_schema, schemas))
        for path in list(self._search.missing):
            telling = [row for row, schema in zip(examples, schemas) if _tells_of(schema, path)]
            search = Search([path])
            search.look_at(telling)
            if not search.missing:
                self._context._engine.sightings[self._subject_of(path)] = Sighting(is_found=True)
            elif telling:
                self._search.missing[path] |= search.missing[path]
                sighting = Sighting(False, len(telling) == len(schemas), self._complaint(path))
                self._context._engine.sightings[self._subject_of(path)] = sighting

    @contextlib.contextmanager
    def suggesting(self) -> Iterator[None]:
        """Add "did you mean" to errors that a misspelt field may cause, as in `year(dya)`."""
        try:
            yield
        except JobError as error:
            if nearest := next(filter(None, map(self._search.nearest, self._search.missing)), None):
                raise JobError(f"{error}; did you mean {nearest!r}?") from None
            raise

    def _subject_of(self, path: Path) -> str:
        return f"{self.subject}.{self._numbers[path]}"

    def _complaint(self, path: Path) -> str:
        expression = self._named_by[path]
        name = dotted(path)
        complaint = f"no row has the field {name!r} that `{expression}` names"
        if f'"{name}"' in lower(expression.text):
            complaint += " (a string needs single quotes)"
        nearest = self._search.nearest(path)
        return f"{complaint}: did you mean {nearest!r}?" if nearest else complaint


def _tells_of(schema: Columns, path: Path) -> bool:
    """Return whether a schema is complete enough to show if its rows have the field `path`."""
    kinds = [kind for name, kind in schema.items() if lower(name) == path[0]]
    return (len(path) == 1 or NO_TYPE not in kinds) if kinds else OTHERS not in schema
