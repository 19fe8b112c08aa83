"""A task on a real cluster waits out an outage of the store."""

import contextlib
import time

import pytest

from dynamo.cli.options import open_master
from mapreduce import Cluster, Items, Job
from mapreduce.cluster.launch.loopback import write_config
from tests.support.running import running
from tests.support.waiting import DEADLINE_S, wait_until


@pytest.mark.long
def test_task_with_one_attempt_survives_a_restart_of_the_store(tmp_path):
    started = tmp_path / "started"
    released = tmp_path / "released"

    def numbers(count):
        started.touch()
        while not released.exists():
            time.sleep(0.01)
        return ((number, "x" * 100) for number in range(count))

    config = write_config(tmp_path, nodes=1, masters=1, workers=1, slots=1)
    job = Job("numbers", mapper=numbers, reducers=0, max_attempts=1)
    with running(config) as processes, Cluster(config.path) as cluster:
        handle = cluster.submit(job, Items([20_000]), output="/out")
        wait_until(started.exists, "the task to start")
        processes.down(say=lambda line: None, only=["node-n1"])
        released.touch()
        reason = "for the store (it is unavailable)"
        with contextlib.closing(open_master(config)) as master:
            wait_until(lambda: reason in str(master.job_status(handle.name)), "the task to wait")
        processes.up(say=lambda line: None)
        assert handle.wait(DEADLINE_S).state == "succeeded"
        assert len(list(handle.results())) == 20_000
