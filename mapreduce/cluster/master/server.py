"""The master process and the calls that it serves over zerorpc.

The master stores no data and runs no user code: it never unpickles, and parses source files without
executing them.
"""

import functools
import inspect
import logging
import signal
from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import Any, get_origin

import gevent
import msgspec
from gevent.event import Event
from zmq.error import ZMQError

from dynamo import addresses, release, users
from dynamo.config import MasterConfig
from dynamo.errors import NodeFailed, RequestError
from dynamo.keyfiles import Role
from dynamo.net.identity import Identity
from dynamo.net.server import exporter
from dynamo.net.transport.access import Caller, access_control, caller
from dynamo.net.transport.rpc import Server
from dynamo.net.transport.sockets import shared
from dynamo.store import Store
from dynamo.system.open_files import allow_many_files
from mapreduce.cluster import messages
from mapreduce.cluster.description import Description
from mapreduce.cluster.master import metrics as master_metrics
from mapreduce.cluster.master.calls import forwarding, plain_spec
from mapreduce.cluster.master.calls.client_service import ClientService, login
from mapreduce.cluster.master.calls.departures import Departures
from mapreduce.cluster.master.leadership import Leadership
from mapreduce.cluster.master.threads import Threads
from mapreduce.engine.plan.specs import JobSpec
from mapreduce.engine.scheduling.scheduler import Policy
from mapreduce.errors import NotLeader
from mapreduce.features.reuse.cluster.entries import Limits

log = logging.getLogger("mapreduce.master")

CALL_LIMIT_BYTES = 32 << 20
"""The maximum size of a call. The largest are workers' reports; job code has at most 8 MiB."""

Call = Callable[..., Any]

CALLS_OF_USERS = {
    Role.READER: "job_status await_job jobs history latest_tasks output workers await_workers "
    "scoreboard cache_usage list_jobs",
    Role.USER: "submit_job new_job replace_job run_job kill_job kill_task pause_job resume_job "
    "remove_job run_job_with interrupt_job preview_job preview_run clear_cache resubmit_job "
    "interrupt_run reserve_turns",
    Role.ADMIN: "drain_worker",
}
"""The methods of `ClientService` that are served, by the role that they need."""
FORWARDED = frozenset(["leader", *" ".join(CALLS_OF_USERS.values()).split()])


def _call(role: Role) -> Callable[[Call], Call]:
    """Return a decorator that checks a zerorpc call's argument types and the caller's `role`.

    The error for wrong arguments shows the correct signature. A `JobSpec` argument arrives as a
    dict and is converted.
    """

    def checked(method: Call) -> Call:
        _, *parameters = inspect.signature(method).parameters.values()
        kinds = [
            dict if p.annotation is JobSpec else get_origin(p.annotation) or p.annotation
            for p in parameters
        ]
        takes_spec = any(p.annotation is JobSpec for p in parameters)
        types = ", ".join(f"{p.name}: {kind.__name__}" for p, kind in zip(parameters, kinds))

        @functools.wraps(method)
        def call(self: Any, *args: Any) -> Any:
            caller.get().require(role, f"call {method.__name__}")
            if len(args) != len(kinds) or not all(map(isinstance, args, kinds)):
                actual = ", ".join(type(arg).__name__ for arg in args) or "nothing"
                raise RequestError(f"the call is {method.__name__}({types}), it was given {actual}")
            return _with_spec(method, self, *args) if takes_spec else method(self, *args)

        return call

    return checked


class MasterService:
    """The master's calls. zerorpc publishes every public attribute of this object.

    Except for the calls between servers, any zerorpc client in any language can use them. Users'
    calls are answered by the current term's `ClientService`, whose results are converted to plain
    dicts. A call that fails returns an error with the reason, and has changed nothing.
    """

    def __init__(self, name: str, leadership: Leadership, description: Description | None) -> None:
        self._name = name
        self._description = description
        self._leadership = leadership
        self._forwarder = forwarding.ReportForwarder()
        for role, names in CALLS_OF_USERS.items():
            for method in names.split():
                setattr(
                    self, method, self._on_current_term(_call(role)(getattr(ClientService, method)))
                )

    def _on_current_term(self, method: Call) -> Call:
        """Wrap a `ClientService` method so that it runs on the current term's service."""

        @functools.wraps(method)
        def call(*args: Any) -> Any:
            with self._leadership.serving() as term:
                return msgspec.to_builtins(method(term.requests, *args))

        return call

    @_call(Role.READER)
    def leader(self) -> dict[str, Any]:
        """Return this master's view of the election. Standbys answer this call too.

        The result has these keys:

        - "master": this master's name.
        - "leads", "term": whether this master leads, and if so in which term.
        - "leader": the leader's name, or "".
        - "trouble": why this master can't lead or vote, or "".
        - "is_loading": whether this master is elected, and will lead once it has loaded all jobs.
        - "election": this master's address for election messages.
        - "unheard": the masters whose messages don't arrive there, or None if not known yet.
        - "is_behind": whether this master lacks entries of the leader's log.
        - "version", "protocols": this master's release and protocol numbers.
        """
        term, leader = self._leadership.leader_info
        return {
            "master": self._name,
            "leads": term > 0,
            "term": term,
            "leader": leader,
            "trouble": self._leadership.trouble,
            "is_loading": self._leadership.is_loading,
            "election": self._leadership.election_address,
            "is_behind": self._leadership.is_behind,
            "unheard": self._leadership.unheard,
            "version": release.VERSION,
            "protocols": release.PROTOCOLS,
        }

    @_call(Role.ADMIN)
    def hand_over(self, successor: str) -> None:
        """Try for a few seconds to make `successor` the leader, for `mapreduce restart`.

        The call `leader` shows whether it worked.
        """
        self._leadership.hand_over(successor)

    @_call(Role.READER)
    def forward(self, method: str, args: list[Any], timeout_s: float) -> dict[str, Any]:
        """Forward a call to the leader, for a client that can reach only this standby.

        See `forwarding.forward` for the result.
        """
        try:
            _ = self._leadership.term
        except NotLeader as error:
            if not error.address:
                raise
            return forwarding.forward(error.address, caller.get(), method, args, timeout_s)
        return {"result": self._forwarded(method)(*args)}

    @_call(Role.SERVER)
    def call_for(self, name: str, role: str, method: str, args: list[Any]) -> Any:
        """Run a forwarded call as the user `name`, whom the forwarding standby authenticated."""
        caller.set(Caller(name, Role(role)))
        return self._forwarded(method)(*args)

    def _forwarded(self, method: str) -> Call:
        if method not in FORWARDED:
            raise RequestError(f"{method!r} is not a call that a master forwards")
        call: Call = getattr(self, method)
        return call

    @_call(Role.SERVER)
    def describe(self) -> dict[str, Any]:
        """Return the cluster settings for a joining worker. Standbys answer this call too."""
        if self._description is None:
            raise RequestError(f"workers can't join master {self._name}: it has no cluster.ini")
        return msgspec.structs.asdict(self._description)

    @_call(Role.SERVER)
    def report(self, report: bytes) -> bytes:
        """Handle a worker's report and return the reply (see `mapreduce.cluster.messages`)."""
        return self._reply(report)

    @_call(Role.SERVER)
    def relay(self, report: bytes) -> bytes:
        """Handle a worker's report, forwarding it to the leader if this master is a standby."""
        try:
            return self._reply(report)
        except NotLeader as error:
            if not error.address:
                raise
            return self._forwarder.report(error.address, report)

    def _reply(self, report: bytes) -> bytes:
        reply = self._leadership.term.reports.report(messages.decode_report(report))
        _ = self._leadership.term  # raises if the term has ended while the report was held
        return messages.encode(reply)


