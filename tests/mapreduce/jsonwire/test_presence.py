"""A worker detects from the system's socket tables whether its master has exited or restarted."""

import contextlib
import socket
from collections.abc import Iterator
from pathlib import Path

import pytest

from mapreduce.jsonwire.processes import MasterLiveness
from tests.mapreduce.jsonwire.site import HOST, free_master_port

pytestmark = pytest.mark.skipif(
    not Path("/proc/net/udp").exists(), reason="this system does not list its sockets"
)
PORT = free_master_port()


class Sockets:
    """The TCP and UDP sockets of a simulated master."""

    def __init__(self) -> None:
        self._open: dict[str, socket.socket] = {}

    def open(self, *kinds: str) -> None:
        for kind in kinds:
            self.close(kind)
            tcp = kind == "tcp"
            made = socket.socket(type=socket.SOCK_STREAM if tcp else socket.SOCK_DGRAM)
            made.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            made.bind((HOST, PORT if tcp else PORT - 1))
            if tcp:
                made.listen()
            self._open[kind] = made

    def close(self, *kinds: str) -> None:
        for kind in kinds:
            if kind in self._open:
                self._open.pop(kind).close()


@pytest.fixture
def master() -> Iterator[Sockets]:
    master = Sockets()
    with contextlib.ExitStack() as stack:
        stack.callback(master.close, "tcp", "udp")
        yield master


@pytest.mark.parametrize("restarted", [(), ("tcp", "udp")])
def test_master_that_exited_or_restarted_is_detected_as_gone(
    master: Sockets, restarted: tuple[str, ...]
) -> None:
    master.open("tcp", "udp")
    presence = MasterLiveness(PORT)
    assert not presence.is_gone()
    master.close("tcp", "udp")
    master.open(*restarted)
    assert presence.is_gone()


def test_master_is_assumed_alive_if_the_socket_tables_are_unreadable(
    master: Sockets, monkeypatch: pytest.MonkeyPatch
) -> None:
    master.open("tcp", "udp")
    presence = MasterLiveness(PORT)
    assert not presence.is_gone()
    master.close("tcp", "udp")

    def refused(*_: object) -> str:
        raise PermissionError

    monkeypatch.setattr(Path, "read_text", refused)
    assert not presence.is_gone()
    monkeypatch.undo()
    assert presence.is_gone()


@pytest.mark.parametrize("kind", ["tcp", "udp"])
def test_master_that_keeps_either_socket_open_is_considered_alive(
    master: Sockets, kind: str
) -> None:
    master.open("tcp", "udp")
    presence = MasterLiveness(PORT)
    assert not presence.is_gone()
    master.open(kind)
    assert not presence.is_gone()
    master.close(kind)
    assert not presence.is_gone()


def test_master_without_a_heartbeat_socket_is_never_reported_gone(master: Sockets) -> None:
    master.open("tcp")
    presence = MasterLiveness(PORT)
    assert not presence.is_gone()
    master.close("tcp")
    assert not presence.is_gone()


def test_master_exit_is_detected_even_if_its_heartbeat_socket_opened_late(master: Sockets) -> None:
    master.open("tcp")
    presence = MasterLiveness(PORT)
    master.open("udp")
    assert not presence.is_gone()
    master.close("tcp", "udp")
    assert presence.is_gone()
