"""`per_process` and async mappers on a cluster, whose processes outlive a run."""

import io
from collections import Counter

import psutil
import pytest

from dynamo import files
from dynamo.net.client import Client
from mapreduce import Job
from tests.mapreduce.engine.usercode.isolation import model_job
from tests.mapreduce.engine.usercode.service import ANSWERS, TEXT, WORDS, Asks, serving
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def ini(common_cluster):
    with Client(list(common_cluster.node_addresses.values())) as store:
        files.write(store, "/words", io.BytesIO(TEXT.encode()))
    return common_cluster.path


@pytest.mark.long
def test_processes_that_hold_per_process_values_exit_when_the_run_ends(ini):
    names = set()
    for _ in range(2):
        pairs = list(model_job.job.run("range:6", runner="cluster", cluster=ini))
        assert names.isdisjoint(model_job.check(pairs))
        names |= model_job.check(pairs)
        for process in {process for (process, _), _ in pairs}:
            wait_until(lambda process=process: not psutil.pid_exists(process), "its end")


@pytest.mark.long
def test_async_mapper_makes_one_call_per_record_on_a_cluster(ini):
    with serving(together=50) as service:
        job = Job("ask", mapper=Asks, concurrency=50, params={"url": service.url})
        assert list(job.run("/words", runner="cluster", cluster=ini)) == ANSWERS
    assert (service.calls, service.most_at_once) == (Counter(WORDS), 50)
