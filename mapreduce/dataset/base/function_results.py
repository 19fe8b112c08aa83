"""Converts the results of `map_groups` and `map_batches`, so that they mean what pandas meant.

Index labels become columns. With `format="pandas"`, NaN is a missing value wherever it is returned.
"""

import copy
import functools
import sys
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from dataclasses import field
from typing import Any

import msgspec

from mapreduce.columns.exact_columns import NO_TYPE
from mapreduce.columns.known_types import ColumnTypes, Hint, KnownTypes
from mapreduce.data.formats import tabular
from mapreduce.dataset.base.operations import Operation
from mapreduce.engine.plan.task_errors import FinalError
from mapreduce.values.frozen import frozen
from mapreduce.values.snapshots import IMMUTABLE

_NEVER_MISSING = {kind for kind in IMMUTABLE if kind is not float and kind.__module__ != "numpy"}


@frozen
class ConvertsResults(Operation):
    """An operation whose function receives a batch or a group, and may return a DataFrame."""

    converts_results: bool = field(default=False, kw_only=True)
    """Set by the compiler, except in jobs that were stored with a plan version below 5."""

    def _converted(self, result: Any, batch_format: str = "list") -> Any:
        """Convert a returned table or dict of columns. Other results are returned unchanged."""
        if not self.converts_results:
            return result
        if tabular.is_pandas(result):
            return _with_named_labels(result)
        if not isinstance(result, Mapping):
            return result
        columns = _with_label_columns(result)
        if batch_format == "pandas":
            return {name: _column_without_nan(column) for name, column in columns.items()}
        return columns

    def _list_items(self, items: Iterable[Any]) -> Iterator[Any]:
        """Yield the items of a function that takes lists.

        A table among them is refused, because it may stand for its rows or be one item.
        """
        last_class = None
        for item in items:
            if type(item) is not last_class:
                last_class = type(item)
                if self.converts_results and tabular.is_table(item):
                    raise FinalError(
                        f"{self.label} has yielded or listed a {last_class.__name__}: to get its "
                        "rows, return a single table, as in `return pandas.concat(frames)`; to "
                        'keep it as one item, wrap it, as in `yield {"table": frame}`'
                    )
            yield item

    def _table_items(
        self,
        items: Iterable[Any],
        batch_format: str,
        rows_of: Callable[[Any], Iterable[Any]],
        types: KnownTypes,
    ) -> Iterator[Any]:
        """Yield the items of a function that takes tables. A table among them gives its rows."""
        untyped: set[str] = set()
        for item in items:
            if not self.converts_results:
                yield item
            elif type(item) is not dict and tabular.is_table(item):
                yield from rows_of(self._converted(item))
            elif batch_format == "pandas":
                item = _without_nan(item)
                for name, value in (item if type(item) is dict else tabular.as_row(item)).items():
                    if value is None and name not in untyped and type(name) is str:
                        untyped.add(name)
                        types.add(_without_type(name))
                yield item
            else:
                yield item


@functools.lru_cache(maxsize=256)
def _without_type(name: str) -> ColumnTypes:
    """Return the types that tell SQL that pandas has left a field's missing values untyped."""
    return ColumnTypes([Hint(assumed={name: NO_TYPE})])


# Index labels ------------------------------------------------------------------------------------


def _with_named_labels(frame: Any) -> Any:
    """Name the index levels that contain labels, so that `tabular.flat_frame` keeps them."""
    old_names = list(frame.index.names)
    names = old_names.copy()
    for at, level in _labels(frame.index):
        is_taken = level.name in frame.columns
        if level.name is None or (is_taken and not _equals(level, frame[level.name])):
            names[at] = _free_name(level, at, frame.index, [*frame.columns, *names])
        if level.inferred_type == "mixed-integer":  # as after `frame.loc["total"] = ...`
            frame = frame.rename(index=str, level=at)
    return frame if names == old_names else frame.rename_axis(index=names)


