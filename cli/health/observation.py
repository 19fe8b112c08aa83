"""Asks all servers of a cluster for their state, in parallel and within a time limit."""

import contextlib
import threading
import time
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import Future, wait
from typing import TYPE_CHECKING, Any, NamedTuple, TypeVar

from dynamo.cli.options import open_master, open_store
from dynamo.cli.store import ring as ring_commands
from dynamo.cli.views import gateway_view, node_view, tolerance_view
from dynamo.config import ClusterConfig
from dynamo.errors import DynamoError
from dynamo.files.catalog import folders
from dynamo.net.client import admin, inspect
from dynamo.protocol.messages import GetRingReply
from dynamo.store import Store

if TYPE_CHECKING:
    from mapreduce.cluster.connection import Connection

LIMIT_S = 11.0
"""The time limit of `observe`. With a command's startup, it must stay below the promised 15 s."""
LATE = f"no answer within {LIMIT_S:g} s"
ELECTION_S = 4.0
"""How long masters may take to elect a leader before the lack of a leader is reported."""
POLL_S = 0.2

Result = TypeVar("Result")
Fallback = TypeVar("Fallback")
Infos = Mapping[str, Mapping[str, Any]]
"""The masters' answers to the call `leader`, by address."""


class Workers(NamedTuple):
    """The leading master's view of its workers."""

    live: Sequence[Mapping[str, Any]]
    gone: Sequence[Mapping[str, Any]] = ()
    """The workers that were lost or stopped. Only fetched if there is no cluster.ini."""
    has_running_jobs: bool = False
    """Whether a job is running and not paused. Only fetched if no worker takes tasks."""


class Observation(NamedTuple):
    """The answers of a cluster's servers.

    A string in place of an answer is the reason why there is no answer. None means that there is
    no server to ask, or that the dashboard is still asking.
    """

    nodes: Mapping[str, Any] | None = None
    """The status of each node of cluster.ini, by name."""
    ring: Mapping[str, Any] | str | None = None
    """The ring and its fault tolerance, with the keys of `dynamo ring --json`."""
    unlisted: Mapping[str, Any] | None = None
    """The status of each member of the ring that cluster.ini or the key file does not list."""
    quota_warnings: Sequence[str] = ()
    masters: Infos | None = None
    workers: Workers | str | None = None
    gateways: Sequence[gateway_view.Row] = ()
    refusals: Mapping[str, str] = {}
    """The reason of each node or master that runs but refuses this client, by address."""

    def refusals_of(self, addresses: Mapping[str, str]) -> dict[str, str]:
        """Return the refusals of some servers by name, given their addresses by name."""
        return {name: self.refusals[at] for name, at in addresses.items() if at in self.refusals}


def observe(config: ClusterConfig) -> Observation:
    """Ask all servers for their state. A server that takes longer than `LIMIT_S` has no answer."""
    deadline = time.monotonic() + LIMIT_S

    def result(future: Future[Result], if_late: Fallback) -> Result | Fallback:
        done, _ = wait([future], max(0.0, deadline - time.monotonic()))
        return future.result() if done else if_late

    with contextlib.ExitStack() as stack:
        store = stack.enter_context(open_store(config, may_be_down=True))
        nodes = _in_background(lambda: node_view.statuses(store, config))
        refusals = _in_background(lambda: ask_refusals(config))
        ring = _in_background(lambda: _ask_ring(nodes.result(), config))
        unlisted = _in_background(lambda: ask_unlisted(ring.result(), config))
        quotas = _in_background(lambda: _ask_quotas(nodes.result(), store))
        gateways: Future[Sequence[gateway_view.Row]]
        gateways = _in_background(lambda: gateway_view.rows(config))
        infos: Infos | None = None
        workers: Workers | str | None = None
        if config.masters:
            masters = stack.enter_context(contextlib.closing(open_master(config)))
            infos = result(_in_background(lambda: _ask_masters(masters)), {})
            if has_leader(infos):
                workers = result(_in_background(lambda: _try_workers(masters, config)), LATE)
            else:
                workers = f"{len(infos)} of {len(config.masters)} answer, and none leads"
            if isinstance(workers, Workers) and not any(info["leads"] for info in infos.values()):
                # The standbys named a leader that did not answer, so it may have been replaced.
                infos = result(_in_background(masters.leader_infos), infos)
        return Observation(
            nodes=result(nodes, dict.fromkeys(config.node_addresses, LATE)),
            ring=result(ring, LATE),
            unlisted=result(unlisted, None),
            quota_warnings=result(quotas, []),
            masters=infos,
            workers=workers,
            gateways=result(gateways, gateway_view.unanswered(config, LATE)),
            refusals=result(refusals, {}),
        )


