"""Jobs that a program runs without naming them or their output, such as `Dataset.collect`."""

import re
import secrets

from mapreduce.engine.scheduling.events import JobState
from mapreduce.features.report.record import JobRecord

_ACTION = re.compile(r"pipeline-[0-9a-f]{8}")


def new_name(series: str) -> str:
    return f"{series[:90]}-{secrets.token_hex(4)}"


def folder_of(name: str) -> str:
    """The folder in the store for the output of a job that names none."""
    return f"/tmp/mapreduce/{name}"


def is_hidden(record: JobRecord) -> bool:
    """True for an action of a `Dataset` that has succeeded, and has neither a name nor an output of
    its own. A notebook makes hundreds, so lists for people leave them out."""
    is_action = bool(_ACTION.fullmatch(record.name)) and record.output == folder_of(record.name)
    return is_action and record.state is JobState.SUCCEEDED
