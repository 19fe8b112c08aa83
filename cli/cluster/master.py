"""The command `mapreduce master`."""

import click

from dynamo import addresses
from dynamo.cli import log_times
from dynamo.cli.options import become_server, config_file_option, ready_option, say_ready
from dynamo.config import ClusterConfig


@click.command(short_help="Run a master.")
@click.argument("name")
@config_file_option
@ready_option
def master(name: str, config: ClusterConfig, ready_fd: int | None) -> None:
    """Run the master NAME of cluster.ini until it is stopped (Ctrl-C or SIGTERM).

    \b
    Example:
      mapreduce master m1
    """
    me = config.master(name)
    from dynamo.net.client.client import Client, count_as_task  # slow to import
    from mapreduce.cluster.description import describe
    from mapreduce.cluster.master import server
    from mapreduce.engine.scheduling.policy import Policy
    from mapreduce.features.reuse.cluster.entries import DAY_S, Limits

    log_times.add_to_output()
    become_server(config)
    ready = say_ready(f"master {name} answers on {me.address}", ready_fd)
    nodes = config.node_addresses.values()
    description = describe(config)
    hosts = {node.name: addresses.host_of(node.address) for node in config.nodes}
    domains = {node.name: (node.zone, node.host) for node in config.nodes}
    with Client(nodes, silence_s=config.timeout_s, cluster=config.name) as store:
        count_as_task(store)
        server.serve(
            me,
            config.masters,
            store,
            ready,
            Policy(preempt_after_s=config.preempt_after_s, node_hosts=hosts, node_domains=domains),
            trusted_network=config.trusted_network,
            sandboxed=description.sandboxed,
            description=description,
            cache_limits=Limits(config.cache_mb << 20, config.cache_days * DAY_S),
            cluster=config.name,
        )
