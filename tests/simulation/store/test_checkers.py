"""Tests of each consistency checker on small handwritten histories."""

from collections import Counter
from dataclasses import replace

import pytest

from dynamo.simulation.checkers import (
    check,
    differing_copies,
    false_siblings,
    forgotten_hints,
    invented_values,
    lost_writes,
    misplaced_copies,
    not_converged,
    resurrected,
    thin_writes,
    wrong_lists,
)
from dynamo.simulation.history import History, Operation
from dynamo.simulation.plan import Plan
from dynamo.simulation.run import simulate
from dynamo.simulation.writes import Violation, Writes
from dynamo.values.versions import EMPTY, Dot, Siblings, Version

OWNERS = ("n1", "n2", "n3")


class HistoryBuilder:
    """Builds a history of sequential operations on one key, one per second."""

    def __init__(self) -> None:
        self.history = History()

    def put(self, value: bytes | None, *saw: Operation, **changes: object) -> Operation:
        """Add a write whose context covers the writes in `saw`, and is otherwise empty."""
        context = {f"actor of {op.number}": 1 for op in saw}
        kind = "put" if value is not None else "delete"
        operation = Operation(kind, "key", value, context, tuple(op.written_at for op in saw))
        return self._done(operation, changes)

    def blind(self, value: bytes | None, **changes: object) -> Operation:
        kind = "put" if value is not None else "delete"
        return self._done(Operation(kind, "key", value), changes)

    def get(self, *returned: Operation, **changes: object) -> Operation:
        versions = tuple(
            Version(Dot(f"actor of {op.number}", 1), op.value, op.written_at) for op in returned
        )
        siblings = Siblings({version.dot.actor: 1 for version in versions}, versions)
        return self._done(Operation("get", "key", siblings=siblings), changes)

    def lists(self, *keys: str, **changes: object) -> Operation:
        return self._done(Operation("list", "k", listed=[*keys]), changes)

    def _done(self, operation: Operation, changes: dict[str, object]) -> Operation:
        self.history.begin(operation, float(len(self.history.operations)), 0.0)
        operation.ended_at = operation.began_at + 0.9
        operation.succeeded = True
        operation.nodes = OWNERS[:2]
        if operation.kind in ("put", "delete"):
            self.history.deliveries["key", operation.written_at] += 1
        for name, value in changes.items():
            setattr(operation, name, value)
        return operation

    @property
    def gets(self) -> list[Operation]:
        return list(self.history.of_kind("get"))

    def lost(self) -> list[Violation]:
        return list(lost_writes("key", Writes("key", self.history), self.gets, OWNERS, 2))

    def false_siblings(self) -> list[Violation]:
        writes = Writes("key", self.history)
        return list(false_siblings("key", writes, self.gets))

    def lost_though_reaped(self, reap_after_s: float) -> list[Violation]:
        writes = Writes("key", self.history, reap_after_s)
        return list(lost_writes("key", writes, self.gets, OWNERS, 2))

    def resurrected(self) -> list[Violation]:
        writes = Writes("key", self.history)
        return list(resurrected("key", writes, self.gets, OWNERS, 2))


# Lost writes -------------------------------------------------------------------------------------


def test_get_that_misses_an_acknowledged_write_is_a_violation() -> None:
    builder = HistoryBuilder()
    builder.put(b"1")
    builder.get()
    [violation] = builder.lost()
    assert violation.rule == "lost write"
    assert "put 1 key 1 (0.0000 to 0.9000) was acknowledged" in violation.text


def test_a_get_need_not_return_unacknowledged_or_later_writes() -> None:
    builder = HistoryBuilder()
    builder.put(b"1", succeeded=False)
    builder.put(b"2", ended_at=2.5)
    builder.get()
    assert builder.lost() == []


def test_a_get_need_not_return_hinted_writes_before_they_are_delivered() -> None:
    builder = HistoryBuilder()
    builder.put(b"1", nodes=("n1", "n4"))
    builder.get()
    assert builder.lost() == []
    builder.get(client="reader")
    assert len(builder.lost()) == 1


def test_write_replaced_through_a_chain_of_writes_is_not_reported_lost() -> None:
    builder = HistoryBuilder()
    one = builder.put(b"1")
    two = builder.put(b"2", one, succeeded=False)
    three = builder.put(b"3", two)
    builder.get(three)
    deleted = builder.put(None, three)
    builder.get(deleted)
    assert builder.lost() == []


