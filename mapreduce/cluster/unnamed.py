"""Jobs that a program runs without naming them or their output, such as `Dataset.collect`."""

import re
import secrets

from mapreduce.engine.scheduling.events import JobState
from mapreduce.features.report.record import JobRecord

_SUFFIX = "[0-9a-f]{8}"
_ACTION = re.compile(f"pipeline-{_SUFFIX}")


def new_name(series: str) -> str:
    return prefix_of(series) + secrets.token_hex(4)


def prefix_of(series: str) -> str:
    return f"{series[:90]}-"


def is_suffix(text: str) -> bool:
    """Return whether `text` has the form of the random part of a `new_name`."""
    return bool(re.fullmatch(_SUFFIX, text))


def folder_of(name: str) -> str:
    """Return the default output folder in the store for a job that names no output."""
    return f"/tmp/mapreduce/{name}"


def is_hidden(record: JobRecord) -> bool:
    """Return whether a job is a successful `Dataset` action without its own name or output.

    A notebook creates hundreds of these, so job lists for users omit them.
    """
    is_action = bool(_ACTION.fullmatch(record.name)) and record.output == folder_of(record.name)
    return is_action and record.state is JobState.SUCCEEDED
