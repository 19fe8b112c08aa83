"""Tests for locks and bucket-scoped credentials during a rolling upgrade from release 0.2.0."""

from concurrent.futures import ThreadPoolExecutor

import pytest

from dynamo.config import load
from mapreduce.cluster.launch.loopback import write_config
from mapreduce.cluster.launch.ports import free_ports
from tests.dynamo.s3.gateways import Gateways, code_of, read, refused
from tests.integration import releases
from tests.support.running import running
from tests.support.waiting import DEADLINE_S, wait_until

pytestmark = pytest.mark.slow

COUNT = f"""
import sys
from dynamo.errors import Conflict
from dynamo.net.client import Client

with Client(sys.argv[1].split(","), key="ann.key", timeout_s={DEADLINE_S}) as store:
    for key in sys.argv[2:] * 10:
        while True:
            now = store.get_current(key)
            try:
                store.compare_and_set(key, now.version, (now.value or b"") + b".")
                break
            except Conflict:
                pass
"""
OLD_SERVERS = "node-n1", "s3-old"


@pytest.fixture(scope="module")
def old(tmp_path_factory):
    return releases.earlier(releases.V0_2, tmp_path_factory)


@pytest.fixture(scope="module")
def mixed(old, tmp_path_factory):
    """Yield a cluster with one node and one gateway from each release.

    Every Paxos round needs the votes of both nodes.
    """
    folder = tmp_path_factory.mktemp("mixed")
    path = write_config(folder, nodes=2, masters=0, workers=0, settings="keys = keys").path
    gateways = "[s3 new]\naddress = 127.0.0.1:{}\n[s3 old]\naddress = 127.0.0.1:{}\n"
    path.write_text(path.read_text() + gateways.format(*free_ports(2)))
    with running(load(path)) as servers:
        servers.down(str, only=OLD_SERVERS)
        old.run(folder, "mapreduce", "up").check_returncode()
        gateways = Gateways(load(path))
        gateways.certificate = None
        yield gateways


def test_compare_and_set_loses_no_increment_across_mixed_releases(mixed, old):
    with mixed.store() as store, ThreadPoolExecutor() as threads:
        by_proposer = {store.locate(f"count{i}")[0]: f"count{i}" for i in range(20)}
        keys = by_proposer["n1"], by_proposer["n2"]
        command = "python", "-c", COUNT, ",".join(mixed.config.node_addresses.values()), *keys
        for ended in threads.map(lambda one: one.run(mixed.folder, *command), (old, releases.THIS)):
            assert not ended.returncode, ended.stderr
        assert [store.get_current(key).value for key in keys] == [b"." * 20] * 2


def test_old_release_never_widens_bucket_scoped_credentials(mixed, old):
    def old_keys(*words):
        return old.run(mixed.folder, "mapreduce", "keys", *words).returncode

    for gateway in "old", "new":
        with mixed.client(gateway) as ann:
            ann.create_bucket(Bucket=gateway)
            ann.put_object(Bucket=gateway, Key="a", Body=b"text", IfNoneMatch="*")
    access_key, secret = charts = mixed.credentials("charts", "--bucket", "new")
    assert old_keys("add", "bob") == 0  # Adding a user makes the old release rewrite the user list.
    assert old_keys("add", "charts") == old_keys("s3", "charts") == 2
    with mixed.client("old", charts) as tool, refused("InvalidAccessKeyId"):
        read(tool, "new", "a")
    with mixed.client("old", (f"{access_key}/new", secret)) as tool:
        assert code_of(tool.list_buckets)
    with mixed.client("new", charts) as tool:
        assert read(tool, "new", "a") == b"text"
        with refused("AccessDenied"):
            read(tool, "old", "a")
        assert old_keys("revoke", "charts") == 0
        wait_until(lambda: code_of(tool.list_buckets) == "InvalidAccessKeyId", "the revocation")
