"""Commands and large values cross slow links."""

import os
import subprocess
import sys
from collections import Counter
from pathlib import Path
from unittest import mock

import pytest

from dynamo.net.transport.link import Link
from tests.integration.namespaces import Network, why_no_namespaces
from tests.integration.on_hosts import HOSTS, ClusterOnHosts
from tests.support.waiting import DEADLINE_S

pytestmark = pytest.mark.systems


@pytest.mark.long
def test_job_is_submitted_through_a_standby_master_over_a_slow_lossy_link(tmp_path):
    if reason := why_no_namespaces():
        pytest.skip(reason)
    words = [os.urandom(12).hex() for _ in range(2000)] * 20
    (tmp_path / "book.txt").write_text("".join(f"{word}\n" for word in words))

    def mapreduce(*arguments):
        command = network.command("laptop", [str(Path(sys.executable).with_name("mapreduce"))])
        done = subprocess.run(
            [*command, *arguments], cwd=tmp_path, capture_output=True, text=True, check=False
        )
        return done.returncode, done.stdout + done.stderr

    with (
        Network([*HOSTS, "clients", "laptop"]) as network,
        network.entered("clients"),
        ClusterOnHosts(tmp_path, network, masters=3) as cluster,
        network.slow("laptop", mbit_per_s=5, round_trip_s=0.3, loss=0.01),
    ):
        _, *closed = sorted(HOSTS, key=lambda host: host[1:] == cluster.leader[1:])
        for host in closed:
            network.drop(host, "laptop")
        (tmp_path / "wc.py").write_text(mapreduce("examples", "wordcount")[1])
        code, said = mapreduce("submit", "wc.py", "book.txt", "-o", "/out/book", "--fetch", "book/")
        assert code == 0, said
    lines = [
        line for part in tmp_path.glob("book/part-*") for line in part.read_text().splitlines()
    ]
    assert {word: int(count) for word, count in map(str.split, lines)} == Counter(words)


@pytest.mark.long
def test_connection_is_kept_if_a_fast_link_suddenly_becomes_slow(tmp_path):
    """The value travels whole, because the link was fast, and takes longer than the timeout."""
    if reason := why_no_namespaces():
        pytest.skip(reason)
    value = os.urandom(6 << 20)
    with (
        Network(["n1", "clients"]) as network,
        network.entered("clients"),
        ClusterOnHosts(tmp_path, network, 1, "replicas = 1", ["n1"]) as cluster,
    ):
        for _ in range(3):
            cluster.store.put("key", value)
        network.limit("n1", 10)
        with mock.patch.object(Link, "_fail", autospec=True, side_effect=Link._fail) as failure:
            cluster.store.put("key", value, timeout_s=DEADLINE_S)
        failure.assert_not_called()
