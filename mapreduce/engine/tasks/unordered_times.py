"""Keeps time strings that don't sort like their times away from a `Job`'s code.

`mapreduce.dataset.plan.time_strings` applies the same rule to a dataset's functions.
"""

from collections.abc import Iterator

from mapreduce.columns.exact_columns import NO_TYPE
from mapreduce.columns.known_types import Hint
from mapreduce.data.formats import Batch
from mapreduce.errors import JobError


def checked(batches: Iterator[Batch]) -> Iterator[Batch]:
    """Yield the batches, or raise `JobError` at a column of such strings."""
    for batch in batches:
        for hint in batch.column_types.hints:
            if hint.texts:
                _check(hint)
        yield batch


def _check(hint: Hint) -> None:
    # Only pyarrow creates hints, and it is optional.
    from mapreduce.data.formats.arrow.column_types import parse_type
    from mapreduce.data.formats.arrow.columns import has_ordered_texts, time_types

    for name, kind in hint.texts.items():
        if kind != NO_TYPE and not all(map(has_ordered_texts, time_types(parse_type(kind)))):
            raise JobError(
                f"the job would receive the column {name!r} as strings that don't sort like its "
                "times, because Python can't represent one of them. For nanoseconds, read the "
                "Parquet files with the input format parquet:times=pandas. To convert or ignore "
                "the strings yourself, use parquet:times=text"
            )
