"""A variant of `dynamo serve` that runs a node at an address in a test's network namespace.

    python -m tests.integration.serve_on_host NAME ADDRESS... --config FILE --ready-fd NUMBER

It replaces the loopback addresses of cluster.ini. Pass one HOST:PORT for each node, in the file's
order.
"""

from dataclasses import replace
from pathlib import Path

import click

from dynamo.cli.options import say_ready
from dynamo.config import ClusterConfig, load
from dynamo.net.server import node_server as server


def moved(config: ClusterConfig, addresses: list[str]) -> ClusterConfig:
    """Return a copy of `config` in which the nodes have the given addresses."""
    nodes = (replace(node, address=to) for node, to in zip(config.nodes, addresses, strict=True))
    return replace(config, nodes=tuple(nodes))


@click.command()
@click.argument("name")
@click.argument("addresses", nargs=-1)
@click.option("--config", type=Path)
@click.option("--ready-fd", type=int)
def main(name: str, addresses: tuple[str, ...], config: Path, ready_fd: int) -> None:
    cluster = moved(load(config), list(addresses))
    server.serve(cluster, name, say_ready(f"node {name} answers", ready_fd))


if __name__ == "__main__":
    main()
