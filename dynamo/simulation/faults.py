"""Schedules and injects the simulation's faults. Each kind has its own random generator."""

import math
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from functools import partial
from itertools import count
from random import Random

from dynamo.disk.contract import (
    COPIES,
    EXPIRIES,
    HINTS,
    INDEX,
    RECORD_KEYS,
    MemoryDisk,
    key_of_copy,
    owner_and_key_of_hint,
    tombstone_key,
)
from dynamo.protocol.messages import Envelope, StoreCopies
from dynamo.simulation.network import Way, both_ways
from dynamo.simulation.plan import MAX_PARTITIONS, stream
from dynamo.simulation.slow_links import SlowLink
from dynamo.simulation.world import Machine, World, siblings_in
from dynamo.values.versions import Siblings, is_ephemeral, reconcile

CLOCK_JUMPS_S = (-7200.0, -60.0, -5.0, 5.0, 60.0, 7200.0)
"""The offsets by which a `clock_jumps` fault may put a machine's wall clock wrong."""

OPERATOR_S = 0.2
"""How long the operator takes to act on a node that refuses its outdated disk."""

TOMBSTONES = (tombstone_key(0, ""), tombstone_key(MAX_PARTITIONS, ""))
"""Start and stop of a scan over the tombstone index."""

Snapshot = dict[bytes, bytes]
"""The contents of a disk."""


