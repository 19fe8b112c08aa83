"""Hold a job after its map tasks, and count the tasks that a later run repeats."""

from pathlib import Path

from mapreduce.features.reuse.code.named import MAX_FILES
from tests.integration.job_cluster import HeldJob, JobCluster

BULK_BYTES = 1 << 16
"""Pieces of this size are stored, not attached to their results."""


def with_finished_maps(cluster: JobCluster, folder: Path, name: str, **options: object) -> HeldJob:
    for number in range(MAX_FILES + 1):  # so that the marks in the folder don't count for reuse
        (folder / str(number)).touch()
    job = HeldJob(cluster, folder, name, "reduce", bulk_bytes=BULK_BYTES, slow_start=1, **options)
    job.wait_until_held()
    return job


def tasks_that_ran(job: HeldJob) -> tuple[int, int]:
    """It succeeds with the output of a local run."""
    record = job.wait_for_end()
    assert record["state"] == "succeeded", record["error"]
    output = job.output()
    del output["_SUCCESS"]
    assert output == job._expected()[0]
    [step] = record["told"]
    return tuple(step[kind]["tasks"] - step[kind].get("reused", 0) for kind in ("map", "reduce"))