def _with_spec(method: Call, service: ClientService, fields: dict[str, Any], *args: Any) -> Any:
    """Call a method with `fields` converted to a `JobSpec`, and warn of unknown fields."""
    spec, warnings = plain_spec.read(fields, caller.get().name)
    login.set(plain_spec.login(fields))
    record = msgspec.to_builtins(method(service, spec, *args))
    for warning in warnings:
        log.warning("job %r: %s", spec.name, warning)
    return {**record, "warnings": warnings} if warnings else record


# The process -------------------------------------------------------------------------------------


def serve(
    me: MasterConfig,
    masters: Sequence[MasterConfig],
    store: Store,
    ready: Callable[[], None],
    policy: Policy | None = None,
    trusted_network: bool = False,
    cluster: str = "",
    sandboxed: bool = False,
    description: Description | None = None,
    cache_limits: Limits | None = None,
) -> None:
    """Run the master `me`, one of `masters`, in this process until SIGTERM or SIGINT.

    `ready` is called once it accepts calls; a leader may be elected only later. With
    `trusted_network`, or with keys, it may listen on addresses that other machines can reach.
    `cluster` is the cluster's name. `sandboxed` says that all workers run tasks in a sandbox.
    Workers can join if there is a `description`. Raises `NodeFailed` if it can't listen or use its
    folder.
    """
    logging.getLogger("zerorpc").setLevel(logging.CRITICAL)  # it logs each error that it returns
    allow_many_files()
    context = shared()
    context.cluster = Identity(cluster)
    listen = me.listen or me.address
    if not (trusted_network or context.key):
        for address in filter(None, (listen, me.election_listen)):
            check_loopback(me.name, address)
    reading = Threads(1)
    leadership = Leadership(
        me.name, masters, store, policy, lambda: context.key, cluster, sandboxed, cache_limits
    )
    metrics = exporter.Exporter(f"master {me.name}", me.metrics)
    metrics.add(master_metrics.METRICS, lambda: master_metrics.figures(me.name, leadership))
    access = access_control(context, lambda: reading.call(store.get, users.KEY).values)
    rpc = Server(MasterService(me.name, leadership, description), CALL_LIMIT_BYTES, access=access)
    stopped = Event()

    def on_closed(connection: int) -> None:
        with suppress(NotLeader):
            leadership.term.reports.connection_closed(connection)

    departures = Departures(rpc._socket, context, on_closed)
    try:
        _listen(rpc, me.name, listen)
        leadership.start(on_failure=stopped.set)
        calls = gevent.spawn(rpc.run)
        calls.link(lambda _: stopped.set())
        for number in (signal.SIGTERM, signal.SIGINT):
            gevent.signal_handler(number, stopped.set)
        metrics.is_ready = True
        ready()
        stopped.wait()
        if calls.exception is not None:
            raise NodeFailed(f"master {me.name} stops, its port failed: {calls.exception}")
        calls.kill()
        if leadership.failure:
            raise NodeFailed(leadership.failure)
    finally:
        leadership.stop()
        departures.close()
        rpc.close()
        reading.close()


def check_loopback(name: str, address: str) -> None:
    """Raise unless only this machine can reach `address`."""
    if not addresses.is_loopback(address):
        raise NodeFailed(
            f"master {name} does not listen on {addresses.host_of(address)}: servers don't "
            "authenticate clients, so anyone who reaches the port could run code; use a loopback "
            "address such as 127.0.0.1"
        )


def _listen(rpc: Server, name: str, address: str) -> None:
    try:
        rpc.listen(address.replace("localhost:", "127.0.0.1:"))
    except ZMQError as error:
        raise NodeFailed(
            f"master {name} can't listen on {address}: {error}; stop what uses the port, "
            "or give the master another address in cluster.ini"
        ) from error