def _with_label_columns(columns: Mapping[Any, Any]) -> Mapping[Any, Any]:
    """Prepend the index labels of each Series in a dict, unless a column contains them."""
    series = getattr(sys.modules.get("pandas"), "Series", ())
    indexes = [column.index for column in columns.values() if isinstance(column, series)]
    are_labelled = len(indexes) == len(columns) and all(any(_labels(one)) for one in indexes)
    if are_labelled and not all(index.equals(indexes[0]) for index in indexes):
        columns = dict(sys.modules["pandas"].DataFrame(columns).items())  # aligned by label
        indexes = [column.index for column in columns.values()]
    labels: dict[Any, Any] = {}
    for index in indexes:
        for at, level in _labels(index):
            known = {**labels, **columns}
            if not any(_equals(level, column) for column in known.values()):
                labels[_free_name(level, at, index, known)] = level.to_series()
    return {**labels, **columns} if labels else columns


def _labels(index: Any) -> Iterator[tuple[int, Any]]:
    """Yield the position and values of each index level that is not just a numbering."""
    for at, name in enumerate(index.names if len(index) else ()):
        level = index if index.nlevels == 1 else index.get_level_values(at)
        if name is not None or level.dtype.kind not in "iu":
            yield at, level


def _free_name(level: Any, at: int, index: Any, taken: Collection[Any]) -> Any:
    """Return the level's name if it is free, and otherwise a name as `reset_index` gives it."""
    if level.name is not None and level.name not in taken:
        return level.name
    name = "index" if index.nlevels == 1 else f"level_{at}"
    while name in taken:
        name += "_"
    return name


def _equals(level: Any, column: Any) -> bool:
    try:
        other = sys.modules["pandas"].Index(column) if len(column) == len(level) else None
        return other is not None and (level.equals(other) or level.tolist() == other.tolist())
    except (TypeError, ValueError, NotImplementedError):  # no index can hold such values
        return False


# NaN ---------------------------------------------------------------------------------------------


def _column_without_nan(column: Any) -> Any:
    numpy = sys.modules["numpy"]
    if type(column) is not numpy.ndarray or column.ndim != 1:
        return _without_nan(column)
    # In a Series, NaN is a missing value.
    has_nan = column.dtype.kind == "O" or (column.dtype.kind == "f" and numpy.isnan(column).any())
    return sys.modules["pandas"].Series(column, dtype=column.dtype) if has_nan else column


def _without_nan(value: Any) -> Any:
    """Replace NaN and pandas' other missing values by None, also in records, lists and tuples.

    Arrays are returned unchanged, because they can't contain None. The argument is not modified.
    """
    kind = type(value)
    if kind is dict:
        for part in value.values():  # this loop saves a copy of most rows
            if type(part) not in _NEVER_MISSING and (type(part) is not float or part != part):
                return {name: _without_nan(part) for name, part in value.items()}
        return value
    if kind in _NEVER_MISSING:
        return value
    if isinstance(value, (float, sys.modules["numpy"].floating)):
        return value if value == value else None
    if kind is list or kind is tuple:
        return kind(map(_without_nan, value))
    if (fields := tabular.fields_of(value)) is None:
        return None if tabular.is_missing(value) else value
    if isinstance(value, msgspec.Struct):
        fields = msgspec.structs.asdict(value)  # by attribute name
    converted = ((name, _without_nan(part)) for name, part in fields.items())
    changes = {name: part for name, part in converted if part is not fields[name]}
    return _replaced(value, changes) if changes else value


def _replaced(record: Any, changes: Mapping[str, Any]) -> Any:
    """Return a copy of a record, with other values in some fields."""
    if isinstance(record, Mapping):
        return {**record, **changes}
    if isinstance(record, tuple):
        return record._replace(**changes)  # type: ignore[attr-defined]  # a named tuple
    if isinstance(record, msgspec.Struct):
        return msgspec.structs.replace(record, **changes)
    record = copy.copy(record)
    for name, value in changes.items():
        object.__setattr__(record, name, value)  # the record may be frozen
    return record
