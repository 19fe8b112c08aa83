"""Plans for particular faults, each drawn from a seed; and the report of a run."""

from dataclasses import replace

from dynamo.simulation.plan import Plan, stream
from dynamo.simulation.run import Run, command


def report(run: Run) -> str:
    command_line = f"repeat with: {command(run.plan.seed)}"
    lines = [run.summary, *map(str, run.violations[:5]), command_line]
    return "\n".join(lines)


def hard(seed: int) -> Plan:
    """Several kinds of faults at the same time."""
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
    """A hard world with one replica of each key: no other node has what a crash loses."""
    plan = hard(seed)
    settings = replace(plan.settings, n=1, r=1, w=1)
    return replace(plan, bit_flips=0, old_disks=0, settings=settings)


def with_late_replies(seed: int) -> Plan:
    """Nodes restart while replies to their earlier requests are in flight."""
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
    """Machines are paused while requests wait in their sockets, and then resume."""
    return replace(
        Plan.drawn(seed), nodes=3, keys=2, clients=4, operations=60, pauses=15, faults_last_s=10.0
    )


def busy(seed: int) -> Plan:
    """Healthy machines that are so busy that replies take many times `suspect_s`."""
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
    """Nodes are down for long, and w=n, so every quorum needs hints."""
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
    """The same with lost messages, so hints must be sent again; and so many keys that no later
    write brings what a lost hint had."""
    return replace(often_down(seed), keys=200, loss=0.3, outages=20, faults_last_s=15.0)


def with_flipped_bits(seed: int) -> Plan:
    """Disks with flipped bits."""
    return replace(Plan.drawn(seed), bit_flips=30).scrubbed()


def with_many_flipped_bits(seed: int) -> Plan:
    """So many flipped bits that corrupt copies are also written to, while replicas miss writes that
    nothing brings them later."""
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
    """No anti-entropy, which would repair what another component has missed."""
    return without_anti_entropy(Plan.drawn(seed))


def hard_without_anti_entropy(seed: int) -> Plan:
    return without_anti_entropy(hard(seed))


def without_anti_entropy(plan: Plan) -> Plan:
    return replace(plan, settings=replace(plan.settings, anti_entropy_s=0.0))


def with_crashes_in_commits(seed: int) -> Plan:
    """Nodes crash in long commits, when they have sent copies of what they lose."""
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
