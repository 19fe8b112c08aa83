"""The options of a Parquet output, and how they divide a pair into columns."""

from collections.abc import Mapping
from dataclasses import dataclass
from functools import cached_property
from typing import Any, Literal

from mapreduce.api import Pair
from mapreduce.data.formats.contract import (
    check_pyarrow,
    fields_of_key,
    shown,
)
from mapreduce.data.formats.separators import check_key_fields
from mapreduce.errors import BadRecord


@dataclass(frozen=True, kw_only=True)
class ParquetOptions:
    """The options of a Parquet output, as described in `mapreduce.data.formats.parquet`."""

    columns: str = ""
    types: str = ""
    keys: bool = True
    key_fields: int = 1
    compress: Literal["snappy", "gzip", "zstd", "lz4", "brotli", "no"] = "snappy"

    def __post_init__(self) -> None:
        check_pyarrow("the format parquet")
        check_key_fields(self.key_fields)
        names = self.names
        if len(set(names)) != len(names) or not all(names):
            raise ValueError(f"each column needs its own name, not {self.columns!r}")
        self.declared_schema()

    @cached_property
    def names(self) -> list[str]:
        """The names of the columns."""
        default = "key,value" if self.keys else "value"
        return (self.columns or default).split(",")

    @cached_property
    def value_names(self) -> list[str]:
        """The names of the columns that hold a pair's value, rather than its key."""
        return self.names[self.key_fields if self.keys else 0 :]

    @property
    def takes_input_types(self) -> bool:
        return self.types == "input"

    @property
    def declares_types(self) -> bool:
        return bool(self.types) and not self.takes_input_types

    @property
    def has_open_columns(self) -> bool:
        """True if each field of a dict becomes a column, whatever its name."""
        return not (self.keys or self.columns or self.declares_types)

    @cached_property
    def spreads_dicts(self) -> bool:
        """True if a dict value is spread over columns by name, not stored in one column."""
        if len(self.value_names) != 1:
            return True
        is_one_value = not self.columns and self.types.lstrip().startswith(("struct<", "map<"))
        return not self.keys and not is_one_value

    def declared_schema(self) -> Mapping[str, Any]:
        """Return the Arrow type of each column from the `types` option, or {} if unset."""
        if not self.declares_types:
            return {}
        from mapreduce.data.formats.arrow.column_types import parse_types

        try:
            types = parse_types(self.types)
        except (ValueError, RecursionError) as error:
            raise ValueError(f"a type in `types={self.types}` does not exist: {error}") from None
        if len(types) != len(self.names):
            raise ValueError(
                f"`types` must list one type for each of the columns {', '.join(self.names)}; for "
                "other columns, also set their names, as in `columns=id,size:types=int32,float32`"
            )
        return dict(zip(self.names, types))

    def fields(self, pair: Pair) -> tuple[Any, ...]:
        """Split a pair into one value per column. Raises `BadRecord` if it does not fit."""
        if self.keys and self.key_fields == 1 and len(self.names) == 2:
            return pair
        fields = (fields_of_key(pair, self.key_fields) if self.keys else ()) + self._spread(pair)
        if len(fields) != len(self.names):
            raise BadRecord(
                f"the pair {shown(pair)} has {len(fields)} fields, and the columns are "
                f"{', '.join(self.names)}"
            )
        return fields

    def _spread(self, pair: Pair) -> tuple[Any, ...]:
        value = pair[1]
        names = self.value_names
        if isinstance(value, dict) and self.spreads_dicts:
            if value and value.keys().isdisjoint(names):
                raise BadRecord(
                    f"the dict of the pair {shown(pair)} has none of the columns "
                    f"{', '.join(names)}: name its fields with columns="
                )
            return tuple(map(value.get, names))
        is_row = isinstance(value, list | tuple) and len(self.names) > 1
        return tuple(value) if is_row else (value,)
