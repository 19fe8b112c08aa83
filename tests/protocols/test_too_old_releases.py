"""Releases before `release.OLDEST_PEER` are refused, although their store protocols are equal."""

import pytest

from mapreduce.cluster.launch.loopback import write_config
from tests.integration import releases
from tests.integration.releases import THIS
from tests.support.lengths import first
from tests.support.running import running

pytestmark = pytest.mark.slow


@pytest.fixture(params=first([releases.V0_7, releases.V0_2], in_ci=1), ids=releases.VERSIONS.get)
def old(request, tmp_path_factory):
    return releases.earlier(request.param, tmp_path_factory)


def assert_refused(ended, old):
    message = " ".join((ended.stdout + ended.stderr).split())
    assert ended.returncode and f"runs dynamo-mapreduce {old.version}, but" in message, message
    assert "with a stop" in message


def test_node_refuses_a_client_that_is_too_old(old, tmp_path):
    with running(write_config(tmp_path, nodes=1, masters=0, workers=0)):
        assert_refused(old.run(tmp_path, "dynamo", "get", "colour"), old)


@pytest.mark.long
def test_cluster_that_is_too_old_is_refused_until_it_is_upgraded_with_a_stop(old, tmp_path):
    write_config(tmp_path, nodes=1, workers=0)
    (tmp_path / "value").write_text("green")
    try:
        old.run(tmp_path, "mapreduce", "up").check_returncode()
        old.run(tmp_path, "dynamo", "put", "value", "/old").check_returncode()
        for line in "dynamo put value /new", "mapreduce jobs", "mapreduce restart --allow-pause":
            assert_refused(THIS.run(tmp_path, *line.split()), old)
        assert "with a stop" in THIS.run(tmp_path, "mapreduce", "status", "--json").stdout

        THIS.run(tmp_path, "mapreduce", "down").check_returncode()
        THIS.run(tmp_path, "mapreduce", "up").check_returncode()
        assert THIS.run(tmp_path, "dynamo", "get", "/old").stdout.strip() == "green"
        assert "/new" not in THIS.run(tmp_path, "dynamo", "ls", "/").stdout
    finally:
        THIS.run(tmp_path, "mapreduce", "down")
