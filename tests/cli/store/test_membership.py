"""`dynamo join`, `leave`, `replace`, `remove`, `plan`, `commit`, `transfers`, on real nodes."""

import random
import re
import signal
from collections.abc import Iterator
from pathlib import Path

import psutil
import pytest

from dynamo.errors import DynamoError
from dynamo.net.client import Client, admin, inspect
from dynamo.protocol.messages import Get, GetReply, Item, Put, PutReply
from dynamo.values.cluster import RingVersion
from mapreduce.cluster.launch.ports import free_ports
from tests.cli.store.growing import Growing
from tests.support.waiting import DEADLINE_S, wait_until

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def shared(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Growing]:
    """Yield a cluster of n1, n2 and n3. Of the non-members, n4 is running and n5 is not."""
    growing = Growing(tmp_path_factory.mktemp("growing"))
    try:
        growing.up()
        growing.add("n4")
        growing.up()
        growing.add("n5")
        yield growing
    finally:
        growing.down()


@pytest.fixture
def cluster(shared: Growing) -> Iterator[Growing]:
    yield shared
    shared.run("plan", "--clear")


@pytest.fixture
def own(tmp_path: Path) -> Iterator[Growing]:
    """Yield a new three-node cluster that the test may change."""
    growing = Growing(tmp_path)
    try:
        growing.up()
        yield growing
    finally:
        growing.down()


@pytest.fixture(scope="module")
def three(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Growing]:
    growing = Growing(tmp_path_factory.mktemp("three"))
    try:
        growing.up()
        yield growing
    finally:
        growing.down()


@pytest.fixture
def restarting(three: Growing) -> Iterator[Growing]:
    """Yield a shared three-node cluster, and restore its cluster.ini after the test."""
    text = three.path.read_text()
    yield three
    three.path.write_text(text)


# Nodes that are not members ----------------------------------------------------------------------


def test_new_node_is_reported_as_a_non_member(cluster: Growing) -> None:
    status = cluster.call("status").stdout
    assert re.search(r"n4 +127\.0\.0\.1:\d+ +no member ", status)
    assert "n4 is not a member and forwards requests; `dynamo join n4` adds it" in status
    assert "n4: is not a member of the cluster of n1, n2, n3" in cluster.log("n4")
    assert "n5 of cluster.ini is not a member" in cluster.run("ring")
    assert cluster.found("ring")["no_members"] == ["n4", "n5"]


def test_non_member_node_forwards_requests(cluster: Growing) -> None:
    n4 = {"n4": cluster.config.node_addresses["n4"]}
    put = Put(inspect.REQUEST_ID, (Item("passed on", b"value"),), 1.0)
    done = inspect.ask_each(n4, put)["n4"]
    assert isinstance(done, PutReply)
    assert "n4" not in done.nodes
    got = inspect.ask_each(n4, Get(inspect.REQUEST_ID, ("passed on",)))["n4"]
    assert isinstance(got, GetReply)
    assert got.siblings[0].values == (b"value",)


def test_client_discovers_the_members_through_a_non_member_node(cluster: Growing) -> None:
    with Client([cluster.config.node_addresses["n4"]]) as client:
        client.put("found", b"1")
        assert set(client.locate("found")) == {"n1", "n2", "n3"}


# Planning membership changes ---------------------------------------------------------------------


def test_plan_shows_the_partitions_to_move_without_moving_them(cluster: Growing) -> None:
    assert "planned: join n4" in cluster.run("join", "n4")
    plan = cluster.found("plan")
    assert plan["changes"] == ["join n4"]
    nodes = {node["name"]: node for node in plan["nodes"]}
    assert (nodes["n4"]["owned"], nodes["n4"]["held"]) == ([0, 16], [0, 48])
    assert (nodes["n4"]["gets"], nodes["n4"]["gives"]) == (48, 0)
    assert [nodes[name]["gives"] for name in ("n1", "n2", "n3")] == [16, 16, 16]
    assert plan["copies"] == len([taker for move in plan["moves"] for taker in move["takers"]])
    assert plan["warnings"] == [], cluster.log("n4")
    assert cluster.run("plan").startswith(f"plan {plan['plan']}: join n4; 48 partition copies")
    assert cluster.found("transfers")["planned"] == ["join n4"]
    assert cluster.found("transfers")["phase"] == "stable"
    assert "planned: join n4" in cluster.run("ring")
    assert "discarded: join n4" in cluster.run("plan", "--clear")
    assert "nothing is planned" in cluster.run("plan")
    assert cluster.found("plan")["plan"] is None


