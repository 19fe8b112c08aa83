"""A run's intermediate data is deleted from every node, even through a node that lacks a copy."""

from contextlib import contextmanager
from pathlib import Path

import pytest

from dynamo.net.client import Client
from mapreduce.cluster.launch.cluster_processes import ClusterProcesses
from mapreduce.engine.plan import store_keys
from mapreduce.engine.runs import piece_deletion
from tests.dynamo.net.conftest import addresses, running
from tests.dynamo.net.nodes import kill
from tests.support.waiting import DEADLINE_S, wait_until


@pytest.mark.slow
def test_shuffle_pieces_can_be_deleted_through_a_node_that_missed_their_puts(
    tmp_path: Path,
) -> None:
    """Anti-entropy skips ephemeral values, so the restarted node never receives the pieces."""
    keys = [store_keys.block(store_keys.subjob("run", 0), 0, index, 1, 0, 0) for index in range(40)]
    with contextmanager(running)(tmp_path) as config:
        with Client(addresses(config), prefer="n1") as client:
            kill(config, "n3")
            client.multi_put(
                dict.fromkeys(keys, b"x"), ttl_s=600, ephemeral=True, timeout_s=DEADLINE_S
            )
            ClusterProcesses(config).up(say=lambda line: None)
        with Client(addresses(config), prefer="n3") as client:
            wait_until(lambda: len(client.status()) == 3, "all three")
            piece_deletion.delete_listed(client, store_keys.pieces("run"))
            assert list(client.list(store_keys.pieces("run"))) == []
