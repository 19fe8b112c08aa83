"""The command `dynamo convert`: copies a node's data to the other storage engine."""

import click

from dynamo.cli.options import config_file_option
from dynamo.cli.views import show
from dynamo.config import ClusterConfig
from dynamo.disk import conversion, engines
from mapreduce.runners.bars import copy_bar


@click.command()
@click.argument("node")
@config_file_option
def convert(node: str, config: ClusterConfig) -> None:
    """Copy the data of NODE to the storage engine that cluster.ini names for it.

    Stop the node first, and run this on its machine. During the copy the data needs twice the disk
    space. The old data is deleted when the copy is complete. If the conversion is interrupted, run
    it again. If cluster.ini names no engine, the data is copied to LevelDB if that is installed.

    \b
    Example, after adding engine = rocksdb to [node n1]:
      dynamo convert n1
    """
    me = config.node(node)
    engine = me.engine or engines.default_engine()
    total_bytes = conversion.stored_bytes(me.data)
    with copy_bar(f"{node} to {engine}", total_bytes) as copied:
        converted = conversion.convert(me.data, engine, copied)
    if converted:
        click.echo(f"{node} uses {engine} now; {show.size(total_bytes)} converted", err=True)
    else:
        click.echo(f"{node} already uses {engine}", err=True)
