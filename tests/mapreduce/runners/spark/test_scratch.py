"""A job's folder in the scratch location is deleted with its result, and nothing else is."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from mapreduce.runners.spark import scratch
from tests.mapreduce import s3
from tests.mapreduce.runners.spark.remote_cluster import names_in


class Result:
    pass


@pytest.mark.parametrize("scheme", ["", "file://"])
def test_folder_on_a_shared_disk_is_deleted_with_the_result(scheme: str, tmp_path: Path) -> None:
    (tmp_path / "mine").touch()
    folder = Path(scratch.new_folder(f"{scheme}{tmp_path}/"))
    folder.mkdir()
    result = Result()
    scratch.delete_with(result, str(folder))
    assert set(tmp_path.iterdir()) == {folder, tmp_path / "mine"}
    del result
    assert list(tmp_path.iterdir()) == [tmp_path / "mine"]


KEEPS_RESULT = """
import sys
from mapreduce.data import remote
from mapreduce.runners.spark import scratch

remote.opened(sys.argv[1])
scratch.delete_with(sys, sys.argv[1])
"""


@pytest.mark.slow
def test_folder_at_a_url_is_deleted_at_exit_although_its_host_must_be_looked_up() -> None:
    url = s3.new_folder()
    folder = scratch.new_folder(url)
    s3.client().pipe({f"{url}/mine": b"mine", f"{folder}/part-00000": b"ours"})
    by_name = {"AWS_ENDPOINT_URL": os.environ["AWS_ENDPOINT_URL"].replace("127.0.0.1", "localhost")}
    subprocess.run(
        [sys.executable, "-c", KEEPS_RESULT, folder], env=os.environ | by_name, check=True
    )
    assert names_in(url) == ["mine"]
