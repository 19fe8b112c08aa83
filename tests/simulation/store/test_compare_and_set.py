"""Compare-and-set on the real node code is linearizable.

The tests use random faults, and scripted schedules that expose plausible implementation mistakes.
"""

from dataclasses import replace
from functools import partial
from itertools import count

import pytest

from dynamo.errors import CorruptData
from dynamo.protocol.messages import (
    Accept,
    Commit,
    CommitPlan,
    Envelope,
    ErrorReply,
    Get,
    Item,
    Put,
    Round,
    RoundReply,
    StageChange,
    Verdict,
    Winner,
)
from dynamo.protocol.paxos import open_proposals, proposer
from dynamo.protocol.paxos import round as rounds
from dynamo.protocol.paxos.acceptor import Acceptor
from dynamo.protocol.paxos.caller import BALLOTS_PER_S, Call, Doubts
from dynamo.protocol.paxos.proposer import Proposer
from dynamo.protocol.paxos.records import Records
from dynamo.protocol.replica.replica import Replica
from dynamo.protocol.requests.coordinator import BALLOT_LEAD
from dynamo.simulation import registers
from dynamo.simulation.network import both_ways
from dynamo.simulation.plan import Plan
from dynamo.simulation.registers import RegisterClient, Registers
from dynamo.simulation.world import World
from dynamo.values.cluster import Change, ChangeKind, Phase
from dynamo.values.register import ABSENT
from dynamo.values.ring import ACCEPTED
from tests.support import lengths

KEY = "key1"


@lengths.seeds(quick=2, in_ci=30, long=2000, shares=10)
def test_histories_are_linearizable_under_faults(seeds, monkeypatch):
    for seed in seeds:
        # Runs have few writes, so the list of recent winners must be short in order to overflow.
        monkeypatch.setattr(rounds, "WINNERS", (1, 2, 2, 64)[seed % 4])
        seen, problems = registers.simulate(registers.plan_of_seed(seed))
        assert not problems
        assert seen.verdicts[Verdict.YES]


@pytest.mark.slow
def test_giving_up_a_corrupt_record_frees_a_torn_owner_and_one_that_has_lost_its_disk(monkeypatch):
    monkeypatch.setattr(rounds, "WINNERS", 2)
    assert not registers.simulate(registers.plan_of_seed(1353))[1]


class Stage:
    """A simulated cluster without random faults, and with the clients Ann and Bob."""

    def __init__(self, nodes=3, changes=0, **settings):
        settings = replace(Plan.settings, **{"anti_entropy_s": 0.0, **settings})
        self.world = World(Plan(1, nodes=nodes, changes=changes, steady=True, settings=settings))
        self.machines, self.seen, self._cut = self.world.machines, Registers(), []
        self.ann, self.bob = (RegisterClient(name, self.world, self.seen) for name in "AB")
        self.world.network.receivers["other"] = lambda envelope: True
        self.is_lost = lambda envelope: False
        send = self.world.network.send
        self.world.network.send = lambda envelope: self.is_lost(envelope) or send(envelope)
        self.wait()

    def wait(self, for_s=3.0):
        self.world.clock.run(for_s=for_s)

    def until(self, condition):
        self.world.clock.run(until=condition, for_s=60.0)
        assert condition()

    def cut_off(self, *names):
        """Disconnect these machines from the others, after healing the previous partition."""
        self.world.network.unblock(self._cut)
        self._cut = both_ways(names, [name for name in self.machines if name not in names])
        self.world.network.block(self._cut)

    def create(self, client, via):
        client.write(KEY, ABSENT, client.name.encode(), via=via)
        self.until(lambda: client.verdict)
        return client.verdict

    def read(self, client, via):
        self.wait(0.01)  # without a gap, successive calls would be treated as concurrent
        client.read(KEY, via)
        self.until(lambda: client.verdict)
        return self.seen.values[client.versions[KEY]]

    def send(self, node, message):
        self.world.network.send(Envelope("other", node, message))

    def lose_disk(self, name):
        self.machines[name].crash()
        self.machines[name].disk.restore({})
        self.machines[name].start()


# Schedules, each with the mistake that it catches -------------------------------------------------


def two_at_once():
    stage = Stage()
    stage.ann.write(KEY, ABSENT, b"A", via="n1")
    stage.create(stage.bob, via="n2")
    stage.until(lambda: stage.ann.verdict)
    return stage


