"""Tests for querying individual nodes without a quorum, `dynamo explain` and `dynamo ring`."""

import json
import signal
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Any
from xml.etree import ElementTree

import pytest
from click.testing import Result

from dynamo.config import ClusterConfig
from dynamo.errors import CorruptData, Unreachable
from dynamo.net.client import Client, inspect
from dynamo.protocol.messages import GetRingReply
from dynamo.values.ring import Ring, claim
from dynamo.values.versions import EMPTY, NOTHING_SEEN, Siblings, update
from mapreduce.cluster.launch.cluster_processes import ClusterProcesses
from mapreduce.cluster.launch.ports import free_ports
from tests.dynamo.net.conftest import addresses
from tests.dynamo.net.nodes import call, damage, kill, kill_and_wait
from tests.dynamo.protocol.records import store_copies
from tests.support.waiting import FOREVER_S, wait_until

pytestmark = pytest.mark.slow

Call = Callable[..., Result]


@pytest.fixture
def dynamo(cluster: ClusterConfig) -> Call:
    return lambda *arguments: call(cluster, *arguments)


def explained(config: ClusterConfig, key: str) -> dict[str, Any]:
    result = call(config, "explain", key, "--json")
    assert result.exit_code == 0, result.output
    found: dict[str, Any] = json.loads(result.stdout)
    return found


def states(found: dict[str, Any]) -> list[str]:
    return [replica["state"] for replica in found["replicas"]]


def store_on(config: ClusterConfig, node: str, key: str, copy: Siblings) -> None:
    """Store a copy of the key on one node only."""
    request = store_copies(inspect.REQUEST_ID, ((key, copy),))
    inspect.ask_each({node: config.node_addresses[node]}, request)


def retry_if_repaired(test: Callable[[Client, ClusterConfig, str], None]) -> Callable[..., None]:
    """Retry a test that makes the replicas of a key differ.

    Anti-entropy may repair the replicas at any moment, so each attempt uses a new key.
    """

    def tried(client: Client, cluster: ClusterConfig) -> None:
        *keys, last = (f"{test.__name__} {number}" for number in range(5))
        for key in keys:
            with suppress(AssertionError):
                return test(client, cluster, key)
        return test(client, cluster, last)

    return tried


# Querying individual nodes -----------------------------------------------------------------------


def test_every_node_reports_the_same_ring(cluster: ClusterConfig) -> None:
    found = inspect.rings(addresses(cluster))
    assert sorted(found) == sorted(addresses(cluster))
    for told in found.values():
        assert isinstance(told, GetRingReply)
        assert told.owners == claim(["n1", "n2", "n3"], partitions=64, n=3)
        assert told.addresses == cluster.node_addresses


@retry_if_repaired
def test_each_node_reports_its_own_copy(client: Client, cluster: ClusterConfig, key: str) -> None:
    owner, *others = client.locate(key)
    client.put(key, b"here only", n=1)
    found = inspect.copies(key, cluster.node_addresses)
    held = found[owner]
    assert isinstance(held, Siblings)
    assert held.values == (b"here only",)
    assert [found[node] for node in others] == [EMPTY, EMPTY]


@retry_if_repaired
def test_inspecting_copies_triggers_no_repair(
    client: Client, cluster: ClusterConfig, key: str
) -> None:
    client.put(key, b"1", n=1)
    first = inspect.copies(key, cluster.node_addresses)
    assert inspect.copies(key, cluster.node_addresses) == first


def test_inspection_returns_a_large_copy_in_full(client: Client, cluster: ClusterConfig) -> None:
    value = bytes(8 << 20)
    client.put("large copy", value, w=3)
    for copy in inspect.copies("large copy", cluster.node_addresses).values():
        assert isinstance(copy, Siblings)
        assert copy.values == (value,)
    client.delete("large copy")


def test_inspecting_a_closed_port_fails_immediately() -> None:
    (port,) = free_ports(1)
    found = inspect.copies("any", {"n1": f"127.0.0.1:{port}"}, timeout_s=FOREVER_S)
    assert isinstance(found["n1"], Unreachable)
    assert str(found["n1"]) == f"nothing listens at 127.0.0.1:{port}"


def test_inspection_times_out_only_for_the_paused_node(own_cluster: ClusterConfig) -> None:
    def with_both_others() -> dict:
        found = inspect.copies("any", own_cluster.node_addresses, timeout_s=0.5)
        return found if found["n1"] == found["n3"] == EMPTY else {}

    kill(own_cluster, "n2", with_signal=signal.SIGSTOP)
    try:
        found = wait_until(with_both_others, "the answers of the nodes that run")
    finally:
        kill(own_cluster, "n2", with_signal=signal.SIGCONT)
    assert isinstance(found["n2"], Unreachable)
    assert "listens but did not answer within 0.5 s" in str(found["n2"])


# dynamo explain ----------------------------------------------------------------------------------


def test_explain_reports_that_replicas_agree(client: Client, cluster: ClusterConfig) -> None:
    client.put("agreed", b"green", w=3)
    found = explained(cluster, "agreed")
    assert found["agree"]
    assert found["preference_list"] == list(client.locate("agreed"))
    assert found["partition"] == Ring(claim(["n1", "n2", "n3"], 64, 3)).partition_of("agreed")
    dots = {replica["versions"][0]["dot"] for replica in found["replicas"]}
    assert len(dots) == 1
    assert [r["versions"][0]["size_bytes"] for r in found["replicas"]] == [5, 5, 5]


