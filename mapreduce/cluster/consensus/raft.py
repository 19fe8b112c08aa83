"""Adapts pysyncobj's Raft for the masters: replicated state, voting rules, snapshots, timeouts.

pysyncobj runs a thread of its own. See Ongaro and Ousterhout, "In search of an understandable
consensus algorithm".
"""

import _socket
import contextlib
import functools
import math
import os
import pickle
import socket
import time
from collections.abc import Callable, Collection, Iterable, Mapping
from pathlib import Path
from typing import Any

from pysyncobj import SyncObj, SyncObjConf, SyncObjConsumer, replicated
from pysyncobj.config import SERIALIZER_STATE
from pysyncobj.node import Node, TCPNode
from pysyncobj.serializer import Serializer
from pysyncobj.transport import Transport

from dynamo.errors import CorruptData
from dynamo.system.atomic import sync_folder
from mapreduce.cluster.consensus.raft_transport import RaftTransport, ReadKey
from mapreduce.cluster.consensus.raftfile import RaftEntry, UnknownFormat, last_two_of
from mapreduce.cluster.consensus.raftlog import RaftLog

# Importing pysyncobj replaces this function with one that works only on Windows.
socket.inet_ntop = _socket.inet_ntop

HEARTBEAT_S = 0.1
TIMEOUT_S = (0.6, 1.2)
"""The range of the random election timeout.

A master that hears nothing from a leader for this long becomes a candidate.
"""
LEADER_FRESH_S = 0.4
"""How long after a message from a connected leader a master refuses to vote for other candidates.

This is shorter than the election timeout, so it does not delay the election after a failure.
"""
LEADER_GONE_S = 0.2
"""How long the connection to the leader may be closed before a standby becomes a candidate.

The second standby waits twice as long, and so on, so that they don't compete. A closed connection
means that the leader has exited or is unreachable: a slow or paused leader keeps it open.
"""
MAJORITY_LOST_S = 1.0
"""A leader that has had no contact with a majority for this long steps down."""
BATCH_BYTES = 4 << 20
"""The size of the messages in which log entries and snapshots are sent.

It is large so that one message usually suffices, because part of a series could be lost.
"""
CALL = b"\0"
"""The first byte of log entries that call `Replicated`. Other entries are internal to pysyncobj."""


class Replicated(SyncObjConsumer):  # type: ignore[misc]
    """The replicated state. Its methods run at every master, in the same order.

    The log stores each call, and identifies the method by its alphabetical position. So a new
    method or argument needs a new `raftfile.FORMAT`, and a new method's name must sort last.
    """

    def __init__(self) -> None:
        super().__init__()
        self.term = 0
        self.leader = ""
        self.decided: dict[str, str] = {}
        self.written_at = 0.0
        """The latest timestamp that any leader has used for a write to the store."""

    @replicated  # type: ignore[untyped-decorator]
    def raise_term(self, leader: str, at_least: int) -> int:
        self.term = max(self.term + 1, at_least)
        self.leader = leader
        return self.term

    @replicated  # type: ignore[untyped-decorator]
    def is_present(self, term: int, written_at: float = 0.0) -> bool:
        """Return whether `term` is still current, and if so record the timestamp of a write."""
        if term < self.term:
            return False
        self.written_at = max(self.written_at, written_at)
        return True

    @replicated  # type: ignore[untyped-decorator]
    def decide(self, key: str, value: str, term: int) -> str | None:
        return self.decided.setdefault(key, value) if term >= self.term else None

    @replicated  # type: ignore[untyped-decorator]
    def forget(self, keys: list[str], term: int) -> bool:
        if term < self.term:
            return False
        for key in keys:
            self.decided.pop(key, None)
        return True


def check_commands(entries: Iterable[RaftEntry]) -> None:
    """Raise `UnknownFormat` unless `Replicated` can apply all these entries."""
    trial = Replicated()
    methods = [getattr(trial, name) for name in command_names()]
    for command, _, _ in entries:
        if command.startswith(CALL):
            try:
                number, args, *keywords = pickle.loads(command[1:])
                methods[number](*args, **dict(*keywords), _doApply=True)
            except Exception as error:
                raise _unknown_command(error) from error


def command_names() -> list[str]:
    """Return the names of `Replicated`'s methods, in the order in which the log numbers them."""
    return sorted(
        {method.origName for method in vars(Replicated).values() if hasattr(method, "origName")}
    )


def _unknown_command(error: Exception) -> UnknownFormat:
    return UnknownFormat(f"its log has an unknown command ({error!r})")


