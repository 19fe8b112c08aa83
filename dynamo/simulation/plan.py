"""Derives the parameters of a simulated run from a seed: cluster size, workload and faults."""

import math
from dataclasses import dataclass, replace
from random import Random

from dynamo.disk.contract import LARGE_BYTES
from dynamo.protocol.settings import Settings
from dynamo.values.domains import Site

FAULTS = {
    "loss": "envelopes never arrive",
    "duplication": "envelopes arrive twice",
    "slow": "envelopes are delayed, so that later ones overtake them",
    "slow_links": "a machine reaches the others over a link with a low rate and a delay",
    "slow_clients": "a client's link has such a low rate that a reply takes a while to arrive",
    "crashes": "a machine crashes and restarts; half of the time it loses writes without fsync",
    "restarts": "a machine restarts; half of the time it must hash its trees again",
    "outages": "a machine is down long enough for the others to notice",
    "blackouts": "all machines crash at the same time",
    "torn_logs": "the power of all machines fails, and most or all logs have a torn end",
    "cuts": "a node is cut off from all others",
    "cut_handoffs": "a node is cut off just when it begins to hand off pieces",
    "splits": "the nodes are divided into two groups that can't reach each other",
    "one_way_cuts": "a node receives nothing from one or all others, but can send",
    "broken_links": "two nodes can't reach each other, but reach all others",
    "slowdowns": "a machine is late with every step and every commit",
    "loads": "other programs use a machine's processor, so requests queue and each takes long",
    "pauses": "a machine is paused, as with SIGSTOP, then receives all that arrived meanwhile",
    "clock_jumps": "a machine's wall clock is wrong by seconds or hours",
    "fast_clocks": "a machine's wall clock is a year ahead, long enough for values to be reaped",
    "bit_flips": "a bit of a stored copy changes",
    "full_disks": "a disk refuses every commit, or all but deletes",
    "slow_disks": "each fsync of a disk takes a second, or hangs, while its machine answers",
    "endless_full": "a disk accepts only deletes, even after all other faults have ended",
    "endless_slow": "a disk stays slow after all other faults have ended",
    "bad_blocks": "a range of one machine's copies, hints or indexes can't be read or scanned",
    "tiny_limits": "limits on hints, requests, queues, siblings and slices are soon reached",
    "old_disks": "a machine restarts with an old copy of its disk",
    "late_losses": "after reaping, a disk is erased, damaged or set back, or loses its log",
    "absent_disks": "several machines start with empty folders, and later get their disks back",
    "changes": "machines join, leave, are replaced or destroyed, or the layout changes",
    "lost_domains": "all machines of a host or zone lose their disks, or are destroyed",
    "clock_skew_s": "a client's clock is wrong",
    "careless": "writes ask for no fsync",
}
"""A description of each kind of fault, by the name of the `Plan` field that sets its amount."""

MAX_PARTITIONS = 16

REAPING_EVERY = 25
"""One seed in this many reaps tombstones; the other runs are too short for that."""
DOMAINS_EVERY = 7
"""One seed in this many places its machines on shared hosts and zones, and loses some of those."""
ABSENT_EVERY = 11
"""One seed in this many temporarily unmounts disks, unless it reaps tombstones or loses hosts."""
SLOW_LINKS_EVERY = 13
"""One seed in this many has slow network links, unless it reaps tombstones."""
SLOW_DISKS_EVERY = 17
"""One seed in this many has slow disks, unless it reaps tombstones."""
APPLICATION_EVERY = 6
"""One seed in this many runs an application whose requests have priority over all others."""
RESTARTS_EVERY = 3
"""One seed in this many also has `restarts`, unless it reaps tombstones."""
ENDLESS_EVERY = 5
"""One seed in this many has disks that stay full or slow. So does every other seed that reaps."""
TINY_LIMITS_EVERY = 4
"""One seed in this many has tiny limits."""
BAD_BLOCKS_EVERY = 9
"""One seed in this many has corrupt blocks, unless it loses hosts or unmounts disks."""
STREAMS_EVERY = 4
"""One seed in this many has streams of puts and skewed clocks, unless it reaps tombstones."""
SLOW_CLIENTS_EVERY = 6
"""One seed in this many has a client with a slow link, unless it reaps tombstones."""
LARGE_VALUES_EVERY = 2
"""One seed in this many treats some or all records as large."""
ONE_REPLICA_EVERY = 12
"""One seed in this many has a single replica of large values, unless its faults need more."""
TORN_EVERY = 10
"""One seed in this many has torn logs, unless it has corrupt blocks."""
LARGE_EVERY = 19
"""One seed in this many has more than ten nodes, unless it reaps tombstones or loses hosts."""


