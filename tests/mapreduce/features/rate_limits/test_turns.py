"""The spacing of calls, on a simulated clock with the real lines and schedules."""

import copy
import heapq
import importlib
import pickle
import random
import sys
import types
from bisect import bisect_left

import pytest

from mapreduce import RateLimit
from mapreduce.errors import JobError
from mapreduce.features.rate_limits import limit, schedule, sites


class World:
    """Processes that each make one call after another. Asking for turns takes `asking_s`."""

    def __init__(self, monkeypatch):
        self.now = 1000.0
        self.calls = []
        self.asking_s = 0.002
        self._due = []
        clock = types.SimpleNamespace(monotonic=lambda: self.now)
        for module in limit, schedule:
            monkeypatch.setattr(module, "time", clock)
        monkeypatch.setattr(limit, "_random", random.Random(0))
        self.requests = 0
        self.schedule = schedule.Schedule(lambda interval_s: 0.0)

    def start(self, rate, processes, call_s=0.0):
        site = sites.Site("program", self._reserve)
        for _ in range(processes):
            line = limit._Line(site, "limit", 1 / rate / limit.USED_SHARE, None)
            heapq.heappush(self._due, (self.now, id(line), line, call_s))

    def _reserve(self, *request):
        delay_s = self.schedule.reserve(*request)
        self.requests += 1
        self.now += self.asking_s
        return delay_s

    def run(self, seconds):
        end = self.now + seconds
        while self._due[0][0] < end:
            self.now, _, line, call_s = heapq.heappop(self._due)
            if (delay_s := line.take()) is None:
                line.refill()
            elif delay_s == 0:
                self.calls.append(self.now)
            later_s = call_s if delay_s == 0 else delay_s or 0
            heapq.heappush(self._due, (self.now + later_s + 0.0001, id(line), line, call_s))
        self.now = end

    def pause(self, seconds):
        self.now += seconds
        self._due = [(max(at, self.now), *rest) for at, *rest in self._due]
        heapq.heapify(self._due)

    def kill_all_but_one(self):
        del self._due[1:]

    def most_within(self, seconds):
        return max(bisect_left(self.calls, at + seconds) - n for n, at in enumerate(self.calls))


@pytest.fixture
def world(monkeypatch):
    return World(monkeypatch)


@pytest.mark.parametrize(
    ("rate", "processes", "call_s"),
    [(1, 1, 0), (1, 9, 0), (20, 4, 0.1), (1000, 1, 0), (1000, 8, 0), (1000, 20, 0.01)],
)
def test_most_of_the_rate_is_used_and_no_second_exceeds_it(world, rate, processes, call_s):
    world.start(rate, processes, call_s)
    seconds = max(2, 100 // rate)
    world.run(seconds)
    assert len(world.calls) >= 0.85 * rate * seconds
    assert world.most_within(1) <= rate


@pytest.mark.parametrize("rate", [1, 20, 1000])
@pytest.mark.parametrize("fault", ["pause", "takeover", "new tasks", "kill"])
def test_no_burst_follows_a_fault(world, rate, fault):
    seconds = max(1, 20 // rate)
    world.start(rate, 4)
    world.run(seconds)
    match fault:
        case "pause":
            world.pause(5)
        case "takeover":
            world.schedule = schedule.after_takeover()
        case "new tasks":
            world.start(rate, 30)
        case "kill":
            world.kill_all_but_one()
    world.run(schedule.HORIZON_S + 1 / rate + 0.2)
    before = len(world.calls)
    world.run(seconds)
    assert len(world.calls) - before >= 0.85 * rate * seconds
    assert world.most_within(1) <= rate
    assert world.most_within(0.1) <= rate / 8 + 1


def test_each_of_many_waiting_processes_asks_about_once_a_second(world):
    world.start(20, 200)
    world.run(20)
    assert len(world.calls) >= 0.85 * 20 * 20
    assert world.requests < 2 * 200 * 20


def test_waiting_counts_only_while_no_limited_call_runs(monkeypatch):
    times = iter([0, 1, 3, 7, 15])
    monkeypatch.setattr(sites, "time", types.SimpleNamespace(monotonic=times.__next__))
    waits = sites.Waits()
    changes = (2, 0), (-1, 1), (0, -1), (-1, 1), (0, -1)
    assert [waits.add(*change) for change in changes] == [0, 1, 1, 5, 5]


def test_copies_and_repeated_imports_have_one_name_but_distinct_limits_do_not(
    tmp_path, monkeypatch
):
    text = "from mapreduce import RateLimit\nlimits = [RateLimit(1) for _ in 'ab']"
    (tmp_path / "hosts.py").write_text(text)
    monkeypatch.syspath_prepend(tmp_path)

    def names(module):
        return [one._name for one in module.limits]

    first = names(importlib.import_module("hosts"))
    assert names(importlib.reload(sys.modules["hosts"])) == first
    del sys.modules["hosts"]
    assert names(importlib.import_module("hosts")) == first
    one = sys.modules.pop("hosts").limits[0]
    assert copy.deepcopy(one)._name == pickle.loads(pickle.dumps(one))._name == first[0]
    assert len({*first, RateLimit(1)._name, RateLimit(1)._name}) == 4


@pytest.mark.parametrize("calls", [0, -1, float("inf"), float("nan"), "20", None])
def test_rate_must_be_a_positive_number(calls):
    with pytest.raises(JobError, match="calls of a RateLimit must be a number above 0"):
        RateLimit(calls)
