"""The command `dynamo detach`: makes a copy of a cluster a cluster of its own."""

import click

from dynamo.cli.options import config_file_option
from dynamo.config import ClusterConfig
from dynamo.net.server import relocation


@click.command()
@click.argument("nodes", nargs=-1, required=True, metavar="NODE...")
@config_file_option
def detach(nodes: tuple[str, ...], config: ClusterConfig) -> None:
    """Let copied data folders start at new addresses, as a cluster of their own.

    Use it for a restored backup, or after all nodes have moved. Run it for each node, on its
    machine, with the same cluster.ini. The data stays as it is. The nodes can never return to the
    original cluster, and its planned changes of membership are dropped.

    \b
    Example:
      dynamo detach n1 n2 n3
    """
    for node in [config.node(name) for name in nodes]:
        if relocation.detach(config, node.name):
            click.echo(f"{node.name} is detached, and can start at {node.address}", err=True)
        else:
            click.echo(f"{node.name} has the addresses of {config.path} already", err=True)
