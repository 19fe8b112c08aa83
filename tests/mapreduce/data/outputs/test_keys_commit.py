"""Committing a `keys:PREFIX` output amid application writes, timeouts and leader changes."""

import random
from collections import Counter
from contextlib import suppress

import pytest

from dynamo.errors import BatchFailed, OutcomeUnknown, Overtaken, Unreachable
from dynamo.fencing import FencedStore
from dynamo.own_keys import is_own
from dynamo.store import MemoryStore
from mapreduce.data.outputs import key_frames, keys, keys_commit
from mapreduce.errors import TermOver
from tests.support import lengths

RUN = "job-0123abcd"


class FaultyStore(MemoryStore):
    """A store on a simulated clock, where `fate` decides the outcome of each write by a master."""

    def __init__(self):
        super().__init__(self.tick)
        self.now = 1.8e9
        self.term = 0
        self.fate = lambda key: "stored"
        self.reads_fail = lambda: False
        self.delayed = []
        self.sent = Counter()

    def tick(self):
        self.now += 0.001
        return self.now

    def part(self, *frames):
        blocks = [(key_frames.encode_frame(frame), len(frame)) for frame in frames]
        return keys.KeysOutput(self, "keys:n:", RUN).write("part-00000", "", blocks)

    def elect(self, parts, deletes_stale=False):
        """Begin a new term, and return its leader's commit."""
        self.term += 1
        term = self.term

        def confirm(written_at):
            if term != self.term:
                raise TermOver(term)

        fenced = FencedStore(self, confirm, clock=self.tick)
        return keys_commit.KeysCommit(fenced, "n:", RUN, parts, deletes_stale=deletes_stale)

    def put_with_fast_clock(self, key, value):
        self.now += 60
        self.put(f"n:{key}", value)
        self.now -= 60

    def deliver(self, index=0):
        with suppress(Overtaken):
            self._write(*self.delayed.pop(index))

    def contents(self):
        return {key.removeprefix("n:"): self.get(key).values for key in self.list("n:")}

    def _read_many(self, keys, options):
        if self.reads_fail():
            raise Unreachable("timeout")
        return super()._read_many(keys, options)

    def _write_each(self, items, options):
        done = {}
        failed = {}
        for key, value in items.items():
            self.sent[key] += 1
            fate = self.fate(key)
            if fate == "delayed":
                self.delayed.append((key, value, options))
            elif fate != "lost":
                try:
                    done[key] = self._write(key, value, options)
                except Overtaken as error:
                    unknown = OutcomeUnknown("put", key, error.newer_at - options.written_at)
                    failed[key] = unknown if fate == "sent twice" else error
            if fate in ("lost", "delayed", "unanswered"):
                done.pop(key, None)
                failed[key] = Unreachable("timeout")
        if failed:
            raise BatchFailed("put", done, failed)
        return done


@pytest.fixture
def store(monkeypatch):
    monkeypatch.setattr("dynamo.files.writing.SMALL_BYTES", -1)
    monkeypatch.setattr(key_frames, "READ_BYTES", 40)
    monkeypatch.setattr(keys_commit, "PAGE_KEYS", 7)
    return FaultyStore()


def finish(commit):
    while not commit.is_complete:
        commit.step()


@pytest.mark.parametrize("first_seed", lengths.first(range(0, 2000, 25), in_ci=2))
def test_commit_with_random_faults_never_undoes_an_application_write(store, first_seed):
    for seed in range(first_seed, first_seed + 25):
        check_history(FaultyStore(), seed)


