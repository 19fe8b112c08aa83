"""Tests losing one of three hosts, with its disks and all its servers, during a job."""

import re
import shutil

import pytest

from dynamo.config import load
from mapreduce.cluster.launch.loopback import write_config
from tests.cli.store.growing import Growing
from tests.integration.job_cluster import HeldJob, JobCluster, _Processes
from tests.integration.store_load import KEPT


@pytest.fixture
def cluster(tmp_path):
    cluster = JobCluster(tmp_path)
    path = write_config(tmp_path, nodes=6, masters=3, slots=1).path

    def with_host(section):
        return f"{section[0]}\nhost = h{(int(section[1]) - 1) % 3 + 1}"

    path.write_text(re.sub(r"\[(?:node n|master m)(\d)\]", with_host, path.read_text()))
    cluster.config = load(path)
    cluster.processes = _Processes(cluster.config)
    with cluster:
        yield cluster


@pytest.mark.guarantee("a host or a zone is lost")
@pytest.mark.max_cases(slow=1)
@pytest.mark.slow
@pytest.mark.parametrize("comes_back", [True, pytest.param(False, marks=pytest.mark.faults)])
def test_job_output_and_stored_keys_survive_the_loss_of_a_host(cluster, tmp_path, comes_back):
    commands = Growing.of(cluster.config.path)
    assert commands.found("status")["tolerance"] == (
        "any one host may be lost without losing data or service"
    )
    cluster.store.multi_put(KEPT)
    job = HeldJob(cluster, tmp_path, "wc", "last map", bulk_bytes=1 << 20)
    job.wait_until_held()
    number = int(cluster.leader[1:])
    nodes, master = (f"n{number}", f"n{number + 3}"), f"m{number}"
    for server in (*(("node", n) for n in nodes), ("master", master), ("worker", f"w{number}")):
        cluster.kill(*server)
    for server in (*map(cluster.config.node, nodes), cluster.config.master(master)):
        shutil.rmtree(server.data)
    job.let_go()
    assert job.wait_for_end()["state"] == "succeeded"

    if comes_back:
        cluster.start()
    else:
        for node in nodes:
            commands.run("remove", node, "--yes")
        assert "afterwards any one node (but not host" in commands.run("plan")
        commands.run("commit")
    commands.settle()
    job.check_end()
    assert {key: got.value for key, got in cluster.store.multi_get(KEPT, r=3).items()} == KEPT
