"""Simulated scenarios from the Dynamo paper, for the diagrams in docs/internals/scenarios/.

A scenario is a script of a few operations and faults. Nothing in it is random (`Plan.steady`), so
the ladder diagram in the file is exactly what the nodes do. `test_scenarios.py` checks that. After
a change of the protocol, update the files:

    python -m tests.simulation.store.scenarios --write
"""

import argparse
from collections.abc import Callable
from dataclasses import dataclass, replace
from itertools import count
from pathlib import Path

import msgspec

from dynamo.disk.contract import HINTS, owner_and_key_of_hint
from dynamo.protocol.messages import CommitPlan, Envelope, Request, StageChange
from dynamo.protocol.settings import Settings
from dynamo.simulation import ladder
from dynamo.simulation.client import VirtualClient
from dynamo.simulation.history import Operation
from dynamo.simulation.network import Note, Passage
from dynamo.simulation.plan import Plan
from dynamo.simulation.world import World
from dynamo.values.cluster import Change, ChangeKind, Phase, RingState
from dynamo.values.contexts import MARK
from dynamo.values.domains import Site
from dynamo.values.rebalance import rebalance
from dynamo.values.versions import NOTHING_SEEN, Context
from tests.support.paths import ROOT

OPERATOR = "operator"
FOLDER = ROOT / "docs/internals/scenarios"
BEGIN, END = "```text\n", "```\n"
"""The lines that enclose the ladder diagram in a Markdown file."""

SETTINGS = Settings(
    n=3,
    r=2,
    w=2,
    timeout_s=2.0,
    resend_s=0.5,
    suspect_s=0.5,
    ping_s=0.5,
    read_repair_wait_s=0.1,
    gossip_s=0.0,
    anti_entropy_s=0.0,
    scrub_interval_s=0.0,
)
"""Node settings without gossip or other background work, which a scenario enables if needed."""


class Stage:
    """A small simulated cluster with clients, and a key that n1, n2 and n3 own."""

    def __init__(
        self,
        nodes: int = 3,
        clients: int = 1,
        settings: Settings = SETTINGS,
        operator: bool = False,
    ) -> None:
        plan = Plan(1, nodes, clients, resets=1.0, settings=settings, steady=True)
        plan = replace(plan, changes=int(operator))
        self.world = World(plan)
        spare = plan.spare_names[:1]  # the other spare machines stay idle
        self._participants = [OPERATOR] * operator + plan.client_names + plan.node_names + spare
        self.world.network.receivers[OPERATOR] = lambda envelope: True
        ids = count(1)
        self._clients = {
            name: VirtualClient(name, self.world, ids, pause_s=0.0) for name in plan.client_names
        }
        self.run(1.0)  # wait until the nodes have connected
        self._began = len(self.world.trace), self.world.clock.now
        keys = (f"cart{number}" for number in range(1, 1000))
        self.key = next(key for key in keys if self._is_ours(self.world.owners(key)))

    @staticmethod
    def _is_ours(owners: tuple[str, ...]) -> bool:
        return owners[0] == "n1" and set(owners) == {"n1", "n2", "n3"}

    def run(self, for_s: float) -> None:
        """Advance the simulation by `for_s` seconds."""
        self.world.clock.run(for_s=for_s)

    def do(self, *operations: Operation) -> None:
        """Run these operations concurrently, one on each client, until all have ended."""
        for operation, client in zip(operations, self._clients.values()):
            client.follow(iter([operation]))
        working = self._clients.values()
        self.world.clock.run(until=lambda: not any(client.working for client in working))
        assert all(operation.succeeded for operation in operations)

    def put(self, node: str, value: bytes, context: Context | None = None) -> Operation:
        return Operation("put", self.key, value, context, at_node=node)

    def get(self, node: str) -> Operation:
        return Operation("get", self.key, at_node=node)

    def crash(self, node: str) -> None:
        self.world.machines[node].crash()

    def start(self, node: str) -> None:
        self.world.machines[node].start()

    def copies(self) -> dict[str, tuple[bytes, ...]]:
        """Return the values that each owner of the key has on its disk."""
        return {name: copy.values for name, copy in self.world.stored_copies(self.key).items()}

    def hints(self) -> list[tuple[str, str]]:
        """Return a (node, owner) pair for each stored hint."""
        return [
            (name, owner_and_key_of_hint(disk_key)[0])
            for name, machine in self.world.machines.items()
            for disk_key, _ in machine.disk.scan(*HINTS)
        ]

    @property
    def table(self) -> RingState:
        """The ring state of n1."""
        view = self.world.machines["n1"].view
        assert view is not None
        return view.table

    def send(self, node: str, request: Request) -> None:
        """Send a request from the operator to a node."""
        self.world.network.send(Envelope(OPERATOR, node, request))

    def until_phase(self, phase: Phase) -> None:
        """Run until a membership change is in this phase on n1, and note the time."""
        self.world.clock.run(until=lambda: self.table.phase is phase, for_s=20.0)
        self.world.machines["n1"].note(f"is in the phase {phase}")

    def ladder(self, contexts: bool) -> str:
        """Draw the scenario's events as a ladder diagram, with times relative to its start."""
        index, origin_s = self._began
        trace = [_since(origin_s, event) for event in self.world.trace[index:]]
        lines = ladder.draw(trace, self._participants, contexts=contexts)
        return "".join(f"{line}\n" for line in lines)


def _since(origin_s: float, event: Passage | Note) -> Passage | Note:
    if isinstance(event, Note):
        return event._replace(at=event.at - origin_s)
    sent_at, ended_at = event.sent_at - origin_s, event.ended_at - origin_s
    return msgspec.structs.replace(event, sent_at=sent_at, ended_at=ended_at)


