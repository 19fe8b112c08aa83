"""Injects the faults of a simulation plan at random times."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING

from mapreduce.engine.runs import requests, tracker
from mapreduce.engine.scheduling.events import OutageKind
from tests.simulation.jobs.leader import Leader
from tests.simulation.jobs.work import HOSTS

if TYPE_CHECKING:
    from tests.simulation.jobs.worker import Worker
    from tests.simulation.jobs.world import World


class FaultInjector:
    def __init__(self, world: World) -> None:
        self._world = world
        self._dice = world.dice

    def schedule(self) -> None:
        world, plan = self._world, self._world.plan
        for count, happens in (
            (plan.crashes, self._crash),
            (plan.deaths, self._kill_for_good),
            (plan.stalls, self._stall),
            (plan.gone, self._lose_pieces),
            (plan.wishes, world.users.act),
            (plan.masters, self._change_masters),
            (plan.outages, self._begin_outage),
            (plan.hosts, self._harm_host),
        ):
            for _ in range(count):
                world.at(self._dice.uniform(0.0, plan.trouble_s), self._if_trouble, happens)
        world.at(plan.trouble_s, self._if_trouble, self.end)

    def end(self) -> None:
        """Stop injecting faults, and let the cluster recover."""
        world = self._world
        world.log("world", "the trouble ends")
        world.has_trouble = False
        world.store.walls = frozenset()
        world.store.silent_hosts.clear()
        world.store.full_hosts.clear()
        self._end_outage()
        for worker in world.workers.values():
            worker.stalled_until = world.now
            worker.draining = False
            worker.restart()
        if world.leader is None:
            world.elect()
        world.users.resume_all()

    def _if_trouble(self, happens: Callable[[], None]) -> None:
        if self._world.has_trouble:
            happens()

    # Workers and their pieces --------------------------------------------------------------------

    def any_worker(self) -> Worker:
        return self._world.workers[self._dice.choice(self._world.plan.workers).name]

    def _crash(self) -> None:
        worker = self.any_worker()
        if worker.alive:
            self._world.counted["crashes"] += 1
            worker.crash()
            self._world.after(self._dice.choice((0.5, 3.0, 8.0, 100.0)), worker.restart)

    def _kill_for_good(self) -> None:
        """Kill a worker permanently, unless it is the last worker."""
        worker = self.any_worker()
        if sum(not other.is_gone for other in self._world.workers.values()) > 1:
            self._world.counted["deaths"] += 1
            worker.crash()
            worker.is_gone = True

    def _stall(self) -> None:
        self.any_worker().stall(self._dice.uniform(1.0, 9.0))

    def _lose_pieces(self) -> None:
        """Make the pieces of one map attempt unreadable."""
        pieces = self._world.store.pieces
        if pieces:
            attempt = self._dice.choice(list(pieces))
            self._world.log("store", f"loses the pieces of {attempt} of {attempt.task.job}")
            self._world.counted["pieces lost"] += 1
            del pieces[attempt]

    def _harm_host(self) -> None:
        """Let one fault strike a host's workers and its copies of pieces together."""
        world, store = self._world, self._world.store
        host, other = self._dice.sample(HOSTS, 2)
        fault = self._dice.choice(("killed", "cut off", "slow", "full", "replaced"))
        seconds = self._dice.choice((0.5, 3.0, 8.0, 100.0))
        world.log(host, f"is {fault}")
        world.counted[f"host {fault}"] += 1
        if fault in ("killed", "replaced"):
            store.move_copies(host, other if fault == "replaced" else None)
        if fault in ("killed", "cut off", "full"):
            hosts = store.full_hosts if fault == "full" else store.silent_hosts
            hosts.add(host)
            world.after(seconds, hosts.discard, host)
        for worker in (w for w in world.workers.values() if w.plan.host == host and w.alive):
            if fault == "killed":
                worker.crash()
                world.after(seconds, worker.restart)
            elif fault in ("cut off", "slow"):
                worker.stall(seconds if fault == "cut off" else seconds / 20)

    def _begin_outage(self) -> None:
        world = self._world
        world.store.outage = self._dice.choice(list(OutageKind))
        world.log("store", f"is {world.store.outage}")
        world.after(self._dice.uniform(0.5, 15.0), self._end_outage)

    def _end_outage(self) -> None:
        self._world.store.outage = None

    # Masters -------------------------------------------------------------------------------------

    def _change_masters(self) -> None:
        """Kill the leader and elect a successor later, or let two masters believe they lead."""
        world, old = self._world, self._world.leader
        if old is None:
            return
        world.counted["leaders"] += 1
        if self._dice.random() < 0.6:
            self._kill(old)
        else:
            self._depose(old)

    def after_action(self, leader: Leader, action: tracker.Action) -> None:
        """Interrupt the leader where the plan says so, and occasionally after a run's request."""
        world, plan = self._world, self._world.plan
        if leader is not world.leader:
            return
        if plan.cuts[leader.term - 1 : leader.term] == (leader.actions,):
            world.counted["cuts"] += 1
            (self._depose if plan.deposes else self._kill)(leader)
        elif plan.masters and isinstance(action, tracker.Ask):
            commits = isinstance(action.request, requests.Decide | requests.Publish)
            if world.chance(0.05 if commits else 0.005):
                world.counted["killed in a commit" if commits else "leaders"] += 1
                self._kill(leader)

    def _depose(self, old: Leader) -> None:
        world = self._world
        world.counted["two leaders"] += 1
        old.write_s = self._dice.uniform(0.1, 4.0)
        world.former.append(old)
        world.elect()
        world.after(self._dice.uniform(0.0, 6.0), old.die)

    def _kill(self, master: Leader) -> None:
        master.die()
        self._world.leader = None
        self._world.after(self._dice.choice((0.3, 1.0, 6.0)), self._elect)

    def _elect(self) -> None:
        if self._world.has_trouble or self._world.leader is None:
            self._world.elect()
