"""The rules for conditional puts, each with a small history."""

from dynamo.protocol.messages import Condition, ErrorReason
from dynamo.simulation import conditional_put_checks
from dynamo.simulation.history import History, Operation
from dynamo.simulation.writes import Violation

OWNERS = ("n1", "n2", "n3")


class Story:
    """Writes of one key, one second each. Unless `began` is given, they don't overlap."""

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


def test_a_put_sees_what_was_acknowledged_before() -> None:
    story = Story()
    story.put()
    story.if_absent(node="n2")
    [violation] = story.violations()
    assert violation.rule == "condition overlooked"
    assert "succeeded if absent, but 's put 1 key 0 (0.0000 to 0.9000)" in violation.text
    story = Story()
    one = story.put()
    story.put(one)
    story.if_context(one, node="n2")
    assert story.rules == ["condition overlooked"]


def test_a_put_need_not_see_unacknowledged_or_concurrent_writes() -> None:
    for changes in ({"succeeded": False}, {"nodes": ("n1", "n4")}, {"began": 0.5}):
        story = Story()
        story.put(**changes)  # type: ignore[arg-type]
        story.if_absent(node="n2", began=1.0)
        assert story.rules == []


def test_deleted_and_expired_values_are_absent() -> None:
    story = Story()
    one = story.put()
    story.put(one, deleted=True)
    story.if_absent()
    assert story.rules == []
    story = Story()
    story.put(ttl_s=1.5)
    story.if_absent(began=1.0)
    assert story.rules == []
    story = Story()
    story.put(ttl_s=5.0)
    story.if_absent(began=1.0)
    assert story.rules == ["condition overlooked"]


def test_versions_that_the_context_covers_are_no_conflict() -> None:
    story = Story()
    one = story.put()
    two = story.put(one)
    story.if_context(two)
    assert story.rules == []


# Concurrent puts ---------------------------------------------------------------------------------


def test_of_two_concurrent_puts_through_one_node_one_sees_the_other() -> None:
    story = Story()
    story.if_absent()
    story.if_absent(began=0.5)
    assert story.rules == ["both succeeded"]
    assert story.violations(disks_are_reliable=False) == []
    story = Story()
    one = story.if_context()
    story.if_context(began=0.5)
    story.if_context(one)
    assert "both succeeded" in story.rules


def test_concurrent_puts_through_two_nodes_or_sent_twice_may_both_succeed() -> None:
    story = Story()
    story.if_absent()
    story.if_absent(began=0.5, node="n2")
    assert story.rules == []
    story = Story()
    again = story.if_absent()
    story.history.deliveries["key", again.written_at] = 2
    story.if_absent(began=0.5)
    assert story.rules == []


# Refusals ----------------------------------------------------------------------------------------


def test_a_refused_put_has_seen_a_write() -> None:
    story = Story()
    story.put()
    story.if_absent(**REFUSED)
    assert story.rules == []
    story = Story()
    story.if_absent(**REFUSED)
    assert story.rules == ["refused for nothing"]


def test_deleted_expired_and_refused_writes_are_no_reason_to_refuse_a_put() -> None:
    story = Story()
    one = story.put(nodes=OWNERS)
    story.put(one, deleted=True)
    story.put(ttl_s=0.5, nodes=OWNERS)
    story.if_absent(began=3.0, **REFUSED)
    story.if_absent(began=3.0, **REFUSED)
    assert story.rules == ["refused for nothing"] * 2


def test_a_version_that_the_context_covers_is_no_reason_unless_it_was_delivered_twice() -> None:
    story = Story()
    one = story.put()
    story.if_context(one, **REFUSED)
    assert story.rules == ["refused for nothing"]
    story.history.deliveries["key", one.written_at] = 2
    assert story.rules == []