def check_history(store, seed):
    """Run a commit with random faults, and compare the store with a dict model.

    The model applies the old values, then the job's result, then the application's writes.
    """
    rng = random.Random(seed)
    names = [str(number) for number in range(40)]
    old = dict.fromkeys(rng.sample(names, 25), b"old")
    store.multi_put({f"n:{name}": value for name, value in old.items()})
    frames = [{name: rng.randbytes(4) for name in rng.sample(names, 5)} for _ in range(8)]
    result = {name: value for frame in frames for name, value in frame.items()}
    parts = [store.part(*frames[:3]), store.part(), store.part(*frames[3:])]
    deletes_stale = rng.random() < 0.5
    kill_at = rng.choice([None, None, rng.randrange(60)])
    fates = ["stored"] * 8 + ["sent twice", "lost", "delayed", "unanswered"]
    store.fate = lambda key: rng.choice(fates)
    store.reads_fail = lambda: rng.random() < 0.1
    leaders = [store.elect(parts, deletes_stale)]
    changes = {}
    for turn in range(5000):
        if leaders[-1].is_complete or turn == kill_at:
            break
        with suppress(BatchFailed, Unreachable):
            leaders[-1].step()
        if rng.random() < 0.08:
            leaders.append(store.elect(parts, deletes_stale))
        if leaders[:-1] and rng.random() < 0.2:
            with suppress(TermOver, Unreachable):
                rng.choice(leaders[:-1]).step()
        if store.delayed and rng.random() < 0.1:
            store.deliver(rng.randrange(len(store.delayed)))
        if any(key.startswith("n:") for key in store.sent) and rng.random() < 0.3:
            name = rng.choice(names)
            changes[name] = rng.choice([None, b"app %d" % turn])
            context = rng.choice([None, store.get(f"n:{name}").context])
            if changes[name]:
                store.put(f"n:{name}", changes[name], context=context)
            else:
                store.delete(f"n:{name}", context=context)
        always_there = (old.keys() & result.keys()) - changes.keys()
        assert all(store.get(f"n:{name}").values for name in always_there), seed
    while store.delayed:
        store.deliver()
    contents = store.contents()
    expected = ({} if deletes_stale else old) | result | changes
    if turn == kill_at:
        expected = changes
        contents = {name: values for name, values in contents.items() if name in changes}
    assert contents == {name: (value,) for name, value in expected.items() if value}, seed


def test_retry_resends_only_failed_keys_and_new_leader_only_the_last_frame(store):
    parts = [store.part({"a": b"", "b": b""}, {"c": b""}, {"d": b""})]
    store.fate = lambda key: "lost" if (key, store.sent[key]) == ("n:b", 1) else "stored"
    first = store.elect(parts)
    while not store.sent["n:c"]:
        with suppress(BatchFailed):
            first.step()
    second = store.elect(parts)
    finish(second)
    assert [store.sent[f"n:{name}"] for name in "abcd"] == [1, 2, 2, 1]
    assert (second.progress.written, second.progress.kept_newer) == (4, 0)
    assert [is_own(key) for key in store.list("job:")] == [True, True]


def test_former_leader_does_not_retry_a_keys_commit(store):
    parts = [store.part({"a": b""})]
    store.fate = lambda key: "lost" if key == "n:a" else "stored"
    first = store.elect(parts)
    with pytest.raises(BatchFailed):
        finish(first)
    store.elect(parts)
    with pytest.raises(TermOver):
        first.step()
    assert store.sent["n:a"] == 1


@pytest.mark.parametrize("leaders", [1, 2])
@pytest.mark.parametrize("pause_s", [0, 100])
@pytest.mark.parametrize("fate", ["stored", "sent twice"])
def test_commit_overwrites_an_older_value_written_with_a_fast_clock(store, leaders, pause_s, fate):
    parts = [store.part(*({"a": b"%d" % number} for number in range(20)))]
    store.put_with_fast_clock("a", b"old")
    store.fate = lambda key: fate
    commit = store.elect(parts)
    while not commit.progress.frames:
        commit.step()
    store.now += pause_s
    finish(commit if leaders == 1 else store.elect(parts))
    assert store.contents() == {"a": (b"19",)}


@pytest.mark.parametrize("leaders", [1, 2])
def test_retry_keeps_a_newer_value_written_with_a_fast_clock(store, leaders):
    parts = [store.part({"a": b"result"})]
    store.fate = lambda key: "unanswered" if (key, store.sent[key]) == ("n:a", 1) else "stored"
    commit = store.elect(parts)
    with pytest.raises(BatchFailed):
        finish(commit)
    store.put_with_fast_clock("a", b"changed")
    commit = commit if leaders == 1 else store.elect(parts)
    finish(commit)
    assert (store.contents(), commit.progress.kept_newer) == ({"a": (b"changed",)}, 1)


def test_a_commit_that_an_earlier_release_has_completed_is_not_repeated(store):
    store.put(f"job:{RUN}.keys", b"")
    finish(store.elect([store.part({"a": b""})]))
    assert store.contents() == {}
