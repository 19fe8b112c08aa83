"""The plan of a cluster: the staged changes, and how cluster.ini differs from the running cluster.

The differences are not staged. They are found anew for each command, and a digest of them is part
of the plan's name, so `dynamo commit NAME` carries out exactly what `dynamo plan` has shown.
"""

import hashlib
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from dynamo.config import ClusterConfig
from dynamo.net import layout
from dynamo.values import changes, moves
from dynamo.values.cluster import ClusterState, Layout, Phase, sites_of
from dynamo.values.domains import Domains, Site


class ChangePlan(NamedTuple):
    name: str
    changes: Sequence[str]
    """A description of each change, for the user. Empty if there is nothing to do."""
    layout: Layout | None


def plan_of(cluster: ClusterState, config: ClusterConfig) -> ChangePlan:
    state = cluster.ring_state
    name = str(state.ring_version)
    staged = [str(change) for change in state.staged]
    if state.phase is not Phase.STABLE or not state.ring_version.epoch:
        return ChangePlan(name, staged, None)
    stay = changes.staying(state, state.staged)
    in_file = {node: at for node, at in config.node_addresses.items() if node in stay}
    wanted = Layout(layout.replicas(config, state.n, stay), layout.sites(config, in_file))
    differences = list(_differences(cluster, wanted))
    if differences:
        name += "+" + hashlib.blake2b(repr(wanted).encode(), digest_size=2).hexdigest()
    return ChangePlan(name, [*staged, *differences], wanted)


def _differences(cluster: ClusterState, wanted: Layout) -> Iterator[str]:
    state = cluster.ring_state
    ring = cluster.ring_state.final
    if wanted.n != state.n:
        yield f"replicas {state.n} -> {wanted.n}"
    configured = {site.node: site for site in wanted.sites}
    before = sites_of(cluster, ring.members)
    after = [configured.get(site.node, site) for site in before]
    for key in Site._fields[1:]:
        nodes = [
            old.node for old, new in zip(before, after) if getattr(old, key) != getattr(new, key)
        ]
        if nodes:
            yield f"new {key} of {' '.join(nodes)}"
    # A ring state without sites (hosts and zones) needs a change too, because until they are
    # stored, fallback nodes are chosen without regard to failure domains.
    if moves.crowding(ring, after) or (not state.sites and Domains(after, state.n).matter):
        yield "spread replicas"