def no_promises(patch):
    patch.setattr(Records, "promised", lambda self, key: 0)


def owners_are_divided():
    stage = Stage(nodes=4)
    first, second, third = stage.world.owners(KEY)
    stage.cut_off(second, third)
    stage.wait()
    stage.create(stage.ann, via=first)
    assert stage.create(stage.bob, via=second) is Verdict.YES
    return stage


def fallbacks_vote(patch):
    def rings(self, key):
        return [[place.node for place in self._view.placements(key, 0, self._members.up)]]

    patch.setattr(Proposer, "_rings", rings)
    patch.setattr(Acceptor, "obstacle", lambda self, key: "")


def a_voter_loses_its_disk():
    stage = Stage()
    stage.cut_off("n3")
    assert stage.create(stage.ann, via="n1") is Verdict.YES
    stage.cut_off("n1")
    stage.lose_disk("n2")
    stage.wait()
    stage.create(stage.bob, via="n3")
    return stage


def an_empty_disk_votes(patch):
    patch.setattr(Acceptor, "obstacle", lambda self, key: "")


def a_write_follows_the_copying():
    """Replace n3 with n4, and isolate n1 and n3 before they learn that n4 has copied the data."""
    stage = Stage(changes=1)
    stage.send("n1", StageChange(1, Change(ChangeKind.REPLACE, "n3", by="n4", address="n4")))
    stage.wait()
    stage.send("n1", CommitPlan(2, stage.world.cluster.ring_state.ring_version))
    new = stage.machines["n4"].view
    stage.until(lambda: new.table.phase is Phase.SWITCHING)
    stage.cut_off("n2", "n4")
    stage.create(stage.ann, via="n1")
    stage.create(stage.bob, via="n4")
    return stage


def only_one_ring_votes(patch):
    patch.setattr(Proposer, "_rings", lambda self, key: [self._view.ring.preference_list(key, 3)])


def power_fails_everywhere():
    stage = Stage()
    stage.create(stage.ann, via="n1")
    for machine in stage.machines.values():
        machine.crash()
        machine.disk.crash()
        machine.start()
    stage.wait()
    assert stage.create(stage.bob, via="n2") is not Verdict.AGAIN
    return stage


def no_fsync(patch):
    merge = Replica.merge
    patch.setattr(Replica, "merge", lambda self, key, copy, durable: merge(self, key, copy, False))


def commits_are_lost():
    stage = Stage()
    stage.is_lost = lambda envelope: isinstance(envelope.message, Commit)
    stage.create(stage.ann, via="n1")
    stage.cut_off("n1")
    stage.read(stage.bob, via="n2")
    return stage


def the_answer_precedes_the_commit(patch):
    send = Proposer._send

    def hasty(self, pending, trip, now):
        if isinstance(trip, Commit):
            pending.rings = [[self._view.me]]
        return send(self, pending, trip, now)

    patch.setattr(Proposer, "_send", hasty)


def the_answer_is_lost():
    stage = Stage()
    stage.is_lost = lambda envelope: envelope.receiver == "A"
    stage.ann.write(KEY, ABSENT, b"A", via="n1")
    stage.wait(0.5)
    stage.is_lost = lambda envelope: False
    stage.until(lambda: stage.ann.verdict)
    stage.read(stage.bob, via="n2")
    return stage


def no_winners(patch):
    patch.setattr(rounds, "Winner", lambda ballot, call, version: Winner(ballot, 0, version))


def only_the_proposer_accepts():
    stage = Stage()
    stage.is_lost = lambda envelope: isinstance(envelope.message, Accept)
    assert stage.create(stage.ann, via="n1") is Verdict.AGAIN
    stage.cut_off("n1")
    stage.is_lost = lambda envelope: False
    stage.wait()
    assert [stage.read(client, via="n2") for client in (stage.ann, stage.bob)] == [None, None]
    stage.cut_off("n3")
    stage.wait()
    stage.create(stage.bob, via="n1")
    stage.read(stage.bob, via="n1")
    return stage


def a_look_settles_a_doubt(patch):
    patch.setattr(Doubts, "ballot", lambda self, key: 0)