class _StickyTransport(RaftTransport):
    """A transport that drops vote requests while this master is in contact with the leader.

    Suppose two masters can't reach each other, and all others reach both. The one without contact
    to the leader becomes a candidate again and again. If the others voted for it, leadership would
    alternate between the two. (Ongaro, "Consensus: bridging theory and practice", section 4.2.3.
    The leader itself accepts every vote request: otherwise a master that returns with a newer term
    would stay excluded.)
    """

    def __init__(
        self,
        raft: "Raft",
        me: TCPNode,
        others: Collection[TCPNode],
        read_key: ReadKey,
        cluster: str,
        listen: str,
    ) -> None:
        super().__init__(raft, me, others, read_key, cluster, listen)
        self._log = raft.log
        self._may_vote_without_log = len(others) == 1
        """Whether this master may vote although it has lost its log.

        That is safe with exactly two masters, because the other master stores every decision.
        """
        self._others = others
        self._leader: TCPNode | None = None
        self._leader_term = 0
        self._heard_at = -math.inf

    def send(self, node: TCPNode, message: dict[str, Any]) -> bool:
        """Sync the Raft log to disk, and then send the message.

        A candidate that has lost its log claims an empty log, so that it can't win. Its request
        only moves the other masters to a term newer than any in which it may have voted.
        """
        self._log.flush()
        if message["type"] == "request_vote" and self._log.must_catch_up:
            message = {**message, "last_log_index": 0, "last_log_term": 0}
        return super().send(node, message)

    def _on_tick(self) -> None:
        """Start an election before the usual timeout if the leader's connection has closed."""
        super()._on_tick()
        if self._leader and self.disconnected_s(self._leader) > LEADER_GONE_S * self._rank:
            leader = self._leader
            self._leader = None
            super()._onMessageReceived(leader, {"type": "timeout_now", "term": self._leader_term})

    @property
    def _rank(self) -> int:
        """This master's position among the standbys, ordered by address and counted from 1."""
        before = [node for node in self._others if node.address < self._me.address]
        return 1 + len(before) - (self._leader in before)

    def _onMessageReceived(self, node: TCPNode, message: dict[str, Any]) -> None:  # noqa: N802
        kind = message.get("type")
        if kind == "append_entries":
            self._leader = node
            self._heard_at = time.monotonic()
            self._leader_term = message["term"]
            message = self._without_known_entries(message)
        if kind != "request_vote" or self._may_vote_for(node):
            super()._onMessageReceived(node, message)

    def _without_known_entries(self, message: dict[str, Any]) -> dict[str, Any]:
        """Remove the entries that the local log already contains from an append_entries message.

        The leader resends unacknowledged entries. pysyncobj would then truncate the log at the
        first duplicate, and warn that the state may be wrong. If the last local entry is from
        the leader's term, the local log is a prefix of the leader's, so only later entries matter.
        """
        _, last, term = self._log[-1]
        if "entries" not in message or term != message["term"]:
            return message
        if message["prevLogIdx"] is None or message["prevLogIdx"] >= last:
            return message
        entries = [entry for entry in message["entries"] if entry[1] > last]
        return {**message, "prevLogIdx": last, "prevLogTerm": term, "entries": entries}

    def _may_vote_for(self, node: Node) -> bool:
        if self._log.must_catch_up and not self._may_vote_without_log:
            return False
        is_fresh = time.monotonic() - self._heard_at < LEADER_FRESH_S
        has_leader = is_fresh and self._leader and not self.disconnected_s(self._leader)
        return node == self._leader or not has_leader


class Snapshots:
    """A replacement for pysyncobj's `Serializer` that syncs the snapshot at `path` to disk.

    A new snapshot, written here or received from the leader, is synced before it replaces the old
    one, and before the log drops the entries that it includes.
    """

    def __init__(self, path: Path) -> None:
        self._path = path
        self._new_path = path.with_name(f"{path.name}.new")
        self._reader = _serializer(path)
        self._writer = _serializer(self._new_path)

    def __getattr__(self, name: str) -> Any:
        """Delegate loading and sending the snapshot to pysyncobj's own serializer."""
        return getattr(self._reader, name)

    def check(self) -> None:
        """Raise `UnknownFormat` if a later release has made the snapshot."""
        # A received snapshot is corrupt if a message was lost. The leader then sends it again.
        with contextlib.suppress(CorruptData):
            last_two_of(self._path)

    def serialize(self, state: object, index: int) -> None:
        self._writer.serialize(state, index)

    def checkSerializing(self) -> tuple[int, int | None]:  # noqa: N802
        outcome, index = self._writer.checkSerializing()
        if outcome == SERIALIZER_STATE.SUCCESS and not self._install():
            outcome = SERIALIZER_STATE.FAILED
        return outcome, index

    def setTransmissionData(self, part: object) -> bool:  # noqa: N802
        return bool(self._writer.setTransmissionData(part)) and self._install()

    def _install(self) -> bool:
        """Durably replace the snapshot with the new one, and return False if the disk fails."""
        try:
            with self._new_path.open("rb") as file:
                os.fsync(file.fileno())
            self._new_path.replace(self._path)
            sync_folder(self._path.parent)
        except OSError:
            return False
        self._reader = _serializer(self._path)  # restarts any transfers of the old snapshot
        return True


