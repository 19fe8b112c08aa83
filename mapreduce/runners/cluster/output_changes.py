"""What has happened to a job's output since the job succeeded.

The record of a job outlives its files: they may be deleted or moved, and another job may write to
their folder. A reader who asks for the output by the job's name has to be told. Contents are not
compared, except for pickles (`mapreduce.runners.output_decoder`).
"""

from collections.abc import Mapping

from mapreduce.data.locations import SUCCESS
from mapreduce.data.outputs import Output
from mapreduce.features.report.record import JobRecord


def later_writer(record: JobRecord, folder: Output) -> str:
    """A message if another job has written to the folder; else ""."""
    writer = (folder.summary() or {}).get("job", record.name)
    if writer == record.name:
        return ""
    return (
        f"job {writer!s:.100} has written to {record.output} after job {record.name}, so the files "
        "there may have the records of the later job"
    )


def missing_files(record: JobRecord, sizes: Mapping[str, int]) -> str:
    """A message if files of the main output are gone; else "". `sizes` has the folder's files."""
    if record.output_parts:
        missing = [name for name in record.output_parts if name not in sizes]
        if not missing:
            return ""
        loss = f"{len(missing)} of {len(record.output_parts)} files, the first being {missing[0]}"
    else:  # there are too many for the record to name
        left_bytes = sum(size for name, size in sizes.items() if name != SUCCESS)
        missing_bytes = record.output_bytes - left_bytes
        # The record's size includes named outputs, which the reader may have deleted on purpose.
        if missing_bytes <= 0 or (left_bytes and record.counters.get("named_output_records")):
            return ""
        loss = f"{missing_bytes:,} of {record.output_bytes:,} bytes"
    return (
        f"the output of job {record.name} in {record.output} lacks {loss}: put back what was moved "
        "or deleted, or run the job again"
    )