# Scenarios ---------------------------------------------------------------------------------------


def put() -> Stage:
    stage = Stage()
    written = stage.put("n1", b"book")
    stage.do(written)
    assert written.nodes == ("n1", "n2")
    stage.run(0.1)
    assert set(stage.copies().values()) == {(b"book",)}
    return stage


def read_repair() -> Stage:
    stage = Stage()
    stage.crash("n3")
    stage.do(stage.put("n1", b"book"))
    stage.run(SETTINGS.timeout_s)  # n1 no longer tries to reach n3
    stage.start("n3")
    stage.run(1.0)
    assert stage.copies() == {"n1": (b"book",), "n2": (b"book",), "n3": ()}
    read = stage.get("n2")
    stage.do(read)
    assert read.siblings is not None
    assert read.siblings.values == (b"book",)
    stage.run(0.2)
    assert stage.copies()["n3"] == (b"book",)
    return stage


def hinted_handoff() -> Stage:
    stage = Stage(nodes=4)
    stage.crash("n2")
    written = stage.put("n1", b"book")
    stage.do(written)
    assert written.nodes == ("n1", "n3")
    stage.run(0.8)
    assert stage.hints() == [("n4", "n2")]
    stage.start("n2")
    stage.run(1.0)
    assert stage.hints() == []
    assert stage.copies()["n2"] == (b"book",)
    return stage


def sloppy_quorum() -> Stage:
    stage = Stage(nodes=5)
    stage.crash("n2")
    stage.crash("n3")
    written = stage.put("n1", b"book")
    stage.do(written)
    assert written.nodes == ("n1", "n4")
    assert stage.hints() == [("n4", "n2"), ("n5", "n3")]
    return stage


def anti_entropy() -> Stage:
    stage = Stage(4, settings=replace(SETTINGS, anti_entropy_s=1.0, ping_s=60.0))
    stage.crash("n2")
    stage.do(stage.put("n1", b"book"))
    stage.run(0.1)
    assert stage.hints() == [("n4", "n2")]
    stage.crash("n4")
    stage.start("n2")
    assert stage.copies()["n2"] == ()
    stage.run(0.68)
    assert stage.copies()["n2"] == (b"book",)
    return stage


def join() -> Stage:
    stage = Stage(operator=True)
    sites = [Site(name, name) for name in ("n1", "n2", "n3", "n4")]
    target = rebalance(stage.table.reading.preference_lists, sites, 3)
    keys = (f"cart{number}" for number in range(1, 1000))
    stage.key = next(key for key in keys if "n4" in target[stage.table.reading.partition_of(key)])
    stage.do(stage.put("n1", b"book"))
    stage.run(0.1)
    stage.send("n1", StageChange(1, Change(ChangeKind.JOIN, "n4", address="n4")))
    stage.run(0.1)
    stage.send("n1", CommitPlan(2, stage.table.ring_version))
    stage.until_phase(Phase.BOOTSTRAPPING)
    stage.run(0.1)
    stage.do(stage.put("n2", b"lamp"))
    stage.until_phase(Phase.SWITCHING)
    stage.until_phase(Phase.STABLE)
    stage.run(2.0)
    assert "n4" in stage.copies()
    assert set(stage.copies().values()) == {(b"lamp",)}
    return stage


def divergence() -> Stage:
    stage = Stage(clients=2)
    stage.do(stage.put("n1", b"D1", NOTHING_SEEN))
    first = stage.get("n1")
    stage.do(first)
    assert first.siblings is not None
    stage.do(stage.put("n1", b"D2", first.siblings.context))
    stage.run(0.1)
    reads = stage.get("n1"), stage.get("n1")
    stage.do(*reads)
    context = reads[0].siblings.context if reads[0].siblings else {}
    stage.do(stage.put("n2", b"D3", context), stage.put("n3", b"D4", context))
    stage.run(0.1)
    both = stage.get("n1")
    stage.do(both)
    assert both.siblings is not None
    assert sorted(both.siblings.values) == [b"D3", b"D4"]
    counts = [n for name, n in both.siblings.context.items() if not name.startswith(MARK)]
    assert sorted(counts) == [1, 1, 2]
    stage.do(stage.put("n1", b"D5", both.siblings.context))
    stage.run(0.1)
    assert set(stage.copies().values()) == {(b"D5",)}
    return stage


@dataclass(frozen=True)
class Scenario:
    """A scenario, and its file in docs/internals/scenarios/."""

    play: Callable[[], Stage]
    contexts: bool = False
    """True if the ladder diagram shows version contexts."""

    @property
    def file(self) -> Path:
        return FOLDER / f"{self.play.__name__.replace('_', '-')}.md"

    def text(self) -> str:
        """Return the file's text with a freshly generated ladder diagram."""
        before, _, rest = self.file.read_text().partition(BEGIN)
        after = rest.partition(END)[2]
        return f"{before}{BEGIN}{self.play().ladder(self.contexts)}{END}{after}"


SCENARIOS = (
    Scenario(put),
    Scenario(read_repair),
    Scenario(hinted_handoff),
    Scenario(sloppy_quorum),
    Scenario(divergence, contexts=True),
    Scenario(anti_entropy),
    Scenario(join),
)


def main() -> None:
    parser = argparse.ArgumentParser(description="Run the scenarios of docs/internals/scenarios/.")
    parser.add_argument("--write", action="store_true", help="write the ladders into the files")
    write = parser.parse_args().write
    for scenario in SCENARIOS:
        text = scenario.text()
        if write:
            scenario.file.write_text(text)
        else:
            print(text)


if __name__ == "__main__":
    main()
