"""`mapreduce restart`: the order of its steps, what it waits for, and where it stops."""

import json
import subprocess
import sys
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import psutil
import pytest

from dynamo import release
from dynamo.cli.cluster.restart import hosts, packages, plan
from dynamo.cli.cluster.restart.health import Health
from dynamo.cli.cluster.restart.upgrade import check_protocols
from dynamo.cli.errors import CommandError
from dynamo.config import ClusterConfig, load
from dynamo.disk import engines
from mapreduce.cluster.connection import Connection
from mapreduce.cluster.launch.cluster_processes import Server
from mapreduce.cluster.launch.cluster_processes import servers as all_servers
from mapreduce.cluster.launch.loopback import write_config
from tests.cli.cluster.restart.restarting import mapreduce, pids, refused
from tests.cli.conftest import done, failed
from tests.support.running import running
from tests.support.waiting import DEADLINE_S, wait_until

KINDS = {"n": "node", "m": "master", "w": "worker"}

# The order of the steps --------------------------------------------------------------------------


def planned_steps(layout: dict[str, str], lists: list[str], needed: int = 2, joined: str = ""):
    """Return the restart steps for a layout as strings, assuming that m1 leads.

    A step that pauses the service ends with "!".
    """
    servers = [
        Server(KINDS[name[0]], name, host) for host in layout for name in layout[host].split()
    ]
    masters, workers = plan.names_of("master", servers), plan.names_of("worker", servers)
    quorums = plan.Quorums(
        [one.split() for one in lists], needed, masters, {*workers, *joined.split()}
    )
    return [
        " ".join(server.name for server in step.servers) + ("!" if step.pause else "")
        for step in plan.steps(servers, quorums, leader="m1")
    ]


THREE_HOSTS = {"a": "n1 m1 w1", "b": "n2 m2 w2", "c": "n3 m3 w3"}


def test_plan_restarts_host_by_host_with_the_leaders_host_last() -> None:
    assert planned_steps(THREE_HOSTS, ["n1 n2 n3"]) == ["n2 m2 w2", "n3 m3 w3", "n1 m1 w1"]


def test_plan_restarts_a_single_host_server_by_server_with_the_leader_last() -> None:
    steps = planned_steps({"a": "n1 n2 n3 m1 m2 m3 w1 w2"}, ["n1 n2 n3"])
    assert steps == ["n1", "n2", "n3", "m2", "m3", "w1", "w2", "m1"]


def test_two_nodes_of_a_host_restart_together_only_if_they_share_no_key() -> None:
    layout = {"a": "n1 n2", "b": "n3", "c": "n4"}
    assert planned_steps(layout, ["n1 n3 n4", "n2 n3 n4"]) == ["n1 n2", "n3", "n4"]
    assert planned_steps(layout, ["n1 n3 n4", "n2 n1 n4"]) == ["n1", "n2", "n3", "n4"]


@pytest.mark.parametrize(
    ("layout", "lists", "needed", "steps"),
    [
        ({"a": "n1 m1 w1"}, ["n1"], 1, ["n1!", "w1!", "m1!"]),
        ({"a": "n1", "b": "n2"}, ["n1 n2"], 2, ["n1!", "n2!"]),
        ({"a": "n1", "b": "n2", "c": "n3"}, ["n1 n2 n3"], 3, ["n1!", "n2!", "n3!"]),
        (
            {"a": "n1 m1", "b": "n2 m2", "c": "n3"},
            ["n1 n2 n3"],
            2,
            ["n2", "m2!", "n3", "n1", "m1!"],
        ),
    ],
    ids=["one of each", "two replicas", "W is N", "two masters"],
)
def test_restarting_a_server_that_a_quorum_needs_is_planned_as_a_pause(
    layout, lists, needed, steps
) -> None:
    assert planned_steps(layout, lists, needed) == steps


def test_only_configured_worker_restarts_without_a_pause_if_a_worker_has_joined() -> None:
    assert planned_steps({"a": "w1"}, []) == ["w1!"]
    assert planned_steps({"a": "w1"}, [], joined="laptop") == ["w1"]


