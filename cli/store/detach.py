"""The command `dynamo detach`: turns copied data folders into a separate cluster."""

import click

from dynamo.cli.options import config_file_option
from dynamo.config import ClusterConfig
from dynamo.net.server import relocation


@click.command()
@click.argument("nodes", nargs=-1, required=True, metavar="NODE...")
@config_file_option
def detach(nodes: tuple[str, ...], config: ClusterConfig) -> None:
    """Turn copies of the nodes' data folders into a separate cluster, at new addresses.

    Use this command after you have copied the data folders or restored them from a disk backup, or
    after all nodes have moved. Write the new addresses into cluster.ini first. Then run the command
    for each stopped node, on its machine, with the same cluster.ini.

    The stored data is not changed. The nodes can never rejoin the original cluster, and any planned
    membership changes are dropped.

    \b
    Example:
      dynamo detach n1 n2 n3
    """
    for node in [config.node(name) for name in nodes]:
        if relocation.detach(config, node.name):
            click.echo(f"{node.name} is detached, and can start at {node.address}", err=True)
        else:
            click.echo(f"{node.name} has the addresses of {config.path} already", err=True)
