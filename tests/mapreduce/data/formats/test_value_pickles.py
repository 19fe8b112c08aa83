"""Pickled output depends on values, not on object identity."""

import pickle
from types import SimpleNamespace

from mapreduce.data.formats import value_pickles


def test_equal_values_have_equal_pickles():
    shared = ("fig", 1)
    copied = pickle.loads(pickle.dumps(shared))
    assert value_pickles.dumps([shared, shared]) == value_pickles.dumps([shared, copied])


def test_pickling_preserves_cycles_and_shared_attributes():
    cycle = []
    cycle += cycle, cycle
    loaded = pickle.loads(value_pickles.dumps(cycle))
    assert loaded[0] is loaded[1] is loaded

    shared = [1]
    loaded = pickle.loads(value_pickles.dumps([SimpleNamespace(a=shared, b=shared)]))
    assert loaded[0].a is loaded[0].b


def test_pickle_of_deeply_shared_tuples_does_not_grow_exponentially(monkeypatch):
    monkeypatch.setattr(value_pickles, "MAX_BYTES", 1 << 20)
    tree = ()
    for _ in range(100):
        tree = tree, tree
    assert len(value_pickles.dumps(tree)) < 1000
