"""Leader election among several masters that run in this process and talk over loopback."""

import socket

import pytest

from dynamo.errors import NodeFailed
from mapreduce.cluster.consensus.election import Election, Undecided
from mapreduce.errors import TermOver
from tests.support.volumes import Volume, mounted
from tests.support.waiting import wait_until


@pytest.mark.slow
def test_new_leader_has_a_higher_term_and_all_earlier_decisions(masters):
    three = masters(3)
    three.start()
    first = three.leader()
    old = first.leader_info
    assert first.decide("commit:a", "1", old.term) == "1"
    three.end(old.leader)
    second = three.leader()
    assert second.leader_info.term > old.term
    assert second.decided == {"commit:a": "1"}
    assert second.decide("commit:a", "2", second.leader_info.term) == "1"
    three.start(old.leader)
    three.leader()  # wait until all three masters agree on the leader
    wait_until(lambda: three.alive[old.leader].decided == second.decided, "catching up")


@pytest.mark.slow
def test_successor_of_a_resigned_leader_knows_its_decisions(masters):
    three = masters(3)
    three.start()
    first = three.leader()
    old = first.leader_info
    assert first.decide("commit:a", "1", old.term) == "1"
    first.resign()
    wait_until(lambda: not first.leader_info.term, "its end")
    second = three.leader()
    assert second is not first and second.leader_info.term > old.term
    assert second.decided == {"commit:a": "1"}


@pytest.mark.slow
def test_election_calls_with_an_old_term_raise_term_over(masters):
    three = masters(3)
    three.start()
    leader = three.leader()
    old = leader.leader_info.term
    leader.raise_above(old + 10)
    wait_until(lambda: leader.leader_info.term > old, "the new term")
    assert leader.leader_info.term == old + 11
    late = next(one for one in three.alive.values() if one is not leader)
    for call in (
        lambda: late.decide("a", "1", old),
        lambda: late.confirm(old),
        lambda: late.forget(["a"], old),
    ):
        with pytest.raises(TermOver, match=f"term {old} has ended"):
            call()
    leader.confirm(leader.leader_info.term)
    assert leader.decided == {}


@pytest.mark.slow
def test_leader_without_a_majority_steps_down_and_cannot_decide(masters, monkeypatch):
    three = masters(3)
    three.start()
    leader = three.leader()
    term = leader.leader_info.term
    for name in three.addresses.keys() - {leader.leader_info.leader}:
        three.end(name)
    wait_until(lambda: not leader.leader_info.term, "the end of its term")
    monkeypatch.setattr("mapreduce.cluster.consensus.election.DECISION_TIMEOUT_S", 0.2)
    with pytest.raises(Undecided, match="no majority"):
        leader.decide("a", "1", term)


def test_single_master_leads_and_keeps_decisions_across_restarts(masters):
    alone = masters(1)
    terms = []
    for _ in range(3):
        alone.start()
        leader = alone.leader()
        terms.append(leader.leader_info.term)
        assert leader.decide("a", f"by {terms[-1]}", terms[-1]) == f"by {terms[0]}"
        alone.end("m1")
    assert terms == sorted(set(terms))


def test_forgotten_decision_can_be_made_again_with_another_value(masters):
    alone = masters(1)
    alone.start()
    leader = alone.leader()
    term = leader.leader_info.term
    leader.decide("a", "1", term)
    leader.forget(["a", "b"], term)
    assert leader.decide("a", "2", term) == "2"


# pysyncobj leaves its snapshot file open.
@pytest.mark.filterwarnings("ignore:unclosed file .*raft.dump:ResourceWarning")
@pytest.mark.slow
def test_lagging_master_catches_up_after_log_compaction(masters):
    three = masters(3)
    three.start("m1", "m2")
    leader = three.leader()
    for number in range(30):
        leader.decide(f"end:{number}", "x" * 8000, leader.leader_info.term)
    leader._raft.forceLogCompaction()
    wait_until(lambda: len(leader._log) < 5, "compaction")
    three.start("m3")
    wait_until(lambda: three.alive["m3"].decided == leader.decided, "m3 to catch up")
    leader.decide("end:a", "commit", leader.leader_info.term)
    wait_until(lambda: "end:a" in three.alive["m3"].decided, "m3 to follow")


def test_on_change_is_called_when_a_leader_is_elected(masters):
    alone = masters(1)
    changes: list[None] = []
    alone.start(on_change=lambda: changes.append(None))
    alone.leader()
    assert changes


