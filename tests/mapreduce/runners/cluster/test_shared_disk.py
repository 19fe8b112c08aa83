"""Reuse of cached task results on a cluster whose jobs write to a file system."""

import os

import pytest

from mapreduce import Cluster, Dataset
from mapreduce.errors import JobFailed

pytestmark = pytest.mark.slow


@pytest.mark.long
def test_only_the_unfinished_maps_run_again(common_cluster, tmp_path):
    # Use the shell for the changing files, so that they are not part of the task's fingerprint.
    def work(number):
        line = f"echo {number} >> calls; test {number} != 2 -o -e mended"
        if os.system(f"{bytes.fromhex(enter).decode()}; {line}"):
            raise ValueError
        return str(number) * 300_000

    def write():
        how = {"reuse": True, "overwrite": True, "max_attempts": 1, "max_running": 1}
        return list(Dataset.range(3).map(work).write(out, cluster=cluster, backups=False, **how))

    out, enter = f"file://{tmp_path}/out", f"cd {tmp_path}".encode().hex()
    with Cluster(common_cluster.path) as cluster:
        with pytest.raises(JobFailed):
            write()
        (tmp_path / "mended").touch()
        first = write()
        (tmp_path / "out/part-00000").write_text("edited")
        assert write() == first
    assert [len(str(one)) // 1000 for one in first] == [300] * 3
    assert (tmp_path / "calls").read_text().split() == [*"0122"]


def test_reuse_warns_that_tasks_writing_to_non_file_urls_always_run(common_cluster, tmp_path):
    with Cluster(common_cluster.path) as cluster:
        result = Dataset.range(1).map(str).write(f"local://{tmp_path}", reuse=True, cluster=cluster)
    (warning,) = (note.text for note in result.notes if note.topic == "warning")
    assert "always run" in warning
