"""`dynamo convert`, with a node that changes its storage engine."""

import contextlib
from pathlib import Path

import pytest
from click.testing import CliRunner, Result

from dynamo.cli.dynamo import main
from mapreduce.cluster.launch.cluster_processes import ClusterProcesses
from mapreduce.cluster.launch.loopback import write_config
from tests.cli.conftest import done, failed


@pytest.mark.slow
def test_a_node_changes_its_engine_and_keeps_its_data(tmp_path: Path) -> None:
    pytest.importorskip("plyvel")
    pytest.importorskip("rocksdict")
    config = write_config(tmp_path, nodes=1, masters=0, workers=0, settings="engine = leveldb")

    def dynamo(*arguments: str) -> Result:
        return CliRunner().invoke(main, [*arguments, "--config", str(config.path)])

    with contextlib.ExitStack() as stack:
        servers = ClusterProcesses(config)
        stack.callback(servers.down, lambda line: None)
        servers.up(lambda line: None)
        done(dynamo("put", "colour", "green"))
        failed(dynamo("convert", "n1"), 0, "already uses leveldb")

    text = config.path.read_text()
    config.path.write_text(text.replace("engine = leveldb", "engine = rocksdb"))
    failed(dynamo("serve", "n1"), 1, "`dynamo convert n1`")
    assert "n1 uses rocksdb now" in done(dynamo("convert", "n1")).stderr

    with contextlib.ExitStack() as stack:
        stack.callback(servers.down, lambda line: None)
        servers.up(lambda line: None)
        assert done(dynamo("get", "colour")).stdout == "green"
        assert "storage engine: rocksdb" in done(dynamo("status")).stdout
        failed(dynamo("convert", "n1"), 0, "already")
