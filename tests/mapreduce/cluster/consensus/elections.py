"""Masters that only take part in an election, in this process."""

import functools
from collections.abc import Callable
from pathlib import Path

from dynamo.keyfiles import KeyFile
from mapreduce.cluster.consensus.election import Election
from mapreduce.cluster.launch.ports import free_ports
from tests.support.waiting import wait_until


class Masters:
    """A group of in-process masters that hold an election, indexed by name."""

    def __init__(self, folder: Path, count: int) -> None:
        self._folder = folder
        self.cluster = ""
        names = [f"m{number}" for number in range(1, count + 1)]
        # A resigning leader hands over to the master whose address sorts last.
        ports = sorted(free_ports(count), key=str)
        self.addresses = (
            {name: f"127.0.0.1:{port}" for name, port in zip(names, ports)}
            if count > 1
            else {"m1": ""}
        )
        self.keys: dict[str, KeyFile | None] = {}
        """Each master's current key file. Masters start without keys."""
        self.listen: dict[str, str] = {}
        self.alive: dict[str, Election] = {}

    def start(self, *names: str, on_change: Callable[[], None] = lambda: None) -> None:
        for name in names or self.addresses:
            read_key = functools.partial(self.keys.get, name)
            self.alive[name] = Election(
                name,
                self.addresses,
                self._folder / name,
                on_change,
                read_key,
                self.cluster,
                self.listen.get(name, ""),
            )

    def end(self, name: str) -> None:
        self.alive.pop(name).close()

    def leader(self) -> Election:
        """Wait until all masters agree on a single leader, and return that leader."""

        def is_settled() -> bool:
            leader_infos = [one.leader_info for one in self.alive.values()]
            return (
                sum(s.term > 0 for s in leader_infos) == 1
                and len({s.leader for s in leader_infos}) == 1
            )

        wait_until(is_settled, "a leader")
        return next(one for one in self.alive.values() if one.leader_info.term)
