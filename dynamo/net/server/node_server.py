"""Starts a node's server process and defines the calls that it offers to zerorpc clients."""

import gc
import logging
import os
import random
import secrets
import signal
import time
from collections.abc import Callable
from typing import Any, TypeVar

import gevent
import msgspec
from zmq.error import ZMQError

import dynamo.users as users
from dynamo.config import ClusterConfig
from dynamo.disk import outdated
from dynamo.disk.engines import check_installed, open_disk
from dynamo.disk.local import LocalDisk
from dynamo.errors import NodeFailed, NotPermitted, OutcomeUnknown
from dynamo.files.catalog import folders
from dynamo.files.catalog.leases import PATIENCE
from dynamo.files.listing import summarize
from dynamo.keyfiles import Role
from dynamo.net import layout, wire
from dynamo.net.identity import Identity
from dynamo.net.server import exporter, node_metrics, outdated_advice, relocation
from dynamo.net.server.client_liveness import Witness
from dynamo.net.server.collector_thread import collecting, lease_s
from dynamo.net.server.disk_identity import DiskIdentity, claim, identify
from dynamo.net.server.loop import NodeLoop
from dynamo.net.server.permissions import refusal_for
from dynamo.net.transport.access import access_control, caller, connection
from dynamo.net.transport.rpc import Server
from dynamo.net.transport.sockets import shared
from dynamo.options import PutOptions
from dynamo.protocol.messages import (
    Get,
    GetReply,
    GetRing,
    GetRingReply,
    Item,
    Message,
    Put,
    PutReply,
    ZstdStage,
)
from dynamo.protocol.node import Node
from dynamo.protocol.overtaken import OvertakenPut
from dynamo.protocol.settings import Settings
from dynamo.store import check_key, check_value
from dynamo.system.malloc import keep_freed_memory
from dynamo.system.open_files import allow_many_files

log = logging.getLogger("dynamo.server")

START_TIMEOUT_S = 2.0
"""How long a starting node waits until its disk and its port are free."""

Result = TypeVar("Result")


