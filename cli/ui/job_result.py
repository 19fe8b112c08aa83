"""Finds the beginning of a job's result, and what has happened to the output since the job."""

from collections.abc import Mapping
from typing import NamedTuple

from dynamo import files
from dynamo.cli.ui import browsing
from dynamo.cli.ui.preview import Preview
from dynamo.store import Store
from mapreduce.data import outputs
from mapreduce.data.locations import KEYS, is_url
from mapreduce.data.outputs import snapshots
from mapreduce.features.report.record import JobRecord
from mapreduce.runners.cluster import output_changes


class Result(NamedTuple):
    """What a job's page shows of its output."""

    path: str = ""
    """The previewed file, which the job itself has written, or "" if no file is previewed."""
    preview: Preview = Preview()
    note: str = ""
    warning: str = ""
    """The message of `mapreduce output` if the job's files were replaced or deleted."""
    is_shared: bool = False
    """Whether the folder also contains the records of other jobs."""


def output_prefix(record: JobRecord) -> str:
    """Return the prefix of a job's output files or keys, or "" if they are not in the store."""
    if record.output.startswith(KEYS):
        return record.output.removeprefix(KEYS)
    if record.has_inline_output or record.is_attached or is_url(record.output):
        return ""
    return f"{record.output.rstrip('/')}/"


def read(store: Store, record: JobRecord) -> Result:
    """Return the result of a job that has succeeded."""
    if record.output.startswith(KEYS):
        return Result(note="The result is a set of keys, which may have been changed since.")
    if record.has_inline_output or record.is_attached:
        return Result(note="The result was returned to the program that ran the job.")
    if is_url(record.output):
        command = f"`mapreduce output {record.name}`"
        return Result(note=f"The dashboard does not read from URLs. {command} prints the result.")
    folder = outputs.open_output("store", record.output, store)

    def look(success: snapshots.Success) -> Result:
        sizes = snapshots.sizes_in(folder)
        replacement, loss = output_changes.replacement_or_loss(store, record, success, sizes)
        if warning := replacement or loss:
            return Result(warning=warning)
        return _beginning(store, record, sizes)

    return snapshots.committed(folder, look)


def _beginning(store: Store, record: JobRecord, sizes: Mapping[str, int]) -> Result:
    names = record.output_parts or output_changes.own_parts(record, sizes)
    own = {name: sizes[name] for name in names if sizes.get(name)}
    if not own:
        return Result(note="The job's main output is empty.")
    # A compressed or Parquet file without records is not empty, so the largest file is tried too.
    for name in dict.fromkeys([next(iter(own)), max(own, key=own.__getitem__)]):
        path = output_prefix(record) + name
        preview = browsing.file_preview(store, path, files.stat(store, path))
        if preview.rows or preview.text:
            break
    if any(sizes[name] and outputs.holds_output(name) for name in sizes.keys() - own.keys()):
        note = "The folder also contains the records of other jobs."
        return Result(path, preview, note, is_shared=True)
    return Result(path, preview)
