"""Run the `dynamo` and `mapreduce` commands with an access key."""

from click.testing import CliRunner, Result

from dynamo.cli.dynamo import main as dynamo_main
from dynamo.cli.mapreduce import main
from dynamo.config import ClusterConfig
from tests.cli.conftest import done


def mapreduce(*arguments: str, key: str = "") -> Result:
    return CliRunner().invoke(main, arguments, env={"DYNAMO_KEY": key or None})


def dynamo(*arguments: str, key: str = "") -> Result:
    return CliRunner().invoke(dynamo_main, arguments, env={"DYNAMO_KEY": key or None})


def add(config: ClusterConfig, *arguments: str) -> None:
    """Add a user's key as the operator would, authenticated by the servers' key."""
    done(mapreduce("keys", "add", *arguments, "--config", str(config.path)))