class Faults:
    """Injects faults into the machines and the network of `world` until `end` is called."""

    def __init__(self, world: World, losses: "Losses") -> None:
        self._world = world
        self._clock = world.clock
        self._names = world.plan.machine_names
        self._losses = losses
        self._ids = count()
        self._active: dict[int, Callable[[], None]] = {}
        """The function that ends each active fault, by fault id."""
        self._ended = False
        kinds: dict[str, Callable[[Random], None]] = {
            "crashes": self._crash,
            "restarts": self._restart,
            "outages": self._outage,
            "blackouts": self._blackout,
            "torn_logs": self._tear_logs,
            "cuts": self._cut,
            "splits": self._split,
            "one_way_cuts": self._one_way_cut,
            "broken_links": self._break_link,
            "slow_links": self._slow_link,
            "slowdowns": self._slow_down,
            "loads": self._load,
            "pauses": self._pause,
            "clock_jumps": self._jump_clock,
            "fast_clocks": self._set_clock_ahead,
            "bit_flips": self._flip_bit,
            "bad_blocks": self._corrupt_block,
            "full_disks": self._fill_disk,
            "slow_disks": self._slow_disk,
            "old_disks": self._keep_old_disk,
            "absent_disks": self._unmount,
            "lost_domains": self._lose_domain,
        }
        for name in world.plan.client_names[: world.plan.slow_clients]:
            self._slow_client(name)
        self._uncut = set(self._names)
        """The machines whose handoff has not been cut yet."""
        self._handoff_random = stream(world.plan.seed, "cut_handoffs")
        if world.plan.cut_handoffs:
            world.network.before_request = self._cut_handoff
        for machine in world.machines.values():
            machine.on_refused = partial(self._clock.after, OPERATOR_S, self._recover, machine)
        self._early_disks: dict[str, Snapshot] = {}
        """The disks' contents halfway through the faults, for `lose_records`."""
        if world.plan.late_losses:
            self._after(world.plan.faults_last_s / 2, self._keep_early_disks)
        for kind, inject in kinds.items():
            random = stream(world.plan.seed, kind)
            for _ in range(getattr(world.plan, kind)):
                self._after(random.uniform(0.0, world.plan.faults_last_s), inject, random)

    def end(self) -> None:
        """End all active faults, and inject no new ones. Lost data is not restored."""
        self._world.network.calm = True
        self._ended = True
        for id in list(self._active):
            self._end(id)

    @contextmanager
    def without_cut_handoffs(self) -> Iterator[None]:
        """Cut no further handoff during the block."""
        uncut = self._uncut
        self._uncut = set()
        yield
        self._uncut = uncut

    def _after(self, delay_s: float, inject: Callable[..., None], *arguments: object) -> None:
        self._clock.after(delay_s, self._inject, inject, *arguments)

    def _inject(self, inject: Callable[..., None], *arguments: object) -> None:
        if not self._ended:
            inject(*arguments)

    def _end_after(self, for_s: float, undo: Callable[[], None]) -> None:
        """Schedule `undo` to end a fault after `for_s`, or earlier if `end` is called."""
        id = next(self._ids)
        self._active[id] = undo
        self._clock.after(for_s, self._end, id)

    def _end(self, id: int) -> None:
        if id in self._active:
            self._active.pop(id)()

    def _any_machine(self, random: Random) -> Machine:
        return self._world.machines[random.choice(self._names)]

    # Machines that stop ---------------------------------------------------------------------------

    def _crash(self, random: Random) -> None:
        for_s = random.choice((0.02, 0.2, 1.0)) * random.random()
        self._stop(self._any_machine(random), for_s)

    def _restart(self, random: Random) -> None:
        machine = self._any_machine(random)
        self._stop(machine, 0.5 * random.random())
        if random.random() < 0.5:
            machine.forget_saved_trees()

    def _outage(self, random: Random) -> None:
        self._stop(self._any_machine(random), random.uniform(1.0, 3.0))

    def _blackout(self, random: Random) -> None:
        for machine in self._world.machines.values():
            self._stop(machine, random.random())

    def _tear_logs(self, random: Random) -> None:
        self._blackout(random)
        share = random.choice((0.7, 1.0))
        for machine in self._world.machines.values():
            if random.random() < share and not machine.disk.needs_rebuild:
                machine.disk.crash()
                machine.disk.is_torn = machine.disk.needs_rebuild = True
                machine.note("has a torn log")

    def _stop(self, machine: Machine, for_s: float) -> None:
        self._world.history.crashed_at.append(self._clock.now)
        machine.crash()
        self._end_after(for_s, machine.start)

    # Network partitions ---------------------------------------------------------------------------

    def _cut(self, random: Random) -> None:
        self._cut_off(random.choice(self._names), random)

    def _cut_handoff(self, request: Envelope) -> None:
        """Cut off a former owner that hands off a piece, which has no other copy.

        This continues after `end`, because most membership changes are completed later.
        """
        message = request.message
        if not (
            request.sender in self._uncut and isinstance(message, StoreCopies) and message.copies
        ):
            return
        key, stored = message.copies[0]
        is_former_owner = request.sender not in self._world.owners(key)
        is_piece = key not in self._world.plan.key_names and is_ephemeral(siblings_in(stored))
        if is_former_owner and is_piece and not message.written_at:
            self._uncut.remove(request.sender)
            self._cut_off(request.sender, self._handoff_random)

    def _cut_off(self, name: str, random: Random) -> None:
        others = [other for other in self._world.network.receivers if other != name]
        self._block(name, "is cut off", both_ways([name], others), random)

    def _split(self, random: Random) -> None:
        here = random.sample(self._names, random.randint(1, len(self._names) - 1))
        there = [name for name in self._names if name not in here]
        text = f"{','.join(here)} are cut off from {','.join(there)}"
        self._block(here[0], text, both_ways(here, there), random)

    def _one_way_cut(self, random: Random) -> None:
        deaf, other = random.sample(self._names, 2)
        senders = [other] if random.random() < 0.5 else [n for n in self._names if n != deaf]
        ways = [(name, deaf) for name in senders]
        self._block(deaf, f"receives nothing from {','.join(senders)}", ways, random)

    def _break_link(self, random: Random) -> None:
        name, other = random.sample(self._names, 2)
        self._block(name, f"is cut off from {other}", both_ways([name], [other]), random)

    def _block(self, name: str, text: str, ways: list[Way], random: Random) -> None:
        machine = self._world.machines[name]
        network = self._world.network
        network.block(ways)
        machine.note(text)

        def unblock() -> None:
            network.unblock(ways)
            machine.note(f"no longer: {text}")

        self._end_after(random.uniform(0.2, 2.0), unblock)

    # Slow machines and wrong clocks ---------------------------------------------------------------

    def _slow_link(self, random: Random) -> None:
        machine = self._any_machine(random)
        links = self._world.network.slow_links
        bytes_per_s = random.choice((5_000, 50_000))
        delay_s = random.choice((0.0, 0.15))
        links[machine.name] = SlowLink(machine.name, bytes_per_s, delay_s)
        machine.note(f"has a link of {bytes_per_s:,} bytes a second, with a delay of {delay_s} s")

        def restore() -> None:
            links.pop(machine.name, None)
            machine.note("has a fast link again")

        self._end_after(random.uniform(0.5, 3.0), restore)

    def _slow_client(self, name: str) -> None:
        """Give a client a slow link for as long as faults last."""
        links = self._world.network.slow_links
        links[name] = SlowLink(name, stream(self._world.plan.seed, name).choice((600, 2_000)), 0.0)

        def restore() -> None:
            del links[name]

        self._active[next(self._ids)] = restore

    def _slow_down(self, random: Random) -> None:
        machine = self._any_machine(random)
        machine.slow_down(random.choice((0.05, 0.5)))
        self._end_after(random.uniform(0.5, 3.0), lambda: machine.slow_down(0.0))

    def _load(self, random: Random) -> None:
        machine = self._any_machine(random)
        machine.share_processor(random.choice((0.02, 0.1)))
        self._end_after(random.uniform(0.5, 3.0), lambda: machine.share_processor(0.0))

    def _pause(self, random: Random) -> None:
        machine = self._any_machine(random)
        machine.pause()
        self._end_after(random.uniform(0.1, 3.0), machine.resume)

    def _jump_clock(self, random: Random) -> None:
        machine = self._any_machine(random)
        machine.set_clock(random.choice(CLOCK_JUMPS_S))
        self._end_after(random.uniform(0.1, 3.0), lambda: machine.set_clock(0.0))

    def _set_clock_ahead(self, random: Random) -> None:
        machine = self._any_machine(random)
        machine.set_clock(365 * 86400.0)
        self._end_after(random.uniform(5.0, 15.0), lambda: machine.set_clock(0.0))

    # Disks that fail ------------------------------------------------------------------------------

    def _fill_disk(self, random: Random) -> None:
        machine = self._any_machine(random)
        machine.fill_disk(has_reserve=random.random() < 0.5)
        self._end_after(random.uniform(0.2, 2.0), machine.free_disk)

    def _slow_disk(self, random: Random) -> None:
        machine = self._any_machine(random)
        machine.delay_fsync(random.choice((1.0, math.inf)))
        self._end_after(random.uniform(1.0, 6.0), lambda: machine.delay_fsync(0.0))

    def _flip_bit(self, random: Random) -> None:
        machine = self._any_machine(random)
        stored = stored_copies(machine.disk)
        if not stored:
            return
        disk_key = random.choice(list(stored))
        if self._losses.may_lose(machine.name, {disk_key: stored[disk_key]}):
            self._losses.lose(machine.name, {disk_key: stored[disk_key]})
            machine.disk.flip_bit(disk_key, random.randrange(8 * len(stored[disk_key])))
            machine.note(f"has a corrupt record of {key_of(disk_key)}")

    def _corrupt_block(self, random: Random) -> None:
        """Corrupt a few adjacent keys, always on the same machine."""
        machine = self._world.machines[self._names[0]]
        spans = (COPIES, INDEX, INDEX, HINTS, EXPIRIES, TOMBSTONES)
        areas = [keys for keys in map(machine.disk_keys, spans) if keys]
        if not areas or self._losses.unsound() - {machine.name} or not self._losses.are_repaired():
            self._after(0.1, self._corrupt_block, random)
            return
        keys = random.choice(areas)
        block = keys[random.randrange(len(keys)) :][: random.randint(1, 4)]
        if block[0].startswith(RECORD_KEYS):
            self._losses.lose(machine.name, dict(machine.disk.scan(block[0], block[-1] + b"\0")))
        machine.bad_blocks.corrupt(block)
        machine.note(f"has a corrupt block from {block[0]!r} to {block[-1]!r}")

    def _keep_old_disk(self, random: Random) -> None:
        machine = self._any_machine(random)
        snapshot = machine.disk.snapshot()
        self._stop(machine, 0.2 * random.random())
        self._after(random.uniform(0.1, 2.0), self._restore, machine, snapshot, random)

    def _restore(self, machine: Machine, snapshot: Snapshot, random: Random) -> None:
        """Replace a machine's disk by an old snapshot, if the store can survive that.

        First wait until all other members know of a start of the node that is later than the
        snapshot, because until then no node could detect that the disk is old.
        """
        if not self._world.would_detect_old_disk(machine, snapshot):
            self._after(0.1, self._restore, machine, snapshot, random)
            return
        lost = {
            disk_key: stored
            for disk_key, stored in stored_copies(machine.disk).items()
            if snapshot.get(disk_key) != stored
        }
        if self._losses.may_lose(machine.name, lost) and self._losses.unsound() <= {machine.name}:
            self._losses.lose(machine.name, lost)
            self._swap_disk(machine, snapshot, random.random(), "gets an old copy of its disk")

    def _keep_early_disks(self) -> None:
        self._early_disks = {name: m.disk.snapshot() for name, m in self._world.machines.items()}

    def lose_records(self) -> None:
        """Erase, corrupt or set back a member's disk, in a cluster that has settled.

        No deleted value may come back, although its tombstone has been reaped. In half of the
        runs all machines restart together, and the victim may be the first by some seconds.
        """
        world = self._world
        random = stream(world.plan.seed, "late_losses")
        machine = world.machines[random.choice(world.cluster.ring_state.live)]
        loss = random.choice(("bits", "disk", "log", "old disk", "old disk"))
        if self._losses.unsound() or len(world.cluster.ring_state.live) < 3:
            return
        if loss == "bits":
            for disk_key, stored in list(stored_copies(machine.disk).items())[::3]:
                machine.disk.flip_bit(disk_key, random.randrange(8 * len(stored)))
            machine.note("has corrupt records")
            return
        if loss == "disk":
            self._swap_disk(machine, {}, 0.1, "loses its disk")
            return
        note = "loses its log" if loss == "log" else "gets an old disk"
        self._swap_disk(machine, self._early_disks[machine.name], 0.1, note)
        machine.disk.is_outdated = machine.disk.needs_rebuild = loss == "log"
        if random.random() < 0.5:
            for other in world.machines.values():
                if other is not machine:
                    self._stop(other, random.uniform(0.0, 4.0))

    def _swap_disk(self, machine: Machine, disk: Snapshot, for_s: float, note: str) -> Snapshot:
        """Stop a machine for `for_s`, replace its disk's contents, and return the old contents."""
        self._losses.note_other_disk(machine.name)
        self._stop(machine, for_s)
        before = machine.disk.snapshot()
        machine.disk.restore(disk)
        machine.disk.confirm_rebuild()
        machine.disk.accepts_outdated = False
        machine.has_old_disk = machine.may_refuse = bool(disk)
        machine.note(note)
        return before

    def _recover(self, machine: Machine) -> None:
        """Follow the manual for a node that has refused its disk, even after the faults have ended.

        The operator moves the files aside if the other replicas are intact, and otherwise accepts
        the old records.
        """
        if (
            machine.node is not None
            or not machine.disk.is_outdated
            or machine.disk.accepts_outdated
        ):
            return
        name = machine.name
        stored = stored_copies(machine.disk)
        if self._losses.may_lose(name, stored) and self._losses.unsound() <= {name}:
            self._losses.lose(name, stored)
            self._swap_disk(machine, {}, 0.0, "has its files moved aside")
        else:
            machine.disk.accepts_outdated = True
            machine.note("has its old records accepted")
            machine.start()

    def _unmount(self, random: Random) -> None:
        """Restart several members with empty disks, and schedule the return of their real disks."""
        world = self._world
        members = [world.machines[name] for name in world.cluster.ring_state.live]
        are_known = all(world.would_detect_old_disk(machine, {}) for machine in members)
        if self._losses.unsound() or not are_known:
            self._after(0.1, self._unmount, random)
            return
        absent = self._losses.absent
        victims = random.sample(members, random.randint(2, len(members) - 1))
        if {machine.name for machine in victims}.issuperset(world.plan.node_names):
            # Spare one initial member, or the empty nodes would form a new cluster.
            victims.remove(world.machines[world.plan.node_names[0]])
        for machine in victims:
            note = "starts without its disk"
            absent[machine.name] = self._swap_disk(machine, {}, 0.3 * random.random(), note)
        for name in absent:
            self._clock.after(random.uniform(1.0, 4.0), self._mount, world.machines[name], random)

    def _mount(self, machine: Machine, random: Random) -> None:
        """Give a machine its real disk back, even if the faults have already ended.

        The data that it stored meanwhile is lost, so wait until no other machine has an
        unrepaired loss of the same keys. If the machine has already rebuilt its data, the real
        disk is now an old snapshot, so also wait as `_restore` does.
        """
        losses = self._losses
        name = machine.name
        hidden = stored_copies(machine.disk)
        is_member = name in self._world.cluster.ring_state.live
        is_detected = self._world.would_detect_old_disk(machine, losses.absent[name])
        is_safe = losses.may_lose(name, hidden) and (
            name in losses.rebuilding() or not losses.rebuilding()
        )
        if not is_safe or (is_member and not is_detected):
            self._clock.after(0.1, self._mount, machine, random)
            return
        losses.lose(name, hidden)
        self._swap_disk(
            machine, losses.absent.pop(name), 0.3 * random.random(), "gets its disk back"
        )

    def _lose_domain(self, random: Random) -> None:
        """Erase all disks of a host or zone, as soon as the store guarantees to survive that."""
        world = self._world
        plan = self._world.plan
        kind = random.choice(("host", "zone")) if plan.zones else "host"
        domain = getattr(plan.site(random.choice(self._names)), kind)
        names = [name for name in self._names if getattr(plan.site(name), kind) == domain]
        if not self._may_lose(names):
            self._after(0.1, self._lose_domain, random)
            return
        is_permanent = random.random() < 0.4
        for machine in (world.machines[name] for name in names):
            self._losses.lose(machine.name, stored_copies(machine.disk))
            note = f"loses its disk with the {kind} {domain}"
            self._swap_disk(machine, {}, 2 * random.random(), note)
            if is_permanent:
                machine.destroy()

    def _may_lose(self, names: list[str]) -> bool:
        world = self._world
        state = self._world.cluster.ring_state
        members = [world.machines[name] for name in names if name in state.live]
        return (
            not state.staged  # a staged membership change may be about to alter the ring
            and world.can_lose(names)
            and all(world.would_detect_old_disk(machine, {}) for machine in members)
            and self._losses.are_repaired()
            and not self._losses.unsound()
        )


