"""Separates the dumpers that the user has registered from psycopg's default dumpers.

A *dumper* is psycopg's class that converts the values of one Python type for PostgreSQL.
"""

from typing import Any

import psycopg
from psycopg.adapt import AdaptersMap, PyFormat, Transformer


class Dumpers:
    """The text dumpers of a connection, for one COPY on `cursor`.

    The cursor is given the default dumpers, so that no value passes through the user's twice.
    """

    def __init__(self, cursor: psycopg.Cursor[Any]) -> None:
        self._adapters = cursor.connection.adapters
        self._encoding = cursor.connection.info.encoding
        self._default_adapters = AdaptersMap(types=psycopg.postgres.types)
        psycopg.postgres.register_default_adapters(self._default_adapters)
        psycopg.postgres.register_default_adapters(cursor)
        self._registered_transformer = Transformer(cursor.connection)
        self._default_transformer = Transformer(cursor)
        self._registered: dict[type, Any] = {}

    def registered(self, kind: type) -> Any:
        """Return the dumper class that the user has registered for a Python type, or None."""
        if kind not in self._registered:
            dumper = _dumper_in(self._adapters, kind)
            is_default = dumper is _dumper_in(self._default_adapters, kind)
            self._registered[kind] = None if is_default else dumper
        return self._registered[kind]

    def writes_array(self, dumper: Any) -> bool:
        """Return whether a dumper declares an array type."""
        info = self._adapters.types.get(dumper.oid)
        return info is not None and info.array_oid == dumper.oid

    def registered_text(self, value: Any) -> str | None:
        """Return the text that the user's dumper writes, or None for NULL."""
        return self._text(self._registered_transformer, value)

    def default_text(self, value: Any) -> str | None:
        """Return the text that psycopg writes by default, or None for NULL."""
        if value is None or type(value) is str:
            return value
        return self._text(self._default_transformer, value)

    def _text(self, transformer: Any, value: Any) -> str | None:
        data = transformer.get_dumper(value, PyFormat.TEXT).dump(value)
        return None if data is None else str(data, self._encoding)


def _dumper_in(adapters: AdaptersMap, kind: type) -> Any:
    try:
        return adapters.get_dumper(kind, PyFormat.TEXT)
    except psycopg.ProgrammingError:  # the type has no dumper
        return None
