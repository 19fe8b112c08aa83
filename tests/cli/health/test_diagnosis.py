"""The problems that hand-made answers of the servers lead to."""

import re
from dataclasses import replace

import pytest

from dynamo.cli.health import diagnosis
from dynamo.cli.health.observation import Observation, Workers
from dynamo.cli.store import ring as ring_commands
from dynamo.protocol.messages import GetRingReply
from mapreduce.cluster.launch.loopback import write_config
from tests.support.paths import ROOT

NODES = ("n1", "n2", "n3")
FULL = {"disk": {"space": "full", "free_bytes": 0}}
FILLING = {"anti_entropy": {"peers": {}, "filling": {"0": []}}}
OLD_HINTS = {"hints": {"n3": {"age_s": 601.0}}}


@pytest.fixture
def config(tmp_path):
    return write_config(tmp_path, workers=1)


def status(name, down=(), **sections):
    return {
        "address": name,
        "ring": {"epoch": 1, "partitions": 4},
        "members": {peer: peer not in down for peer in NODES if peer != name},
        "down_s": {},
        "disk": {"space": "ok"},
        "hints": {},
        "anti_entropy": {"peers": {}, "filling": {}},
        "process": {"version": "1"},
        **sections,
    }


def store(members=NODES, **changes):
    """Return an observation of three nodes. A change is an error message or a status's sections."""
    nodes = {name: changes.get(name, {}) for name in NODES}
    nodes = {
        name: change if isinstance(change, str) else status(name, **change)
        for name, change in nodes.items()
    }
    reply = GetRingReply(0, (*NODES, "n1"), 1, {name: name for name in members}, 3, 2, 2, 1.0)
    return Observation(nodes, ring_commands.describe(reply) | {"warnings": []})


def names(observation, config):
    """Return the problems' names, those of outages in capitals."""
    problems = diagnosis.problems(observation, config)
    return " ".join(p.name.upper() if p.is_outage else p.name for p in problems)


@pytest.mark.parametrize(
    ("changes", "expected"),
    [
        ({}, ""),
        ({"n1": FULL}, "disk_full"),
        ({"n1": {"disk": {"space": "low", "free_bytes": 1}}}, "disk_nearly_full"),
        ({"n1": "x", "n2": "x"}, "NO_READ_QUORUM NO_WRITE_QUORUM node_down node_down"),
        ({"n1": "x", "n2": FULL}, "NO_WRITE_QUORUM node_down disk_full"),
        ({"n1": FULL, "n2": {"read_only": "EIO"}}, "NO_WRITE_QUORUM disk_full node_read_only"),
        ({"n1": "x", "n2": {"overdue_s": 0.6}}, "node_down disk_slow"),
        ({"n1": "x", "n2": {"overdue_s": 600.0}}, "NO_WRITE_QUORUM node_down disk_slow"),
        ({"n2": FILLING}, ""),
        ({"n1": "x", "n2": FILLING}, "NO_READ_QUORUM node_down"),
        ({"n1": {"down": ["n2"]}}, "node_unreachable"),
        (
            {name: {"down": NODES} for name in NODES},
            "NO_READ_QUORUM NO_WRITE_QUORUM" + 3 * " node_unreachable",
        ),
        ({"n1": OLD_HINTS}, "hints_undelivered"),
        ({"n1": {"ring": {"epoch": 1, "zstd": "configured"}}}, "node_misconfigured"),
        ({"n1": {"disk": {"space": "ok", "damaged": True}}}, "database_damaged"),
        ({"n1": {"damaged": {"waiting": 1, "waits_for": {"k": "n2"}}}}, "corrupt_copies"),
        (
            {"n1": {"damaged": {"waiting": 1, "waits_for": {"k": "no other copy"}}}},
            "KEY_UNREADABLE corrupt_copies",
        ),
        (
            {"n1": {"anti_entropy": {"peers": {}, "filling": {}, "unknown": {"0": ["n2"]}}}},
            "PARTITIONS_UNKNOWN",
        ),
    ],
)
def test_problems_of_the_store(config, changes, expected):
    assert names(store(**changes), config) == expected


