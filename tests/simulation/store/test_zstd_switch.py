"""Runs the simulation while the cluster switches to zstd."""

from dataclasses import replace

from dynamo.disk.contract import ZSTD
from dynamo.protocol.messages import ZstdStage
from dynamo.simulation.plan import Plan
from dynamo.simulation.run import simulate
from dynamo.simulation.workload import work
from dynamo.simulation.world import Machine
from tests.simulation.store.worlds import report
from tests.support import lengths


class WatchedMachine(Machine):
    """Checks that writers use zstd only after all the first members have stored the switch."""

    has_stored = False

    def send(self, envelopes):
        self.has_stored |= self.disk.get(ZSTD) is not None
        if self.view and self.view.zstd is ZstdStage.WRITTEN:
            first_members = set(self._world.plan.node_names).intersection(self.view.members)
            disks = [self._world.machines[name] for name in first_members]
            assert all(machine.has_stored for machine in disks)
        super().send(envelopes)


def work_until_switched(world):
    work(world)
    members = (world.machines[name].view for name in world.cluster.ring_state.live)
    assert {view.zstd for view in members if view} == {ZstdStage.WRITTEN}


@lengths.seeds(in_ci=4, long=60)
def test_all_members_switch_despite_faults_and_none_too_early(seeds):
    for seed in seeds:
        plan = Plan.of_seed(seed)
        plan = replace(plan, settings=replace(plan.settings, compression="zstd"))
        run = simulate(plan, machine_type=WatchedMachine, workload=work_until_switched)
        assert not run.violations, report(run)