class NodeService:
    """The calls of a node. zerorpc publishes every public method of this class.

    `exchange`, `witness`, `sightings` and `corrupt_keys` are for dynamo's own clients and nodes.
    The other calls are for zerorpc clients in any language. Values are bytes; strings are stored as
    UTF-8. An invalid argument raises an error with the reason.
    """

    def __init__(
        self, loop: NodeLoop, witness: Witness, disk: DiskIdentity, timeout_s: float
    ) -> None:
        self._loop = loop
        self._witness = witness
        self._disk = disk
        self._timeout_s = timeout_s

    def exchange(self, frame: bytes) -> bytearray:
        """Accept a frame of requests, return a frame of replies; see `dynamo.net.wire`."""
        return self._loop.exchange(frame, caller.get())

    def witness(self, client: str, number: int) -> str:
        """Watch an uploading client's connection, to tell later whether it is paused or dead.

        `number` is the client's number for the connection. Returns the id of this node's
        connection watcher; see `dynamo.net.server.client_liveness`.
        """
        caller.get().require(Role.USER, "upload files")
        check_key(client)
        self._witness.heard(client, int(number), connection.get())
        return self._witness.id

    def sightings(self) -> dict[str, Any]:
        """Return the id of this node's `Witness`, and the connected uploaders that are silent."""
        return {"witness": self._witness.id, "stopped": self._witness.stopped()}

    def corrupt_keys(self) -> list[str]:
        """Return the keys whose copies this node has found corrupt and not yet repaired."""
        return self._loop.node.corruption.keys

    def put(self, key: str, value: bytes | str, ttl_s: float | None = None) -> dict[str, Any]:
        """Store `value` under `key`, replacing older values. It expires after `ttl_s`, if given."""
        data = value.encode() if isinstance(value, str) else value
        check_key(key)
        check_value(data)
        return self._write("put", key, data, PutOptions(ttl_s=ttl_s))

    def get(self, key: str) -> dict[str, Any]:
        """Return the values of `key`, newest first, and the nodes that answered.

        A missing key has no values, and a key with siblings has several.
        """
        check_key(key)
        reply = self._ask("get", key, lambda id: Get(id, (key,)))
        assert isinstance(reply, GetReply)
        (siblings,) = reply.siblings
        return {"values": list(siblings.values), "nodes": list(reply.nodes)}

    def delete(self, key: str) -> dict[str, Any]:
        """Delete `key`; a missing key is not an error."""
        check_key(key)
        return self._write("delete", key, None, PutOptions())

    def locate(self, key: str) -> list[str]:
        """Return the node names on the key's preference list, in order of preference."""
        check_key(key)
        reply = self._ask("locate", key, GetRing)
        assert isinstance(reply, GetRingReply)
        return list(reply.ring.preference_list(key, reply.n))

    def status(self) -> dict[str, Any]:
        """Return this node's state and metrics."""
        status = self._loop.status()
        return {**status, "disk": {**status["disk"], **self._disk._asdict()}}

    def last_hour(self) -> list[list[float]]:
        """Return [puts, gets, p99 latency in ms] for each ten-second period of the last hour."""
        return self._loop.metrics.last_hour(time.monotonic())

    def log_delete(self, path: str, files: int, size_bytes: int, purge: bool, user: str) -> None:
        """Log that the caller is about to delete a folder.

        `user` is the name that the caller reports, and is not verified.
        """
        who = caller.get()
        if refusal := who.refusal(Role.USER, "delete files"):
            raise NotPermitted(refusal)
        log.warning(
            "recursive %s of %.1100r by %.200r%s: %d files, %d bytes",
            *("purge" if purge else "delete", path, user),
            *(f" with the key of {who.name}" if who.name else "", int(files), int(size_bytes)),
        )

    def _write(
        self, operation: str, key: str, value: bytes | None, options: PutOptions
    ) -> dict[str, Any]:
        began_at = time.monotonic()
        now = time.time()
        put = Put(0, (Item(key, value),), now, expires_at=options.expires_at(now), first_try=True)
        rounds = OvertakenPut(began_at, random.random)
        reply = self._put(operation, put)
        while following := rounds.next_round(put, reply, time.monotonic(), time.time()):
            put = following
            reply = self._put(operation, following)
        if rounds.unknown:
            raise OutcomeUnknown(operation, key, rounds.unknown[key])
        return {"nodes": list(reply.nodes)}

    def _put(self, operation: str, put: Put) -> PutReply:
        if refusal := refusal_for(caller.get())(put):
            raise NotPermitted(refusal)
        reply = self._ask(operation, put.key, lambda id: msgspec.structs.replace(put, id=id))
        assert isinstance(reply, PutReply)
        return reply

    def _ask(self, operation: str, key: str, make: Callable[[int], Message]) -> Message:
        return self._loop.ask(operation, key, make, self._timeout_s, caller.get())