def test_election_binds_only_its_address_and_reports_a_port_in_use(masters, tmp_path):
    three = masters(3)
    three.start("m1")
    port = int(three.addresses["m1"].rpartition(":")[2])
    socket.create_connection(("127.0.0.1", port)).close()
    with pytest.raises(ConnectionRefusedError):
        socket.create_connection(("127.0.0.2", port))
    with pytest.raises(NodeFailed, match=r"m1 can't listen on 127\.0\.0\.1:\d+ for the"):
        Election("m1", three.addresses, tmp_path / "other")


# Damaged and full disks --------------------------------------------------------------------------


@pytest.mark.slow
def test_master_that_lost_its_log_does_not_elect_an_outdated_candidate(masters, tmp_path):
    three = masters(3)
    three.start("m1", "m2")
    leader = three.leader()
    assert leader.decide("end:a", "commit", leader.leader_info.term) == "commit"
    wait_until(lambda: three.alive["m2"].decided == three.alive["m1"].decided, "both")
    three.end("m1")
    three.end("m2")
    (tmp_path / "m2" / "raft.journal").write_bytes(b"")
    three.start("m2", "m3")  # m3 never saw the decision, and m2 has lost it
    assert "lost its log" in three.alive["m2"].trouble
    candidate = three.alive["m3"]._raft
    wait_until(lambda: candidate.raftCurrentTerm >= 4, "several elections without a winner")
    assert not any(one.leader_info.leader or one.leader_info.term for one in three.alive.values())
    three.start("m1")
    leader = three.leader()
    assert leader is not three.alive["m2"]
    assert leader.decided == {"end:a": "commit"}
    wait_until(lambda: not three.alive["m2"].trouble, "m2 to catch up")
    three.end("m1")
    assert three.leader().decided == {"end:a": "commit"}


def test_single_master_continues_with_the_readable_part_of_a_damaged_log(masters, tmp_path, caplog):
    alone = masters(1)
    alone.start()
    leader = alone.leader()
    leader.decide("end:a", "commit", leader.leader_info.term)
    alone.end("m1")
    journal = tmp_path / "m1" / "raft.journal"
    for damaged, decided in (
        (journal.read_bytes().rstrip(b"\0") + b"garbage" * 9, {"end:a": "commit"}),
        (b"", {}),
    ):
        journal.write_bytes(damaged)
        caplog.clear()
        alone.start()
        leader = alone.leader()
        wait_until(lambda one=leader: not one.trouble, "a vote")
        assert leader.decided == decided
        assert "m1: " in caplog.text
        assert "renamed. Decisions about runs that were ending are lost" in caplog.text
        alone.end("m1")


@pytest.fixture
def volume_of_m3(tmp_path):
    yield from mounted(Volume, tmp_path / "m3")


@pytest.mark.slow
def test_leader_with_a_full_disk_steps_down_and_rejoins_when_space_is_free(
    volume_of_m3, masters, monkeypatch, caplog
):
    monkeypatch.setattr("mapreduce.cluster.consensus.raftlog.RESERVED_BYTES", 4096)
    monkeypatch.setattr("mapreduce.cluster.consensus.election.DECISION_TIMEOUT_S", 0.5)
    three = masters(3)
    three.start()
    full = three.alive["m3"]
    if (first := three.leader()) is not full:
        first.resign()
        wait_until(lambda: full.leader_info.term, "m3 to lead")
    term = full.leader_info.term
    volume_of_m3.fill(but_bytes=0)
    with pytest.raises(Undecided):
        for number in range(10):
            full.decide(f"end:{number}", "x" * 2000, term)
    assert not full.leader_info.term
    assert "No space left on device" in full.trouble
    others = [three.alive["m1"], three.alive["m2"]]
    wait_until(lambda: any(one.leader_info.term > term for one in others), "another")
    leader = next(one for one in others if one.leader_info.term)
    leader.decide("end:b", "commit", leader.leader_info.term)
    assert "end:b" not in full.decided
    volume_of_m3.make_room()
    wait_until(lambda: full.decided == leader.decided, "it to follow")
    assert not full.trouble
    said = [record.getMessage() for record in caplog.records]
    assert ["until there is space" in line for line in said] == [True, False]
    assert "m3 can write its log again" in said[1]


@pytest.mark.slow
def test_master_lists_the_peers_that_it_does_not_hear_from(masters):
    three = masters(3)
    three.start("m1", "m2")
    wait_until(lambda: three.alive["m1"].unheard == ["m3"], "that m1 misses m3")
    three.start("m3")
    wait_until(lambda: all(one.unheard == [] for one in three.alive.values()), "all are heard")


def test_raft_library_leaves_the_socket_module_usable() -> None:
    assert socket.inet_ntop(socket.AF_INET, bytes([127, 0, 0, 1])) == "127.0.0.1"