def test_get_of_a_stale_version_is_reported_as_a_lost_write() -> None:
    builder = HistoryBuilder()
    one = builder.put(b"1")
    builder.put(b"2", one)
    builder.get(one)
    assert [violation.rule for violation in builder.lost()] == ["lost write"]


def test_write_is_reported_lost_if_a_get_returns_only_its_sibling() -> None:
    builder = HistoryBuilder()
    builder.put(b"1")
    sibling = builder.put(b"2")
    builder.get(sibling)
    assert len(builder.lost()) == 1


def test_later_blind_write_supersedes_an_earlier_write_but_not_the_reverse() -> None:
    builder = HistoryBuilder()
    early = builder.blind(b"1")
    late = builder.blind(b"2")
    builder.get(late)
    assert builder.lost() == []
    builder.get(early)
    assert len(builder.lost()) == 1


def test_write_that_began_after_a_get_does_not_excuse_an_empty_result() -> None:
    builder = HistoryBuilder()
    builder.put(b"1")
    get = builder.get()
    late = builder.blind(b"2")
    assert get.siblings is not None
    get.siblings = Siblings({}, (Version(Dot("a", 1), b"2", late.written_at),))
    # The get returns a write from the future, which is left to `invented_values` to detect.
    assert builder.lost() == []
    get.siblings = EMPTY
    assert len(builder.lost()) == 1


def test_a_write_without_fsync_may_be_lost_only_by_a_crash() -> None:
    builder = HistoryBuilder()
    builder.put(b"1", durable=False)
    one = builder.put(b"2")
    unsynced = builder.put(b"3", one, durable=False)
    builder.get()
    assert len(builder.lost()) == 3  # nothing has crashed
    builder.history.crashed_at.append(unsynced.began_at + 0.5)
    assert builder.lost() == []


def test_an_ephemeral_write_may_be_lost_after_its_expiry_or_a_membership_change() -> None:
    for expires_after_s, changed_at, lost in ((9.0, [], 1), (2.5, [], 0), (9.0, [0.5], 0)):
        builder = HistoryBuilder()
        builder.put(b"1", ephemeral=True, durable=False, ttl_s=expires_after_s)
        builder.history.changed_at += changed_at
        builder.put(b"2", succeeded=False)
        builder.get()
        assert len(builder.lost()) == lost


def test_the_delete_of_an_ephemeral_value_may_be_lost_after_its_expiry() -> None:
    for expires_after_s, lost in ((9.0, 1), (2.5, 0)):
        builder = HistoryBuilder()
        one = builder.put(b"1", ephemeral=True, ttl_s=expires_after_s, succeeded=False)
        builder.put(None, one)
        builder.get()
        assert len(builder.lost()) == lost


@pytest.mark.long
def test_in_the_simulation_some_writes_without_fsync_are_lost() -> None:
    """Simulated disks really lose unsynced writes, so the checker has to exempt those writes."""
    for seed in range(1, 100):
        run = simulate(replace(Plan.drawn(seed), careless=0.5, blackouts=4))
        assert not run.violations
        for operation in run.history.operations:
            operation.durable = True
        for key in run.plan.key_names:
            gets = [op for op in run.history.of_kind("get") if op.key == key and op.succeeded]
            owners = run.plan.node_names
            if list(lost_writes(key, Writes(key, run.history), gets, owners, 2)):
                return
    raise AssertionError("in 100 seeds no write without fsync was lost")


# Deletes -----------------------------------------------------------------------------------------


def test_get_of_a_deleted_value_is_reported_as_a_resurrection() -> None:
    builder = HistoryBuilder()
    one = builder.put(b"1")
    two = builder.put(b"2", one)
    deleted = builder.put(None, two)
    builder.get(deleted)
    assert builder.resurrected() == []
    builder.get(two)
    builder.get(one)  # the delete also covers value 1, because value 2 replaced it
    assert [violation.rule for violation in builder.resurrected()] == ["resurrected"] * 2
    assert "which 's delete 3 key (2.0000 to 2.9000) had deleted" in builder.resurrected()[0].text


def test_a_delete_does_not_affect_siblings_that_it_had_not_seen() -> None:
    builder = HistoryBuilder()
    one, sibling = builder.put(b"1"), builder.put(b"2")
    builder.put(None, one)
    builder.get(sibling)
    assert builder.resurrected() == []


