"""The interface that hides the differences between databases."""

from abc import ABC, abstractmethod
from collections.abc import Iterable, Sequence
from contextlib import AbstractContextManager
from typing import Any, NamedTuple


def quoted(*names: str) -> str:
    """Quote names as SQL identifiers, and join them with commas.

    >>> print(quoted("order", '5" nails'))
    "order", "5"" nails"
    """
    return ", ".join('"' + name.replace('"', '""') + '"' for name in names)


class Table(NamedTuple):
    """The name of a table. If `schema` is empty, the database searches its schemas."""

    schema: str
    name: str

    def __str__(self) -> str:
        """Return the quoted name, for use in SQL."""
        return f"{quoted(self.schema)}.{quoted(self.name)}" if self.schema else quoted(self.name)


class Database(ABC):
    """The user's connection. Its settings, such as the row factory, are never changed."""

    def __init__(self, connection: Any) -> None:
        self.connection = connection
        self.cursor = self._new_cursor()

    @abstractmethod
    def _new_cursor(self) -> Any:
        """Return a DB-API cursor whose rows are tuples."""

    @abstractmethod
    def savepoint(self, *, commit: bool = False) -> AbstractContextManager[None]:
        """Undo the block's statements if it raises, but not the user's earlier statements.

        If no transaction was open before the block, none is open after it. With `commit`, a
        successful block also commits a transaction that was already open.
        """

    @abstractmethod
    def streaming_cursor(self) -> Any:
        """Return a new cursor that holds only the rows being fetched. Use it in a savepoint."""

    def query_value(self, value: Any) -> Any:
        """Convert a value for a query's placeholder, if the driver would misinterpret it."""
        return value

    @abstractmethod
    def exists(self, table: Table) -> bool: ...

    def obstacle(self, table: Table, *, overwrite: bool, append: bool) -> str:
        """Return why the database would refuse to load an existing table, or "" if unknown."""
        return ""

    @abstractmethod
    def lock(self, table: Table, *, is_shared: bool) -> None:
        """Lock the table for writing until the transaction ends.

        A shared lock admits other writers, if the database supports several at once.
        """

    @abstractmethod
    def cascades(self, table: Table) -> list[str]:
        """Return the other tables to which a deletion of the table's rows would cascade."""

    @abstractmethod
    def insert(self, table: Table, columns: Sequence[str], rows: Iterable[Iterable[Any]]) -> None:
        """Insert rows, each with one value for each of `columns`."""

    def columns(self, table: Table) -> list[str]:
        description = self.cursor.execute(f"select * from {table} limit 0").description
        return [column[0] for column in description]

    def has_rows(self, table: Table) -> bool:
        return bool(self.cursor.execute(f"select 1 from {table} limit 1").fetchall())

    def delete_rows(self, table: Table) -> list[str]:
        """Delete a table's rows, unless that cascades to other tables. Return those tables.

        If there are any, the caller must roll back.
        """
        others = self.cascades(table) if self.has_rows(table) else []
        if not others:
            # Unlike DROP and TRUNCATE, DELETE lets others read the old rows until the commit.
            self.cursor.execute(f"delete from {table}")
        return others
