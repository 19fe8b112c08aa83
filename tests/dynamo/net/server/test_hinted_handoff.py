"""Tests for hinted handoff between real node processes."""

import re

import pytest
from click.testing import CliRunner

from dynamo.cli.dynamo import main
from dynamo.config import ClusterConfig
from dynamo.net.client import Client
from mapreduce.cluster.launch.cluster_processes import ClusterProcesses
from tests.dynamo.net.conftest import addresses
from tests.dynamo.net.nodes import kill
from tests.support.waiting import DEADLINE_S, wait_until


def hints(client: Client) -> dict[str, int]:
    """Return the number of hinted copies in the cluster for each intended owner."""
    found: dict[str, int] = {}
    for status in client.status().values():
        for owner, kept in status["hints"].items() if isinstance(status, dict) else ():
            assert kept["age_s"] < 120
            found[owner] = found.get(owner, 0) + kept["copies"]
    return found


def put_until_hinted(client: Client, keys: list[str], value: bytes, absent: str) -> None:
    """Repeat the puts until there is a hint for each write that the `absent` node has missed.

    A put leaves no hint while the only fallback node is considered down, which can happen on a busy
    machine.
    """
    missed = sum(absent in client.locate(key) for key in keys)

    def all_are_hinted() -> bool:
        client.multi_put(dict.fromkeys(keys, value), timeout_s=DEADLINE_S)
        return hints(client).get(absent, 0) >= missed

    wait_until(all_are_hinted, f"hints for all that {absent} has missed")


@pytest.mark.slow
@pytest.mark.usefixtures("no_hedged_requests")
def test_restarted_node_receives_missed_writes_without_read_repair(
    four_nodes: ClusterConfig,
) -> None:
    keys = [f"key {number}" for number in range(300)]
    with Client(addresses(four_nodes), prefer="n1") as client:
        client.multi_put(dict.fromkeys(keys, b"before"))
        kill(four_nodes, "n2")
        missed = [key for key in keys if "n2" in client.locate(key)]
        put_until_hinted(client, keys, b"after", "n2")
        ClusterProcesses(four_nodes).up(say=lambda line: None)
        wait_until(lambda: hints(client) == {}, "all hints delivered")
    with Client(addresses(four_nodes), prefer="n2") as client:
        readings = [client.get(key, r=1) for key in missed]
    assert {reading.nodes for reading in readings} == {("n2",)}
    assert {reading.value for reading in readings} == {b"after"}


@pytest.mark.slow
def test_hints_survive_kill_9_of_the_node_that_keeps_them(four_nodes: ClusterConfig) -> None:
    keys = [f"key {number}" for number in range(100)]
    with Client(addresses(four_nodes), prefer="n1") as client:
        kill(four_nodes, "n2")
        put_until_hinted(client, keys, b"v", "n2")
        kill(four_nodes, "n1", "n3", "n4")
        ClusterProcesses(four_nodes).up(say=lambda line: None)
        wait_until(lambda: hints(client) == {}, "all hints delivered")
        assert {r.value for r in client.multi_get(keys).values()} == {b"v"}


@pytest.mark.slow
def test_explain_names_the_holder_and_the_target_of_a_hint(four_nodes: ClusterConfig) -> None:
    with Client(addresses(four_nodes)) as client:
        client.put("kept", b"before", w=3, timeout_s=DEADLINE_S)
        *_, absent = owners = client.locate("kept")
        kill(four_nodes, absent)
        put_until_hinted(client, ["kept"], b"after", absent)
        (substitute,) = four_nodes.node_addresses.keys() - set(owners)
    result = CliRunner().invoke(main, ["explain", "kept", "--config", str(four_nodes.path)])
    assert f"{absent} (no answer): nothing listens at" in result.stdout
    assert re.search(
        rf"^{substitute} holds a hint for {absent} with \S+$",
        result.stdout,
        re.MULTILINE,
    )