def a_node_repeats_a_write_that_was_chosen():
    """Fill n1's disk in the middle of a Paxos round, so the next node repeats the request."""
    stage = Stage()
    stage.is_lost = lambda envelope: isinstance(envelope.message, Commit)
    stage.ann.timeout_s = 0.0
    stage.ann.write(KEY, ABSENT, b"A", via="n1")
    stage.until(lambda: stage.machines["n2"].node.records.accepted(KEY).ballot)
    stage.machines["n1"].fill_disk()
    stage.until(lambda: stage.ann.verdict)
    stage.is_lost = lambda envelope: False
    stage.create(stage.bob, via="n2")
    assert stage.read(stage.bob, via="n2") == b"A"
    return stage


def a_repetition_speaks_for_the_ballot(patch):
    patch.setattr(proposer, "is_first_try", lambda request: True)


@pytest.mark.parametrize(
    ("schedule", "mistake"),
    [
        (two_at_once, no_promises),
        (owners_are_divided, fallbacks_vote),
        (a_voter_loses_its_disk, an_empty_disk_votes),
        (a_write_follows_the_copying, only_one_ring_votes),
        (power_fails_everywhere, no_fsync),
        (commits_are_lost, the_answer_precedes_the_commit),
        (the_answer_is_lost, no_winners),
        (only_the_proposer_accepts, a_look_settles_a_doubt),
        (a_node_repeats_a_write_that_was_chosen, a_repetition_speaks_for_the_ballot),
    ],
)
def test_scripted_run_exposes_an_injected_paxos_bug(schedule, mistake, monkeypatch):
    stage = schedule()
    assert not stage.seen.violations(stage.world)
    mistake(monkeypatch)
    stage = schedule()
    assert stage.seen.violations(stage.world)


# Individual protocol rules -----------------------------------------------------------------------


def test_wiped_node_serves_gets_after_copying_a_quorum_but_votes_only_after_all():
    stage = Stage(nodes=5, n=5, r=3, w=3, anti_entropy_s=2.0)
    stage.cut_off("n1")
    stage.lose_disk("n2")
    stage.wait(10.0)
    for _ in range(2):
        assert stage.machines["n2"].node.replica.has_complete(KEY)
        assert stage.machines["n2"].node.acceptor.obstacle(KEY).endswith("copy from n1")
        stage.machines["n2"].crash()
        stage.machines["n2"].start()
        stage.wait(10.0)
    stage.cut_off()
    stage.until(lambda: not stage.machines["n2"].node.acceptor.obstacle(KEY))


def test_outcome_is_unknown_if_the_record_of_a_successful_write_was_evicted(monkeypatch):
    monkeypatch.setattr(rounds, "WINNERS", 2)
    stage = Stage()
    stage.is_lost = lambda envelope: envelope.receiver == "A"
    stage.ann.write(KEY, ABSENT, b"A", via="n1")
    stage.wait(0.1)
    stage.read(stage.bob, via="n1")
    for value in b"1", b"2":
        stage.bob.write(KEY, stage.bob.versions[KEY], value, via="n1")
        stage.until(lambda: stage.bob.verdict)
    stage.is_lost = lambda envelope: False
    stage.until(lambda: stage.ann.verdict)
    assert stage.ann.verdict is Verdict.UNKNOWN


def test_tombstone_is_not_reaped_while_a_proposal_holds_the_deleted_value(monkeypatch):
    def stays(self, reserved):
        if reserved.startswith(ACCEPTED):
            raise CorruptData("not yet")

    stage = Stage(reap_after_s=3.0, anti_entropy_s=1.0)
    stage.create(stage.ann, via="n1")
    stage.send("n1", Put(1, (Item(KEY, None),), stage.world.wall + 1))
    with monkeypatch.context() as patch:
        patch.setattr(Records, "before_drop", stays)
        stage.wait(20.0)
        assert all(copy.context for copy in stage.world.stored_copies(KEY).values())
    stage.wait(30.0)
    assert not registers.records_in(stage.world)
    assert not any(copy.context for copy in stage.world.stored_copies(KEY).values())


def test_a_chosen_proposal_is_committed_before_it_is_reaped():
    stage = Stage(reap_after_s=3.0)
    stage.is_lost = lambda envelope: isinstance(envelope.message, Commit)
    assert stage.create(stage.ann, via="n1") is Verdict.AGAIN
    stage.until(
        lambda: not any(key.startswith(ACCEPTED) for key in registers.records_in(stage.world))
    )
    assert [copy.values for copy in stage.world.stored_copies(KEY).values()] == [(b"A",)] * 3