@retry_if_repaired
def test_explain_shows_stale_replicas_until_read_repair(
    client: Client, cluster: ClusterConfig, key: str
) -> None:
    client.put(key, b"old", w=3)
    client.put(key, b"newer", n=1)
    found = explained(cluster, key)
    assert states(found) == ["current", "behind", "behind"]
    owner, second, _ = found["replicas"]
    new, old = owner["versions"][0]["dot"], second["versions"][0]["dot"]
    assert (second["lacks"], second["replaced"]) == ([new], [old])
    text = call(cluster, "explain", key).stdout
    assert f"(behind): lacks {new}; still has {old}, which was replaced" in text
    client.get(key)
    wait_until(lambda: explained(cluster, key)["agree"], "read repair")


@retry_if_repaired
def test_explain_shows_replicas_without_the_key_as_empty(
    client: Client, cluster: ClusterConfig, key: str
) -> None:
    client.put(key, b"1", n=1)
    assert states(explained(cluster, key)) == ["current", "empty", "empty"]


@retry_if_repaired
def test_explain_shows_a_tombstone_on_a_single_replica(
    client: Client, cluster: ClusterConfig, key: str
) -> None:
    client.put(key, b"1", w=3)
    client.delete(key, n=1)
    found = explained(cluster, key)
    assert states(found) == ["current", "behind", "behind"]
    assert found["replicas"][0]["versions"][0]["tombstone"]
    assert "the key is deleted" in call(cluster, "explain", key).stdout


@retry_if_repaired
def test_explain_shows_concurrent_copies(client: Client, cluster: ClusterConfig, key: str) -> None:
    first, second, _ = client.locate(key)
    store_on(cluster, first, key, update(EMPTY, NOTHING_SEEN, "a", b"milk", written_at=1.0))
    store_on(cluster, second, key, update(EMPTY, NOTHING_SEEN, "b", b"eggs", written_at=2.0))
    found = explained(cluster, key)
    assert states(found) == ["concurrent", "concurrent", "empty"]
    assert found["replicas"][0]["context"] == {"a": 1}
    text = call(cluster, "explain", key).stdout
    assert f"{first} (concurrent): lacks b:1, written concurrently with its own version" in text
    assert "2 siblings of 4 B and 4 B" in text


def test_explain_reports_a_key_that_was_never_written(dynamo: Call) -> None:
    result = dynamo("explain", "never")
    assert result.exit_code == 0
    assert "all 3 replicas agree: the key was never written" in result.stdout


def test_explain_distinguishes_damaged_from_unreachable_replicas(
    own_cluster: ClusterConfig,
) -> None:
    with Client(addresses(own_cluster)) as client:
        client.put("hurt", b"value", w=3)
        _, damaged, silent = client.locate("hurt")
    kill_and_wait(own_cluster, damaged)
    damage(own_cluster, damaged, "hurt")
    ClusterProcesses(own_cluster).up(say=lambda line: None)
    kill_and_wait(own_cluster, silent)
    assert isinstance(inspect.copies("hurt", own_cluster.node_addresses)[damaged], CorruptData)
    found = explained(own_cluster, "hurt")
    assert states(found) == ["current", "damaged", "no answer"]
    assert not found["agree"]
    text = call(own_cluster, "explain", "hurt").stdout
    assert f"{damaged} (damaged): its copy is corrupt" in text
    assert f"{silent} (no answer): nothing listens at" in text
    ring = call(own_cluster, "ring")
    assert ring.exit_code == 0
    assert f"warning: {silent} does not answer" in ring.stderr


# dynamo ring -------------------------------------------------------------------------------------


def test_ring_command_prints_members_and_balance(dynamo: Call, cluster: ClusterConfig) -> None:
    result = dynamo("ring")
    assert result.exit_code == 0, result.output
    assert result.stdout.startswith("64 partitions, epoch 1, N=3 R=2 W=2\n")
    assert "balanced: each member owns 21 to 22 partitions, 21.33 would be even" in result.stdout
    for name, address in cluster.node_addresses.items():
        assert any(
            line.split()[0] == name and line.rstrip().endswith(address)
            for line in result.stdout.splitlines()
            if line
        )
    assert result.stderr == ""


def test_ring_command_prints_json(dynamo: Call) -> None:
    found = json.loads(dynamo("ring", "--json").stdout)
    assert found["owners"] == list(claim(["n1", "n2", "n3"], partitions=64, n=3))
    assert sum(member["owned"] for member in found["members"]) == 64
    assert {view["epoch"] for view in found["views"]} == {1}


def test_ring_command_writes_an_svg_file(dynamo: Call, tmp_path: Path) -> None:
    path = tmp_path / "ring.svg"
    result = dynamo("ring", "--svg", str(path))
    assert (result.exit_code, result.stdout) == (0, "")
    assert ElementTree.parse(path).getroot().tag == "{http://www.w3.org/2000/svg}svg"


def test_unwritable_svg_path_gives_a_one_line_error(dynamo: Call, tmp_path: Path) -> None:
    result = dynamo("ring", "--svg", str(tmp_path / "none" / "ring.svg"))
    assert result.exit_code == 2
    assert result.stderr.count("\n") == 1
    assert "No such file or directory" in result.stderr