def test_a_full_node_that_is_bootstrapping_has_a_remedy_that_ends(config):
    stuck = {**FULL, **FILLING, "read_only": "the disk is full; delete keys"}
    [problem] = diagnosis.problems(store(n1=stuck), config)
    assert (problem.name, problem.message) == ("disk_full", "the disk is full")
    assert problem.remedy.endswith("`dynamo remove n1`")


@pytest.mark.parametrize(
    "sections", [{}, {"read_only": "it is full"}, {"read_only": "it is full", **FILLING}]
)
def test_remedy_for_a_full_disk_names_the_folders_with_old_files(config, sections):
    disk = {**FULL["disk"], "set_aside": ["var/n1/.outdated-1234"]}
    [problem] = diagnosis.problems(store(n1={"disk": disk, **sections}), config)
    assert problem.remedy.startswith("move the old files in var/n1/.outdated-1234 to another disk")


@pytest.mark.parametrize(
    ("changes", "condition"),
    [
        ({}, ""),
        ({"n1": FILLING}, "when no node is bootstrapping, "),
        ({"n1": FILLING, "n2": "x"}, "when all nodes are up and no node is bootstrapping, "),
    ],
)
def test_no_spare_node_is_promised_during_a_rebuild(config, changes, condition):
    observation = store(**changes)
    observation.ring["tolerance"] = "any one node may be lost"
    assert diagnosis.tolerance(observation, config) == f"{condition}any one node may be lost"


def test_a_removed_node_and_its_worker_are_no_problem(config):
    observation = store(members=("n2", "n3"), n1="no answer", n2={"hints": {"n1": {"age_s": 1e4}}})
    joined = Workers([{"name": "guest", "draining": False}])
    assert names(observation._replace(workers=joined), config) == ""


def test_an_unlisted_member_is_down_only_if_a_node_sees_it_as_down(config):
    for down, expected in ((), ""), (["n3"], "node_down"):
        observation = store(n1={"down": down})
        nodes = {name: observation.nodes[name] for name in ("n1", "n2")}
        assert names(observation._replace(nodes=nodes, unlisted={"n3": "x"}), config) == expected


def test_a_cluster_without_workers_has_an_outage_only_while_jobs_run(config):
    config = replace(config, workers=())
    assert names(Observation(workers=Workers([])), config) == ""
    assert names(Observation(workers=Workers([], has_running_jobs=True)), config) == "NO_WORKER"


def test_a_refusal_hides_only_the_problems_of_the_refusing_servers(config):
    n1, m1 = config.node("n1").address, config.masters[0].address
    no_leader = {"masters": {}, "workers": "none leads"}
    assert names(store(n1="x")._replace(refusals={n1: "no"}), config) == "node_incompatible"
    assert names(store()._replace(refusals={m1: "no"}, **no_leader), config) == "NO_LEADER"
    nothing = Observation(dict.fromkeys(NODES, "x"), "x", refusals={n1: "no"}, **no_leader)
    assert names(nothing, config) == "STORE_UNAVAILABLE NO_LEADER node_down node_down master_down"


def test_servers_that_are_still_being_asked_are_no_problem(config):
    assert names(Observation(), config) == ""


def test_the_manual_lists_exactly_the_names_of_the_problems():
    source = "".join(path.read_text() for path in (ROOT / "cli/health").glob("*.py"))
    in_source = {*re.findall(r'Problem(?:\.from_error)?\(\s*"(\w+)"', source)}
    in_source |= {"no_read_quorum", "no_write_quorum", "disk_nearly_full"}
    page = (ROOT / "docs/operating/health.md").read_text()
    first_cells = "".join(re.findall(r"^\| (`.*?) \|", page, re.MULTILINE))
    assert set(re.findall(r"`(\w+)`", first_cells)) == in_source