def test_node_with_a_corrupt_proposal_does_not_vote_until_repaired():
    stage = Stage()
    stage.cut_off("n3")
    stage.is_lost = lambda envelope: isinstance(envelope.message, Commit)
    stage.create(stage.ann, via="n1")
    stage.is_lost = lambda envelope: False
    stage.cut_off("n1")
    disk = stage.machines["n2"].disk
    [record] = (key for key, _ in disk.scan(b"v", b"w") if ACCEPTED.encode() in key)
    disk.flip_bit(record, 100)
    stage.wait()
    assert stage.create(stage.bob, via="n3") is Verdict.AGAIN
    stage.cut_off()
    stage.wait(10.0)
    stage.cut_off("n1")
    assert stage.read(stage.bob, via="n3") == b"A"


def test_paxos_records_are_discarded_even_if_the_scan_hits_corrupt_data(monkeypatch):
    stage = Stage()
    stage.create(stage.ann, via="n1")
    stage.wait()
    machine = stage.machines["n2"]
    records = machine.node.records
    assert records.promised(KEY)

    def corrupt(start, stop):
        raise CorruptData("a block fails its checksum")

    monkeypatch.setattr(machine.disk, "outlines", corrupt)
    records.discard(machine.view.partition_of(KEY))
    assert not records.promised(KEY)
    assert machine.node.replica.read(KEY).values == (b"A",)


def test_node_clock_far_ahead_does_not_expire_a_lease():
    stage = Stage()
    stage.ann.write(KEY, ABSENT, b"A", ttl_s=100.0, via="n1")
    stage.until(lambda: stage.ann.verdict)
    stage.machines["n2"].set_clock(86400.0)
    assert stage.create(stage.bob, via="n2") is Verdict.NO


@pytest.mark.parametrize("is_forwarded", [False, True])
def test_a_clock_that_was_ahead_does_not_block_a_lock(is_forwarded, monkeypatch):
    monkeypatch.setattr(rounds, "WINNERS", 2)
    stage = Stage(nodes=4)
    via = next(one for one in stage.machines if (one in stage.world.owners(KEY)) != is_forwarded)
    stage.ann.skew_s = 300.0
    for client in stage.ann, stage.bob, stage.bob:
        assert [stage.create(client, via) for _ in range(2)] == [Verdict.YES, Verdict.NO]
        client.write(KEY, client.versions[KEY], None, via=via)
        stage.until(partial(getattr, client, "verdict"))
        assert client.verdict is Verdict.YES


def test_retried_write_succeeds_if_its_expected_version_is_still_current(monkeypatch):
    monkeypatch.setattr(rounds, "WINNERS", 1)
    stage = Stage()
    stage.ann.skew_s = 300.0
    stage.create(stage.ann, via="n1")
    stage.is_lost = lambda envelope: True
    stage.bob.write(KEY, stage.ann.versions[KEY], b"B", via="n1")
    stage.is_lost = lambda envelope: False
    stage.until(lambda: stage.bob.verdict)
    assert stage.bob.verdict is Verdict.YES


def test_client_with_a_slow_clock_catches_up_with_competing_ballots():
    now = 0.0
    call = Call(Put(0, (Item(KEY, b"A"),), 0.0), "", 1, Doubts(), lambda: now, lambda: now)
    while call.next_request(1).round.ballot <= (others := int((now + 300) * BALLOTS_PER_S)):
        now += 0.1
        call.is_ended_by(RoundReply(1, Verdict.AGAIN, promised=others))
        assert now < 0.5


def test_client_with_a_fast_clock_is_not_starved_by_later_clients():
    stage, ids = Stage(), count(1)

    def next_round(reply=None):
        ballot = int(stage.world.wall * BALLOTS_PER_S) + next(ids)
        stage.send("n1", Get(next(ids), (KEY,), round=Round(ballot, 0, 1, stage.world.wall)))
        return True

    stage.world.network.receivers["other"] = next_round
    for _ in range(4):
        next_round()
    stage.ann.skew_s = 300.0
    assert stage.create(stage.ann, via="n1") is Verdict.YES


def fill_disks(stage, *names):
    for name in names:
        stage.machines[name].crash()
        stage.machines[name].fill_disk(has_reserve=True)
        stage.machines[name].start()
    stage.wait()


