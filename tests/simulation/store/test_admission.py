"""Admission control (Dynamo paper, section 6.5): an application competes with bulk work."""

from collections.abc import Sequence
from dataclasses import replace
from functools import cache
from itertools import count
from typing import Any, NamedTuple

import pytest

from dynamo.protocol.admission.controller import Controller
from dynamo.protocol.messages import Envelope, Item, Progress, Put, PutReply
from dynamo.protocol.node import Node, StepResult
from dynamo.protocol.settings import Settings
from dynamo.simulation.network import Passage
from dynamo.simulation.plan import Plan
from dynamo.simulation.run import simulate
from dynamo.simulation.world import Machine, World
from tests.simulation.store.worlds import report
from tests.support import lengths

CHUNK = bytes(1 << 20)
WINDOW = 32
"""The number of chunks that each bulk loader keeps in flight."""
BYTES_PER_S = 100 << 20
TARGET_S = 0.1


class ThroughputLimitedMachine(Machine):
    """A machine whose steps take time in proportion to the bytes written."""

    def work_s(self, envelopes: Sequence[Envelope], step: StepResult) -> float:
        return sum(len(write.value or b"") for write in step.writes) / BYTES_PER_S


class Result(NamedTuple):
    tail_s: float
    """The application's 99th percentile latency."""
    loaded_s: float


@cache
def measure(
    rate: int = 100, target_s: float = TARGET_S, loaders: int = 1, fsync_s: float = 0.0
) -> Result:
    """Measure an application at n1 while loaders write 128 chunks through the other nodes."""
    world = World(
        Plan(1, steady=True, commit_s=0.004, settings=Settings(latency_target_s=target_s)),
        machine_type=ThroughputLimitedMachine,
    )
    clock, network, ids = world.clock, world.network, count(1)
    sent_at: dict[int, float] = {}
    took_s: list[float] = []
    chunks = list(range(4 * WINDOW))
    loading: set[int] = set()

    def request() -> None:
        sent_at[id := next(ids)] = clock.now
        put = Put(id, (Item(f"cart:{id}", b""),), world.wall)
        network.send(Envelope("app", "n1", put, is_application=True))
        clock.after(1 / rate, request)

    def load(loader: str, node: str) -> None:
        if chunks:
            loading.add(id := next(ids))
            put = Put(id, (Item(f"chunk:{chunks.pop()}", CHUNK),), world.wall, timeout_s=9.0)
            network.send(Envelope(loader, node, put, may_wait_s=450.0))

    def receive(reply: Envelope) -> bool:
        assert isinstance(reply.message, PutReply | Progress)
        if reply.receiver == "app":
            took_s.append(clock.now - sent_at[reply.message.id])
        elif isinstance(reply.message, PutReply):
            loading.remove(reply.message.id)
            load(reply.receiver, reply.sender)
        return True

    network.receivers["app"] = receive
    clock.run(for_s=1.0)
    for machine in world.machines.values():
        machine.delay_fsync(fsync_s)
    if rate:
        request()
    clock.run(for_s=2.0)
    began_at = clock.now
    took_s.clear()
    for number in range(loaders):
        network.receivers[f"loader{number}"] = receive
        for _ in range(WINDOW):
            load(f"loader{number}", ("n2", "n3")[number % 2])
    clock.run(until=lambda: not loading)
    return Result(sorted(took_s)[int(0.99 * len(took_s))] if rate else 0.0, clock.now - began_at)


@pytest.mark.slow
class TestBesideLoaders:
    @pytest.mark.max_cases(slow=1)
    @pytest.mark.parametrize("loaders", [1, 4])
    def test_latency_target_is_met_when_other_nodes_coordinate_the_bulk_load(
        self, loaders: int
    ) -> None:
        assert measure(target_s=0.0).tail_s > 3 * TARGET_S
        assert measure(loaders=loaders).tail_s < TARGET_S
        assert measure(loaders=loaders).loaded_s < 4 * measure(rate=0).loaded_s

    def test_bulk_load_is_barely_slowed_while_the_latency_target_is_met(self) -> None:
        assert measure(target_s=10.0).loaded_s < 1.1 * measure(target_s=0.0).loaded_s

    def test_low_application_request_rate_does_not_throttle_bulk_load(self) -> None:
        assert measure(rate=5) == measure(rate=5, target_s=0.0)

    @pytest.mark.max_cases(slow=1)
    @pytest.mark.parametrize("fsync_s", [0.0, pytest.param(0.03, marks=pytest.mark.long), 0.2])
    def test_bulk_load_keeps_a_quarter_of_its_rate_if_latency_target_is_unreachable(
        self, fsync_s
    ) -> None:
        alone_s = measure(rate=0, fsync_s=fsync_s).loaded_s
        assert alone_s < measure(target_s=0.001, fsync_s=fsync_s).loaded_s < 4.4 * alone_s


def repairing(seed: int) -> Plan:
    """Return a plan with node outages and membership changes under constant application load."""
    plan = Plan(seed, nodes=4, keys=30, operations=50, outages=4, changes=2, faults_last_s=4.0)
    return plan.with_application()


@pytest.mark.slow
@lengths.seeds(in_ci=1, long=30)
def test_repair_and_transfers_finish_under_constant_application_load(seeds: range) -> None:
    waits = 0
    for seed in seeds:
        run = simulate(repairing(seed))
        assert not run.violations, report(run)
        sent = [event.envelope for event in run.trace if isinstance(event, Passage)]
        assert any(one.latency_s > run.plan.settings.latency_target_s for one in sent[-20:])
        clients = run.plan.client_names
        waits += sum(isinstance(one.message, Progress) and one.receiver in clients for one in sent)
    assert waits


@pytest.mark.long
def test_missed_latency_target_does_not_delay_detection_of_replica_differences() -> None:
    """In this seed one owner reaps a value just after its partition was hashed."""
    run = simulate(replace(Plan.of_seed(1175), restarts=0, batch_gets=0.0))
    assert run.plan.application
    assert not run.violations, report(run)


class Starving(Controller):
    def rest_s(self, work_s: float, times: int = 0) -> float:
        return 1000.0 if self.is_late else 0.0


class YieldsForEver(Node):
    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self.admission.__class__ = Starving


@pytest.mark.long
def test_a_node_that_starves_its_repairs_is_detected() -> None:
    plans = map(repairing, range(1, 6))
    assert any(simulate(plan, YieldsForEver).violations for plan in plans)
