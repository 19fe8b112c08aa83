"""No row is lost or doubled if a map runs again after some reducers have finished."""

import pytest

from mapreduce.engine.plan import store_keys
from tests.integration import random_keys
from tests.integration.job_cluster import MAPS, HeldJob, JobCluster
from tests.integration.random_keys import REDUCERS
from tests.support.waiting import wait_until

pytestmark = pytest.mark.faults


@pytest.fixture(scope="module")
def running(tmp_path_factory):
    with JobCluster(tmp_path_factory.mktemp("cluster")) as cluster:
        yield cluster


@pytest.fixture
def cluster(running):
    yield running
    running.restore()


@pytest.mark.max_cases(slow=1)
@pytest.mark.guarantee("a map task runs again, and writes other keys")
@pytest.mark.parametrize("takeover", ["none", "before", "after"])
def test_reducers_never_mix_two_attempts_of_a_map_with_random_keys(cluster, tmp_path, takeover):
    options = {"code_text": random_keys.SOURCE, "reducers": REDUCERS, "slow_start": 1.0}
    job = HeldJob(cluster, tmp_path, f"keys-{takeover}", "reduce end", **options)

    def wait_for_reduces(count):
        wait_until(lambda: job.record()["reduce"]["done"] >= count, f"{count} finished reduces")

    wait_for_reduces(REDUCERS // 2)
    of_one_map = [key for key in job.pieces() if store_keys.origin_of(key).split(":")[1] == "1"]
    cluster.store.multi_delete(of_one_map, n=2, w=2)
    if takeover == "before":
        cluster.kill("master", cluster.leader)
    job.let_go()
    wait_for_reduces(REDUCERS - 1)
    if takeover == "after":
        cluster.kill("master", cluster.leader)
    (tmp_path / "end").touch()
    record = job.wait_for_end()
    assert record["state"] == "succeeded", record["error"]
    random_keys.check_rows(job.output(), MAPS)
    assert record["map"]["lost_attempts"] or takeover == "after"  # a new leader counts anew
    job.check_nothing_is_left()
