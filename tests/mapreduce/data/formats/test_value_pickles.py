"""Pickled output depends on values, not on which of them were one object."""

import pickle
from types import SimpleNamespace

from mapreduce.data.formats import value_pickles


def test_equal_values_have_equal_pickles():
    shared = ("fig", 1)
    copied = pickle.loads(pickle.dumps(shared))
    assert value_pickles.dumps([shared, shared]) == value_pickles.dumps([shared, copied])


def test_cycles_and_the_parts_of_objects_keep_their_identity():
    cycle = []
    cycle += cycle, cycle
    loaded = pickle.loads(value_pickles.dumps(cycle))
    assert loaded[0] is loaded[1] is loaded

    shared = [1]
    loaded = pickle.loads(value_pickles.dumps([SimpleNamespace(a=shared, b=shared)]))
    assert loaded[0].a is loaded[0].b


def test_parts_that_share_their_parts_do_not_explode(monkeypatch):
    monkeypatch.setattr(value_pickles, "MAX_BYTES", 1 << 20)
    tree = ()
    for _ in range(100):
        tree = tree, tree
    assert len(value_pickles.dumps(tree)) < 1000
