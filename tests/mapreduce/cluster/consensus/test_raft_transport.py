"""The masters' Raft transport: authentication, key rotation, and stale or invalid messages."""

import math
import os
import pickle
import signal
import socket
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, suppress
from pathlib import Path

import msgspec
import pytest
import zmq
from msgspec.structs import replace
from zmq.utils.monitor import recv_monitor_message

from dynamo import keyfiles, release
from dynamo.keyfiles import KeyFile, Role
from dynamo.net.transport.sockets import new_key, secure_client
from mapreduce.cluster.consensus.election import Undecided
from mapreduce.errors import TermOver
from tests.mapreduce.cluster.consensus.elections import Masters
from tests.mapreduce.cluster.serving import Cluster
from tests.support.waiting import DEADLINE_S, wait_until

SERVER = new_key("server", cluster="example")
VISITORS: dict[str, KeyFile | None] = {
    "no key": None,
    "an unknown key": new_key("server", cluster="other", servers=SERVER.servers),
    "a user's key": new_key("ann", Role.USER, cluster="example", servers=SERVER.servers),
    "the servers' key": SERVER,
}
REFUSED = (
    zmq.EVENT_HANDSHAKE_FAILED_AUTH
    | zmq.EVENT_HANDSHAKE_FAILED_PROTOCOL
    | zmq.EVENT_HANDSHAKE_FAILED_NO_DETAIL
    | zmq.EVENT_DISCONNECTED
)


class TouchWhenUnpickled:
    """An object that creates a file when it is unpickled."""

    def __init__(self, path: Path) -> None:
        self._path = path

    def __reduce__(self) -> tuple[object, ...]:
        return touch, (self._path,)


def touch(path: Path) -> int:
    path.touch()
    return 0


@pytest.fixture
def three(masters: Callable[[int], Masters]) -> Masters:
    """Start three masters with the server key, and wait until they have a leader."""
    three = masters(3)
    three.keys = dict.fromkeys(three.addresses, SERVER)
    three.start()
    three.leader()
    return three


@pytest.fixture
def visitor() -> Iterator[zmq.Socket[bytes]]:
    with zmq.Context() as context, context.socket(zmq.PUSH) as visitor:
        visitor.linger = 0
        yield visitor


def message(sender: str, sent_at_ns: int, **content: object) -> bytes:
    """Encode a message between masters. A message without `content` is a heartbeat."""
    of_the_release = release.VERSION, release.numbers(release.SERVER_TO_MASTER)
    return msgspec.msgpack.encode((sender, sent_at_ns, content or None, "", *of_the_release))


def state(masters: Masters) -> list[tuple[object, ...]]:
    return [(one.leader_info, one._raft.raftCurrentTerm) for one in masters.alive.values()]


@pytest.mark.slow
@pytest.mark.parametrize("who", VISITORS)
def test_raft_messages_are_accepted_only_with_the_server_key(
    three: Masters, visitor: zmq.Socket[bytes], tmp_path: Path, who: str
) -> None:
    """The test's socket poses as a master and sends the leader a command that creates a file."""
    before = state(three)
    term, name = three.leader().leader_info
    sender = next(address for one, address in three.addresses.items() if one != name)
    # Command type 3 is pysyncobj's command for setting the code version.
    command = b"\x03" + pickle.dumps(TouchWhenUnpickled(tmp_path / "proof"))

    def send() -> None:
        now = time.monotonic_ns()
        # ZeroMQ raises `Again` if the master has refused the connection.
        with suppress(zmq.Again):
            visitor.send(message(sender, now, type="apply_command", command=command), zmq.NOBLOCK)

    def is_carried_out() -> bool:
        send()  # resend, because a newer message from the real master makes ours stale
        return (tmp_path / "proof").exists()

    if key := VISITORS[who]:
        secure_client(visitor, key, SERVER.public)
    with visitor.get_monitor_socket(REFUSED | zmq.EVENT_HANDSHAKE_SUCCEEDED) as events:
        visitor.connect(f"tcp://{three.addresses[name]}")
        send()
        assert events.poll(int(DEADLINE_S * 1000)), "neither accepted nor refused"
        is_accepted = recv_monitor_message(events)["event"] == zmq.EVENT_HANDSHAKE_SUCCEEDED
        visitor.disable_monitor()
    assert is_accepted == (who == "the servers' key")
    if is_accepted:
        wait_until(is_carried_out, "the command")
    three.alive[name].confirm(term)
    assert (tmp_path / "proof").exists() == is_accepted
    assert state(three) == before


@pytest.mark.slow
def test_200_junk_connections_do_not_disturb_the_election(three: Masters) -> None:
    before = state(three)
    term, name = three.leader().leader_info
    host, port = three.addresses[name].split(":")
    files = len(os.listdir("/proc/self/fd"))  # noqa: PTH208
    greetings = (b"", b"GET / HTTP/1.1\r\n\r\n", pickle.dumps([1]), b"\xff" + bytes(8) + b"\x7f")
    with ExitStack() as open_sockets:
        strangers = [
            open_sockets.enter_context(socket.create_connection((host, int(port)), DEADLINE_S))
            for _ in range(200)
        ]
        for number, stranger in enumerate(strangers):
            with suppress(ConnectionError):
                stranger.sendall(greetings[number % len(greetings)])
        three.alive[name].decide("end:a", "commit", term)
        for stranger in strangers:
            with suppress(ConnectionError), stranger.makefile("rb") as answer:
                answer.read()  # blocks until the master closes the connection
        assert state(three) == before
    wait_until(lambda: len(os.listdir("/proc/self/fd")) <= files, "the end of connections")  # noqa: PTH208


