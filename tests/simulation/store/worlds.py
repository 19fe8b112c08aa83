"""Seeded simulation plans for particular faults, and a helper that formats a run's report."""

from dataclasses import replace

from dynamo.simulation.plan import Plan, stream
from dynamo.simulation.run import Run, command


def report(run: Run) -> str:
    command_line = f"repeat with: {command(run.plan.seed)}"
    lines = [run.summary, *map(str, run.violations[:5]), command_line]
    return "\n".join(lines)


def hard(seed: int) -> Plan:
    """Return a plan with several kinds of faults at the same time."""
    return replace(
        Plan.drawn(seed),
        nodes=3,
        clients=6,
        keys=4,
        operations=40,
        blackouts=8,
        crashes=8,
        commit_s=0.1,
        loss=0.1,
        slow=0.2,
        slow_s=1.0,
    )


def single(seed: int) -> Plan:
    """Return a `hard` plan with one replica per key, so no other node can mask data loss."""
    plan = hard(seed)
    settings = replace(plan.settings, n=1, r=1, w=1)
    return replace(plan, bit_flips=0, old_disks=0, settings=settings)


def with_late_replies(seed: int) -> Plan:
    """Return a plan in which nodes restart while replies to their requests are in flight."""
    return replace(
        hard_without_anti_entropy(seed),
        operations=60,
        crashes=30,
        blackouts=0,
        bit_flips=0,
        full_disks=0,
        outages=0,
        cuts=0,
        splits=0,
        one_way_cuts=0,
        broken_links=0,
        pauses=0,
        slowdowns=0,
        loss=0.0,
        slow=0.5,
    )


def with_pauses(seed: int) -> Plan:
    """Return a plan in which machines pause and resume while requests wait in their sockets."""
    return replace(
        Plan.drawn(seed), nodes=3, keys=2, clients=4, operations=60, pauses=15, faults_last_s=10.0
    )


def busy(seed: int) -> Plan:
    """Return a plan whose healthy machines are so busy that reply times far exceed `suspect_s`."""
    draw = stream(seed, "busy")
    return Plan(
        seed,
        nodes=draw.randint(3, 6),
        clients=8,
        operations=20,
        pause_s=0.0,
        patience_s=60.0,
        loads=40,
        faults_last_s=15.0,
        settings=replace(Plan.settings, timeout_s=60.0),
    )


def often_down(seed: int) -> Plan:
    """Return a plan with long node outages and w=n, so that write quorums need hints."""
    return replace(
        Plan.drawn(seed),
        nodes=5,
        clients=6,
        keys=30,
        operations=30,
        pause_s=0.1,
        crashes=0,
        blackouts=0,
        cuts=0,
        loss=0.0,
        outages=8,
        resets=1.0,
        settings=replace(Plan.settings, r=1, w=3, anti_entropy_s=0.0),
    )


def often_down_with_loss(seed: int) -> Plan:
    """Return an `often_down` plan with message loss, so that hints must be resent.

    The plan has enough keys that no later write makes up for a lost hint.
    """
    return replace(often_down(seed), keys=200, loss=0.3, outages=20, faults_last_s=15.0)


def with_flipped_bits(seed: int) -> Plan:
    """Return a plan in which bits flip on the disks."""
    return replace(Plan.drawn(seed), bit_flips=30).scrubbed()


def with_many_flipped_bits(seed: int) -> Plan:
    """Return a plan with enough bit flips that writes also reach corrupt copies.

    Replicas also miss writes, and nothing repairs them later.
    """
    return Plan(
        seed,
        nodes=3,
        keys=2,
        clients=4,
        operations=60,
        pause_s=0.1,
        bit_flips=150,
        outages=20,
        cuts=10,
        loss=0.2,
        faults_last_s=16.0,
        settings=replace(Plan.settings, anti_entropy_s=0.0, read_repair_wait_s=0.0),
    )


def drawn_without_anti_entropy(seed: int) -> Plan:
    """Return a random plan without anti-entropy, which would mask other components' bugs."""
    return without_anti_entropy(Plan.drawn(seed))


def hard_without_anti_entropy(seed: int) -> Plan:
    return without_anti_entropy(hard(seed))


def without_anti_entropy(plan: Plan) -> Plan:
    return replace(plan, settings=replace(plan.settings, anti_entropy_s=0.0))


def with_crashes_in_commits(seed: int) -> Plan:
    """Return a plan in which nodes crash in long commits, losing writes they have already sent."""
    plan = Plan(
        seed,
        keys=2,
        clients=4,
        operations=60,
        pause_s=0.02,
        commit_s=0.1,
        slow=0.3,
        crashes=60,
        faults_last_s=6.0,
    )
    return without_anti_entropy(plan)
