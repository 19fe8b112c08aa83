"""Run `mapreduce restart`, and observe which servers it restarts."""

from click.testing import CliRunner, Result

from dynamo.cli.mapreduce import main
from dynamo.config import ClusterConfig
from mapreduce.cluster.launch.cluster_processes import ClusterProcesses
from tests.cli.conftest import failed


def mapreduce(config: ClusterConfig, *arguments: str) -> Result:
    return CliRunner().invoke(main, [*arguments, "--config", str(config.path)])


def pids(config: ClusterConfig) -> dict[str, int]:
    return {one.name: process.pid for one, process in ClusterProcesses(config).running().items()}


def refused(config: ClusterConfig, text: str, *options: str) -> str:
    before = pids(config)
    result = mapreduce(config, "restart", *options)
    failed(result, 1, text)
    assert result.stderr.endswith("Nothing was restarted.\n")
    assert pids(config) == before
    return result.stderr