NEW = new_key("server", cluster="example")
BOTH = SERVER.public, NEW.public
ROLLING = replace(SERVER, accepts_plain=True, plain_until=math.inf)
CHANGES: dict[str, list[KeyFile | None]] = {
    "another key": [SERVER, replace(SERVER, servers=BOTH), replace(NEW, servers=BOTH), NEW],
    "the first key": [None, ROLLING, replace(ROLLING, accepts_plain=False), SERVER],
}


@pytest.mark.slow
@pytest.mark.parametrize("change", CHANGES)
def test_masters_keep_making_decisions_during_a_key_rotation(
    masters: Callable[[int], Masters], change: str
) -> None:
    """The masters change their keys in the same steps as in `keys_commands.Rotation`."""
    first, *steps = CHANGES[change]
    three = masters(3)
    three.keys = dict.fromkeys(three.addresses, first)
    three.start()
    for number, key in enumerate(steps):
        for name in three.addresses:
            three.keys[name] = key
            wait_until(lambda name=name: has_key(three, name), "the new key")
            wait_until(lambda key=f"{name}:{number}": decide(three, key), "a decision")
    for one in three.alive.values():
        wait_until(lambda one=one: len(one.decided) == 3 * len(steps), "all decisions")


def decide(masters: Masters, key: str) -> bool:
    """Ask the leader to make a decision, and return False if the leader changes meanwhile."""
    leader = masters.leader()
    try:
        return bool(leader.decide(key, "commit", leader.leader_info.term))
    except (Undecided, TermOver):
        return False


def has_key(masters: Masters, name: str) -> bool:
    """Return whether the master `name` has switched to its current key."""
    transport = masters.alive[name]._raft._SyncObj__transport
    return bool(transport._key == masters.keys[name])


def test_raft_messages_that_are_stale_or_not_from_a_peer_are_dropped(
    masters: Callable[[int], Masters], visitor: zmq.Socket[bytes]
) -> None:
    """The test's socket acts as m2 in a cluster without keys.

    Each vote request carries a term, so m1's term shows which requests m1 accepted.
    """
    two = masters(2)
    two.start("m1")
    visitor.connect(f"tcp://{two.addresses['m1']}")

    def ask(term: int, sent_at_ns: int, sender: str = two.addresses["m2"]) -> None:
        vote = {"type": "request_vote", "last_log_index": 1, "last_log_term": 0}
        visitor.send(message(sender, sent_at_ns, term=term, **vote))

    ask(50, sent_at_ns=2)
    ask(90, sent_at_ns=1)
    ask(90, sent_at_ns=9, sender=two.addresses["m1"])
    ask(90, sent_at_ns=9, sender="127.0.0.1:1")
    visitor.send(b"GET / HTTP/1.1")
    ask(60, sent_at_ns=3)
    wait_until(lambda: two.alive["m1"]._raft.raftCurrentTerm >= 60, "the last message")
    assert two.alive["m1"]._raft.raftCurrentTerm == 60


def test_resent_raft_entry_does_not_delete_later_entries(
    masters: Callable[[int], Masters], visitor: zmq.Socket[bytes]
) -> None:
    """The test's socket acts as the leader of two masters without keys."""
    two = masters(2)
    two.start("m1")
    visitor.connect(f"tcp://{two.addresses['m1']}")
    log = two.alive["m1"]._log
    # Command type 1 is pysyncobj's no-op.
    first, second, third = ((b"\x01", index, 50) for index in (2, 3, 4))
    append = {"type": "append_entries", "term": 50, "commit_index": 1}
    after = {"prevLogIdx": 1, "prevLogTerm": 0}
    for number, (entries, last) in enumerate(
        [([first, second], 3), ([first], 3), ([first, second, third], 4)], start=1
    ):
        sender = two.addresses["m2"]
        visitor.send(message(sender, 2 * number, entries=entries, **append, **after))
        visitor.send(message(sender, 2 * number + 1))
        wait_until(lambda at=2 * number + 1: last_handled_send_time(two) == at, "both messages")
        assert log[-1][1] == last


def last_handled_send_time(masters: Masters) -> int:
    """Return the send time of the latest message that master m1 has begun to handle."""
    (peer,) = masters.alive["m1"]._raft._SyncObj__transport._peers.values()
    return int(peer._newest_ns)


@pytest.mark.slow
def test_masters_with_keys_elect_a_new_leader_after_the_leader_is_killed(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    keyfiles.write(tmp_path / "server.key", SERVER)
    monkeypatch.setenv(keyfiles.ENVIRONMENT, str(tmp_path / "server.key"))
    (tmp_path / "store").mkdir()
    with Cluster(tmp_path / "store", workers=0, masters=3) as cluster:
        first = cluster.wait_for_leader()
        cluster.end(first, signal.SIGKILL)
        wait_until(lambda: set(cluster.leaders()) - {first}, "another leader")
