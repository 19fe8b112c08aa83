"""Tests jobs, status reports and elections when some hosts can't reach each other.

Each host is a network namespace with a node, a worker and possibly a master.
"""

import contextlib
import json
from collections.abc import Iterator
from pathlib import Path

import pytest
from click.testing import CliRunner

from dynamo.cli.mapreduce import main
from mapreduce.cluster.consensus.election import Election
from tests.integration.job_cluster import HeldJob, JobCluster
from tests.integration.namespaces import Network, why_no_namespaces
from tests.integration.on_hosts import HOSTS, ClusterOnHosts
from tests.support import lengths
from tests.support.waiting import wait_until


@pytest.fixture
def network() -> Iterator[Network]:
    if reason := why_no_namespaces():
        pytest.skip(reason)
    with Network([*HOSTS, "clients"]) as network, network.entered("clients"):
        yield network


def start_job(cluster: JobCluster, folder: Path, held: str = "") -> HeldJob:
    (folder / "job").mkdir()
    return HeldJob(cluster, folder / "job", "wc", held=held)


@pytest.mark.long
def test_job_continues_when_the_leader_and_a_worker_lose_their_connection(
    network: Network, tmp_path: Path
) -> None:
    """The link is cut during the shuffle, and also separates the two hosts' store nodes."""
    with ClusterOnHosts(tmp_path, network, masters=3) as cluster:
        job = start_job(cluster, tmp_path, held="setup")
        job.wait_until_held()
        leader = cluster.leader
        host = f"n{leader[1:]}"
        network.separate([host], [next(other for other in HOSTS if other != host)])
        job.let_go()
        record = job.check_end()
        assert (cluster.leader, record["takeovers"]) == (leader, 0)
        board = cluster.master.scoreboard()
        assert [worker["name"] for worker in board["workers"]] == ["w1", "w2", "w3"]
        assert board["gone"] == []


@pytest.mark.long
@pytest.mark.systems
@pytest.mark.parametrize("moment", lengths.first(["map", "setup", "reduce"], in_ci=2))
def test_data_between_two_disconnected_hosts_is_relayed_by_the_third(
    network: Network, tmp_path: Path, moment: str
) -> None:
    """Each key has a single replica, so no other node can supply the data."""
    settings = "replicas = 1\nread_quorum = 1\nwrite_quorum = 1"
    with ClusterOnHosts(tmp_path, network, masters=1, settings=settings) as cluster:
        job = start_job(cluster, tmp_path, held=moment)
        job.wait_until_held()
        network.separate(["n2"], ["n3"])
        job.let_go()
        record = job.check_end()
        assert record["map"]["lost_attempts"] == 0


@pytest.mark.long
@pytest.mark.systems
def test_job_succeeds_when_packets_between_two_hosts_are_dropped_one_way(
    network: Network, tmp_path: Path
) -> None:
    """Dropping packets in one direction prevents TCP connections in both directions."""
    network.drop("n3", "n2")
    with ClusterOnHosts(tmp_path, network, masters=1) as cluster:
        start_job(cluster, tmp_path).check_end()


# Status reports ----------------------------------------------------------------------------------


@pytest.mark.long
def test_status_names_the_servers_that_do_not_reach_each_other(
    network: Network, tmp_path: Path
) -> None:
    def problems() -> dict[str, str]:
        command = ("status", "--json", "--config", str(cluster.config.path))
        rows = json.loads(CliRunner().invoke(main, command).stdout)
        details = {row["name"]: row["details"].split("; ") for row in rows}
        named = ("reach", "runs", "not known")
        return {
            name: part
            for name, parts in details.items()
            for part in parts
            if any(word in part for word in named)
        }

    with ClusterOnHosts(tmp_path, network, masters=3) as cluster:
        network.separate(["n3"], ["n1", "n2"])
        cut_off = {
            "n1": "can't reach n3 at 10.0.0.3:7401",
            "n2": "can't reach n3 at 10.0.0.3:7401",
            "n3": "can't reach n1 at 10.0.0.1:7401 and n2 at 10.0.0.2:7401",
            "m1": "can't reach m3 at 10.0.0.3:7403 for the election",
            "m2": "can't reach m3 at 10.0.0.3:7403 for the election",
            "m3": "can't reach m1 at 10.0.0.1:7403 and m2 at 10.0.0.2:7403 for the election",
            "w3": "runs, but no master at 10.0.0.1:7402, 10.0.0.2:7402, 10.0.0.3:7402 takes its "
            "reports",
        }
        wait_until(lambda: problems() == cut_off, "every pair")
        network.separate(["n1"], ["n2"])
        wait_until(lambda: problems().get("w1") == "not known while no master leads", "no leader")
        network.heal()
        wait_until(lambda: not problems(), "peace")
        cluster.processes.down(lambda _: None, only=("node-n3", "master-m3", "worker-w3"))
        assert not any("3 at" in problem for problem in problems().values())
        assert "w3" not in problems()


# Leader election ---------------------------------------------------------------------------------


@pytest.mark.long
def test_a_master_that_does_not_reach_the_leader_does_not_take_the_lead(
    network: Network, tmp_path: Path
) -> None:
    members = {host: f"{network.address(host)}:7500" for host in HOSTS}
    with contextlib.ExitStack() as open_elections:
        elections = {}
        for host in HOSTS:
            with network.entered(host):
                elections[host] = one = Election(host, members, tmp_path / host)
            open_elections.callback(one.close)

        def agree() -> bool:
            return len({one.leader_info.leader for one in elections.values()} - {""}) == 1 and all(
                one.leader_info.leader for one in elections.values()
            )

        wait_until(agree, "a leader")
        first = elections["n1"].leader_info.leader
        term = elections[first].leader_info.term
        cut_off = next(host for host in HOSTS if host != first)
        network.separate([first], [cut_off])
        wait_until(
            lambda: raft_term(elections[cut_off]) >= raft_term(elections[first]) + 2, "tries"
        )
        assert elections[first].leader_info == (term, first)
        assert elections[first].decide("end:job", "killed", term) == "killed"
        network.heal()
        wait_until(agree, "one leader again")
        wait_until(lambda: elections[cut_off].decided == {"end:job": "killed"}, "what it missed")


def raft_term(election: Election) -> int:
    """Return the master's Raft term, which increases with each election attempt."""
    return int(election._raft.getStatus()["raft_term"])