def serve(config: ClusterConfig, name: str, ready: Callable[[], None]) -> None:
    """Run the node `name` of `config` in this process until SIGTERM or SIGINT.

    Calls `ready` when the node serves requests. Raises `NodeFailed` if it can't start, because its
    port is in use, or its disk is outdated or can't be opened. Raises `ConfigError` if the disk
    belongs to another node, or was copied from a cluster at other addresses.
    """
    logging.getLogger("zerorpc").setLevel(logging.CRITICAL)  # it logs every error it returns
    allow_many_files()
    node = next(node for node in config.nodes if node.name == name)
    check_installed(node.data, node.engine)
    metrics = _with_retries(lambda: exporter.Exporter(f"node {name}", node.metrics))
    disk = _with_retries(
        lambda: open_disk(
            node.data,
            node.engine,
            node=name,
            fsync=config.fsync,
            reserve_bytes=config.reserve_mb << 20,
        )
    )
    claim(disk, node.data, name)
    relocation.check_address(config, name, disk)
    disk_identity = identify(disk, node.data)
    loop = NodeLoop(lambda reason: _load_node(config, name, disk, reason), disk, config.timeout_s)
    metrics.add(node_metrics.METRICS, lambda: node_metrics.figures(loop))
    access = access_control(shared(), lambda: loop.read([users.KEY], 0, 0)[users.KEY])
    witness = Witness(PATIENCE * lease_s(config))
    service = NodeService(loop, witness, disk_identity, config.timeout_s)
    rpc = Server(
        service,
        wire.REFUSED_BYTES + (1 << 20),
        access=access,
        requires_zstd=lambda: loop.node.view.zstd >= ZstdStage.REQUIRED,
    )
    _with_retries(lambda: _listen(rpc, name, node.listen or node.address))
    _set_identity(config, loop)
    calls = gevent.spawn(rpc.run)
    for number in (signal.SIGTERM, signal.SIGINT):
        gevent.signal_handler(number, loop.stop)
    # Reference counting frees nearly all objects of a request. Looking for cycles after each 700
    # new objects, as by default, would cost an eighth of the put rate.
    gc.set_threshold(100_000, 20, 20)
    keep_freed_memory(32 << 20)
    log.info("node %s listens on %s", name, node.listen or node.address)
    # Report readiness before reaching the other nodes, because their start may depend on it.
    metrics.is_ready = True
    announcement = gevent.spawn(_announce, config, loop, ready)
    try:
        with collecting(config, lambda: loop.node):
            loop.run()
        if loop.node.gossip.has_refused:
            outdated.note_refusal(name, node.data)
    finally:
        _exit_if_gone(name, disk)
        announcement.kill()
        calls.kill()
        loop.close()
        rpc.close()
        witness.close()
        disk.close()
    if loop.node.gossip.has_refused:
        raise NodeFailed(outdated_advice.ask_for_message(config, name))


def _exit_if_gone(name: str, disk: LocalDisk) -> None:
    """Exit immediately if the node's data folder has disappeared.

    A normal Python exit would close the database, which is unsafe in that state: see
    `LocalDisk.check_folder`.
    """
    try:
        disk.check_folder()
    except NodeFailed as error:
        log.critical("node %s stops: %s", name, error)
        logging.shutdown()
        os._exit(1)


def _set_identity(config: ClusterConfig, loop: NodeLoop) -> None:
    """Set the cluster name and id that this process sends with its calls.

    The id is left empty in ring epoch 0, because a new node may be about to join an existing
    cluster that has a different id.
    """
    ring_state = loop.node.view.table
    cluster_id = ring_state.cluster_id if ring_state.ring_version.epoch else ""
    shared().cluster = Identity(config.name, cluster_id)


def _announce(config: ClusterConfig, loop: NodeLoop, ready: Callable[[], None]) -> None:
    """Call `ready` when the node serves requests; log the reason if that takes long."""
    if not loop.wait_until_settled(START_TIMEOUT_S):
        others = ", ".join(name for name in loop.node.view.members if name != loop.node.name)
        log.warning(
            "node %s is waiting for %s: the nodes of a new cluster serve no requests until they "
            "have reached each other",
            loop.node.name,
            others,
        )
        loop.wait_until_settled()
    _set_identity(config, loop)
    ready()


def _with_retries(attempt: Callable[[], Result]) -> Result:
    """Call `attempt`, retrying after `NodeFailed` for up to `START_TIMEOUT_S`.

    A node that was just killed may still hold its database lock and its port.
    """
    deadline = time.monotonic() + START_TIMEOUT_S
    while True:
        try:
            return attempt()
        except NodeFailed:
            if time.monotonic() > deadline:
                raise
        gevent.sleep(0.05)


def _listen(rpc: Server, name: str, address: str) -> None:
    try:
        rpc.listen(address)
    except ZMQError as error:
        raise NodeFailed(
            f"node {name} can't listen on {address}: {error}; "
            "stop what uses the port, or give the node another address in cluster.ini"
        ) from error


def _load_node(config: ClusterConfig, name: str, disk: LocalDisk, read_only: str) -> Node:
    return Node(
        name,
        layout.first_state(config),
        Settings(
            config.replicas,
            *layout.quorums(config),
            timeout_s=config.timeout_s,
            reap_after_s=config.reap_after_s,
            latency_target_s=config.latency_target_ms / 1000,
            compression=config.compression,
            reserved_keys=frozenset({users.KEY, folders.RULES, folders.SIZES}),
            summarize=summarize,
        ),
        disk,
        incarnation=secrets.randbits(38),
        read_only=read_only,
    )