def test_joint_restart_step_excludes_the_store_and_puts_master_hosts_last() -> None:
    layout = {"a": "node master worker", "b": "worker", "c": "master", "d": "node s3", "e": "ui"}
    servers = [Server(kind, host, host) for host in layout for kind in layout[host].split()]
    step = plan.joint_step(servers)
    assert {server.kind for server in step.servers} == {"master", "worker", "ui"}
    assert step.waves() == [["b", "e"], ["a", "c"]]


# Commands on a cluster with one server of each kind ----------------------------------------------


@pytest.fixture
def config(tmp_path: Path) -> Iterator[ClusterConfig]:
    config = write_config(tmp_path, nodes=1, workers=1, slots=1)
    with running(config):
        yield config


def is_draining(config: ClusterConfig) -> bool:
    with closing(Connection(config.master_addresses.values(), timeout_s=DEADLINE_S)) as master:
        return any(worker["draining"] for worker in master.workers())


@pytest.mark.long
def test_restart_that_would_pause_the_service_requires_allow_pause(config: ClusterConfig) -> None:
    message = refused(config, "can't be restarted without a pause")
    assert "without master m1 on 127.0.0.1, 0 of 1 masters are up" in message
    assert "--allow-pause" in message
    before = pids(config)
    assert "(a pause: no worker is up" in done(mapreduce(config, "restart", "--check")).stdout
    assert pids(config) == before

    result = done(mapreduce(config, "restart", "--allow-pause", "--json"))
    report = json.loads(result.stdout)
    assert [(step["servers"], step["state"]) for step in report["steps"]] == [
        ([label], "done") for label in ("node-n1", "worker-w1", "master-m1")
    ]
    assert (report["installed"], report["problem"]) == ({"127.0.0.1": release.VERSION}, None)
    assert "step 2 of 3: worker w1 on 127.0.0.1" in result.stderr
    assert pids(config).keys() == before.keys()
    assert not pids(config).items() & before.items()
    assert not is_draining(config)


@pytest.mark.slow
def test_no_node_stops_if_its_storage_engine_is_not_installed(config, monkeypatch) -> None:
    library = engines.LIBRARIES[engines.engine_of(config.node("n1").data)]
    monkeypatch.setitem(sys.modules, library, None)
    refused(config, f"pip install {library}", "--allow-pause")


def test_optional_packages_are_required_only_by_servers_that_use_them(
    tmp_path, monkeypatch
) -> None:
    for package in "anycrc", "jinja2", "prometheus_client":
        monkeypatch.setitem(sys.modules, package, None)
    plain = write_config(tmp_path, nodes=1, workers=1, slots=1)
    assert packages.missing(plain, all_servers(plain)) == []
    gateway = "[s3 g1]\naddress = 127.0.0.1:7490\nmetrics = 127.0.0.1:7491\n"
    plain.path.write_text(plain.path.read_text() + gateway)
    config = load(plain.path)
    assert packages.missing(config, all_servers(config)) == ["anycrc", "prometheus_client"]


@pytest.mark.long
def test_restart_lists_and_skips_workers_that_are_not_in_cluster_ini(config: ClusterConfig) -> None:
    other = config.path.with_name("other.ini")
    other.write_text(f"{config.path.read_text()}[worker guest]\nnode = n1\nslots = 1\n")
    command = [sys.executable, "-m", "mapreduce", "worker", "guest", "--config", str(other)]
    with subprocess.Popen(command) as guest:
        try:
            wait_until(lambda: "guest" in mapreduce(config, "status").stdout, "the worker")
            printed = done(mapreduce(config, "restart", "--allow-pause")).stdout
            assert guest.poll() is None
        finally:
            guest.terminate()
    assert printed.endswith("start them again on their machines: guest\n")


