"""Runs and checks the simulation of one seed, or of many seeds in parallel."""

import hashlib
import math
import multiprocessing
import signal
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from functools import partial

from dynamo.disk.contract import COPIES, HINTS, copy_key, key_of_copy
from dynamo.protocol.node import Node
from dynamo.simulation import conditional_put_checks, ttl_checks
from dynamo.simulation.checkers import (
    check,
    forgotten_hints,
    misplaced_copies,
    not_converged,
    thin_writes,
    unfinished_changes,
)
from dynamo.simulation.history import History
from dynamo.simulation.limits import limits_of
from dynamo.simulation.network import Note, Passage, Trace
from dynamo.simulation.plan import Plan
from dynamo.simulation.workload import read_back, work
from dynamo.simulation.world import Machine, NodeMaker, World
from dynamo.simulation.writes import Violation
from dynamo.values.versions import EMPTY, Siblings, is_ephemeral

CHUNK = 5
"""The number of seeds that are sent to a pool process at a time."""

Verdict = tuple[int, bool]
"""A seed, and whether its run violated an invariant or raised an exception."""


@dataclass(frozen=True)
class Run:
    """The result of simulating one seed."""

    plan: Plan
    history: History
    trace: Trace
    violations: list[Violation]
    commits: int
    copies: dict[str, Mapping[str, Siblings]]
    """The copies on disk at the end of the run, by key and then by owner."""

    @property
    def fingerprint(self) -> str:
        """A hash of the trace, which is equal for two runs with exactly the same events."""
        digest = hashlib.blake2b(digest_size=8)
        for event in self.trace:
            digest.update(repr(event).encode())
        return digest.hexdigest()

    @property
    def summary(self) -> str:
        """The size of the run and its faults, in a few lines."""
        plan = self.plan
        operations = self.history.operations
        passages = [event for event in self.trace if isinstance(event, Passage)]
        failed = sum(not op.succeeded for op in operations)
        not_received = sum(passage.fate != "" for passage in passages)
        siblings = max((len(op.siblings.values) for op in operations if op.siblings), default=0)
        starts = sum(isinstance(event, Note) and event.text == "starts" for event in self.trace)
        return (
            f"seed {plan.seed}: {plan.nodes} nodes, {plan.clients} clients, {plan.keys} keys, "
            f"{passages[-1].ended_at:.1f} virtual s, fingerprint {self.fingerprint}\n"
            f"{len(operations)} operations, {failed} failed; {len(passages)} envelopes, "
            f"{not_received} not received; {self.commits} commits; {starts - plan.nodes} restarts; "
            f"up to {siblings} siblings; {len(self.violations)} violations\n"
            f"faults: {', '.join(plan.faults) or 'none'}"
        )


def simulate(
    plan: Plan | int,
    node_type: NodeMaker = Node,
    machine_type: type[Machine] = Machine,
    workload: Callable[[World], None] = work,
) -> Run:
    """Simulate a plan, or the plan of a seed, and check all invariants.

    `workload` must run the clients and faults, and then let the cluster settle.
    """
    if isinstance(plan, int):
        plan = Plan.of_seed(plan)
    try:
        with limits_of(plan):
            world = World(plan, node_type, machine_type)
            workload(world)
            at_rest = {key: _copies(world, key) for key in plan.key_names}
            read_back(world)
    except Exception as error:
        error.add_note(f"in the simulation of seed {plan.seed}; repeat with: {command(plan.seed)}")
        raise
    copies = {key: _copies(world, key) for key in plan.key_names}
    owners = {key: world.owners(key) for key in plan.key_names}
    w = plan.settings.w
    reap_after_s = plan.settings.reap_after_s or math.inf
    violations = check(world.history, owners, copies, w, reap_after_s)
    violations += ttl_checks.check(world.history)
    all_keys = _disk_keys(world, (b"", b"\xff"))
    violations += ttl_checks.leftovers(world.history, plan.ephemeral_names, all_keys)
    disks_are_reliable = not (plan.bit_flips or plan.bad_blocks or plan.old_disks)
    violations += conditional_put_checks.check(
        world.history, owners, w, reap_after_s, disks_are_reliable
    )
    violations += thin_writes(world.history, at_rest, w, reap_after_s)
    if plan.settings.anti_entropy_s:
        violations += not_converged(at_rest)
    violations += unfinished_changes(world.cluster)
    stored = {
        name: list(map(key_of_copy, keys)) for name, keys in _disk_keys(world, COPIES).items()
    }
    violations += misplaced_copies(
        stored, {key: world.owners(key) for keys in stored.values() for key in keys}
    )
    violations += forgotten_hints(_disk_keys(world, HINTS))
    for machine in world.machines.values():
        machine.check_trees()
    violations += sorted(world.wrong_trees) + world.violations
    commits = sum(machine.commits for machine in world.machines.values())
    return Run(plan, world.history, world.trace, violations, commits, copies)


def _copies(world: World, key: str) -> Mapping[str, Siblings]:
    """Return the owners' copies, without ephemeral ones that a corrupt block hides from expiry."""
    disk_key = copy_key(world.cluster.ring_state.reading.partition_of(key), key)
    copies = dict(world.stored_copies(key))
    for name, copy in copies.items():
        if is_ephemeral(copy) and world.machines[name].bad_blocks.hides(disk_key):
            copies[name] = EMPTY
    return copies


def _disk_keys(world: World, range_: tuple[bytes, bytes]) -> dict[str, list[bytes]]:
    """Return the disk keys in this range, for each machine that was not destroyed."""
    return {
        name: machine.disk_keys(range_)
        for name, machine in world.machines.items()
        if not machine.destroyed
    }


def command(seed: int) -> str:
    """Return the shell command that simulates a seed again.

    >>> command(7)
    'make simulate SEED=7'
    """
    return f"make simulate SEED={seed}"


def verdicts(seeds: range, processes: int, simulate: Callable[[int], Run]) -> Iterator[Verdict]:
    """Yield (seed, whether it failed) in order. Several processes need a picklable `simulate`."""
    judged = partial(judge, simulate)
    if processes == 1 or len(seeds) < 2 * CHUNK:
        yield from map(judged, seeds)
        return
    context = multiprocessing.get_context("spawn")
    with context.Pool(processes, ignore_interrupts) as pool:
        yield from pool.imap(judged, seeds, CHUNK)


def judge(simulate: Callable[[int], Run], seed: int) -> Verdict:
    """Simulate one seed, and return it with whether it failed.

    An exception is only counted here. It is printed when the seed is run again for the report.
    """
    try:
        return seed, bool(simulate(seed).violations)
    except Exception:
        return seed, True


def ignore_interrupts() -> None:
    """Make a pool process ignore Ctrl-C, because the interrupted parent terminates the pool."""
    signal.signal(signal.SIGINT, signal.SIG_IGN)
