"""How the status commands treat the nodes of cluster.ini that are not members of the ring.

A node that `dynamo remove` has removed is not expected to answer. Any other such node may be new,
and a script may be waiting for its answer in order to run `dynamo join`.
"""

import click

from dynamo.cli.health import diagnosis
from dynamo.cli.health.observation import Observation
from dynamo.cli.views import node_view
from dynamo.config import ClusterConfig
from dynamo.errors import DynamoError
from dynamo.net.client import admin


def report_removed(observation: Observation, config: ClusterConfig) -> set[str]:
    """Print a warning for each silent node that has been removed, and return their names."""
    answers = observation.nodes or {}
    candidates = diagnosis.non_members(observation).intersection(node_view.silent(answers))
    if not candidates:
        return set()
    addresses = {name: config.node_addresses[name] for name in node_view.answered(answers)}
    try:
        report = admin.survey(addresses, cluster_name=config.required_name)
    except DynamoError:  # the command then fails for these nodes, as for any silent node
        return set()
    removed = candidates.intersection(report.cluster.ring_state.removed)
    for name in sorted(removed):
        click.echo(f"warning: node {name} has been removed; delete {_entry(config)}", err=True)
    return removed


def advice(config: ClusterConfig, nodes: list[str]) -> str:
    """Say what to do about silent nodes that have left the ring, or have not joined it yet."""
    return (
        f"the ring does not contain {', '.join(nodes)}: if a node has left, delete "
        f"{_entry(config)}; start a new node with `mapreduce up`"
    )


def _entry(config: ClusterConfig) -> str:
    if config.is_from_key:
        return "its address from the key file"
    return "its section and those of its workers from cluster.ini"
