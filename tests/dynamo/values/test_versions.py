"""Dotted version vectors: the merge, checked against a model with plain sets of events."""

import math
from dataclasses import dataclass, field

import pytest
from hypothesis import given
from hypothesis import strategies as st

from dynamo.values import versions
from dynamo.values.contexts import MARKS
from dynamo.values.versions import EMPTY, NOTHING_SEEN, Dot, Siblings, join, reconcile, seen, update

ACTORS = ("a", "b", "c")

Event = str
"""A write, identified by its value."""


@dataclass
class Model:
    """A reference model of a copy: all writes that it has seen, and the writes not yet replaced."""

    known: frozenset[Event] = frozenset()
    current: frozenset[Event] = frozenset()

    def merged(self, other: "Model") -> "Model":
        both = self.current & other.current
        mine = self.current - other.known
        theirs = other.current - self.known
        return Model(self.known | other.known, both | mine | theirs)


@dataclass
class Cluster:
    """Three copies of one key with their models, and the results of reads by clients."""

    copies: dict[str, Siblings] = field(default_factory=lambda: dict.fromkeys(ACTORS, EMPTY))
    models: dict[str, Model] = field(default_factory=lambda: dict.fromkeys(ACTORS, Model()))
    reads: list[tuple[versions.Context, Model]] = field(
        default_factory=lambda: [(NOTHING_SEEN, Model())]
    )
    events: int = 0

    def read(self, actor: str, _: str, __: int) -> None:
        self.reads.append((self.copies[actor].context, self.models[actor]))

    def put(self, actor: str, _: str, number: int) -> None:
        context, seen_model = self.reads[number % len(self.reads)]
        self.events += 1
        event = f"e{self.events}"
        expires_at = float(number) if number % 3 == 0 else 0.0
        self.copies[actor] = update(
            self.copies[actor], context, actor, event.encode(), float(self.events), expires_at
        )
        before = self.models[actor]
        self.models[actor] = Model(
            before.known | seen_model.known | {event},
            before.current - seen_model.known | {event},
        )

    def merge(self, actor: str, other: str, _: int) -> None:
        self.copies[actor] = reconcile([self.copies[actor], self.copies[other]])
        self.models[actor] = self.models[actor].merged(self.models[other])


ACTIONS = st.lists(
    st.tuples(
        st.sampled_from(("read", "put", "merge")),
        st.sampled_from(ACTORS),
        st.sampled_from(ACTORS),
        st.integers(0, 50),
    ),
    max_size=30,
)


def run(actions: list[tuple[str, str, str, int]]) -> Cluster:
    cluster = Cluster()
    for name, actor, other, number in actions:
        getattr(cluster, name)(actor, other, number)
    return cluster


@pytest.mark.slow
@given(ACTIONS)
def test_version_vectors_match_a_set_based_reference_model(
    actions: list[tuple[str, str, str, int]],
) -> None:
    cluster = run(actions)
    for actor in ACTORS:
        current = {(version.value or b"").decode() for version in cluster.copies[actor].versions}
        assert current == cluster.models[actor].current


@pytest.mark.slow
@given(ACTIONS)
def test_merging_is_commutative_associative_and_idempotent(
    actions: list[tuple[str, str, str, int]],
) -> None:
    a, b, c = run(actions).copies.values()
    assert reconcile([a, a]) == a
    assert reconcile([a, EMPTY]) == a
    assert reconcile([a, b]) == reconcile([b, a])
    assert reconcile([reconcile([a, b]), c]) == reconcile([a, reconcile([b, c])])
    assert reconcile([a, b, c]) == reconcile([reconcile([c, a]), b])


@pytest.mark.slow
@given(ACTIONS)
def test_version_id_is_never_reused(actions: list[tuple[str, str, str, int]]) -> None:
    cluster = Cluster()
    names: dict[Dot, bytes | None] = {}
    for name, actor, other, number in actions:
        getattr(cluster, name)(actor, other, number)
        for copy in cluster.copies.values():
            for version in copy.versions:
                assert names.setdefault(version.dot, version.value) == version.value
                assert seen(copy.context, version.dot)


@pytest.mark.slow
@given(st.lists(st.dictionaries(st.sampled_from(ACTORS), st.integers(1, 9)), max_size=4))
def test_joined_context_covers_exactly_the_union_of_its_inputs(
    contexts: list[dict[str, int]],
) -> None:
    joined = join(contexts)
    for actor in ACTORS:
        for counter in range(1, 10):
            dot = Dot(actor, counter)
            assert seen(joined, dot) == any(seen(context, dot) for context in contexts)


