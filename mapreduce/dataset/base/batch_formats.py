"""The formats in which user code can receive a batch: Arrow, numpy or pandas."""

from collections.abc import Callable
from typing import Any, Literal

from mapreduce.data.formats.arrow.times import TimeRules
from mapreduce.data.formats.contract import check_pyarrow
from mapreduce.dataset.base.arguments import check_choice

TableFormat = Literal["arrow", "numpy", "pandas"]


def check(method: str, batch_format: str) -> None:
    """Raise `JobError` for an unknown format, or one whose library is missing."""
    check_choice("format", batch_format, ("list", *CONVERSIONS))
    if batch_format != "list":
        check_pyarrow(f'{method}(format="{batch_format}")')
    if batch_format == "pandas":
        from mapreduce.runners.result import import_pandas  # tasks don't need the runners

        import_pandas()


def row_tables() -> Any:
    """Import and return `arrow.row_tables` lazily, because pyarrow is optional."""
    from mapreduce.data.formats.arrow import row_tables as module

    return module


def assumed_types() -> Any:
    """Import and return `arrow.assumed_types` lazily, because pyarrow is optional."""
    from mapreduce.data.formats.arrow import assumed_types as module

    return module


def empty_times() -> Any:
    """Import and return `arrow.empty_times` lazily, because pyarrow is optional."""
    from mapreduce.data.formats.arrow import empty_times as module

    return module


def group_frames() -> Any:
    """Import and return `arrow.group_frames` lazily, because pyarrow and pandas are optional."""
    from mapreduce.data.formats.arrow import group_frames as module

    return module


CONVERSIONS: dict[str, Callable[[Any, TimeRules], Any]] = {
    "arrow": lambda table, _: assumed_types().unmarked(table),
    "numpy": lambda table, times: row_tables().arrays_of(table, times),
    "pandas": lambda table, times: row_tables().frame_of(table, times),
}
"""For each batch format, a function that converts a `pyarrow.Table` to it."""
