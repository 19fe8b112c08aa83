"""What has happened to a job's output since the job succeeded.

The record of a job outlives its files: they may be deleted or moved, and another job may write to
their folder. A reader who asks for the output by the job's name has to be told. Contents are not
compared, except for pickles (`mapreduce.runners.output_decoder`).

For an output of over 100 parts, only the total size of the files is known. So a missing part can't
be told from a named output that was deleted on purpose.
"""

from collections.abc import Mapping

from mapreduce.data.locations import SUCCESS
from mapreduce.data.outputs.snapshots import Success
from mapreduce.features.report.record import JobRecord, has_written


def later_writer(record: JobRecord, success: Success) -> str:
    """Return a message if the output folder's `_SUCCESS` is not the job's, and otherwise ""."""
    if success is None or has_written(record, success):
        return ""
    writer = f"job {success['job']!s:.100}" if "job" in success else "another program"
    if success.get("job") == record.name:
        writer = "another run"
    return (
        f"{writer} has written to {record.output} after job {record.name}, so the files there may "
        "have the records of the later job"
    )


def missing_files(record: JobRecord, sizes: Mapping[str, int]) -> str:
    """Return a message if data of the main output is gone, and otherwise "".

    `sizes` maps the names of the folder's files to their sizes. Deleting empty files loses no data.
    """
    left_bytes = sum(size for name, size in sizes.items() if name != SUCCESS)
    has_named_outputs = bool(record.counters.get("named_output_records"))
    if record.output_parts:
        missing = [name for name in record.output_parts if name not in sizes]
        if not has_named_outputs:  # the folder may also contain the files of other jobs
            left_bytes = sum(sizes.get(name, 0) for name in record.output_parts)
        if not missing or left_bytes == record.output_bytes:
            return ""
        loss = f"{len(missing)} of {len(record.output_parts)} files, the first being {missing[0]}"
    else:  # The record doesn't list the parts if there are many, so compare only the total size.
        missing_bytes = record.output_bytes - left_bytes
        # The record's size includes named outputs, which the reader may have deleted on purpose.
        if missing_bytes <= 0 or (left_bytes and has_named_outputs):
            return ""
        loss = f"{missing_bytes:,} of {record.output_bytes:,} bytes"
    return (
        f"the output of job {record.name} in {record.output} lacks {loss}: put back what was moved "
        "or deleted, or run the job again"
    )
