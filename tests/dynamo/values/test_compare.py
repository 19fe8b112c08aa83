"""How `compare` classifies replicas' copies of a key. The copies are built by real writes."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from dynamo.values.compare import State, compare
from dynamo.values.versions import (
    EMPTY,
    NOTHING_SEEN,
    Context,
    Dot,
    Siblings,
    Version,
    reconcile,
    update,
)


def put(
    copy: Siblings, actor: str, value: bytes | None, context: Context | None = None
) -> Siblings:
    """Return `copy` after a put with `context`, which defaults to the copy's own context."""
    read = copy.context if context is None else context
    return update(copy, read, actor, value, written_at=float(len(copy.context)))


FIRST = put(EMPTY, "a", b"first")
SECOND = put(FIRST, "b", b"second")
CONCURRENT = put(FIRST, "c", b"concurrent")


def states(*copies: Siblings) -> list[State]:
    return [c.state for c in compare({str(n): copy for n, copy in enumerate(copies)}).values()]


def test_equal_copies_are_current() -> None:
    assert states(SECOND, SECOND, SECOND) == [State.CURRENT] * 3
    assert states(EMPTY, EMPTY) == [State.CURRENT] * 2
    assert compare({}) == {}


def test_a_copy_that_missed_a_write_is_behind_by_that_write() -> None:
    compared = compare({"n1": SECOND, "n2": FIRST, "n3": EMPTY})
    assert [c.state for c in compared.values()] == [State.CURRENT, State.BEHIND, State.EMPTY]
    assert compared["n2"].lacks == compared["n3"].lacks == SECOND.versions
    assert compared["n2"].replaced == FIRST.versions
    assert compared["n1"].lacks == compared["n1"].replaced == compared["n3"].replaced == ()
    assert [c.knows_all for c in compared.values()] == [True, False, False]


def test_a_copy_that_missed_a_delete_is_behind() -> None:
    deleted = put(FIRST, "a", None)
    assert states(FIRST, deleted) == [State.BEHIND, State.CURRENT]


def test_copies_that_lack_each_other_s_write_are_concurrent() -> None:
    assert states(SECOND, CONCURRENT) == [State.CONCURRENT] * 2
    assert states(SECOND, CONCURRENT, FIRST) == [State.CONCURRENT, State.CONCURRENT, State.BEHIND]


def test_a_copy_that_lacks_one_sibling_is_behind() -> None:
    both = put(FIRST, "b", b"sibling", NOTHING_SEEN)
    assert len(both.versions) == 2
    assert states(both, FIRST) == [State.CURRENT, State.BEHIND]
    merged = reconcile([SECOND, CONCURRENT])
    assert states(merged, SECOND, CONCURRENT) == [State.CURRENT, State.BEHIND, State.BEHIND]


def test_a_copy_with_only_a_smaller_context_is_current() -> None:
    larger = SECOND._replace(context={**SECOND.context, "z": 4})
    compared = compare({"n1": larger, "n2": SECOND})
    assert [c.state for c in compared.values()] == [State.CURRENT] * 2
    assert [c.knows_all for c in compared.values()] == [True, False]


def test_same_version_id_with_different_values_is_a_contradiction() -> None:
    (version,) = SECOND.versions
    other = SECOND._replace(versions=(version._replace(value=b"something else"),))
    compared = compare({"n1": SECOND, "n2": other, "n3": FIRST})
    assert compared["n1"].contradicts == SECOND.versions
    assert compared["n2"].contradicts == other.versions
    assert compared["n3"].contradicts == ()


def _copies() -> st.SearchStrategy[list[Siblings]]:
    """Return a strategy for three replicas after random writes and pairwise merges."""
    step = st.tuples(st.integers(0, 2), st.integers(0, 2), st.booleans())

    def run(steps: list[tuple[int, int, bool]]) -> list[Siblings]:
        copies = [EMPTY] * 3
        for at, other, blind in steps:
            if at == other:
                context = NOTHING_SEEN if blind else copies[at].context
                copies[at] = update(copies[at], context, f"n{at}", b"", written_at=0.0)
            else:
                copies[at] = reconcile([copies[at], copies[other]])
        return copies

    return st.lists(step, max_size=12).map(run)


@pytest.mark.slow
@given(_copies())
def test_a_copy_is_current_exactly_if_it_has_the_versions_of_the_merge(
    copies: list[Siblings],
) -> None:
    merged = reconcile(copies)
    for copy, comparison in zip(copies, compare(dict(zip("abc", copies))).values()):
        assert (comparison.state == State.CURRENT) == (copy.versions == merged.versions)
        assert set(comparison.lacks) == set(merged.versions) - set(copy.versions)
        assert set(comparison.replaced) == set(copy.versions) - set(merged.versions)
        assert comparison.contradicts == ()


@pytest.mark.slow
@given(_copies())
def test_compare_never_reports_exactly_one_copy_as_concurrent(copies: list[Siblings]) -> None:
    assert states(*copies).count(State.CONCURRENT) != 1


def test_versions_are_compared_by_id_and_not_by_value() -> None:
    left = Siblings({"a": 1}, (Version(Dot("a", 1), b"same", 1.0),))
    right = Siblings({"b": 1}, (Version(Dot("b", 1), b"same", 2.0),))
    assert states(left, right) == [State.CONCURRENT] * 2
