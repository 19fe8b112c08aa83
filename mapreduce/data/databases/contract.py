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

    @abstractmethod
    def exists(self, table: Table) -> bool: ...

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

    def column_types(self, table: Table) -> dict[str, Any]:
        """Return the driver's type code for each column name."""
        description = self.cursor.execute(f"select * from {table} limit 0").description
        return {column[0]: column[1] for column in description}
