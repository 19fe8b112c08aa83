"""Loads rows into an existing table, either completely or not at all."""

import itertools
from collections.abc import Iterable, Iterator
from typing import Any

from mapreduce.api.option_values import as_flag
from mapreduce.data.databases.contract import Database, Table
from mapreduce.data.formats.tabular import Row
from mapreduce.errors import JobError


class Destination:
    """A table to load, and what to do with the rows that it already contains."""

    def __init__(self, database: Database, name: str, *, overwrite: bool, append: bool) -> None:
        if not isinstance(name, str) or not all(parts := name.split(".", 1)):
            raise JobError('`table` must be a name such as "scores" or "reports.scores"')
        if overwrite not in (True, False):
            raise JobError(f"`overwrite` must be True or False, not {overwrite!r}")
        append = as_flag(append)
        if overwrite and append:
            raise JobError("pass either `overwrite=True` or `append=True`, not both")
        self._database = database
        self._table = Table(*parts) if len(parts) == 2 else Table("", name)
        self._overwrite = bool(overwrite)
        self._append = append

    def check(self) -> None:
        """Raise `JobError` if a load would be refused now, so that no job runs in vain."""
        with self._database.savepoint():
            if not self._database.exists(self._table):
                raise JobError(
                    f"the table {self._table} does not exist: create it first, or check the "
                    "spelling and case of its name"
                )
            mode = {"overwrite": self._overwrite, "append": self._append}
            if reason := self._database.obstacle(self._table, **mode):
                raise JobError(f"{self._table} can't be loaded: {reason}")
            if self._overwrite and self._database.has_rows(self._table):
                self._refuse_cascade(self._database.cascades(self._table))
            self._check_empty()

    def load(self, rows: Iterator[Row]) -> None:
        """Write the rows, and commit."""
        with self._database.savepoint(commit=True):
            # Lock before any read. Otherwise two simultaneous overwrites would both keep their
            # rows, and SQLite would fail instead of waiting for another writer.
            self._database.lock(self._table, is_shared=self._append)
            self._check_empty()
            if self._overwrite:
                self._refuse_cascade(self._database.delete_rows(self._table))
            if (first := next(rows, None)) is not None:
                fields = list(first)
                self._check_fields(fields)
                values = _values_of(itertools.chain([first], rows), fields)
                self._database.insert(self._table, fields, values)

    def _check_empty(self) -> None:
        if not (self._append or self._overwrite) and self._database.has_rows(self._table):
            raise JobError(
                f"the table {self._table} is not empty: pass `append=True` to add to its rows, "
                "or `overwrite=True` to replace them"
            )

    def _refuse_cascade(self, others: list[str]) -> None:
        if others:
            raise JobError(
                f"deleting the rows of {self._table} would cascade to {', '.join(sorted(others))}: "
                "update the rows through a temporary table, as docs/guides/databases.md shows"
            )

    def _check_fields(self, fields: list[str]) -> None:
        if not fields:
            raise JobError("the first row has no fields, so there is nothing to write")
        columns = self._database.columns(self._table)
        if unknown := [field for field in fields if field not in columns]:
            raise JobError(
                f"the rows have the fields {unknown}, but the columns of {self._table} are "
                f"{columns}: make them match with `rename`, `select` or `map`"
            )


def _values_of(rows: Iterable[Row], fields: list[str]) -> Iterator[Iterable[Any]]:
    """Yield each row's values in the order of `fields`."""
    for row in rows:
        if list(row) == fields:
            yield row.values()
        elif odd := row.keys() ^ fields:
            raise JobError(
                f"only some rows have the fields {sorted(odd, key=str)}: give all rows the same "
                "fields, for example with `select`"
            )
        else:
            yield [row[field] for field in fields]