@dataclass
class EphemeralCluster:
    """Three copies of one ephemeral key, each of which is dropped as early as allowed.

    `wall` is their shared clock.
    """

    copies: dict[str, Siblings] = field(default_factory=lambda: dict.fromkeys(ACTORS, EMPTY))
    wall: float = 0.0
    actors: int = 0
    replaced: set[Dot] = field(default_factory=set)

    def put(self, actor: str, _: str, number: int) -> None:
        copy = self.copies[actor]
        own = [known for known in copy.context if known.startswith(actor)]
        self.actors += 1
        copy_actor = own[0] if own else f"{actor}{self.actors}~"
        value = None if number % 4 == 0 and copy.versions else b"%d" % number
        expires_at = 0.0 if value is None else self.wall + number + 1
        self.replaced.update(v.dot for v in copy.versions if v.written_at <= self.wall)
        self.copies[actor] = update(copy, None, copy_actor, value, self.wall, expires_at)
        self.wall += 1.0

    def merge(self, actor: str, other: str, _: int) -> None:
        if versions.droppable_at(self.copies[other]) > self.wall:
            self.copies[actor] = reconcile([self.copies[actor], self.copies[other]])

    def read(self, actor: str, _: str, number: int) -> None:
        """Advance the clock, and drop the copies that may be dropped."""
        self.wall += number
        for name, copy in self.copies.items():
            if versions.droppable_at(copy) <= self.wall:
                self.copies[name] = EMPTY


@pytest.mark.slow
@given(ACTIONS)
def test_value_replaced_by_an_ephemeral_write_never_comes_back(
    actions: list[tuple[str, str, str, int]],
) -> None:
    """The value stays replaced even if a replica missed the write, or the write expires soon."""
    cluster = EphemeralCluster()
    for name, actor, other, number in actions:
        getattr(cluster, name)(actor, other, number)
        everything = versions.as_of(reconcile(cluster.copies.values()), cluster.wall)
        live = {v.dot for v in everything.versions if v.value is not None}
        assert not live & cluster.replaced


@pytest.mark.slow
@given(ACTIONS)
def test_a_copy_is_dropped_only_when_nothing_in_it_is_live(
    actions: list[tuple[str, str, str, int]],
) -> None:
    cluster = EphemeralCluster()
    for name, actor, other, number in actions:
        getattr(cluster, name)(actor, other, number)
        for copy in cluster.copies.values():
            assert versions.is_ephemeral(copy) == bool(copy.context)
            assert versions.is_deleted(copy, versions.droppable_at(copy))


@pytest.mark.slow
@given(ACTIONS, st.floats(0, 60))
def test_merging_and_expiring_commute(
    actions: list[tuple[str, str, str, int]], wall: float
) -> None:
    a, b, c = run(actions).copies.values()
    for copy in (a, b, c):
        assert versions.as_of(copy, wall).context == copy.context
    merged = versions.as_of(reconcile([a, b, c]), wall)
    assert merged == reconcile([versions.as_of(copy, wall) for copy in (a, b, c)])
    assert versions.is_deleted(merged, wall) == (not merged.values)


def test_a_value_reads_as_absent_from_the_moment_it_expires() -> None:
    copy = update(EMPTY, None, "a", b"1", written_at=1.0, expires_at=5.0)
    assert versions.as_of(copy, 4.9) is copy
    assert versions.as_of(copy, 5.0).values == ()
    assert (versions.is_deleted(copy, 4.9), versions.is_deleted(copy, 5.0)) == (False, True)
    siblings = update(copy, NOTHING_SEEN, "b", b"2", written_at=2.0)
    assert versions.as_of(siblings, 9.0).values == (b"2",)


def test_a_put_does_not_inherit_the_expiry_of_what_it_replaces() -> None:
    short = update(EMPTY, None, "a", b"1", written_at=1.0, expires_at=5.0)
    assert versions.as_of(update(short, None, "a", b"2", 2.0), 1e9).values == (b"2",)


def test_only_purely_ephemeral_copies_are_dropped() -> None:
    ephemeral = update(EMPTY, None, "a~", b"1", written_at=1.0, expires_at=5.0)
    assert versions.droppable_at(ephemeral) == 5.0
    assert versions.droppable_at(EMPTY) == math.inf
    non_ephemeral = update(EMPTY, None, "a", b"1", written_at=1.0, expires_at=5.0)
    assert versions.droppable_at(non_ephemeral) == math.inf
    assert versions.droppable_at(reconcile([ephemeral, non_ephemeral])) == math.inf
    deleted = update(ephemeral, None, "a~", None, written_at=2.0)
    assert (versions.is_deleted(deleted, 2.0), versions.droppable_at(deleted)) == (True, 5.0)


def test_a_merge_of_no_copies_is_empty() -> None:
    assert reconcile([]) == EMPTY


def test_writes_with_an_empty_context_are_siblings() -> None:
    copy = EMPTY
    for number, value in enumerate((b"1", b"2", b"3")):
        copy = update(copy, NOTHING_SEEN, "a", value, float(number))
    assert copy.values == (b"3", b"2", b"1")
    assert update(copy, copy.context, "b", b"4", 9.0).values == (b"4",)


def test_a_blind_put_replaces_earlier_writes() -> None:
    early = update(EMPTY, None, "a", b"early", 1.0)
    assert update(early, None, "b", b"late", 2.0).values == (b"late",)


