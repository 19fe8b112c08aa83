"""Which replies count toward a quorum, when the quorum is met, and which replicas are stale."""

from hypothesis import given
from hypothesis import strategies as st

from dynamo.protocol.requests.quorum import Owners, ReadQuorum, WriteQuorum
from dynamo.values.versions import EMPTY, NOTHING_SEEN, reconcile, update

KEY = "colour"
NODES = ("a", "b", "c")
OLD = update(EMPTY, None, "a-1", b"old", 1.0)
NEW = update(OLD, OLD.context, "a-1", b"new", 2.0)
CONCURRENT = update(EMPTY, NOTHING_SEEN, "b-1", b"beside", 3.0)


@given(st.lists(st.sampled_from((*NODES, "stranger"))), st.integers(1, 3))
def test_write_quorum_counts_each_owner_once_and_ignores_other_nodes(
    acks: list[str], w: int
) -> None:
    quorum = WriteQuorum([Owners(NODES, w)])
    for node in acks:
        quorum.add(node)
    assert set(quorum.answered) == set(acks) & set(NODES)
    assert set(quorum.answered) | set(quorum.silent) == set(NODES)
    assert quorum.enough(up=NODES) == (len(set(acks) & set(NODES)) >= w)


def test_fallback_counts_toward_the_quorum_only_if_too_few_owners_are_up() -> None:
    quorum = WriteQuorum([Owners(NODES, 2)])
    quorum.add("a")
    quorum.add("d", hint_for="b")
    assert not quorum.enough(up=("a", "c", "d"))  # c may yet answer
    assert quorum.shortfall(up=("a", "c", "d")) == (2, ("a",), ("b", "c"))
    assert quorum.enough(up=("a", "d"))
    assert quorum.answered == ("a", "d")
    assert quorum.silent == ("b", "c")


def test_two_fallbacks_for_one_owner_count_as_one_acknowledgement() -> None:
    quorum = WriteQuorum([Owners(NODES, 2)])
    quorum.add("d", hint_for="b")
    quorum.add("e", hint_for="b")
    assert not quorum.enough(up=("d", "e"))
    quorum.add("d", hint_for="c")
    assert quorum.enough(up=("d", "e"))


def test_owner_and_its_fallback_count_as_one_acknowledgement() -> None:
    quorum = WriteQuorum([Owners(NODES, 3)])
    for node, hint_for in (("a", ""), ("d", "b"), ("b", "")):
        quorum.add(node, hint_for)
    assert not quorum.enough(up=("a", "b", "d"))  # d is b's fallback, so only a and b count


def test_read_quorum_merges_all_received_copies() -> None:
    quorum = ReadQuorum([KEY], NODES, 2)
    quorum.add("a", (OLD,))
    assert not quorum.enough
    quorum.add("b", (CONCURRENT,))
    assert quorum.enough
    assert quorum.answer() == (reconcile([OLD, CONCURRENT]),)
    assert quorum.silent == ("c",)


def test_empty_copy_counts_toward_the_read_quorum() -> None:
    quorum = ReadQuorum([KEY], NODES, 2)
    quorum.add("a", (EMPTY,))
    quorum.add("b", (EMPTY,))
    assert quorum.enough
    assert quorum.answer() == (EMPTY,)
    assert quorum.repairs() == {}


def test_read_repair_skips_former_owners() -> None:
    quorum = ReadQuorum([KEY], NODES, 2)
    quorum.add("a", (OLD,))
    quorum.set_owners(("d", "e", "f"))
    assert quorum.repairs() == {}


def test_only_stale_replicas_that_answered_are_repaired() -> None:
    quorum = ReadQuorum([KEY], (*NODES, "d"), 2)
    quorum.add("a", (OLD,))
    quorum.add("b", (NEW,))
    quorum.add("c", (EMPTY,))
    assert quorum.repairs() == {"a": ((KEY, NEW),), "c": ((KEY, NEW),)}


def test_replicas_with_concurrent_versions_are_all_repaired() -> None:
    quorum = ReadQuorum([KEY], NODES, 2)
    quorum.add("a", (NEW,))
    quorum.add("b", (CONCURRENT,))
    merged = reconcile([NEW, CONCURRENT])
    assert quorum.repairs() == {"a": ((KEY, merged),), "b": ((KEY, merged),)}


def test_read_quorum_ignores_non_owners_and_counts_each_owner_once() -> None:
    quorum = ReadQuorum([KEY], NODES, 2)
    quorum.add("stranger", (NEW,))
    quorum.add("a", (OLD,))
    quorum.add("a", (NEW,))
    assert quorum.answered == ("a",)
    assert quorum.answer() == (NEW,)


def test_write_needs_a_quorum_of_old_and_new_owners_during_a_ring_change() -> None:
    quorum = WriteQuorum([Owners("abc", 2), Owners("bcd", 2)])
    up = ("a", "b", "c", "d")
    quorum.add("a")
    quorum.add("b")
    assert not quorum.enough(up)  # two old owners have answered, but only one new owner
    assert quorum.shortfall(up) == (2, ("b",), ("c", "d"))
    quorum.add("d")
    assert quorum.enough(up)
    assert quorum.answered == ("a", "b", "d")
    assert quorum.silent == ("c",)


def test_quorum_keeps_only_replies_of_remaining_owners_after_a_ring_change() -> None:
    write, read = WriteQuorum([Owners("abc", 2)]), ReadQuorum([KEY], ("a", "b", "c"), 2)
    write.add("a")
    write.add("c")
    read.add("a", (OLD,))
    read.add("c", (NEW,))
    write.set_owners([Owners("abd", 2)])
    read.set_owners(("a", "b", "d"))
    assert not write.enough(up=("a", "b", "c", "d")) and write.answered == ("a",)
    assert not read.enough and read.answered == ("a",)
