"""Simulates hosts as network namespaces that are connected by a switch.

    host n1 ── eth0 ┐
    host n2 ── eth0 ┼ the switch, a bridge in a namespace of its own
    clients ── eth0 ┘

The machine's own network is not changed, so any addresses can be used, and deleting the namespaces
cleans up everything. This requires root and `ip` (iproute2), but no firewall. A blackhole route
blocks one destination, and disabling a switch port isolates a host.
"""

import contextlib
import ctypes
import json
import os
import shutil
import subprocess
import sys
from collections.abc import Iterator, Sequence
from functools import partial
from pathlib import Path
from types import TracebackType
from uuid import uuid4

from dynamo.config import ClusterConfig
from mapreduce.cluster.launch.cluster_processes import ClusterProcesses, Server

CLONE_NEWNET = 0x40000000
"""The setns(2) flag for a network namespace."""


def why_no_namespaces() -> str:
    """Return why network namespaces are unavailable, or "" if they work."""
    if os.name != "posix" or shutil.which("ip") is None:
        return "the command `ip` (iproute2) is not installed"
    if os.geteuid() != 0:
        return "network namespaces need root"
    name = f"dynamo-{uuid4().hex[:8]}-try"
    try:
        _ip("netns", "add", name)
        try:
            _ip("netns", "exec", name, "true")
        finally:
            _ip("netns", "delete", name)
    except subprocess.CalledProcessError as error:
        return f"network namespaces are not allowed here: {error.stderr.strip()}"
    return ""


class Network:
    """A context manager that creates a namespace for each host and deletes them all on exit."""

    def __init__(self, hosts: Sequence[str]) -> None:
        self._name = f"dynamo-{uuid4().hex[:8]}"
        self._hosts = list(hosts)

    def __enter__(self) -> "Network":
        try:
            self._build()
        except BaseException:
            self._remove()
            raise
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        self._remove()

    def address(self, host: str) -> str:
        return f"10.0.0.{self._hosts.index(host) + 1}"

    def command(self, host: str, command: Sequence[str]) -> list[str]:
        """Return a command line that executes `command` on `host` without an extra process."""
        return ["ip", "netns", "exec", self._namespace(host), *command]

    @contextlib.contextmanager
    def entered(self, host: str) -> Iterator[None]:
        """Move this thread into the network namespace of `host` for the `with` block.

        New sockets, threads and processes inherit the namespace.
        """
        with _opened(Path("/proc/thread-self/ns/net")) as before:
            with _opened(Path("/run/netns") / self._namespace(host)) as namespace:
                _set_namespace(namespace)
            try:
                yield
            finally:
                _set_namespace(before)

    def drop(self, sender: str, receiver: str) -> None:
        """Drop all packets from `sender` to `receiver`, in that direction only."""
        route = ["route", "add", "blackhole", self.address(receiver)]
        _ip("-netns", self._namespace(sender), *route)

    def separate(self, some: Sequence[str], others: Sequence[str]) -> None:
        """Drop all packets between the two groups of hosts, in both directions."""
        for one in some:
            for other in others:
                self.drop(one, other)
                self.drop(other, one)

    def unplug(self, host: str) -> None:
        """Drop all packets from and to `host`."""
        _ip("-netns", self._switch, "link", "set", f"to-{host}", "down")

    @contextlib.contextmanager
    def slow(
        self, host: str, mbit_per_s: float, round_trip_s: float = 0.0, loss: float = 0.0
    ) -> Iterator[None]:
        """Apply a bandwidth limit, delay and packet loss to both directions of a host's link."""
        near, far, outer = (f"{part}-{host}" for part in ("near", "far", "out"))
        shape = map(str, (mbit_per_s, round_trip_s, loss))
        line = [sys.executable, str(Path(__file__).with_name("line.py")), near, far, *shape]
        link = partial(_ip, "-netns", self._switch, "link")
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
        with subprocess.Popen(["ip", "netns", "exec", self._switch, *line], **pipes) as process:
            assert process.stdout.readline(), "the line has not started"
            link("add", outer, "up", "type", "bridge")
            for port, bridge in ((near, "bridge"), (far, outer), (f"to-{host}", outer)):
                link("set", port, "master", bridge, "up")
            try:
                yield
            finally:
                link("set", f"to-{host}", "master", "bridge")
                link("delete", outer)

    def limit(self, host: str, mbit_per_s: int) -> None:
        """Limit both directions of a host's link in the kernel. 0 removes the limit."""
        rule = f"tbf rate {mbit_per_s}mbit burst 128kb latency 100ms" if mbit_per_s else "pfifo"
        for namespace, device in (self._switch, f"to-{host}"), (self._namespace(host), "eth0"):
            command = ["tc", "-netns", namespace, "qdisc", "replace", "dev", device, "root"]
            subprocess.run([*command, *rule.split()], check=True)

    def sent_bytes(self, host: str) -> int:
        """Return how many bytes a host has sent so far, including all headers."""
        shown = _ip("-netns", self._switch, "-json", "-stats", "link", "show", f"to-{host}")
        return int(json.loads(shown)[0]["stats64"]["rx"]["bytes"])

    def heal(self) -> None:
        """Restore connectivity between all hosts."""
        for host in self._hosts:
            _ip("-netns", self._switch, "link", "set", f"to-{host}", "up")
            _ip("-netns", self._namespace(host), "route", "flush", "type", "blackhole")

    @property
    def _switch(self) -> str:
        return f"{self._name}-switch"

    def _namespace(self, host: str) -> str:
        return f"{self._name}-{host}"

    def _build(self) -> None:
        _ip("netns", "add", self._switch)
        _ip("-netns", self._switch, "link", "add", "bridge", "type", "bridge")
        _ip("-netns", self._switch, "link", "set", "bridge", "up")
        for host in self._hosts:
            namespace, port = self._namespace(host), f"to-{host}"
            _ip("netns", "add", namespace)
            pair = ["link", "add", port, "type", "veth", "peer", "name", "eth0"]
            _ip("-netns", self._switch, *pair, "netns", namespace)
            _ip("-netns", self._switch, "link", "set", port, "master", "bridge", "up")
            _ip("-netns", namespace, "address", "add", f"{self.address(host)}/24", "dev", "eth0")
            for device in ("lo", "eth0"):
                _ip("-netns", namespace, "link", "set", device, "up")

    def _remove(self) -> None:
        for namespace in (*map(self._namespace, self._hosts), self._switch):
            if (Path("/run/netns") / namespace).exists():
                _ip("netns", "delete", namespace)


class ProcessesOnHosts(ClusterProcesses):
    """Starts each server on the host with the same number, such as worker w2 on host n2."""

    def __init__(self, config: ClusterConfig, network: Network) -> None:
        super().__init__(config)
        self._network = network

    def _launch(self, server: Server) -> int:
        with self._network.entered(f"n{server.name[1:]}"):
            return super()._launch(server)


def _ip(*arguments: str) -> str:
    return subprocess.run(["ip", *arguments], check=True, capture_output=True, text=True).stdout


@contextlib.contextmanager
def _opened(namespace: Path) -> Iterator[int]:
    descriptor = os.open(namespace, os.O_RDONLY)
    try:
        yield descriptor
    finally:
        os.close(descriptor)


def _set_namespace(descriptor: int) -> None:
    libc = ctypes.CDLL(None, use_errno=True)
    if libc.setns(descriptor, CLONE_NEWNET) != 0:
        number = ctypes.get_errno()
        raise OSError(number, os.strerror(number))
