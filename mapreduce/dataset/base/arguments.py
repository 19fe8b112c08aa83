"""Checks of the arguments of `Dataset`'s methods. An invalid value raises `JobError`."""

import itertools
import math
from collections.abc import Mapping, Sequence
from numbers import Real
from pathlib import PurePath
from typing import Any

from mapreduce.api.option_values import as_count
from mapreduce.data.formats.by_ending import ENDINGS, format_of
from mapreduce.data.formats.options import Spelling
from mapreduce.data.formats.separators import delimiter_name
from mapreduce.engine.plan.options import suggestion
from mapreduce.errors import JobError

_OF_OPERATION = (
    *("per_task", "retries", "retry_on", "on_error"),
    *("cpus", "memory", "gpus", "concurrency"),
)
_OF_READ = ("format", "types", "infer_types", "nulls", "on_error", "columns", "partitions")


def checked_needs(needs: dict[str, Any], *also: str) -> dict[str, Any]:
    """Check an operation's resource arguments, such as `cpus`, and return the non-zero ones.

    `also` names further arguments to accept.
    """
    if "concurrency" in needs.keys() - also:
        raise JobError(
            "concurrency works only with an async function: define it with `async def`, and "
            "bind its arguments with functools.partial instead of a lambda"
        )
    if unknown := sorted(needs.keys() - {"cpus", "memory", "gpus", *also}):
        meant = suggestion(unknown[0], set(_OF_OPERATION) - {unknown[0]})
        raise JobError(f"this operation has no argument `{unknown[0]}`{meant}")
    return {name: value for name, value in needs.items() if value}


def checked_per_task(per_task: int | None) -> int:
    """Check the `per_task` argument, and return it, or 0 if it was not given."""
    return 0 if per_task is None else as_count("per_task", per_task, 1)


def check_read_options(
    paths: Sequence[object],
    input_format: str | None,
    infer_types: object,
    unknown: Mapping[str, object],
) -> None:
    """Check `infer_types`, and refuse unknown arguments of `read`, such as pandas' `sep`."""
    if not isinstance(infer_types, bool | None):
        raise JobError(f"infer_types must be True or False, not {infer_types!r}")
    if not unknown:
        return
    options = {}
    if delimiter := unknown.get("sep") or unknown.get("delimiter") or unknown.get("separator"):
        options["delimiter"] = delimiter_name(str(delimiter))
    if encoding := unknown.get("encoding"):
        options["encoding"] = str(encoding)
    if options:
        advised = _format_with(options, str(paths[0]) if paths else "", input_format)
        remedy = f'such options are part of the format, as in format="{advised}"'
    else:
        remedy = (
            f"it takes {', '.join(_OF_READ)}; docs/reference/formats.md lists the options of "
            "format="
        )
    names = " or ".join(name + suggestion(name, _OF_READ) for name in unknown)
    raise TypeError(f"read has no argument {names}: {remedy}")


def _format_with(options: Mapping[str, str], path: str, input_format: str | None) -> Spelling:
    """Return the format that reads `path` with further options. A folder is taken to hold CSV."""
    by_extension = format_of(path) if PurePath(path).suffix else ENDINGS[".csv"]
    spelling = Spelling.of(input_format or by_extension)
    if "delimiter" in options:  # no other format has that option
        spelling = spelling._replace(name="csv")
    return spelling.with_defaults(**options)


def check_reducers(reducers: Any) -> None:
    if reducers != "auto":
        as_count('reducers, unless it is "auto",', reducers, 1)


def check_choice(name: str, value: str, choices: tuple[str, ...]) -> None:
    if value not in choices:
        raise JobError(f"{name} must be one of {', '.join(choices)}, not {value!r}")


def checked_shard(shard: Any) -> tuple[int, int]:
    match shard:
        case (Real() as rank, Real() as count) if 0 <= float(rank) < float(count):
            return as_count("a shard's rank", rank, 0), as_count("the count of shards", count, 1)
    raise JobError(f"shard must be (rank, count), with a rank from 0 to count - 1, not {shard!r}")


def bounds_of(fractions: Sequence[float]) -> tuple[float, ...]:
    """Return the cumulative bounds for the fractions of `Dataset.split`.

    >>> bounds_of([0.75, 0.25])
    (0.0, 0.75, 1.0)
    """
    if hasattr(fractions, "tolist"):  # a NumPy array or a pandas Series
        fractions = fractions.tolist()
    are_shares = isinstance(fractions, Sequence) and all(
        isinstance(fraction, Real) and fraction >= 0 for fraction in fractions
    )
    if not are_shares or not math.isclose(sum(fractions), 1):
        raise JobError(f"split takes fractions that add up to 1, as [0.9, 0.1], not {fractions!r}")
    return (0.0, *itertools.accumulate(map(float, fractions[:-1])), 1.0)