@pytest.mark.slow
def test_restart_refuses_a_changed_store_protocol_or_an_older_job_protocol(
    config, monkeypatch
) -> None:
    for protocol, number in dict(release.PROTOCOLS).items():
        other = number + 1 if protocol in release.NODE_TO_NODE else number - 1
        with monkeypatch.context() as installed:
            installed.setitem(release.PROTOCOLS, protocol, other)
            message = refused(config, "this upgrade needs a stop", "--allow-pause")
        assert f"({protocol} {number} -> {other})" in message


@pytest.mark.slow
def test_restart_is_refused_while_a_server_is_down(config: ClusterConfig) -> None:
    done(mapreduce(config, "down", "worker-w1"))
    refused(config, "worker w1 on 127.0.0.1 is not running; start it", "--allow-pause")
    message = refused(config, "the cluster is not healthy after 0 s", "--check", "--timeout", "0")
    assert "\n  worker w1 is not registered\n" in message


@pytest.mark.slow
def test_restart_checks_but_does_not_restart_externally_started_servers(
    config: ClusterConfig,
) -> None:
    record = config.data / "run" / "node-n1.json"
    hidden = record.rename(record.with_suffix(".hidden"))
    try:
        done(mapreduce(config, "restart", "--check"))
        refused(config, "node n1 on 127.0.0.1 was not started by `mapreduce up`", "--allow-pause")
    finally:
        hidden.rename(record)


@pytest.mark.slow
def test_restart_stops_at_a_server_that_fails_to_start(config: ClusterConfig) -> None:
    before = pids(config)
    log = config.data / "log" / "worker-w1.log"
    log.unlink()
    log.mkdir()
    try:
        result = mapreduce(config, "restart", "--allow-pause", "--json")
    finally:
        log.rmdir()
    failed(result, 1, "worker-w1.log: Is a directory")
    assert "  unfinished: worker w1 on 127.0.0.1\n  not begun: master m1" in result.stderr
    assert "`mapreduce up` starts those that are down" in result.stderr
    states = [step["state"] for step in json.loads(result.stdout)["steps"]]
    assert states == ["done", "unfinished", "not begun"]
    assert pids(config)["m1"] == before["m1"]
    done(mapreduce(config, "up"))
    done(mapreduce(config, "restart", "--check"))


@pytest.mark.slow
def test_interrupted_restart_undrains_only_the_workers_that_it_drained(config, monkeypatch) -> None:
    restart = hosts.Host.restart

    def interrupted_at_the_worker(host, servers):
        if servers[0].kind != "worker":
            return restart(host, servers)
        assert is_draining(config)
        raise KeyboardInterrupt

    monkeypatch.setattr(hosts.Host, "restart", interrupted_at_the_worker)
    failed(mapreduce(config, "restart", "--allow-pause"), 1, "done: node n1 on 127.0.0.1\n")
    wait_until(lambda: not is_draining(config), "a worker that takes tasks")

    done(mapreduce(config, "drain", "w1", "--wait"))
    result = mapreduce(config, "restart", "--allow-pause")
    assert "worker w1 is drained, and will take tasks again after its restart" in result.stdout
    assert "  unfinished: worker w1" in result.stderr
    assert is_draining(config)


@pytest.mark.long
@pytest.mark.spawns
def test_host_finishes_its_restart_step_if_the_command_is_killed(config: ClusterConfig) -> None:
    old = pids(config)["n1"]
    command = [sys.executable, "-m", "mapreduce", "restart", "--allow-pause"]
    with subprocess.Popen([*command, "--config", str(config.path)]) as process:
        try:
            wait_until(lambda: pids(config).get("n1") != old, "the end of the node")
        finally:
            process.kill()

    def is_restarting() -> bool:
        commands = (one.info["cmdline"] or () for one in psutil.process_iter(["cmdline"]))
        return any({"restart", str(config.path)} <= {*words} for words in commands)

    wait_until(lambda: not is_restarting(), "the end of the step")
    assert pids(config).keys() == {"n1", "m1", "w1"}
    done(mapreduce(config, "restart", "--check"))


