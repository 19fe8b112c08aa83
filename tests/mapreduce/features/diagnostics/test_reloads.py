"""A model that each task loads again is reported, and other slow functions are not."""

import functools
import threading

import pytest

from mapreduce import Dataset, per_process
from mapreduce.features.diagnostics import reloads
from tests.support.waiting import DEADLINE_S

MODEL = None


def load():
    """Simulate loading a model by blocking until the sampler has taken a complete sample."""
    for _ in range(2):
        reloads.ReloadWatch.sampled.clear()
        assert reloads.ReloadWatch.sampled.wait(DEADLINE_S)
    return {"weight": 1}


@functools.cache
def cached(name):
    return load()


def lazy(_):
    global MODEL
    if MODEL is None:
        MODEL = load()


def keep_first(_):
    global MODEL
    score = load()
    if MODEL is None:
        MODEL = score


@per_process
def shared():
    return cached("model")


@pytest.fixture
def sampled(monkeypatch):
    current_loads = reloads.ReloadWatch.current_loads

    def sample(watch):
        loads = current_loads(watch)
        watch.sampled.set()
        return loads

    monkeypatch.setattr(reloads.ReloadWatch, "sampled", threading.Event(), raising=False)
    monkeypatch.setattr(reloads.ReloadWatch, "current_loads", sample)
    for limit in "INTERVAL_S", "MIN_S", "MIN_SHARE":
        monkeypatch.setattr(reloads, limit, 1e-9)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("function", "name"),
    [
        (lambda _: cached("model"), "cached()"),
        (lazy, "MODEL"),
        (cached, ""),
        (keep_first, ""),
        (lambda _: shared(), ""),
    ],
)
def test_only_models_loaded_again_by_each_task_are_reported(function, name, sampled, capsys):
    Dataset.range(2).map(function).collect(runner="inline")
    printed = capsys.readouterr().err
    assert f"computing {name} again" in printed if name else not printed


@pytest.mark.slow
def test_cheap_reloads_are_not_reported(sampled, monkeypatch, capsys):
    monkeypatch.setattr(reloads, "MIN_S", DEADLINE_S)
    Dataset.range(2).map(lazy).collect(runner="inline")
    assert not capsys.readouterr().err
