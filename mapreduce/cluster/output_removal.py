"""Deletes a job's output for `mapreduce rm --output`, if the folder still contains that output."""

from dynamo import files
from dynamo.files.catalog import calls
from dynamo.store import Store
from mapreduce.data.locations import PUBLISHING, is_url
from mapreduce.data.outputs import Output, open_output
from mapreduce.engine.scheduling.events import JobState
from mapreduce.features.report.record import JobRecord, has_written


def remove(store: Store, record: JobRecord) -> str | None:
    """Delete the output, or return a warning that says why the folder's files are kept."""
    has_succeeded = record.state is JobState.SUCCEEDED
    if record.has_inline_output or not (has_succeeded or record.replaces_output):
        return None
    folder = open_output("store", record.output, store)
    success = folder.summary()
    if success is None:
        if not folder.made():
            return None
        is_own = has_succeeded and _is_left_by_run(store, folder, record)
    elif has_succeeded:
        is_own = has_written(record, success)
    else:  # the folder may contain the output of the job that this one has replaced
        is_own = success.get("job") == record.name
    if not is_own:
        return (
            f"the files in {record.output} are kept, because no _SUCCESS there shows that job "
            f"{record.name} wrote them"
        )
    folder.retract()
    return None


def _is_left_by_run(store: Store, folder: Output, record: JobRecord) -> bool:
    """Return whether all parts date from the job's run, as after an interrupted removal.

    Only the store records the time of a file's commit.
    """
    if is_url(record.output) or folder.exists(PUBLISHING):
        return False
    readings = calls.read_all(store, (f"{folder}/{name}" for name in folder.made()))
    times = (files.newest(path, reading).modified_at for path, reading in readings)
    return all((record.started_at or 0) <= at <= (record.ended_at or 0) for at in times)