def ask_refusals(config: ClusterConfig) -> Mapping[str, str]:
    """Return the reason of each node or master that refuses this client, by address."""
    addresses = [*config.node_addresses.values(), *config.master_addresses.values()]
    return inspect.refusals(addresses, config.required_name)


def _in_background(work: Callable[[], Result]) -> Future[Result]:
    """Run `work` in a daemon thread. An executor's threads would delay the program's exit."""
    future: Future[Result] = Future()

    def run() -> None:
        try:
            future.set_result(work())
        except BaseException as error:
            future.set_exception(error)

    threading.Thread(target=run, name="observe", daemon=True).start()
    return future


# The store ---------------------------------------------------------------------------------------


def _ask_ring(answers: Mapping[str, Any], config: ClusterConfig) -> dict[str, Any] | str:
    """Describe the newest ring of the nodes that have answered, or return why there is none."""
    statuses = node_view.answered(answers)
    addresses = [config.node(name).address for name in statuses]
    if not addresses:
        return "no node answers"
    replies = list(inspect.rings(addresses, cluster=config.required_name).values())
    rings = [reply for reply in replies if isinstance(reply, GetRingReply)]
    if not rings:
        return str(replies[0])
    newest = max(rings, key=lambda ring: ring.epoch)
    is_changing = any(status["ring"].get("change") for status in statuses.values())
    return ring_commands.describe(newest) | tolerance_view.describe(newest, config, is_changing)


def ask_unlisted(ring: Mapping[str, Any] | str, config: ClusterConfig) -> dict[str, Any]:
    """Return the statuses of the members that `config` lacks, for example an old key file."""
    members = {} if isinstance(ring, str) else member_addresses(ring)
    addresses = {name: at for name, at in members.items() if name not in config.node_addresses}
    answers = admin.statuses(addresses) if addresses else {}
    for name, status in node_view.answered(answers).items():
        status["address"] = addresses[name]
    return answers


def member_addresses(ring: Mapping[str, Any]) -> dict[str, str]:
    """Return the address of each member, except for the members that are being removed."""
    return {member["name"]: member["address"] for member in ring["members"] if member["address"]}


def _ask_quotas(answers: Mapping[str, Any], store: Store) -> Sequence[str]:
    return folders.warnings(store) if node_view.answered(answers) else []


# Masters and workers -----------------------------------------------------------------------------


def _ask_masters(masters: "Connection") -> Infos:
    """Ask the masters who leads, and wait briefly for an election that is in progress."""
    total = len(masters.addresses)
    deadline = time.monotonic() + ELECTION_S
    infos = masters.leader_infos()
    if len(infos) < total:  # a busy master can miss the call's short timeout
        infos |= masters.leader_infos()
    while 1 < total < 2 * len(infos) and not has_leader(infos) and time.monotonic() < deadline:
        time.sleep(POLL_S)
        infos = masters.leader_infos()
    return infos


def has_leader(infos: Infos) -> bool:
    """Return whether a master leads, even if only a standby that forwards to it answered."""
    answered = {info["master"] for info in infos.values()}
    return any(info["leads"] or info["leader"] not in ("", *answered) for info in infos.values())


def _try_workers(masters: "Connection", config: ClusterConfig) -> Workers | str:
    try:
        return ask_workers(masters, config)
    except DynamoError as error:
        return str(error)


def ask_workers(masters: "Connection", config: ClusterConfig) -> Workers:
    """Ask the leader for its workers. Raises `DynamoError` if no leader answers."""
    workers = Workers(masters.workers([worker.name for worker in config.workers]))
    # A master of another release refuses the following calls. That is a problem of its own.
    with contextlib.suppress(DynamoError):
        if config.is_from_key:
            workers = workers._replace(gone=masters.scoreboard()["gone"])
        if all(worker["draining"] for worker in workers.live):
            running = masters.list_jobs(1, states=["running"], paused=False)["jobs"]
            workers = workers._replace(has_running_jobs=bool(running))
    return workers
