"""Shuffle pieces are deleted during a rolling upgrade from the real release 0.2.0.

This shows that `DropEphemeral` needs no new protocol number.
"""

import pytest

from dynamo.cli.options import open_store
from dynamo.store import drop_ephemeral
from mapreduce.cluster import records
from mapreduce.cluster.launch.loopback import write_config
from mapreduce.engine.plan import store_keys
from mapreduce.engine.runs import piece_deletion
from tests.integration import releases
from tests.support.running import running
from tests.support.waiting import DEADLINE_S, wait_until

CLEAN_UP = f"""
import sys
from dynamo.net.client import Client
from mapreduce.cluster import records

with Client(sys.argv[1], timeout_s={DEADLINE_S}) as store:
    records.clean_up(store, sys.argv[2])
"""
RUNS = "by-name", "old-master", "missed", "upgraded"


@pytest.mark.slow
def test_pieces_are_deleted_by_name_until_the_last_node_is_upgraded(
    tmp_path, tmp_path_factory, monkeypatch
):
    monkeypatch.setattr("dynamo.net.client.dropping.SILENCE_S", DEADLINE_S)
    old = releases.earlier(releases.V0_2, tmp_path_factory)
    config = write_config(tmp_path, nodes=3, masters=0, workers=0)
    keys = {run: [store_keys.block(f"{run}.1", n, 0, 1, 0, 0) for n in range(9)] for run in RUNS}

    def remaining_values(run):
        """Return the run's values that remain on any node, with None for a tombstone."""
        copies = store.multi_get_versions(keys[run], r=3, timeout_s=DEADLINE_S).values()
        return {version.value for copy in copies for version in copy.versions}

    def has_nothing_pending():
        piece_deletion.repeat_pending(store)
        return not any(store.list("piece:d"))

    with running(config) as servers, open_store(config) as store:
        for some in keys.values():
            store.multi_put(dict.fromkeys(some, b"x"), w=3, ttl_s=3600, ephemeral=True)
        servers.down(str, only=["node-n3"])
        records.clean_up(store, "missed")  # the release of a node that is down is unknown
        old.run(tmp_path, "mapreduce", "up").check_returncode()
        wait_until(has_nothing_pending, "the repetition by name")
        assert remaining_values("missed") == {None}

        assert drop_ephemeral(store, "piece:") is None
        records.clean_up(store, "by-name")
        arguments = "-c", CLEAN_UP, config.node_addresses["n1"], "old-master"
        old.run(tmp_path, "python", *arguments).check_returncode()
        assert remaining_values("by-name") == remaining_values("old-master") == {None}
        assert remaining_values("upgraded") == {b"x"}

        servers.down(str, only=["node-n3"])
        servers.up(str)
        records.clean_up(store, "upgraded")
        wait_until(has_nothing_pending, "the drop")
        assert remaining_values("upgraded") == set()
