"""Scans need no new protocol number, although a real 0.4.0 node ignores the requested partition."""

import pytest

from dynamo.net.client import Client, scanning
from dynamo.store import scan
from mapreduce.cluster.launch.loopback import write_config
from tests.integration import releases
from tests.support.running import running
from tests.support.waiting import DEADLINE_S


@pytest.mark.slow
def test_scan_returns_each_key_once_whichever_release_coordinates(
    tmp_path, tmp_path_factory, monkeypatch
):
    monkeypatch.setattr(scanning, "PAGE_LIMIT", 20)
    old = releases.earlier(releases.V0_4, tmp_path_factory)
    config = write_config(tmp_path, nodes=2, masters=0, workers=0, settings="partitions = 4")
    items = {f"user:{number}": b"x" * number for number in range(100)}
    with running(config) as servers:
        servers.down(str, only=["node-n2"])
        old.run(tmp_path, "mapreduce", "up").check_returncode()
        for name, address in config.node_addresses.items():
            with Client(address, prefer=name, timeout_s=DEADLINE_S) as store:
                store.multi_put(items)
                batches = (batch for at in range(4) for batch in scan(store, "user:", at))
                assert sorted(pair for one in batches for pair in one.pairs) == sorted(
                    items.items()
                )