def stream(seed: int, name: str) -> Random:
    """Return an independent random generator for the named part of the simulation.

    >>> stream(1, "network").random() == stream(1, "network").random()
    True
    >>> stream(1, "network").random() == stream(1, "disks").random()
    False
    """
    return Random(f"{seed}/{name}")


class Steady(Random):
    """A `Random` whose `random()` always returns 0.5, so that all delays of a kind are equal."""

    def random(self) -> float:
        return 0.5


@dataclass(frozen=True)
class Plan:
    """The parameters of one simulated run. Times are in virtual seconds.

    `FAULTS` describes the fields that inject faults. An integer is the number of such faults,
    and a float without a unit is the fraction of messages or writes that are affected.
    """

    seed: int
    nodes: int = 3
    clients: int = 3
    keys: int = 3
    operations: int = 20
    """The number of operations that each client performs."""
    pause_s: float = 0.05
    """A client's mean pause between operations."""
    patience_s: float = 0.7
    """How long a client's link waits before it reports a request as lost."""
    loss: float = 0.0
    duplication: float = 0.0
    slow: float = 0.0
    slow_s: float = 1.0
    """The maximum extra delay of a message that the fault `slow` affects."""
    crashes: int = 0
    blackouts: int = 0
    torn_logs: int = 0
    cuts: int = 0
    faults_last_s: float = 3.0
    """The length of the period, from the start of the run, in which faults are scheduled."""
    commit_s: float = 0.01
    """Maximum duration of a commit with fsync."""
    clock_skew_s: float = 0.0
    """Maximum error of a client's clock, in either direction."""
    careless: float = 0.0
    """The fraction of writes that use `durable=False`."""
    expiring: float = 0.0
    """The fraction of puts that have a time to live."""
    conditional: float = 0.0
    """The fraction of puts that have a condition."""
    streams: float = 0.0
    """The fraction of operations that follow a stream of unawaited puts."""
    immediate_reads: bool = False
    """Whether nodes answer reads of their own copies between steps and during commits."""
    scans: float = 0.0
    """The fraction of operations that scan a partition."""
    batch_gets: float = 0.0
    """The fraction of gets that also read other keys of their partition, in one request."""
    large_bytes: int = LARGE_BYTES
    """The size from which the disks treat a record as large, and omit its values from outlines."""
    ephemeral_keys: int = 0
    """Number of additional keys with ephemeral values."""
    pieces: int = 0
    """The number of ephemeral values that must outlast the run; see `dynamo.simulation.pieces`."""
    few_copies: int = 0
    """The number of ordinary values with a lower `n`; see `dynamo.simulation.few_copies`."""
    inspections: int = 0
    """How often tools query a node; see `dynamo.simulation.inspector`."""
    cut_handoffs: bool = False
    splits: int = 0
    one_way_cuts: int = 0
    broken_links: int = 0
    slow_links: int = 0
    slow_clients: int = 0
    slowdowns: int = 0
    loads: int = 0
    pauses: int = 0
    clock_jumps: int = 0
    fast_clocks: int = 0
    bit_flips: int = 0
    full_disks: int = 0
    slow_disks: int = 0
    """The number of slow-disk faults. If it is 0, machines run without a `DiskWatch`."""
    endless_full: int = 0
    endless_slow: int = 0
    bad_blocks: int = 0
    tiny_limits: float = 0.0
    """The fraction of the limits in `dynamo.simulation.limits` that are tiny."""
    inbox_limit: float = math.inf
    """The number of waiting envelopes at which a machine declines requests while faults last."""
    old_disks: int = 0
    late_losses: int = 0
    absent_disks: int = 0
    changes: int = 0
    lost_domains: int = 0
    hosts: int = 0
    """The number of hosts that the machines share, or 0 to configure no failure domains."""
    zones: int = 0
    """The number of zones, to which the hosts are assigned round-robin."""
    replicas: tuple[int, ...] = ()
    """The values of N that the operator may switch to. Each switch also changes node capacities."""
    outages: int = 0
    restarts: int = 0
    """The number of restarts in which a node may lose its saved hash trees.

    If there are any, nodes build their trees at startup, because most faults happen before
    anti-entropy would first build them.
    """
    resets: float = 0.5
    """The probability that a request to a stopped node fails at once, like a connection reset."""
    application: bool = False
    """Whether an `Application` runs too, which makes the other clients' requests bulk work."""
    steady: bool = False
    """Whether message delays and commit times are constant, for the diagrams in the manual."""
    settings: Settings = Settings(
        n=3,
        r=2,
        w=2,
        timeout_s=2.0,
        resend_s=0.3,
        suspect_s=0.3,
        ping_s=0.3,
        handoff_batch=3,
        read_repair_wait_s=0.4,
        anti_entropy_s=8.0,
        clock_slack_s=2.0,
    )

    @classmethod
    def of_seed(cls, seed: int) -> "Plan":
        """Return the plan that `python -m dynamo.simulation` runs for a seed."""
        plan = cls._with_brief_faults(seed)
        if seed % ENDLESS_EVERY == ENDLESS_EVERY - 1 or seed % (2 * REAPING_EVERY) == 0:
            plan = plan.with_endless_faults()
        if seed % TINY_LIMITS_EVERY == 2:
            plan = plan.with_tiny_limits()
        if seed % BAD_BLOCKS_EVERY == 0 and not (plan.lost_domains or plan.absent_disks):
            plan = plan.with_bad_blocks()
        if seed % TORN_EVERY == 3 and not plan.bad_blocks:
            plan = replace(plan, torn_logs=2)
        if seed % LARGE_VALUES_EVERY == 0:
            plan = replace(plan, large_bytes=stream(seed, "large values").choice((0, 0, 60)))
        needs_replicas = plan.hosts or plan.absent_disks or plan.bad_blocks or plan.late_losses
        if seed % ONE_REPLICA_EVERY == 4 and not needs_replicas:
            plan = plan.with_one_replica()
        pieces = 12 if plan.changes else 0
        plan = replace(plan, pieces=pieces, few_copies=pieces, cut_handoffs=pieces > 0)
        return replace(plan, immediate_reads=True, scans=0.04, batch_gets=0.25, inspections=4)

    @classmethod
    def _with_brief_faults(cls, seed: int) -> "Plan":
        plan = cls.drawn(seed)
        if seed % APPLICATION_EVERY == APPLICATION_EVERY - 1:
            plan = plan.with_application()
        if seed % REAPING_EVERY == 0:
            plan = replace(plan.soon_reaped(), fast_clocks=1, expiring=0.5, outages=2)
            return replace(plan, late_losses=1).scrubbed()
        if seed % STREAMS_EVERY == 3:
            plan = replace(plan, streams=0.06, clock_skew_s=0.9)
        if seed % SLOW_CLIENTS_EVERY == 2:
            plan = replace(plan, slow_clients=1)
        if seed % LARGE_EVERY == 8:
            plan = replace(plan, nodes=stream(seed, "size").randint(11, 13))
        if seed % RESTARTS_EVERY == RESTARTS_EVERY - 1:
            plan = replace(plan, restarts=6)
        if seed % SLOW_LINKS_EVERY == SLOW_LINKS_EVERY - 1:
            plan = replace(plan, slow_links=2)
        if seed % SLOW_DISKS_EVERY == SLOW_DISKS_EVERY - 1:
            plan = replace(plan, slow_disks=3)
        if seed % DOMAINS_EVERY == DOMAINS_EVERY - 1:
            return plan.in_domains()
        return plan.with_absent_disks() if seed % ABSENT_EVERY == ABSENT_EVERY - 1 else plan

    @property
    def has_patient_gets(self) -> bool:
        """Whether gets have no explicit timeout, so that they wait for a reply that is arriving."""
        return bool(self.slow_clients or self.slow_links)

    @classmethod
    def drawn(cls, seed: int) -> "Plan":
        """Return a random plan, in which each kind of fault is enabled for only some seeds."""
        draw = stream(seed, "plan")
        r, w = draw.choice(((2, 2), (2, 2), (2, 2), (1, 3)))
        plan = cls(
            seed=seed,
            nodes=draw.randint(3, 6),
            clients=draw.randint(2, 6),
            keys=draw.randint(1, 4),
            operations=draw.randint(15, 60),
            pause_s=draw.choice((0.005, 0.02, 0.1)),
            loss=draw.choice((0.0, 0.02, 0.1)),
            duplication=draw.choice((0.0, 0.03, 0.1)),
            slow=draw.choice((0.0, 0.03, 0.2)),
            slow_s=draw.choice((0.1, 1.0)),
            crashes=draw.choice((0, 4, 8, 16)),
            blackouts=draw.choice((0, 0, 2, 8)),
            cuts=draw.choice((0, 0, 3)),
            outages=draw.choice((0, 2, 5)),
            resets=draw.choice((0.0, 0.5, 1.0)),
            commit_s=draw.choice((0.005, 0.02, 0.1)),
            clock_skew_s=draw.choice((0.0, 0.0, 0.2)),
            settings=replace(cls.settings, r=r, w=w),
            careless=draw.choice((0.0, 0.0, 0.3)),
            splits=draw.choice((0, 0, 1, 3)),
            one_way_cuts=draw.choice((0, 0, 1, 4)),
            broken_links=draw.choice((0, 0, 1, 4)),
            slowdowns=draw.choice((0, 0, 2)),
            pauses=draw.choice((0, 0, 1, 4)),
            clock_jumps=draw.choice((0, 0, 4)),
            bit_flips=draw.choice((0, 0, 3, 10)),
            full_disks=draw.choice((0, 0, 2)),
            old_disks=draw.choice((0, 0, 1, 3)),
        )
        # Some plans use many keys, so that a later write rarely hides a stale replica by
        # overwriting it.
        plan = replace(
            plan,
            changes=draw.choice((0, 0, 0, 1, 2, 4)),
            keys=draw.choice((plan.keys, plan.keys, plan.keys, 30)),
            expiring=draw.choice((0.0, 0.0, 0.3)),
            conditional=draw.choice((0.0, 0.0, 0.4)),
            ephemeral_keys=draw.choice((0, 0, 1, 2)),
            loads=draw.choice((0, 0, 3)),
        )
        if r == 1:  # a node could answer alone, before it learns that its disk is old
            plan = replace(plan, old_disks=0)
        return plan.scrubbed() if plan.bit_flips else plan

    def stream(self, name: str) -> Random:
        """Return an independent random generator for the named part of the simulation."""
        return Steady(f"{self.seed}/{name}") if self.steady else stream(self.seed, name)

    def scrubbed(self) -> "Plan":
        """Return this plan with frequent scrubs, which find corrupt copies that no client reads."""
        return replace(self, settings=replace(self.settings, scrub_interval_s=6.0))

    def with_application(self) -> "Plan":
        """Return this plan with an application, and a latency target that no request can meet."""
        settings = replace(self.settings, latency_target_s=0.001)
        return replace(self, application=True, settings=settings)

    def with_endless_faults(self) -> "Plan":
        """Return a variant with many keys, in which some disks stay full or one stays slow."""
        draw = stream(self.seed, "endless")
        several = stream(self.seed, "full disks").randrange(2, self.nodes)
        full = draw.choice((0, 1, 1, several, self.nodes))
        if self.settings.timeout_s < Plan.settings.timeout_s:
            full = max(full, 1)  # no request could wait for a slow disk
        return replace(
            self,
            endless_full=full,
            endless_slow=0 if full else 1,
            keys=30,
            pause_s=0.1,
            expiring=max(self.expiring, 0.3),
            changes=draw.choice((0, 1, 1, 2)),
        )

    def with_tiny_limits(self) -> "Plan":
        """Return a variant in which about half of the limits are tiny."""
        draw = stream(self.seed, "limits")
        usual = self.settings
        settings = replace(
            usual,
            hints_limit=draw.choice((1, 4, usual.hints_limit)),
            pending_limit=draw.choice((4, usual.pending_limit)),
            pending_bytes=draw.choice((400, usual.pending_bytes)),
            handoff_bytes=draw.choice((300, usual.handoff_bytes)),
            expiry_batch=draw.choice((1, usual.expiry_batch)),
            exchange_window=draw.choice((1, usual.exchange_window)),
        )
        inbox_limit = draw.choice((3, math.inf))
        return replace(self, tiny_limits=0.5, inbox_limit=inbox_limit, settings=settings)

    def with_bad_blocks(self) -> "Plan":
        """Return a variant in which one disk has corrupt blocks while the members change."""
        plan = replace(self, bad_blocks=4, keys=30, changes=max(self.changes, 1))
        return replace(plan, bit_flips=0, old_disks=0).scrubbed()  # no other disk may lose data

    def with_one_replica(self) -> "Plan":
        """Return a variant in which large values move, and no other replica can hide their loss."""
        settings = replace(self.settings, n=1, r=1, w=1)
        plan = replace(self, keys=30, changes=3, large_bytes=0, settings=settings)
        return replace(plan, bit_flips=0, old_disks=0)

    def in_domains(self) -> "Plan":
        """Return a variant in which whole hosts or zones are lost while members and N change."""
        draw = stream(self.seed, "domains")
        hosts, zones = draw.choice(((3, 0), (3, 0), (4, 0), (5, 3), (6, 3), (4, 2)))
        return replace(
            self,
            nodes=draw.randint(hosts, 7),
            hosts=hosts,
            zones=zones,
            lost_domains=draw.randint(1, 3),
            changes=draw.randint(0, 3),
            replicas=(1, 2, 3, 3, 3, 4, 5),
            bit_flips=0,  # N may drop to 1, and then a corrupt copy could not be repaired
            old_disks=0,
            settings=replace(self.settings, r=0, w=0),
        )

    def with_absent_disks(self) -> "Plan":
        """Return a variant with many keys, in which unmounted disks make partitions unknown."""
        return replace(
            self,
            absent_disks=1,
            keys=30,
            operations=60,
            pause_s=0.1,
            crashes=min(self.crashes, 4),
            blackouts=0,
            bit_flips=0,  # the only intact copy may be on an absent disk
            old_disks=0,
            settings=replace(self.settings, r=2, w=2),
        )

    def site(self, name: str) -> Site:
        """Return the host and zone of a machine. Consecutive initial members share a host."""
        place = self.machine_names.index(name)
        host = (place * self.hosts // self.nodes if place < self.nodes else place) % self.hosts
        return Site(name, f"h{host + 1}", f"z{host % self.zones + 1}" if self.zones else "")

    def soon_reaped(self) -> "Plan":
        """Return a variant in which tombstones are reaped quickly.

        Some outages last longer than a tombstone is kept, but no message is delayed that long.
        """
        return replace(
            self,
            nodes=3,
            keys=30,
            clients=4,
            operations=60,
            pause_s=0.1,
            outages=6,
            faults_last_s=8.0,
            ephemeral_keys=0,
            crashes=0,
            blackouts=0,
            slow=0.0,
            bit_flips=0,
            slowdowns=0,
            loads=0,
            pauses=0,
            duplication=0.0,
            careless=0.0,
            clock_jumps=0,
            old_disks=0,
            settings=replace(self.settings, timeout_s=0.5, reap_after_s=0.5),
        )

    @property
    def faults(self) -> list[str]:
        return [kind for kind in FAULTS if getattr(self, kind)]

    @property
    def loses_data(self) -> bool:
        """Whether some fault destroys data that a disk has synced."""
        damages = self.bit_flips or self.bad_blocks or self.late_losses
        return bool(damages or self.old_disks or self.absent_disks or self.lost_domains)

    @property
    def partitions(self) -> int:
        return 8 if self.nodes <= 8 else MAX_PARTITIONS

    @property
    def node_names(self) -> list[str]:
        return [f"n{number}" for number in range(1, self.nodes + 1)]

    @property
    def spare_names(self) -> list[str]:
        """Machines that run but are not members; they may join."""
        spares = 3 if self.changes else 0
        return [f"n{number}" for number in range(self.nodes + 1, self.nodes + spares + 1)]

    @property
    def machine_names(self) -> list[str]:
        return self.node_names + self.spare_names

    @property
    def client_names(self) -> list[str]:
        return [f"c{number}" for number in range(1, self.clients + 1)]

    @property
    def non_ephemeral_names(self) -> list[str]:
        """Keys with values that are not ephemeral."""
        return [f"key{number}" for number in range(1, self.keys + 1)]

    @property
    def ephemeral_names(self) -> list[str]:
        return [f"key~{number}" for number in range(1, self.ephemeral_keys + 1)]

    @property
    def key_names(self) -> list[str]:
        return self.non_ephemeral_names + self.ephemeral_names
