"""The result of one job as the input of another.

Such an input is a glob, because a result may have too many files to name them all. The run lists
the glob like any other, and then checks the listing against a `ResultParts`. So it reads the whole
output of one commit, even if the folder changes after the job was submitted.
"""

import glob
import os
from typing import NamedTuple

from mapreduce.api import Result
from mapreduce.data import formats
from mapreduce.data.inputs.naming import is_hidden
from mapreduce.data.locations import KEYS, RANGE
from mapreduce.data.outputs.parts import is_main, tag_in
from mapreduce.engine.plan.result_parts import ResultParts
from mapreduce.errors import JobError
from mapreduce.runners.result import RunResult


class ResultInput(NamedTuple):
    """The path from which a job reads a result. `parts` is None if its listing needs no check."""

    path: str
    parts: ResultParts | None = None


def resolve(result: Result) -> ResultInput:
    """Return the input for a result. Raise `JobError` if another run has replaced its files."""
    if isinstance(result, RunResult):
        result._check_as_input()
    if not result.parts and not result.output.startswith(KEYS):
        return ResultInput(f"{RANGE}0")
    count = len(result.parts)
    if result.output_format == formats.FILES:
        _check_not_hidden(result)
        return ResultInput(folder_of(result), ResultParts(count))
    folder = glob.escape(folder_of(result))
    first = result.parts[0] if result.parts else ""
    tag = tag_in(first)
    # Another run can't replace a merged, tagged or temporary file by several files of which one
    # has the same name.
    is_unique = not is_main(first) or tag or getattr(result, "_is_temporary", False)
    if len(result.parts) == 1 and is_unique:
        return ResultInput(f"{folder}/{first}")
    pattern = "**/" * is_partitioned(result) + (f"part-*.{tag}*" if tag else "part-[0-9]*")
    return ResultInput(f"{folder}/{pattern}", ResultParts(count, first))


def folder_of(result: Result) -> str:
    """Return a result's output folder, even if the program has since changed its directory."""
    absolute = result._absolute_output if isinstance(result, RunResult) else ""
    if absolute and absolute != os.path.abspath(result.output):  # noqa: PTH100 - keeps links
        return os.path.relpath(absolute)  # on a cluster, an absolute path would be in the store
    return result.output


def format_of(result: Result) -> str:
    """Return the input format that reads a result's files."""
    if result.output_format == formats.FILES and result.parts:
        return formats.FILES
    return formats.reading_back(result.output_format, is_partitioned=is_partitioned(result))


def is_partitioned(result: Result) -> bool:
    return any("/" in name for name in result.parts)


def _check_not_hidden(result: Result) -> None:
    if hidden := next(filter(is_hidden, result.parts), None):
        raise JobError(
            f"the result has the hidden file {hidden!r}, which would not be read: give its folder "
            f"{result.output!r} and a glob for the hidden files as inputs, with the format files"
        )
