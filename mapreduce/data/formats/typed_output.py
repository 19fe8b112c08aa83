"""Chooses encoders that preserve a task's column types; see `mapreduce.columns.known_types`."""

import functools
from collections.abc import Callable
from typing import Any

from mapreduce.columns.known_types import KnownTypes
from mapreduce.data import formats
from mapreduce.data.formats.pickled import TypedEncoder, WritePickle


def encoder_factory(
    name: str, known: KnownTypes, *, in_columns: bool = False
) -> Callable[[], formats.Encoder] | None:
    """Return a factory of type-aware encoders for a format, or None if it ignores types."""
    write_format: Any = formats.writing(name)
    if isinstance(write_format, WritePickle):
        return functools.partial(TypedEncoder, write_format, known, in_columns=in_columns)
    if getattr(write_format, "dicts", False):
        return lambda: write_format.dict_encoder(lambda: known.value.complete_columns)
    if not name.startswith("parquet"):
        return None
    from mapreduce.data.formats.parquet.writing import ParquetEncoder  # pyarrow is optional

    return functools.partial(ParquetEncoder, write_format, known)
