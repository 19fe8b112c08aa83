"""Tests that shuffle pieces stay readable after a ring change selects new salts for their keys."""

import subprocess
import sys
from pathlib import Path

import pytest

from dynamo.config import load
from dynamo.store import partition_owners
from dynamo.values.ring import routing_part
from mapreduce.cluster.launch.cluster_processes import ClusterProcesses
from mapreduce.cluster.launch.ports import free_ports
from mapreduce.engine.plan import store_keys
from mapreduce.engine.plan.salts import choose_salts
from tests.integration.job_cluster import MAPS, JobCluster
from tests.integration.reused_jobs import tasks_that_ran, with_finished_maps
from tests.support.waiting import DEADLINE_S, wait_until

pytestmark = pytest.mark.slow

REDUCERS = 64
"""Enough reducers that a new ring changes the key salts of some stored shuffle pieces."""


def join(cluster: JobCluster, node: str) -> None:
    with cluster.config.path.open("a") as file:
        file.write(f"[node {node}]\naddress = 127.0.0.1:{free_ports(1)[0]}\n")
    cluster.config = load(cluster.config.path)
    cluster.processes = ClusterProcesses(cluster.config)
    cluster.start()
    for words in (("join", node), ("commit",), ("transfers", "--watch")):
        command = sys.executable, "-m", "dynamo.cli.dynamo", *words
        subprocess.run([*command, "--config", cluster.config.path], check=True, timeout=DEADLINE_S)

    def is_known() -> bool:
        cluster.store.get("any")  # the reply tells the client of a newer ring
        return any(node in owners for owners in partition_owners(cluster.store))

    wait_until(is_known, f"a ring with {node}")


@pytest.mark.long
def test_map_output_survives_a_node_join_for_both_takeover_and_reuse(tmp_path: Path) -> None:
    folders = [tmp_path / name for name in ("cluster", "continued", "reused")]
    for folder in folders:
        folder.mkdir()
    with JobCluster(folders[0]) as cluster:
        join(cluster, "n4")  # with only three nodes, each stores all keys and no salts are used
        reused = with_finished_maps(cluster, folders[2], "reused", reducers=REDUCERS, reuse=True)
        assert cluster.master.kill_job(reused.name)["has_kept_work"]
        job = with_finished_maps(cluster, folders[1], "continued", reducers=REDUCERS)
        subjob = store_keys.subjob(job.record()["run"], 0)

        def places(salts: bytes) -> set[str]:
            keys = (store_keys.reducer_key(subjob, *pair) for pair in enumerate(salts))
            return set(map(routing_part, keys))

        written = set(map(routing_part, job.pieces()))
        assert written - places(bytes(REDUCERS))
        join(cluster, "n5")
        assert written - places(choose_salts(cluster.store, subjob, REDUCERS))

        cluster.kill("master", cluster.leader)
        job.let_go()
        assert tasks_that_ran(job) == (MAPS, REDUCERS)
        record = job.record()
        assert record["takeovers"]
        assert not record["map"]["lost_attempts"]
        wait_until(lambda: not job.pieces(), "the deletion of the job's pieces")

        reused.let_go()
        cluster.master.run_job(reused.name, ["reuse"])
        assert tasks_that_ran(reused)[0] == 0
        cluster.master.remove_job(reused.name, with_output=True)
        wait_until(lambda: not cluster.keys("piece:{"), "the eviction of the kept pieces")
