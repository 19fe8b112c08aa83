"""The dashboard's cluster page: load charts, ring picture and summary."""

from pathlib import Path

import pytest

from dynamo.cli.health.observation import Observation, Workers
from dynamo.cli.store import ring
from dynamo.cli.ui import cluster_page
from dynamo.protocol.messages import GetRingReply
from dynamo.values.ring import claim
from mapreduce.cluster.launch.loopback import write_config

BUSY = [10, 20, 1.5]
IDLE = [0, 0, 0.0]


def test_charts_sum_the_load_of_all_nodes_per_interval() -> None:
    loads = {"n1": [BUSY, IDLE, BUSY], "n2": [[30, 0, 4.0]], "n3": "no answer"}
    writes, reads, latency = cluster_page.charts(loads)
    assert (writes.latest, writes.most, reads.latest) == ("4.0", "4.0", "2.0")
    assert (latency.latest, latency.most) == ("4.00", "4.00")
    assert writes.points == "0.0,44.0 180.0,58.0 360.0,2.0"


def test_charts_of_a_silent_cluster_are_empty() -> None:
    assert {chart.points for chart in cluster_page.charts({"n1": "no answer"})} == {""}


@pytest.mark.slow
@pytest.mark.parametrize("node_count", [2, 4])
def test_picture_of_a_large_ring_shows_every_member(node_count: int) -> None:
    owners = tuple(claim([f"n{number}" for number in range(node_count)], 1024, 3))
    picture = cluster_page.draw_ring(ring.describe(GetRingReply(1, owners, 1, {}, 3, 2, 2, 1.0)))
    assert len({segment.colour for segment in picture.segments}) == node_count


def test_summary_counts_absent_servers_and_all_slots_that_a_task_occupies(tmp_path: Path) -> None:
    busy = {"name": "w1", "running": 1, "slots": 8, "claimed": {"slots": 4}}
    joined = {"name": "laptop", "running": 0, "slots": 2}
    observation = Observation(
        nodes={"n1": {}, "n2": "no answer"}, masters={}, workers=Workers([busy, joined])
    )
    assert cluster_page.summary(observation, write_config(tmp_path, nodes=2, workers=2)) == (
        "1 of 2 nodes up. 0 of 1 master up. 2 of 3 workers up, 4 of 10 slots in use."
    )


@pytest.mark.parametrize("state", ["stopped", "lost", "unfit: disk full", "no member", "waiting"])
def test_server_that_does_not_work_has_the_sign_of_a_fault(state: str) -> None:
    assert cluster_page.sign(state) == "down"