def test_a_plan_counts_the_bytes_that_a_node_would_get(cluster: Growing) -> None:
    drawn = random.Random(1)  # bytes that LevelDB can't compress
    values = {f"some/{number}": drawn.randbytes(10_000) for number in range(300)}
    with Client(list(cluster.config.node_addresses.values())) as client:
        client.multi_put(values, w=3)
    cluster.run("join", "n4")

    def gets_bytes() -> int:
        return cluster.found("plan")["nodes"][3]["gets_bytes"]  # type: ignore[no-any-return]

    # n4 receives 48 of 64 partitions. Wait, because nodes measure partition sizes periodically.
    expected = pytest.approx(3_000_000 * 48 / 64, rel=0.1)
    wait_until(lambda: gets_bytes() == expected, "three quarters of the bytes", poll_s=0.3)


def test_plan_warns_if_too_few_members_remain_for_all_replicas(cluster: Growing) -> None:
    cluster.run("leave", "n2")
    warnings = "\n".join(cluster.found("plan")["warnings"])
    assert "every key has 2 replicas, not 3: only 2 members own partitions" in warnings
    assert "3 members, let the nodes leave one at a time" in cluster.call("leave", "n3").output


@pytest.mark.max_cases(slow=6)
@pytest.mark.parametrize(
    ("arguments", "code", "complaint"),
    [
        (["join", "n9"], 2, "no [node n9] in the file"),
        (["join", "n5"], 1, "n5 does not answer: nothing listens at"),
        (["join", "n1"], 2, "n1 is already a member; members: n1, n2, n3"),
        (["leave", "n4"], 2, "n4 is not a member; members: n1, n2, n3"),
        (["leave", "n9"], 2, "n9 is not a member; members: n1, n2, n3"),
        (["replace", "n9", "n4"], 2, "n9 is not a member"),
        (["replace", "n1", "n2"], 2, "n2 is already a member"),
        (["replace", "n1", "n5"], 1, "n5 does not answer"),
        (["remove", "n3"], 2, "data that only n3 has will be lost"),
        (["remove", "n3", "--yes"], 2, "n3 answers, so it is not lost"),
        (["commit"], 2, "nothing is planned"),
        (["commit", "1.1-n1"], 2, "nothing is planned"),
    ],
)
def test_invalid_membership_command_is_refused_and_plans_nothing(
    cluster: Growing, arguments: list[str], code: int, complaint: str
) -> None:
    result = cluster.call(*arguments)
    assert (result.exit_code, result.stdout) == (code, "")
    assert complaint in result.stderr
    assert cluster.found("plan")["plan"] is None


def test_node_cannot_be_part_of_two_planned_changes(cluster: Growing) -> None:
    cluster.run("join", "n4")
    result = cluster.call("replace", "n1", "n4")
    assert result.exit_code == 2
    assert "join n4 is already staged; `dynamo plan --clear` discards the plan" in result.stderr


def test_only_the_plan_that_was_shown_is_committed(cluster: Growing) -> None:
    cluster.run("join", "n4")
    shown = cluster.found("plan")["plan"]
    cluster.run("leave", "n2")
    result = cluster.call("commit", shown)
    assert result.exit_code == 2
    assert f"plan {shown} was replaced by " in result.stderr
    assert cluster.found("transfers")["phase"] == "stable"
    with pytest.raises(ValueError, match="the plan has changed since it was shown"):
        admin.commit(admin.survey(cluster.config.node_addresses), RingVersion(1, 1, "nobody"))


def test_plan_warns_that_the_change_will_wait_for_a_node_that_is_down(own: Growing) -> None:
    own.signal("n3", signal.SIGKILL)
    own.run("leave", "n2")
    warnings = own.found("plan")["warnings"]
    assert "n3 does not answer; the change will wait for it, or `dynamo remove n3`" in warnings
    result = own.call("commit", "--timeout", "0")
    assert result.exit_code == 0
    assert "warning: n3 does not know of the change yet, so the change is waiting" in result.stdout
    told = own.found("transfers")
    assert told["summary"] == (
        "leave n2 is waiting for n3, which does not answer: start it, or if it is lost "
        "permanently: `dynamo remove n3`"
    )
    assert [node["answers"] for node in told["nodes"]] == [True, True, False]
    assert "membership change in progress (leave n2)" in own.run("ring")
    assert "is in progress: see `dynamo transfers`" in own.call("leave", "n1").stderr


def test_commit_refuses_to_remove_a_node_that_has_returned(own: Growing) -> None:
    own.signal("n3", signal.SIGKILL)
    own.run("remove", "n3", "--yes")
    own.up()
    result = own.call("commit")
    assert result.exit_code == 2
    assert "n3 answers again" in result.stderr
    assert "discarded: remove n3" in own.run("plan", "--clear")


