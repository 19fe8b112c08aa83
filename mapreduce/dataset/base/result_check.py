"""Warns about results of `map_groups` and `map_batches` that are valid but likely mistakes."""

import sys
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from typing import Any

from mapreduce.api import Context
from mapreduce.data.formats import tabular

MAX_WARNINGS = 20
"""The limit on a task's warnings, which could be many if field names come from the data."""


@dataclass(frozen=True)
class ResultCheck:
    """Inspects the results of a user's function and adds warnings, without changing them."""

    label: str
    context: Context
    batch_format: str = "list"

    def returned(self, result: Any) -> Any:
        """Check one call's result for lost index labels and NaNs, and return it."""
        if tabular.is_pandas(result):
            self._check_index(result.index, result, keeps_named=True)
        elif isinstance(result, Mapping):
            series = getattr(sys.modules.get("pandas"), "Series", ())
            for column in result.values():
                if isinstance(column, series):
                    self._check_index(column.index, result, keeps_named=False)
            if self.batch_format == "pandas":
                self._check_nan(result)
        return result

    def items(self, items: Iterable[Any]) -> Iterator[Any]:
        """Yield a function's result items, warning about tables and NaNs among them."""
        minds_nan = self.batch_format == "pandas"
        last_class = None
        for item in items:
            if type(item) is not last_class:
                last_class = type(item)
                if tabular.is_table(item):
                    self._warn(
                        f"has yielded or listed a {last_class.__name__}, which counts as one item: "
                        "to get its rows, return a single table, for example from pandas.concat"
                    )
            if minds_nan:
                self._check_nan(tabular.as_row(item))
            yield item

    def _check_nan(self, fields: Mapping[str, Any]) -> None:
        for name, value in fields.items():
            if _has_nan(value):
                self._warn(
                    f"has returned NaN for {name!r}, which SQL treats as the largest number, and "
                    "which turns sums into NaN: return a DataFrame, as in pandas.DataFrame([row]), "
                    "whose missing values become None"
                )

    def _check_index(self, index: Any, columns: Any, *, keeps_named: bool) -> None:
        """Warn if a pandas index has labels that will not end up in any column.

        `keeps_named` means that a named index level becomes a column, unless its name is taken.
        """
        for at, name in enumerate(index.names):
            level = index if index.nlevels == 1 else index.get_level_values(at)
            is_numbering = name is None and level.dtype.kind in "iu"
            becomes_column = keeps_named and name is not None and name not in columns
            if is_numbering or becomes_column or level.empty:
                continue
            candidates = [name] if name in columns else columns
            if not any(_equals(level, columns[column]) for column in candidates):
                which = "an index without a name" if name is None else f"the index {name!r}"
                self._warn(
                    f"has returned {which}, whose labels are lost: return a DataFrame after "
                    "reset_index(names=...) to keep them, or after reset_index(drop=True)"
                )

    def _warn(self, text: str) -> None:
        warning = f"{self.label} {text}"
        warnings = self.context.warnings
        if len(warnings) < MAX_WARNINGS and warning not in warnings:
            warnings.append(warning)


def _has_nan(value: Any) -> bool:
    """Return whether a value or column has NaN, ignoring a Series, whose NaN becomes None."""
    if isinstance(value, float):
        return value != value
    if type(value) in (list, tuple):
        return any(isinstance(element, float) and element != element for element in value)
    numpy = sys.modules["numpy"]
    is_float = isinstance(value, (numpy.ndarray, numpy.generic)) and value.dtype.kind == "f"
    return is_float and value.ndim <= 1 and bool(numpy.isnan(value).any())


def _equals(level: Any, column: Any) -> bool:
    try:
        other = sys.modules["pandas"].Index(column) if len(column) == len(level) else None
        return other is not None and (level.equals(other) or level.tolist() == other.tolist())
    except (TypeError, ValueError, NotImplementedError):  # no index can hold such values
        return False