def test_deleted_write_restored_by_a_duplicate_delivery_is_a_violation() -> None:
    builder = HistoryBuilder()
    one = builder.put(b"1")
    builder.put(None, one)
    get = builder.get(one)
    builder.history.deliveries["key", one.written_at] = 2
    assert get.siblings is not None
    [version] = get.siblings.versions
    again = version._replace(dot=Dot("another actor", 1))
    get.siblings = get.siblings._replace(versions=(again,))
    assert len(builder.resurrected()) == 1


def test_value_may_be_read_after_a_failed_unfinished_or_hinted_delete() -> None:
    for changes in ({"succeeded": False}, {"ended_at": 9.0}, {"nodes": ("n1", "n4")}):
        builder = HistoryBuilder()
        one = builder.put(b"1")
        builder.put(None, one, **changes)
        builder.get(one)
        assert builder.resurrected() == []


def test_a_blind_delete_deletes_everything_that_was_written_before() -> None:
    builder = HistoryBuilder()
    everywhere, elsewhere = builder.put(b"1", nodes=OWNERS), builder.put(b"2")
    builder.blind(None)
    later = builder.put(b"3", nodes=OWNERS)
    builder.get(later)
    assert builder.resurrected() == []
    builder.get(everywhere, elsewhere)
    assert len(builder.resurrected()) == 2


def test_get_may_omit_a_tombstone_only_after_the_reaping_delay() -> None:
    builder = HistoryBuilder()
    one = builder.put(b"1")
    builder.put(None, one)
    builder.get()
    assert len(builder.lost()) == 2
    assert len(builder.lost_though_reaped(9.0)) == 2
    assert builder.lost_though_reaped(0.5) == []


def test_reaped_tombstone_does_not_excuse_a_lost_sibling() -> None:
    builder = HistoryBuilder()
    one = builder.put(b"1")
    builder.put(b"2")
    builder.put(None, one)
    builder.get()
    assert len(builder.lost_though_reaped(0.5)) == 1


def test_delete_that_reached_no_node_does_not_excuse_a_lost_write() -> None:
    builder = HistoryBuilder()
    one = builder.put(b"1")
    deleted = builder.put(None, one, succeeded=False)
    builder.history.deliveries["key", deleted.written_at] = 0
    builder.get()
    assert len(builder.lost_though_reaped(0.5)) == 1


# False siblings ----------------------------------------------------------------------------------


def test_concurrent_writes_may_be_siblings() -> None:
    builder = HistoryBuilder()
    one, two = builder.put(b"1"), builder.put(b"2")
    builder.get(one, two)
    assert builder.false_siblings() == []


def test_version_returned_with_its_ancestor_is_a_false_sibling() -> None:
    builder = HistoryBuilder()
    one = builder.put(b"1")
    two = builder.put(b"2", one)
    three = builder.put(b"3", two)
    builder.get(one, three)
    [violation] = builder.false_siblings()
    assert "whose writer had seen it" in violation.text


def test_get_that_returns_the_same_write_twice_is_a_violation() -> None:
    builder = HistoryBuilder()
    one = builder.put(b"1")
    get = builder.get(one)
    assert get.siblings is not None
    [version] = get.siblings.versions
    twice = (version, version._replace(dot=Dot("another actor", 1)))
    get.siblings = get.siblings._replace(versions=twice)
    assert "twice" in builder.false_siblings()[0].text


def test_repeated_delete_may_leave_an_ephemeral_and_a_regular_tombstone() -> None:
    builder = HistoryBuilder()
    get = builder.get(builder.put(None))
    assert get.siblings is not None
    [lasting] = get.siblings.versions
    for actor, violations in (("another actor~", 0), ("another actor", 2)):
        twice = (lasting, lasting._replace(dot=Dot(actor, 1)))
        get.siblings = get.siblings._replace(versions=twice)
        assert len(builder.false_siblings()) == violations


# Other rules -------------------------------------------------------------------------------------