def test_restart_rejects_ssh_combined_with_host(tmp_path) -> None:
    result = mapreduce(write_config(tmp_path), "restart", "--ssh", "--host", "127.0.0.1")
    failed(result, 2, "don't combine it with --host")


# Checks of the servers' health and releases ------------------------------------------------------

REPAIR = {"filling": {}, "unknown": {}, "peers": {"n2": {"age_s": 3.0}}}
HEALTHY = {
    ("node", "n1"): {
        "starting": "", "read_only": "", "overdue_s": 0.0, "ring": {"change": ""},
        "members": {"n2": True}, "hints": {}, "anti_entropy": REPAIR,
    },
    ("master", "m1"): {
        "leads": True, "term": 2, "leader": "m1", "trouble": "", "is_behind": False, "unheard": [],
    },
    ("master", "m2"): {
        "leads": False, "term": 0, "leader": "m1", "trouble": "", "is_behind": False, "unheard": [],
    },
    ("worker", "w1"): {"trouble": "", "version": "1.0"},
}  # fmt: skip


@pytest.mark.parametrize(
    ("name", "change", "problem"),
    [
        ("n1", {"starting": "waits for n2"}, "is still starting"),
        ("n1", {"read_only": "disk full"}, "is read-only"),
        ("n1", {"overdue_s": 2.0}, "waits for its disk"),
        ("n1", {"ring": {"change": "join n4"}}, "takes part in a change of the members (join n4)"),
        ("n1", {"members": {"n2": False}}, "can't reach n2"),
        ("n1", {"hints": {"n2": {"copies": 5}}}, "has hints for n2"),
        ("n1", {"anti_entropy": REPAIR | {"filling": {"3": []}}}, "has incomplete partitions"),
        (
            "n1",
            {"anti_entropy": REPAIR | {"peers": {"n2": {"age_s": None}}}},
            "has not compared its data with n2 since it started",
        ),
        ("m2", {"leader": ""}, "follows no leader"),
        ("m2", {"is_behind": True}, "lacks entries of the leader's log"),
        ("m2", {"trouble": "has lost its log"}, "has lost its log"),
        ("m1", {"unheard": ["m2"]}, "can't reach m2"),
        ("w1", {"trouble": "its disk is full"}, "takes no tasks: its disk is full"),
    ],
)
def test_health_check_reports_why_a_responding_server_is_not_ready(name, change, problem) -> None:
    servers = [Server(kind, name, "a") for kind, name in HEALTHY]
    key = KINDS[name[0]], name
    assert Health(HEALTHY).problems(servers) == []
    found = Health(HEALTHY | {key: HEALTHY[key] | change})
    assert found.problems(servers) == [f"{key[0]} {name} {problem}"]


def test_upgrade_from_a_master_that_reports_no_version_needs_a_stop() -> None:
    installed = {"a": hosts.Inventory(release.VERSION, release.PROTOCOLS, [], [])}
    with pytest.raises(CommandError, match=r"master m1 runs .* with a stop"):
        check_protocols(installed, Health({("master", "m1"): HEALTHY["master", "m1"]}))


def test_an_upgrade_is_refused_while_a_host_lacks_the_new_release() -> None:
    old = release.PROTOCOLS | {"worker": 14}
    installed = {
        "a": hosts.Inventory("1.3.0", release.PROTOCOLS, [], []),
        "b": hosts.Inventory("1.2.0", old, [], []),
    }
    reported = {"version": "1.2.0", "protocols": old}
    running = Health({server: status | reported for server, status in HEALTHY.items()})
    with pytest.raises(CommandError, match=r"1\.3\.0 on a, 1\.2\.0 on b.* on every host first"):
        check_protocols(installed, running)


def test_a_restarted_server_must_have_the_installed_release() -> None:
    worker = [Server("worker", "w1", "a")]
    assert Health(HEALTHY).outdated(worker, "1.0") == []
    assert Health(HEALTHY).outdated(worker, "1.1") == ["worker w1 runs release 1.0, not 1.1"]