def _serializer(path: Path) -> Serializer:
    hooks = dict.fromkeys(("serializer", "deserializer", "serializeChecker"))
    return Serializer(str(path), BATCH_BYTES, tryUseFork=False, **hooks)


class Raft(SyncObj):  # type: ignore[misc]
    """A pysyncobj `SyncObj` whose journal is a `RaftLog` and whose serializer is `Snapshots`.

    pysyncobj retries a failing tick for ever, so each error is also passed to `on_error`, in
    pysyncobj's thread. After an `UnknownFormat` error this master can't continue.
    """

    def __init__(
        self,
        log: RaftLog,
        snapshots: Snapshots,
        on_error: Callable[[Exception], None],
        *args: Any,
        **options: Any,
    ) -> None:
        self.log = log
        self._snapshots = snapshots
        self._on_error = on_error
        super().__init__(*args, **options)

    def unheard(self) -> list[str] | None:
        """Return the addresses of the silent masters, or None if it is too early to tell."""
        transport = self._SyncObj__transport
        return transport.unheard() if isinstance(transport, RaftTransport) else []

    def is_behind(self) -> bool:
        """Return whether this is a standby that knows no leader yet or lacks committed entries."""
        committed = self._SyncObj__leaderCommitIndex
        return not self._isLeader() and (committed is None or self.raftCommitIndex < committed)

    def _onTick(self, wait_s: float = 0.0) -> None:  # noqa: N802
        try:
            super()._onTick(wait_s)
        except Exception as error:
            self._on_error(error)
            raise

    def _SyncObj__doApplyCommand(self, command: bytes) -> Any:  # noqa: N802
        try:
            return super()._SyncObj__doApplyCommand(command)
        except Exception as error:
            raise _unknown_command(error) from error

    def _SyncObj__loadDumpFile(self, clearJournal: bool) -> None:  # noqa: N802, N803
        """Load the snapshot, but raise for an unknown format, which pysyncobj would ignore."""
        self._snapshots.check()
        super()._SyncObj__loadDumpFile(clearJournal)

    def _SyncObj__applyLogEntries(self) -> bool:  # noqa: N802
        """Apply the committed entries, without announcing the commit to the standbys at once.

        Returning True would make pysyncobj send an extra round of messages. Only the leader acts
        on the state, so the standbys can learn of the commit with the next entry or heartbeat.
        """
        super()._SyncObj__applyLogEntries()
        return False

    @property
    def _SyncObj__raftLog(self) -> RaftLog:  # noqa: N802
        return self.log

    @_SyncObj__raftLog.setter
    def _SyncObj__raftLog(self, value: object) -> None:  # noqa: N802
        """Ignore the journal in memory that pysyncobj creates if there is no `journalFile`."""

    @property
    def _SyncObj__serializer(self) -> Snapshots:  # noqa: N802
        return self._snapshots

    @_SyncObj__serializer.setter
    def _SyncObj__serializer(self, value: object) -> None:  # noqa: N802
        """Ignore the serializer that pysyncobj creates."""


def join(
    name: str,
    members: Mapping[str, str],
    folder: Path,
    log: RaftLog,
    state: Replicated,
    read_key: ReadKey,
    cluster: str,
    listen: str,
    on_error: Callable[[Exception], None],
) -> Raft:
    """Start Raft as the master `name`. `members` maps all masters' names to host:port.

    Raises:
        TransportNotReadyError: The master can't listen on `listen`, or by default its address.
        UnknownFormat: The log contains a command that this release can't apply.
    """
    check_commands(log[:])
    address = members[name]
    others = [TCPNode(member) for member in members.values() if member != address]
    is_single = not others
    conf = SyncObjConf(
        autoTickPeriod=0.01 if is_single else 0.05,
        appendEntriesPeriod=0.03 if is_single else HEARTBEAT_S,
        raftMinTimeout=0.1 if is_single else TIMEOUT_S[0],
        raftMaxTimeout=0.15 if is_single else TIMEOUT_S[1],
        leaderFallbackTimeout=MAJORITY_LOST_S,
        appendEntriesUseBatch=False,  # send decisions immediately, not with the next heartbeat
        appendEntriesBatchSizeBytes=BATCH_BYTES,
        fullDumpFile=str(folder / "raft.dump"),
    )
    return Raft(
        log,
        Snapshots(Path(conf.fullDumpFile)),
        on_error,
        Node(name) if is_single else TCPNode(address),
        others,
        conf,
        consumers=[state],
        transportClass=(
            Transport
            if is_single
            else functools.partial(
                _StickyTransport, read_key=read_key, cluster=cluster, listen=listen
            )
        ),
    )