def test_clearing_a_plan_prints_json(cluster: Growing) -> None:
    cluster.run("join", "n4")
    assert cluster.found("plan", "--clear") == {"discarded": ["join n4"]}
    assert cluster.found("plan", "--clear") == {"discarded": []}


# Nodes that are not allowed to join --------------------------------------------------------------


@pytest.mark.max_cases(slow=1)
@pytest.mark.parametrize(
    ("partitions", "complaint"),
    [
        (64, "n6 belongs to another cluster, of n1, n6; remove it there (`dynamo leave n6`)"),
        (32, "n6 is configured for 32 partitions, and the cluster has 64, which can't be changed"),
    ],
)
def test_a_member_of_another_cluster_can_not_join(
    cluster: Growing, tmp_path: Path, partitions: int, complaint: str
) -> None:
    other = Growing(tmp_path, f"partitions = {partitions}\nreplicas = 2", nodes=2)
    other.path.write_text(other.path.read_text().replace("node n2", "node n6"))
    other.up()
    try:
        with Client(list(other.config.node_addresses.values())) as client:
            client.put("theirs", b"1", w=2)
        cluster.add("n6", int(other.config.node_addresses["n6"].rpartition(":")[2]))
        for arguments in (["join", "n6"], ["replace", "n1", "n6"]):
            result = cluster.call(*arguments)
            assert (result.exit_code, result.stdout) == (2, "")
            assert complaint in result.stderr
            assert "move its data folder" in result.stderr
        assert cluster.found("plan")["plan"] is None
        assert [m["name"] for m in cluster.found("ring")["members"]] == ["n1", "n2", "n3"]
    finally:
        cluster.take_out("n6")
        other.down()


@pytest.mark.long
def test_removed_node_can_rejoin_only_with_an_empty_data_folder(own: Growing) -> None:
    own.add("n4")
    own.up()
    own.run("join", "n4")
    own.run("commit")
    own.settle()
    with Client(list(own.config.node_addresses.values())) as client:
        client.multi_put({f"key/{number}": b"1" for number in range(100)}, w=3)
    own.signal("n4", signal.SIGKILL)
    own.run("remove", "n4", "--yes")
    own.run("commit")
    own.settle()
    own.up()
    n4 = own.config.node("n4")

    def refusal() -> str:
        return own.call("join", "n4").stderr

    wait_until(lambda: "n4 was removed from this cluster" in refusal(), "n4 to hear of it")
    assert f"move its data folder {n4.data} away" in refusal()
    assert own.found("plan")["plan"] is None
    own.signal("n4", signal.SIGTERM)
    n4.data.rename(n4.data.with_name("before"))
    own.up()
    own.run("join", "n4")
    own.run("commit")
    own.settle()
    assert own.found("ring")["members"][3]["name"] == "n4"


# Changes to cluster.ini --------------------------------------------------------------------------


def test_the_number_of_partitions_can_not_be_changed_by_a_new_node(restarting: Growing) -> None:
    text = restarting.path.read_text()
    restarting.path.write_text(text.replace("[cluster]", "[cluster]\npartitions = 128"))
    restarting.add("n4")
    before = set(psutil.Process().children())
    with pytest.raises(DynamoError, match="64 partitions, and n4 is configured for 128"):
        restarting.up()
    for child in set(psutil.Process().children()) - before:
        assert child.status() != psutil.STATUS_ZOMBIE  # `up` has reaped the failed node


def test_clusters_replica_count_overrides_cluster_ini_with_a_warning(restarting: Growing) -> None:
    text = restarting.path.read_text()
    restarting.path.write_text(text.replace("[cluster]", "[cluster]\nreplicas = 2"))
    restarting.signal("n3", signal.SIGTERM)
    restarting.up()
    expected = "warning: replicas is 3 in the cluster, but cluster.ini says 2; see `dynamo plan`"
    assert expected in restarting.call("status").stdout
    assert restarting.found("ring")["replicas"] == 3
    n3 = {"n3": restarting.config.node_addresses["n3"]}
    put = Put(inspect.REQUEST_ID, (Item("by n3", b""),), 1.0, w=3)
    assert isinstance(inspect.ask_each(n3, put)["n3"], PutReply)


def test_a_node_that_moves_to_another_address_is_found_there(restarting: Growing) -> None:
    with Client([restarting.config.node_addresses["n1"]]) as client:
        client.put("before", b"1", w=3)
        restarting.signal("n2", signal.SIGTERM)
        (port,) = free_ports(1)
        restarting.take_out("n2")
        restarting.add("n2", port)
        restarting.up()
        wait_until(
            lambda: client.put("after", b"2", w=3, timeout_s=DEADLINE_S), "n2 at its new address"
        )
    for cluster in admin.survey(restarting.config.node_addresses).by_node.values():
        assert cluster.members["n2"].address == f"127.0.0.1:{port}"