@pytest.mark.parametrize("full", [2, 3])
def test_lock_on_full_disks_is_readable_and_writes_report_the_full_disk(full):
    stage = Stage(nodes=4)
    stage.create(stage.ann, via="n1")
    stage.wait()
    fill_disks(stage, *stage.world.owners(KEY)[:full])
    for id, via in enumerate(stage.machines, 1):
        assert (stage.read(stage.bob, via), stage.bob.verdict) == (b"A", Verdict.YES)
        call = Call(
            Put(0, (Item(KEY, None),), 0.0), "", id, Doubts(), lambda: stage.world.wall, float
        )
        refusal = ask(stage, via, call.next_request(id))
        assert refusal.is_disk_full and refusal.is_unwritten and "is full" in refusal.detail


def test_read_on_full_disks_skips_the_replica_that_missed_the_write():
    stage = Stage()
    first, second, third = stage.world.owners(KEY)
    fill_disks(stage, first)
    assert stage.create(stage.ann, via=first) is Verdict.YES
    fill_disks(stage, second, third)
    for via in second, third:
        assert (stage.read(stage.bob, via), stage.bob.verdict) == (b"A", Verdict.YES)


# Open proposals -----------------------------------------------------------------------------------


def ask(stage, node, request):
    replies = []
    stage.world.network.receivers["other"] = lambda one: replies.append(one.message) or True
    stage.send(node, request)
    stage.until(lambda: replies)
    return replies[0]


def open_values(stage, prefix=""):
    values_of = open_proposals.values_of
    return {name: sorted(values_of(partial(ask, stage, name), prefix)) for name in stage.machines}


def test_proposal_accepted_by_one_node_stays_open_until_a_round_finishes_it(monkeypatch):
    monkeypatch.setattr(open_proposals, "PAGE_KEYS", 2)
    stage, keys = Stage(), [KEY, *(f"other{number}" for number in range(20))]
    stage.is_lost = lambda envelope: isinstance(envelope.message, Accept)
    for key in keys:
        stage.ann.write(key, ABSENT, key.encode(), via="n1")
    stage.wait(registers.TIMEOUT_S + 10)
    assert open_values(stage) == {"n1": sorted(map(str.encode, keys)), "n2": [], "n3": []}
    assert open_values(stage, KEY)["n1"] == [KEY.encode()]
    stage.is_lost = lambda envelope: False
    assert stage.create(stage.bob, via="n1") is Verdict.NO
    stage.wait()
    assert open_values(stage, KEY) == {"n1": [], "n2": [], "n3": []}


def test_read_can_complete_another_clients_open_proposal():
    stage = Stage()
    stage.is_lost = lambda envelope: isinstance(envelope.message, Accept | Commit)
    stage.ann.write(KEY, ABSENT, b"A", via="n1")
    stage.wait(registers.TIMEOUT_S + 10)
    stage.is_lost = lambda envelope: False
    for settle, values in (False, ()), (True, (b"A",)):
        call = Call(Get(0, (KEY,)), "", 1, Doubts(), lambda: stage.world.wall, float, settle)
        assert ask(stage, "n1", call.next_request(1 + settle)).copy.values == values


def test_simulation_does_not_blame_the_lone_caller_for_an_open_proposal():
    stage = Stage()
    stage.is_lost = lambda envelope: isinstance(envelope.message, Accept)
    assert stage.create(stage.ann, via=stage.world.owners(KEY)[0]) is Verdict.AGAIN
    stage.wait(10.0)
    stage.is_lost = lambda envelope: False
    assert registers._lone_caller_succeeds(stage.world, stage.seen, KEY)
    assert not stage.seen.violations(stage.world)


def test_highest_ballot_that_a_node_accepts_can_still_be_outbid():
    stage = Stage()
    highest = BALLOT_LEAD + int((stage.world.wall - 1) * BALLOTS_PER_S)
    assert isinstance(ask(stage, "n1", Get(1, (KEY,), round=Round(1 << 62, 0, 1, 0.0))), ErrorReply)
    assert ask(stage, "n1", Get(2, (KEY,), round=Round(highest, 0, 1, 0.0))).verdict is Verdict.YES
    assert stage.create(stage.ann, via="n1") is Verdict.YES
