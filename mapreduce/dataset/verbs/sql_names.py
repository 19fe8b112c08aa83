"""Detects misspelt fields in SQL expressions, by reporting which fields each task has seen.

See `mapreduce.columns.sightings` for how the reports of all tasks are combined.
"""

import contextlib
import re
import zlib
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence, Set
from typing import TYPE_CHECKING

from mapreduce.api import Context
from mapreduce.columns.exact_columns import NO_TYPE, OTHERS, Columns
from mapreduce.columns.sightings import Sighting
from mapreduce.data import sql
from mapreduce.data.columnar.tables import Column
from mapreduce.data.formats.tabular import Row
from mapreduce.data.sql.paths import ITEM, NameIndex, Path, Search, dotted, lower
from mapreduce.errors import JobError

if TYPE_CHECKING:
    from mapreduce.data.sql.expression import Expression


def named_paths(expressions: "Iterable[Expression]") -> "dict[Path, Expression]":
    """Map each field to an expression that names it. `who.name` also names the field `who`."""
    return {
        path[:length]: expression
        for expression in expressions
        for path in expression.paths
        for length, step in enumerate(path, 1)
        if step != ITEM
    }


class NameCheck:
    """Tracks which fields of one operation's SQL expressions occur in a task's rows.

    It reports after each batch, because a task may stop early. `subject` must identify the
    operation uniquely, and be the same in all tasks. Unless `is_strict`, only complete schemas
    can rule out a field. `found_earlier` grows with the fields that rows had before a filter.
    `created` has the names that the operation itself adds.
    """

    def __init__(
        self,
        subject: str,
        expressions: "Iterable[Expression]",
        found_earlier: Set[Path],
        context: Context,
        *,
        is_strict: bool,
        created: Collection[str],
    ) -> None:
        self._created = created
        self._named_by = named_paths(expressions)
        self._found_earlier = found_earlier
        self._numbers = {path: number for number, path in enumerate(self._named_by)}
        self._search = Search(self._named_by)
        self.subject = f"{zlib.crc32(ascii(subject).encode()):08x}"
        self._context = context
        self._is_strict = is_strict
        self._has_rows = False
        context._engine.sightings |= {self._subject_of(path): Sighting() for path in self._named_by}

    def look_at_rows(self, rows: Sequence[Row]) -> None:
        self._has_rows = True
        self._accept_found_earlier()
        sought = list(self._search.missing)
        self._search.look_at(rows)
        for path in sought:
            is_found = path not in self._search.missing
            complaint = "" if is_found or not self._may_be_misspelt(path) else self._complaint(path)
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
        self._accept_found_earlier()
        if not self._search.missing:
            return
        sightings = self._context._engine.sightings
        examples = list(map(sql.input_types.example_of_schema, schemas))
        for path in self._search.missing:
            subject = self._subject_of(path)
            telling = [row for row, schema in zip(examples, schemas) if _tells_of(schema, path)]
            search = Search([path])
            search.look_at(telling)
            if not search.missing:
                sightings[subject] = Sighting(is_found=True)
                continue
            self._search.missing[path] |= search.missing[path]
            if (self._has_rows or telling) and self._may_be_misspelt(path):
                is_certain = 0 < len(telling) == len(schemas)
                sightings[subject] = Sighting(
                    is_ruled_out=is_certain or self._is_strict,
                    is_tentative=not is_certain,
                    complaint=self._complaint(path),
                )
            elif self._is_strict:
                sightings.pop(subject, None)  # the other tasks decide

    def _accept_found_earlier(self) -> None:
        for path in self._search.missing.keys() & self._found_earlier:
            del self._search.missing[path]
            self._context._engine.sightings[self._subject_of(path)] = Sighting(is_found=True)

    def _may_be_misspelt(self, path: Path) -> bool:
        """Return False for a nested field whose parents were all empty, so any name gives null."""
        return len(path) == 1 or any(seen[:-1] == path[:-1] for seen in self._search.missing[path])

    @contextlib.contextmanager
    def suggesting(self) -> Iterator[None]:
        """Add "did you mean" to errors that a misspelt field may cause, as in `year(dya)`."""
        try:
            yield
        except JobError as error:
            for path in self._search.missing.keys() & zip(self._created):
                raise JobError(self._complaint(path)) from None
            if nearest := next(filter(None, map(self._search.nearest, self._search.missing)), None):
                raise JobError(f"{error}; did you mean {nearest!r}?") from None
            raise

    def _subject_of(self, path: Path) -> str:
        return f"{self.subject}.{self._numbers[path]}"

    def _complaint(self, path: Path) -> str:
        return _complaint(path, self._named_by[path], self._search, self._created)


def complaint_about(
    expressions: "Iterable[Expression]", created: Collection[str], schemas: Sequence[Columns]
) -> str:
    """Return the message about a top-level field that all the schemas rule out, or ""."""
    if not schemas or any(OTHERS in schema for schema in schemas):
        return ""
    named_by = named_paths(expressions)
    search = Search(path for path in named_by if len(path) == 1)
    search.look_at(map(dict.fromkeys, schemas))
    return next((_complaint(path, named_by[path], search, created) for path in search.missing), "")


def _complaint(
    path: Path, expression: "Expression", search: Search, created: Collection[str]
) -> str:
    name = dotted(path)
    if path[0] in created:
        return (
            f"`{expression}` names the field {path[0]!r}, which the same call only creates: move "
            "this expression to a second with_columns"
        )
    complaint = f"no row has the field {name!r} that `{expression}` names"
    if f'"{name}"' in lower(expression.text):
        complaint += " (a string needs single quotes)"
    nearest = search.nearest(path)
    advice = f"did you mean {nearest!r}?" if nearest else "check its name."
    return f"{complaint}: {advice} {_remedy_if_optional(path, expression.text)}"


def _remedy_if_optional(path: Path, text: str) -> str:
    """Return advice that works whether or not the rows contain a field of the expression `text`."""
    steps = [step if step == ITEM else _as_written(step, text) for step in path]
    value = _lookup(f"row.get({steps[0]!r})", steps[1:])
    name = "_".join(step for step in steps if step != ITEM)
    code = f"map(lambda row: {{**row, {name!r}: {value}}})"
    use = f" and use {name!r} instead" if len(path) > 1 else ""
    return f"If the field is optional, first add it with {code}{use}"


def _as_written(name: str, text: str) -> str:
    """Return a lower-case name as an expression spells it, because Python's keys have a case."""
    match = re.search(rf"(?<!\w){re.escape(name)}(?!\w)", text, re.IGNORECASE)
    return match[0] if match else name


def _lookup(parent: str, steps: Sequence[str]) -> str:
    """Return Python code for a nested field of `parent` that may be missing at any level."""
    if not steps:
        return parent
    if steps[0] == ITEM:
        return f"[{_lookup('item', steps[1:])} for item in {parent} or ()]"
    return _lookup(f"({parent} or {{}}).get({steps[0]!r})", steps[1:])


def _tells_of(schema: Columns, path: Path) -> bool:
    """Return whether a schema is complete enough to show if its rows have the field `path`."""
    kinds = [kind for name, kind in schema.items() if lower(name) == path[0]]
    return (len(path) == 1 or NO_TYPE not in kinds) if kinds else OTHERS not in schema
