"""A job waits out an outage of the store, but not for ever."""

import pytest

from mapreduce.engine.scheduling.events import OutageKind
from tests.mapreduce.engine.scheduling.helpers import started
from tests.mapreduce.engine.scheduling.model_cluster import ModelCluster

LIMITS_S = [(OutageKind.FULL, 60), (OutageKind.UNAVAILABLE, 600)]


def during_outage(kind, maps=1, task_s=1):
    """Start a job during a store outage, with `max_attempts=1` so any counted failure is fatal."""
    cluster = ModelCluster(lambda run: task_s, w1=1)
    cluster.outages["w1"] = kind
    cluster.handle(started(maps, max_attempts=1))
    return cluster


@pytest.mark.parametrize(("kind", "limit_s"), LIMITS_S)
def test_job_succeeds_after_an_outage_within_the_limit(kind, limit_s):
    cluster = during_outage(kind)
    cluster.advance(1)
    assert cluster.scheduler.status("job").map.waits == {f"for the store (it is {kind})": 1}
    cluster.advance(limit_s - 1)
    cluster.outages.clear()
    cluster.advance(12)
    assert cluster.state() == "succeeded"
    assert len(cluster.runs) < 5 + limit_s / 10


@pytest.mark.parametrize("maps", [1, 1000])
@pytest.mark.parametrize(("kind", "limit_s"), LIMITS_S)
def test_job_of_any_size_fails_soon_after_the_outage_time_limit(kind, limit_s, maps):
    cluster = during_outage(kind, maps)
    cluster.advance(limit_s + 12)
    assert f"the store is {kind}" in cluster.scheduler.status("job").error


@pytest.mark.parametrize(("maps", "task_s"), [(200, 1), (1, 700)])
def test_job_survives_a_second_store_outage(maps, task_s):
    cluster = during_outage(OutageKind.FULL, maps, task_s)
    for _ in range(2):
        cluster.outages["w1"] = OutageKind.FULL
        cluster.advance(task_s + 40)
        cluster.outages.clear()
        cluster.advance(30)
    cluster.advance(maps * task_s)
    assert cluster.state() == "succeeded"


def test_long_task_that_always_fills_the_store_fails():
    cluster = during_outage(OutageKind.FULL, task_s=700)
    cluster.advance(3600)
    assert cluster.state() == "failed"


def test_task_leaves_a_worker_that_is_cut_off_from_the_store():
    cluster = ModelCluster(lambda run: 1, w1=8, w2=1)
    cluster.outages["w1"] = OutageKind.UNAVAILABLE
    cluster.handle(started())
    cluster.advance(5)
    assert [run.worker for run in cluster.runs] == ["w1", "w2"]
