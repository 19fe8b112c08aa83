"""The `times` option of actions, which chooses the Python types for values of time columns."""

from dataclasses import replace

from mapreduce.api import Input
from mapreduce.data.formats.options import Spelling
from mapreduce.dataset.base.arguments import check_choice
from mapreduce.dataset.base.operations import Operation
from mapreduce.dataset.verbs.batches import MakesTimes
from mapreduce.engine.plan import plan_version
from mapreduce.runners.result import import_pandas

DEFAULT = "exact"


def checked(times: str) -> str:
    """Raise `JobError` for an unknown value, or one whose library is missing."""
    check_choice("times", times, (DEFAULT, "pandas"))
    if times == "pandas":
        import_pandas()
    return times


def of_input(job_input: Input, times: str) -> Input:
    """Add the `times` option to an input's format, unless the format already sets it.

    >>> of_input(Input("a", "parquet"), "pandas").format
    'parquet:times=pandas'
    """
    form = Spelling.of(job_input.format or "")
    if times == DEFAULT or form.name not in ("parquet", "auto"):
        return job_input
    return replace(job_input, format=str(form.with_defaults(times=times)))


def of_operation(operation: Operation, times: str) -> Operation:
    if not isinstance(operation, MakesTimes):
        return operation
    return replace(operation, in_pandas=times == "pandas", has_old_times=plan_version.current() < 6)