def test_version_never_written_and_dot_shared_by_two_writes_are_violations() -> None:
    builder = HistoryBuilder()
    one, two = builder.put(b"1"), builder.put(b"2")
    writes = Writes("key", builder.history)
    dot = Dot("a", 1)
    copies = {
        "n1": Siblings({"a": 1}, (Version(dot, b"1", one.written_at),)),
        "n2": Siblings({"a": 1}, (Version(dot, b"2", two.written_at),)),
        "n3": Siblings({"b": 1}, (Version(Dot("b", 1), b"2", one.written_at),)),
    }
    rules = Counter(violation.rule for violation in invented_values("key", writes, [], copies))
    assert rules == {"dot used twice": 1, "invented value": 1}


def test_acknowledged_write_that_ends_on_fewer_than_w_owners_is_a_violation() -> None:
    builder = HistoryBuilder()
    put = builder.put(b"1")
    copy = builder.get(put).siblings
    assert copy is not None
    at_rest = {"key": {"n1": copy, "n2": copy, "n3": EMPTY}}
    assert list(thin_writes(builder.history, at_rest, 2)) == []
    at_rest["key"]["n2"] = EMPTY
    [violation] = thin_writes(builder.history, at_rest, 2)
    assert violation.rule == "thin write"
    put.succeeded = False
    assert list(thin_writes(builder.history, at_rest, 2)) == []


def test_undelivered_hint_is_a_violation() -> None:
    assert forgotten_hints({"n1": []}) == []
    assert [v.rule for v in forgotten_hints({"n1": [b"hn2\x00key"]})] == ["forgotten hint"]


def test_a_copy_on_a_node_that_does_not_own_its_key_is_misplaced() -> None:
    owners = {"key": OWNERS}
    assert list(misplaced_copies({"n1": ["key"], "n4": []}, owners)) == []
    [violation] = misplaced_copies({"n1": ["key"], "n4": ["key"]}, owners)
    assert violation.rule == "misplaced copy"
    assert "n4 has a copy that belongs to n1, n2, n3" in violation.text


def test_replicas_that_differ_before_the_first_read_have_not_converged() -> None:
    same = Siblings({"a": 1}, (Version(Dot("a", 1), b"1", 1.0),))
    assert list(not_converged({"key": {"n1": same, "n2": same}})) == []
    [violation] = not_converged({"key": {"n1": same, "n2": EMPTY}})
    assert violation.rule == "not converged"


def test_replicas_that_differ_at_the_end_are_a_violation() -> None:
    same = Siblings({"a": 1}, (Version(Dot("a", 1), b"1", 1.0),))
    assert list(differing_copies("key", {"n1": same, "n2": same})) == []
    assert len(list(differing_copies("key", {"n1": same, "n2": EMPTY}))) == 1
    smaller = same._replace(context={})
    assert len(list(differing_copies("key", {"n1": same, "n2": smaller}))) == 1


def test_key_listings_are_checked_for_order_and_completeness() -> None:
    builder = HistoryBuilder()
    one = builder.put(b"1")
    builder.get(one, client="reader")
    builder.lists("key", client="reader")
    assert list(wrong_lists(builder.history, {"key": OWNERS}, 2)) == []
    builder.lists()
    builder.lists("key", "key")
    builder.lists("key", "invented")
    assert len(list(wrong_lists(builder.history, {"key": OWNERS}, 2))) == 4
    assert list(wrong_lists(HistoryBuilder().history, {"key": OWNERS}, 2)) == []


@pytest.mark.parametrize(("served_at", "is_excused"), [(0.95, False), (1.5, True), (1.95, False)])
def test_old_disk_excuses_only_a_read_during_which_it_served(served_at, is_excused):
    builder = HistoryBuilder()
    builder.put(b"a")
    builder.get()  # from 1.0 to 1.9
    builder.history.old_disk_served_at.append(served_at)
    violations = check(builder.history, {"key": OWNERS}, {"key": dict.fromkeys(OWNERS, EMPTY)}, 2)
    assert [violation.rule for violation in violations] == ([] if is_excused else ["lost write"])


@pytest.mark.parametrize(("listed", "rules"), [([], []), (["invented"], ["wrong list"])])
def test_old_disk_excuses_a_missing_key_in_a_listing_but_no_invented_key(listed, rules):
    builder = HistoryBuilder()
    builder.put(b"a")
    builder.lists(*listed)
    builder.history.old_disk_served_at.append(1.5)
    violations = wrong_lists(builder.history, {"key": OWNERS}, 2)
    assert [violation.rule for violation in violations] == rules
