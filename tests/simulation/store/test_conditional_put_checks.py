"""Tests of the conditional put checker on small handwritten histories."""

from dynamo.protocol.messages import Condition, ErrorReason
from dynamo.simulation import conditional_put_checks
from dynamo.simulation.history import History, Operation
from dynamo.simulation.writes import Violation

OWNERS = ("n1", "n2", "n3")


class HistoryBuilder:
    """Builds a history of writes to one key, which overlap only if `began` is given."""

    def __init__(self) -> None:
        self.history = History()

    def put(
        self,
        *saw: Operation,
        condition: Condition = Condition.NONE,
        node: str = "n1",
        deleted: bool = False,
        began: float | None = None,
        **changes: object,
    ) -> Operation:
        context = None if condition is Condition.ABSENT else {"a": 1}
        value = None if deleted else b"%d" % len(self.history.operations)
        op = Operation("delete" if deleted else "put", "key", value, context)
        op.saw, op.condition = tuple(seen.written_at for seen in saw), condition
        op.succeeded, op.nodes = True, OWNERS[:2]
        for name, changed in changes.items():
            setattr(op, name, changed)
        self.history.begin(op, len(self.history.operations) if began is None else began, 0.0)
        op.ended_at = op.began_at + 0.9
        self.history.deliveries["key", op.written_at] += 1
        self.history.coordinators["key", op.written_at].add(node)
        return op

    def if_absent(self, **changes: object) -> Operation:
        return self.put(condition=Condition.ABSENT, **changes)  # type: ignore[arg-type]

    def if_context(self, *saw: Operation, **changes: object) -> Operation:
        return self.put(*saw, condition=Condition.UNCHANGED, **changes)  # type: ignore[arg-type]

    def violations(self, disks_are_reliable: bool = True) -> list[Violation]:
        return conditional_put_checks.check(
            self.history, {"key": OWNERS}, 2, disks_are_reliable=disks_are_reliable
        )

    @property
    def rules(self) -> list[str]:
        return [violation.rule for violation in self.violations()]


REFUSED = {"succeeded": False, "refusal": ErrorReason.CONFLICT}


# Earlier writes ----------------------------------------------------------------------------------


def test_conditional_put_that_ignores_an_acknowledged_write_is_a_violation() -> None:
    builder = HistoryBuilder()
    builder.put()
    builder.if_absent(node="n2")
    [violation] = builder.violations()
    assert violation.rule == "condition overlooked"
    assert "succeeded if absent, but 's put 1 key 0 (0.0000 to 0.9000)" in violation.text
    builder = HistoryBuilder()
    one = builder.put()
    builder.put(one)
    builder.if_context(one, node="n2")
    assert builder.rules == ["condition overlooked"]


def test_a_put_need_not_see_unacknowledged_or_concurrent_writes() -> None:
    for changes in ({"succeeded": False}, {"nodes": ("n1", "n4")}, {"began": 0.5}):
        builder = HistoryBuilder()
        builder.put(**changes)  # type: ignore[arg-type]
        builder.if_absent(node="n2", began=1.0)
        assert builder.rules == []


def test_put_if_absent_may_succeed_after_a_delete_or_expiry() -> None:
    builder = HistoryBuilder()
    one = builder.put()
    builder.put(one, deleted=True)
    builder.if_absent()
    assert builder.rules == []
    builder = HistoryBuilder()
    builder.put(ttl_s=1.5)
    builder.if_absent(began=1.0)
    assert builder.rules == []
    builder = HistoryBuilder()
    builder.put(ttl_s=5.0)
    builder.if_absent(began=1.0)
    assert builder.rules == ["condition overlooked"]


def test_versions_that_the_context_covers_are_no_conflict() -> None:
    builder = HistoryBuilder()
    one = builder.put()
    two = builder.put(one)
    builder.if_context(two)
    assert builder.rules == []


# Concurrent puts ---------------------------------------------------------------------------------


def test_conflicting_puts_through_one_node_must_not_both_succeed() -> None:
    builder = HistoryBuilder()
    builder.if_absent()
    builder.if_absent(began=0.5)
    assert builder.rules == ["both succeeded"]
    assert builder.violations(disks_are_reliable=False) == []
    builder = HistoryBuilder()
    one = builder.if_context()
    builder.if_context(began=0.5)
    builder.if_context(one)
    assert "both succeeded" in builder.rules


def test_concurrent_puts_through_two_nodes_or_sent_twice_may_both_succeed() -> None:
    builder = HistoryBuilder()
    builder.if_absent()
    builder.if_absent(began=0.5, node="n2")
    assert builder.rules == []
    builder = HistoryBuilder()
    again = builder.if_absent()
    builder.history.deliveries["key", again.written_at] = 2
    builder.if_absent(began=0.5)
    assert builder.rules == []


# Refusals ----------------------------------------------------------------------------------------


def test_put_refused_without_a_conflicting_write_is_a_violation() -> None:
    builder = HistoryBuilder()
    builder.put()
    builder.if_absent(**REFUSED)
    assert builder.rules == []
    builder = HistoryBuilder()
    builder.if_absent(**REFUSED)
    assert builder.rules == ["refused for nothing"]


def test_deleted_expired_and_refused_writes_are_no_reason_to_refuse_a_put() -> None:
    builder = HistoryBuilder()
    one = builder.put(nodes=OWNERS)
    builder.put(one, deleted=True)
    builder.put(ttl_s=0.5, nodes=OWNERS)
    builder.if_absent(began=3.0, **REFUSED)
    builder.if_absent(began=3.0, **REFUSED)
    assert builder.rules == ["refused for nothing"] * 2


def test_version_in_the_context_justifies_a_conflict_only_if_delivered_twice() -> None:
    builder = HistoryBuilder()
    one = builder.put()
    builder.if_context(one, **REFUSED)
    assert builder.rules == ["refused for nothing"]
    builder.history.deliveries["key", one.written_at] = 2
    assert builder.rules == []
