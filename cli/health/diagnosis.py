"""Computes the list of a cluster's problems from the answers of its servers."""

from collections.abc import Collection, Iterator, Mapping

from dynamo.cli.health import availability, job_problems, node_problems
from dynamo.cli.health.observation import Observation, member_addresses
from dynamo.cli.health.problem import Problem, start
from dynamo.cli.views import node_view
from dynamo.config import ClusterConfig
from dynamo.disk import outdated
from dynamo.net.server import outdated_advice


def problems(observation: Observation, config: ClusterConfig) -> list[Problem]:
    """Return all problems of the cluster, the outages first."""
    former_nodes = non_members(observation)
    store_refuses = bool(_store_refusal(observation, config))
    unsorted = [
        *_store_problems(observation, config, former_nodes),
        *_layout_problems(observation),
        *job_problems.of_masters(observation, config, store_refuses),
        *job_problems.of_workers(observation, config, former_nodes),
        *_gateway_problems(observation),
    ]
    for warning in observation.quota_warnings:
        remedy = "delete files there, or raise the quota with `dynamo folder`"
        unsorted.append(Problem("folder_quota", warning, remedy))
    return sorted(unsorted, key=lambda problem: not problem.is_outage)


def tolerance(observation: Observation, config: ClusterConfig) -> str:
    """Say which failures the cluster survives, and under which condition. "" if not known."""
    if not isinstance(observation.ring, Mapping):
        return ""
    sentence: str = observation.ring["tolerance"]
    nodes = observation.nodes or {}
    statuses = node_view.answered(nodes)
    if node_view.unknown_partitions(statuses):
        return f"when no partition is unknown, {sentence}"
    absent = []
    if set(node_view.silent(nodes)) - non_members(observation):
        absent.append("nodes")
    if observation.masters is not None and len(observation.masters) < len(config.masters):
        absent.append("masters")
    conditions = [f"all {' and '.join(absent)} are up"] if absent else []
    if any(status["anti_entropy"]["filling"] for status in statuses.values()):
        conditions.append("no node is bootstrapping")
    return f"when {' and '.join(conditions)}, {sentence}" if conditions else sentence


def non_members(observation: Observation) -> set[str]:
    """Return the nodes of cluster.ini that are not members, usually because they were removed."""
    if not isinstance(observation.ring, Mapping):
        return set()
    return set(observation.nodes or ()) - member_addresses(observation.ring).keys()


def removal_advice(config: ClusterConfig, nodes: Collection[str]) -> str:
    """Say what to do about silent nodes that are not members. They may be removed or new."""
    entry = (
        "its address from the key file"
        if config.is_from_key
        else "its section and those of its workers from cluster.ini"
    )
    return (
        f"the ring does not contain {', '.join(nodes)}: for a removed node, delete {entry}; "
        "start a new node with `mapreduce up`"
    )


def _store_refusal(observation: Observation, config: ClusterConfig) -> str:
    """Return a node's reason for refusing this client, or "" if any node has answered."""
    if observation.nodes is None or node_view.answered(observation.nodes):
        return ""
    return min(observation.refusals_of(config.node_addresses).values(), default="")


def _store_problems(
    observation: Observation, config: ClusterConfig, former_nodes: set[str]
) -> Iterator[Problem]:
    if observation.nodes is None:
        return
    answers = {
        name: answer for name, answer in observation.nodes.items() if name not in former_nodes
    }
    ring = observation.ring
    if refusal := _store_refusal(observation, config):
        yield availability.refused(refusal)
    elif isinstance(ring, str):
        yield availability.without_ring(ring)
    elif ring is not None:
        members = member_addresses(ring)
        unlisted = observation.unlisted or {}
        answers |= {name: answer for name, answer in unlisted.items() if name in members}
        # A member that cluster.ini lacks may have an address that only the other members reach,
        # as behind a tunnel. If they see it as up, their word is taken.
        statuses = node_view.answered(answers)
        hidden = {
            name
            for name in members.keys() - observation.nodes.keys() - statuses.keys()
            if statuses and not node_view.seen_as_down_by(name, statuses)
        }
        answers = {name: answer for name, answer in answers.items() if name not in hidden}
        yield from availability.problems(ring, statuses, hidden, config.timeout_s)
    for problem in node_problems.problems(answers, observation.refusals_of(config.node_addresses)):
        if problem.name == "node_down" and _has_refused(problem.server, config):
            lists = ring["preference_lists"] if isinstance(ring, Mapping) else ()
            message = outdated_advice.message(config, problem.server, answers, lists)
            yield Problem.from_error("node_outdated", message, "", problem.server)
        else:
            yield problem


def _has_refused(name: str, config: ClusterConfig) -> bool:
    return any(node.name == name and outdated.has_refused(name, node.data) for node in config.nodes)


def _layout_problems(observation: Observation) -> Iterator[Problem]:
    for warning in observation.ring["warnings"] if isinstance(observation.ring, Mapping) else ():
        yield Problem.from_error("replica_layout", warning, "see `dynamo plan`", server="")


def _gateway_problems(observation: Observation) -> Iterator[Problem]:
    for _, name, address, state, _, details in observation.gateways:
        if state != "up":
            message = f"the S3 gateway {name} does not answer at {address} ({details})"
            yield Problem("gateway_down", message, start("s3", name), name)