def test_puts_with_equal_timestamps_have_the_same_winner_on_every_replica() -> None:
    one, other = (update(EMPTY, None, "a", value, 1.0) for value in (b"one", b"other"))
    merged = reconcile([one, other])
    assert len(merged.values) == 1
    assert reconcile([other, one]) == merged


def test_a_late_blind_put_replaces_nothing_newer() -> None:
    new = update(EMPTY, None, "a", b"new", 2.0)
    assert update(new, None, "a", b"old", 1.0) == new


def test_blind_put_coordinated_by_two_nodes_creates_one_version() -> None:
    """The client retries on a second node while the first is paused, and then the first resumes."""
    there = update(EMPTY, None, "b", b"1", 1.0)
    late = update(EMPTY, None, "a", b"1", 1.0)
    assert reconcile([there, late]) == there
    for context in (None, there.context):
        deleted = update(there, context, "b", None, 2.0)
        assert reconcile([deleted, late]).values == ()


def test_put_with_a_context_coordinated_by_two_nodes_creates_one_version() -> None:
    """The client retries on a second node while the first is paused, and then the first resumes."""
    base = update(EMPTY, None, "b", b"0", 1.0)
    there = update(base, base.context, "b", b"1", 2.0)
    late = update(base, base.context, "a", b"1", 2.0)
    assert len(reconcile([there, late]).versions) == 1
    assert reconcile([there, late]) == reconcile([late, there])
    assert update(there, base.context, "a", b"1", 2.0) == there
    for context in (None, there.context):
        deleted = update(there, context, "b", None, 3.0)
        assert reconcile([deleted, late]).values == ()
        assert update(deleted, base.context, "a", b"1", 2.0) == deleted


def test_a_blind_put_replaces_versions_that_its_coordinator_lacks() -> None:
    base = update(EMPTY, None, "a", b"0", 1.0)
    put = update(base, base.context, "a", b"1", 2.0)
    for elsewhere in (EMPTY, base):
        deleted = update(elsewhere, None, "b", None, 3.0)
        assert reconcile([put, deleted]).values == ()
        assert versions.overtakers_of_received(put, deleted, 3.0, blind=True) == []


def test_a_writer_with_a_slow_clock_learns_of_newer_writes() -> None:
    """The writer can then retry, so that its delete does not leave an earlier value behind."""
    fast = update(EMPTY, NOTHING_SEEN, "a", b"fast", 9.0)
    slow = update(fast, None, "b", None, 5.0)
    assert round(versions.overtaken_by(slow, None, None, 5.0), 3) == 9.0
    elsewhere = update(EMPTY, None, "b", None, 5.0)
    assert versions.overtakers_of_received(fast, elsewhere, 5.0, blind=True)
    blind = update(EMPTY, None, "a", b"blind", 9.0)
    late = update(EMPTY, NOTHING_SEEN, "b", b"late", 5.0)
    assert reconcile([blind, late]).values == (b"blind",)
    assert versions.overtakers_of_received(blind, late, 5.0, blind=False)
    assert update(blind, NOTHING_SEEN, "b", b"late", 5.0) == blind
    assert round(versions.overtaken_by(blind, NOTHING_SEEN, b"late", 5.0), 3) == 9.0


def test_context_keeps_only_the_ids_of_the_latest_puts() -> None:
    copy = EMPTY
    for number in range(20):
        copy = update(copy, copy.context, "a", b"%d" % number, float(number))
    assert len(copy.context) == 1 + MARKS
    assert update(copy, NOTHING_SEEN, "a", b"19", 19.0) == copy


def test_put_replaces_versions_in_its_context_that_the_local_copy_lacks() -> None:
    there = update(EMPTY, None, "b", b"there", 1.0)
    here = update(EMPTY, there.context, "a", b"after it", 2.0)
    assert reconcile([here, there]).values == (b"after it",)


def test_a_tombstone_is_a_version_without_a_value() -> None:
    one = update(EMPTY, None, "a", b"1", 1.0)
    deleted = update(one, one.context, "a", None, 2.0)
    assert deleted.values == ()
    assert reconcile([deleted, one]) == deleted
    siblings = update(deleted, one.context, "b", b"2", 3.0)
    assert siblings.values == (b"2",)
    assert len(siblings.versions) == 2


def test_values_are_newest_first_and_without_duplicates() -> None:
    copy = update(EMPTY, NOTHING_SEEN, "a", b"same", 3.0)
    copy = update(copy, NOTHING_SEEN, "b", b"other", 2.0)
    copy = update(copy, NOTHING_SEEN, "c", b"same", 1.0)
    assert copy.values == (b"same", b"other")


def test_a_single_value_is_read_without_hashing_it():
    class Unhashable(bytes):
        __hash__ = None

    copy = update(EMPTY, None, "", b"chunk", 1.0)
    version = copy.versions[0]._replace(value=Unhashable(b"chunk"))
    assert copy._replace(versions=(version,)).values == (b"chunk",)
