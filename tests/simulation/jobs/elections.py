"""The masters' real election on a simulated clock, over a network in memory instead of ZeroMQ."""

import functools
from collections import deque
from collections.abc import Callable
from pathlib import Path
from random import Random
from types import SimpleNamespace

import pytest
from pysyncobj import SyncObjConf
from zmq import POLLOUT, Again

from mapreduce.cluster.consensus.election import Election

STEP_S = 0.01
MAX_WAIT_S = 60.0

Network = dict[str, deque[bytes]]
"""Maps the address of each listening master to its unread messages."""


class Socket:
    """An in-memory stand-in for the parts of a ZeroMQ socket that the Raft transport uses."""

    fd = -1

    def __init__(self, network: Network) -> None:
        self._network = network
        self._bound = self._peer = ""

    def bind(self, address: str) -> None:
        if address.startswith("tcp://"):
            self._bound, self._network[address] = address, deque()

    def connect(self, address: str) -> None:
        self._peer = address

    @property
    def events(self) -> int:
        return POLLOUT if self._peer in self._network else 0

    def send(self, data: bytes, flags: int) -> None:
        if not self.events:
            raise Again
        self._network[self._peer].append(data)

    def recv_multipart(self, flags: int) -> list[bytes]:
        if not self._network.get(self._bound):
            raise Again
        return [self._network[self._bound].popleft()]

    def close(self, linger: int) -> None:
        pass


class Notifier:
    """The pipe that keeps pysyncobj from sleeping after a step."""

    def __init__(self, poller: object) -> None:
        self.is_set = False

    def notify(self) -> None:
        self.is_set = True


class SimulatedMasters:
    """Masters that advance only when told to. The seed determines their timeouts and order."""

    def __init__(self, folder: Path, count: int, seed: int, patch: pytest.MonkeyPatch) -> None:
        self.now = 1000.0
        self._dice = Random(seed)
        self._network: Network = {}
        self._replace_the_outside(patch)
        self._addresses = {f"m{n}": f"127.0.0.1:{n}" for n in range(1, count + 1)}
        self._all = {
            name: Election(name, self._addresses, folder / name) for name in self._addresses
        }
        self._running = dict(self._all)

    def _replace_the_outside(self, patch: pytest.MonkeyPatch) -> None:
        def ignore(*args: object, **options: object) -> None:
            pass

        clock = SimpleNamespace(
            monotonic=lambda: self.now, monotonic_ns=lambda: int(self.now * 1e9)
        )
        context = SimpleNamespace(socket=lambda kind: Socket(self._network), destroy=ignore)
        poller = SimpleNamespace(subscribe=ignore, unsubscribe=ignore, poll=ignore)
        for module in ("election", "raft", "raft_transport"):
            patch.setattr(f"mapreduce.cluster.consensus.{module}.time", clock)
        patch.setattr("mapreduce.cluster.consensus.raft_transport.Context", lambda: context)
        without_thread = functools.partial(SyncObjConf, autoTick=False)
        patch.setattr("mapreduce.cluster.consensus.raft.SyncObjConf", without_thread)
        patch.setattr("pysyncobj.syncobj.monotonicTime", clock.monotonic)
        patch.setattr("pysyncobj.syncobj.random", self._dice)
        patch.setattr("pysyncobj.syncobj.createPoller", lambda kind: poller)
        patch.setattr("pysyncobj.syncobj.PipeNotifier", Notifier)

    def close(self) -> None:
        for election in self._all.values():
            election._raft.destroy()

    def leader(self) -> str:
        """Return the name of the running leader, or "" if there is no leader."""
        return next((name for name, one in self._running.items() if one.leader_info.term), "")

    def pause(self, name: str) -> None:
        """Stop running a master but leave its connections open, as after a power failure."""
        del self._running[name]

    def kill(self, name: str) -> None:
        self.pause(name)
        del self._network[f"tcp://{self._addresses[name]}"]

    def propose(self, key: str) -> None:
        """Propose a commit decision for `key`, which the leader handles in its next steps."""
        leader = self._all[self.leader()]
        leader._decisions.decide(key, "commit", leader.leader_info.term)

    def knowing(self, key: str) -> list[str]:
        """Return the masters that have learned the decision about `key`."""
        return [name for name, one in self._all.items() if one.value_of(key)]

    def settle(self) -> None:
        """Step the masters until all of them are idle, without advancing the clock."""
        awake = list(self._running)
        while awake:
            for raft in (self._all[name]._raft for name in awake):
                raft._SyncObj__pipeNotifier.is_set = False
                raft.doTick()
            awake = list(filter(self._is_awake, self._running))

    def _is_awake(self, name: str) -> bool:
        unread = self._network[f"tcp://{self._addresses[name]}"]
        return bool(unread or self._all[name]._raft._SyncObj__pipeNotifier.is_set)

    def run_until(self, condition: Callable[[], object]) -> float:
        """Run until `condition` holds, and return the elapsed simulated seconds."""
        began_at = self.now
        while not condition():
            assert self.now - began_at < MAX_WAIT_S
            self.now += STEP_S
            for election in self._dice.sample(list(self._running.values()), len(self._running)):
                election._raft.doTick()
        return self.now - began_at
