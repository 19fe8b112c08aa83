"""A Spark cluster whose workers share only the S3 mock with the driver."""

import contextlib
import os
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.integration.job_cluster import why_no_mounts
from tests.mapreduce import s3
from tests.support.spark import Standalone, standalone_cluster


@contextlib.contextmanager
def remote_workers(folder: Path) -> Iterator[Standalone]:
    """Run the cluster, or skip the test if the workers can't have their own mounts."""
    if reason := "mounts are not allowed here" if os.geteuid() else why_no_mounts():
        pytest.skip(reason)
    s3.client()  # sets the variables that the workers inherit
    with standalone_cluster(folder, shares_disk=False) as cluster:
        yield cluster


def names_in(url: str) -> list[str]:
    s3.client().invalidate_cache()
    folder = url.removeprefix("s3://")
    return [path.removeprefix(f"{folder}/") for path in s3.client().find(url)]


def output_in(url: str) -> dict[str, bytes]:
    """Return the files of a complete output, except `_SUCCESS`."""
    files = {name: s3.client().cat_file(f"{url}/{name}") for name in names_in(url)}
    assert files.pop("_SUCCESS")
    return files
