"""Tests replacing all of a cluster's original nodes while a client reads and writes.

The client's seed nodes are n1, n2 and n3, none of which remains at the end.
"""

import signal
from collections.abc import Iterator
from pathlib import Path

import pytest

from dynamo.net.client import Client
from tests.cli.store.growing import Growing
from tests.integration.store_load import Writer
from tests.support.waiting import DEADLINE_S, wait_until

KEYS = 400


@pytest.fixture
def growing(tmp_path: Path) -> Iterator[Growing]:
    growing = Growing(tmp_path)
    try:
        growing.up()
        yield growing
    finally:
        growing.down()


@pytest.mark.long
@pytest.mark.faults
def test_replacing_all_original_nodes_loses_no_data(growing: Growing) -> None:
    seeds = list(growing.config.node_addresses.values())
    kept = {f"kept/{number}": b"value %d" % number for number in range(KEYS)}
    with Client(seeds) as client, Writer(client) as writer:
        client.multi_put(kept)

        def all_is_there() -> None:
            found = client.multi_get(kept, timeout_s=DEADLINE_S)
            assert {key: reading.value for key, reading in found.items()} == kept
            assert writer.goes_on()
            assert (writer.wrong, writer.failed) == ([], [])

        for name in ("n4", "n5"):
            growing.add(name)
            growing.up()
            growing.run("join", name)
            growing.run("commit")
            growing.settle()
            all_is_there()
        assert {member["owned"] for member in growing.found("ring")["members"]} == {12, 13}

        growing.run("leave", "n1")
        growing.run("commit")
        growing.settle()
        assert "n1 is not a member and may be stopped now" in growing.run("transfers")
        growing.signal("n1", signal.SIGTERM)
        growing.take_out("n1")
        all_is_there()

        growing.add("n6")
        growing.up()
        growing.run("replace", "n2", "n6")
        growing.run("commit")
        growing.settle()
        growing.signal("n2", signal.SIGTERM)
        growing.take_out("n2")
        all_is_there()

        growing.signal("n3", signal.SIGKILL)
        growing.run("remove", "n3", "--yes")
        growing.run("commit")
        growing.settle()
        growing.take_out("n3")
        all_is_there()

        members = {member["name"] for member in growing.found("ring")["members"]}
        assert members == {"n4", "n5", "n6"}
        wait_until(lambda: set(client.locate("kept/1")) == members, "the client to follow")


@pytest.mark.long
def test_removing_a_dead_node_unblocks_a_pending_membership_change(
    growing: Growing,
) -> None:
    growing.add("n4")
    growing.up()
    with Client(list(growing.config.node_addresses.values())) as client:
        client.put("key", b"value", w=3)
        growing.signal("n3", signal.SIGKILL)
        growing.run("join", "n4")
        growing.run("commit", "--timeout", "0")
        assert "is waiting for n3" in growing.run("transfers")
        growing.run("remove", "n3", "--yes")
        growing.run("commit")
        growing.settle()
        assert client.get("key").value == b"value"
    told = {node["name"]: node["state"] for node in growing.found("transfers")["nodes"]}
    assert {name for name, state in told.items() if state == "up"} == {"n1", "n2", "n4"}
    growing.up()  # n3 restarts and learns that it was removed
    wait_until(lambda: "n3: is not a member" in growing.log("n3"), "n3 to hear that it is out")
