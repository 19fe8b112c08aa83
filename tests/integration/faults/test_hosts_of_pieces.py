"""A job survives the faults of a host, although its pieces have only two copies.

Each of five hosts is a network namespace with a node and a worker. The master is on the first.
"""

import signal
import subprocess
import sys
from collections import Counter

import pytest

from dynamo import files
from dynamo.net.client import inspect
from mapreduce.engine.plan import store_keys
from mapreduce.engine.shuffle.pieces import PIECE_COPIES
from tests.cli.store.growing import Growing
from tests.integration import random_keys
from tests.integration.job_cluster import MAPS, HeldJob
from tests.integration.namespaces import Network, why_no_namespaces
from tests.integration.on_hosts import ClusterOnHosts

HOSTS = [f"n{number}" for number in range(1, 6)]


@pytest.fixture
def network():
    if reason := why_no_namespaces():
        pytest.skip(reason)
    with Network([*HOSTS, "clients"]) as network, network.entered("clients"):
        yield network


def held_job(cluster, folder, stage):
    (folder / "job").mkdir()
    options = {"code_text": random_keys.SOURCE, "reducers": random_keys.REDUCERS, "slow_start": 1.0}
    job = HeldJob(cluster, folder / "job", "keys", stage, **options | {"backups": True})
    job.wait_until_held(2)
    return job


def check_output(job, heal=lambda: None):
    job.let_go()
    record = job.wait_for_end()
    assert record["state"] == "succeeded", record["error"]
    heal()
    random_keys.check_rows(job.output(), MAPS)
    return record


def kill_host(cluster, host):
    cluster.kill("node", host)
    cluster.kill("worker", f"w{host[1:]}")


def fill_disk(cluster, network):
    """Restart a node with a reserve of a terabyte, which exceeds the disk's free space."""
    text = cluster.config.path.read_text()
    cluster.config.path.write_text(text.replace("[cluster]", "[cluster]\nreserve_mb = 1000000"))
    cluster.kill("node", "n3")
    cluster.start()


def run_on_ring(cluster, *words):
    commands = Growing.of(cluster.config.path)
    commands.run(*words)
    commands.run("commit")


def join_node(cluster, network):
    with cluster.config.path.open("a") as file:
        file.write(f"\n[node x3]\naddress = {network.address('n3')}:7405\n")
    cluster.reload(network)
    cluster.start()
    run_on_ring(cluster, "join", "x3")


FAULTS = {
    "killed": lambda cluster, network: kill_host(cluster, "n3"),
    "cut off": lambda cluster, network: network.unplug("n3"),
    "slow": lambda cluster, network: network.limit("n3", 1),
    "paused": lambda cluster, network: cluster.process("node", "n3").signal(signal.SIGSTOP),
    "full": fill_disk,
    "leaves": lambda cluster, network: run_on_ring(cluster, "leave", "n3"),
    "joins": join_node,
}


@pytest.mark.long
@pytest.mark.faults
@pytest.mark.parametrize("stage", ["reduce", "map"])
@pytest.mark.parametrize("fault", FAULTS)
def test_job_has_the_right_output_despite_a_fault_that_never_ends(network, tmp_path, fault, stage):
    with ClusterOnHosts(tmp_path, network, masters=1, hosts=HOSTS) as cluster:
        job = held_job(cluster, tmp_path, stage)
        FAULTS[fault](cluster, network)
        record = check_output(job, heal=lambda: network.limit("n3", 0))
        assert record["map"]["failed_attempts"] == record["reduce"]["failed_attempts"] == 0


@pytest.mark.long
def test_maps_run_again_if_both_holders_of_a_piece_are_gone_for_good(network, tmp_path):
    """With five replicas, the rest of the store survives the loss of two hosts."""
    with ClusterOnHosts(tmp_path, network, 1, "replicas = 5", HOSTS) as cluster:
        job = held_job(cluster, tmp_path, "reduce")
        unread = (key for key in job.pieces() if store_keys.block_name(key)[1] >= 3)
        pairs = Counter(frozenset(cluster.store.locate(key)[:PIECE_COPIES]) for key in unread)
        for host in max((pair for pair in pairs if "n1" not in pair), key=pairs.get):
            kill_host(cluster, host)
        assert check_output(job)["map"]["lost_attempts"]