class Losses:
    """Tracks unrepaired data losses, so that faults never destroy more than the store can survive.

    A disk loses acknowledged data when a bit flips, an old snapshot is restored, or its machine
    is destroyed. If the other owners lost the same data before the repair, no store could
    recover it. So while one machine has an unrepaired loss of a key, no other machine may lose
    data of that key. Likewise, no machine loses its disk permanently while another is still
    rebuilding its disk, because their shared partitions would stay unknown.
    """

    def __init__(self, world: World) -> None:
        self._world = world
        self._open: dict[str, dict[str, list[Siblings]]] = {}
        """The lost copies that may not be repaired yet, by key and then by machine."""
        self._last_versions: dict[str, int] = {}
        """For each machine whose disk was swapped, its membership entry's version before that."""
        self.absent: dict[str, Snapshot] = {}
        """The contents of the unmounted disks that machines will get back, by machine."""

    def note_other_disk(self, name: str) -> None:
        views = [machine.view for machine in self._world.machines.values() if machine.view]
        entries = [view.cluster.members.get(name) for view in views]
        self._last_versions[name] = max((e.version for e in entries if e), default=0)

    def rebuilding(self) -> set[str]:
        """Return the live members whose disk was swapped and whose data is not yet rebuilt."""
        for name, version in list(self._last_versions.items()):
            node = self._world.machines[name].node
            # A snapshot from the middle of a rebuild passes for the real disk, but is incomplete.
            if node is None or node.bootstrap.lacks_any:
                continue
            entry = node.view.cluster.members.get(name)
            if entry and entry.version > version and not entry.stands_in_for:
                del self._last_versions[name]
        return self._last_versions.keys() & self._world.cluster.ring_state.live

    def unsound(self) -> set[str]:
        """Return the members that are destroyed, or whose disk is absent, bad or rebuilding."""
        members = self._world.cluster.ring_state.members
        machines = self._world.machines
        damaged = [name for name in members if machines[name].bad_blocks.ranges]
        in_doubt = {*self.rebuilding(), *self.absent, *damaged}
        return {name for name in members if name in in_doubt or machines[name].destroyed}

    def may_lose(self, name: str, stored: Iterable[bytes]) -> bool:
        """Return whether no machine but `name` has an unrepaired loss of these records' keys."""
        return all(self._losers(key_of(disk_key)) <= {name} for disk_key in stored)

    def are_repaired(self) -> bool:
        return not any(map(self._losers, self._open))

    def lose(self, name: str, stored: dict[bytes, bytes]) -> None:
        """Note that the machine `name` loses the disk records `stored`."""
        for disk_key, before in stored.items():
            lost = self._open.setdefault(key_of(disk_key), {}).setdefault(name, [])
            lost.append(siblings_in(before))

    def _losers(self, key: str) -> set[str]:
        """Return the machines that lost data of `key` which some owner still lacks."""
        lost = self._open.get(key, {})
        copies = self._world.stored_copies(key).values()
        for name in list(lost):
            if all(reconcile([copy, *lost[name]]) == copy for copy in copies):
                del lost[name]
        return set(lost)


def stored_copies(disk: MemoryDisk) -> dict[bytes, bytes]:
    """Return the encoded copies and hints on a disk, by disk key."""
    return dict([*disk.scan(*COPIES), *disk.scan(*HINTS)])


def key_of(disk_key: bytes) -> str:
    """Extract the user's key from the disk key of a copy or a hint."""
    if disk_key.startswith(HINTS[0]):
        return owner_and_key_of_hint(disk_key)[1]
    return key_of_copy(disk_key)
