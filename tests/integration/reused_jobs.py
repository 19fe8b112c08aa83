"""Helpers that pause a job after its map phase and count the tasks that a later run repeats."""

from pathlib import Path

from mapreduce.engine.usercode.fingerprints.named import MAX_FILES
from tests.integration.job_cluster import HeldJob, JobCluster

BULK_BYTES = 1 << 16
"""A map output size that is written to the store instead of being sent with the task's result."""


def with_finished_maps(cluster: JobCluster, folder: Path, name: str, **options: object) -> HeldJob:
    for number in range(MAX_FILES + 1):  # reuse ignores marker files in a folder this large
        (folder / str(number)).touch()
    job = HeldJob(cluster, folder, name, "reduce", bulk_bytes=BULK_BYTES, slow_start=1, **options)
    job.wait_until_held()
    return job


def tasks_that_ran(job: HeldJob) -> tuple[int, int]:
    """Check the job's output, and return how many map and reduce tasks were not reused."""
    record = job.wait_for_end()
    assert record["state"] == "succeeded", record["error"]
    output = job.output()
    del output["_SUCCESS"]
    assert output == job._expected()[0]
    [step] = record["told"]
    return tuple(step[kind]["tasks"] - step[kind].get("reused", 0) for kind in ("map", "reduce"))