def on_other_layout(folder, network, settings="", in_each_host=lambda number: ""):
    """Return a cluster on the five hosts. `in_each_host` gives further lines for a host's node."""
    cluster = ClusterOnHosts(folder, network, 1, settings, HOSTS)
    text = cluster.config.path.read_text()
    for number in range(1, len(HOSTS) + 1):
        text = text.replace(f"[worker w{number}]", f"{in_each_host(number)}\n[worker w{number}]")
    cluster.config.path.write_text(text)
    cluster.reload(network)
    return cluster


def holders_of_pieces(cluster, job):
    """Return the numbers of the hosts with a copy of each block, once for each copy."""
    copies = (inspect.copies(key, cluster.config.node_addresses) for key in job.pieces())
    return [[int(node[1:]) for node, copy in of_key.items() if copy.values] for of_key in copies]


@pytest.mark.long
def test_job_survives_the_loss_of_a_host_with_two_nodes(network, tmp_path):
    def second_node(number):
        return f"[node x{number}]\naddress = {network.address(f'n{number}')}:7405"

    with on_other_layout(tmp_path, network, in_each_host=second_node) as cluster:
        job = held_job(cluster, tmp_path, "reduce")
        assert {len(set(hosts)) for hosts in holders_of_pieces(cluster, job)} == {PIECE_COPIES}
        network.unplug("n3")
        check_output(job)


@pytest.mark.long
def test_job_survives_the_loss_of_a_zone(network, tmp_path):
    zone_of = {1: "a", 2: "b", 3: "b", 4: "c", 5: "c"}
    with on_other_layout(tmp_path, network, "", lambda n: f"zone = {zone_of[n]}") as cluster:
        job = held_job(cluster, tmp_path, "reduce")
        zones = ({zone_of[host] for host in hosts} for hosts in holders_of_pieces(cluster, job))
        assert set(map(len, zones)) == {PIECE_COPIES}
        for host in "n2", "n3":
            network.unplug(host)
        check_output(job)


@pytest.mark.long
def test_pieces_have_one_copy_in_a_cluster_with_one_replica(network, tmp_path):
    with on_other_layout(tmp_path, network, "replicas = 1") as cluster:
        job = held_job(cluster, tmp_path, "reduce")
        assert set(map(len, holders_of_pieces(cluster, job))) == {1}
        check_output(job)


@pytest.mark.long
@pytest.mark.parametrize("host", ["n2", "clients"])
def test_worker_that_has_joined_runs_a_job_with_or_without_a_node_on_its_host(
    network, tmp_path, host
):
    with ClusterOnHosts(tmp_path, network, masters=1, hosts=HOSTS) as cluster:
        for worker in cluster.config.workers:
            cluster.kill("worker", worker.name)
        words = "worker", "guest", "--join", cluster.config.masters[0].address, "--slots", "3"
        command = network.command(host, [sys.executable, "-m", "mapreduce", *words])
        with subprocess.Popen(command, cwd=tmp_path) as guest:
            try:
                job = held_job(cluster, tmp_path, "reduce")
                holders = holders_of_pieces(cluster, job)
                assert {len(set(hosts)) for hosts in holders} == {PIECE_COPIES}
                check_output(job)
            finally:
                guest.terminate()


@pytest.mark.long
@pytest.mark.faults
def test_output_and_pieces_have_a_copy_on_the_host_of_their_task(network, tmp_path):
    with ClusterOnHosts(tmp_path, network, masters=1, hosts=HOSTS) as cluster:
        job = held_job(cluster, tmp_path, "reduce")
        holders = {key: inspect.copies(key, cluster.config.node_addresses) for key in job.pieces()}
        check_output(job)
        host_of = {task.task: f"n{task.attempts[-1].worker[1:]}" for task in job.past_tasks()}
        for key, copies in holders.items():
            having = {node for node, copy in copies.items() if copy.values}
            assert len(having) == PIECE_COPIES
            assert host_of[f"map-{int(store_keys.origin_of(key).split(':')[1]):05d}"] in having
        for number in range(random_keys.REDUCERS):
            manifest = files.stat(cluster.store, f"{job.spec.output}/part-{number:05d}")
            assert host_of[f"reduce-{number:05d}"] in cluster.store.locate(manifest.chunk_keys[0])
