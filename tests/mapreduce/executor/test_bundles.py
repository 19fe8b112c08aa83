"""Small tasks share a message to their process, but are still separate attempts."""

import random

import pytest

from mapreduce import Dataset
from mapreduce.executor import bundles
from mapreduce.executor.process import TaskProcess
from tests.support.waiting import DEADLINE_S, wait_until

pytestmark = pytest.mark.slow


@pytest.fixture(autouse=True)
def sent(monkeypatch):
    """Treat every task as fast, and return the number of followers of each bundle."""
    monkeypatch.setattr(bundles, "BUNDLE_S", 1e6)
    counts = []
    run = TaskProcess.run

    def counting(process, subjob, task, on_progress, followers=()):
        counts.extend(filter(None, [len(followers)]))
        return run(process, subjob, task, on_progress, followers)

    monkeypatch.setattr(TaskProcess, "run", counting)
    return counts


def start_bundle(bench, *statements, **fields):
    """Run one empty task, and then start a task for each of the statements at the same moment."""
    setup = f"exec({['pass', *statements]!r}[int(self.context.task[4:9])])"
    orders = [bench.order(setup, index=at, **fields) for at in range(1 + len(statements))]
    bench.executor.start(*orders[0])
    assert outcomes(bench, 1)[0].result
    with bench.executor._lock:
        for order in orders[1:]:
            bench.executor.start(*order)
    return [task.attempt for _, task in orders[1:]]


def outcomes(bench, count):
    return [bench.done.get(timeout=DEADLINE_S) for _ in range(count)]


def test_each_task_of_a_bundle_has_its_own_output_and_initial_state(bench, sent):
    count = "os.environ['N'] = os.getenv('N', '') + '1'; print('{}', os.environ['N'])"
    attempts = start_bundle(bench, count.format("a"), "pass", count.format("b"), count.format("c"))
    ended = outcomes(bench, 4)
    assert sent == [3]
    assert [outcome.attempt for outcome in ended] == attempts
    assert [outcome.output for outcome in ended] == ["a 1\n", "", "b 1\n", "c 1\n"]


def test_failed_task_fails_alone_and_the_others_run_once(bench, sent):
    start_bundle(bench, "print(1)", "print(2); 1 / 0", "print(3)", "print(4)")
    ended = outcomes(bench, 4)
    assert sent[0] == 3
    assert [bool(outcome.result) for outcome in ended] == [True, False, True, True]
    assert [outcome.output for outcome in ended] == ["1\n", "2\n", "3\n", "4\n"]


def test_crash_is_blamed_on_its_own_task(bench):
    start_bundle(bench, "pass", "os._exit(7)", "pass")
    first, crashed, follower = outcomes(bench, 3)
    assert first.result
    assert "map-00002" in crashed.error
    assert follower.is_returned


def test_followers_of_a_slow_task_wait_for_any_slot_again(bench, sent):
    _, *followers = start_bundle(bench, "time.sleep(600)", "pass", "pass")
    waiting = []
    wait_until(lambda: sent, "the bundle")
    wait_until(lambda: waiting.extend(bench.executor.return_prefetched()) or waiting, "the drop")
    assert waiting == followers


def test_killed_task_returns_its_followers(bench):
    slow, follower = start_bundle(bench, f"{bench.tell('runs', '1')}; time.sleep(600)", "pass")
    bench.told("runs")
    bench.executor.kill(slow)
    [outcome] = outcomes(bench, 1)
    assert outcome.attempt == follower
    assert not outcome.error


def test_killed_follower_is_stopped(bench):
    first, follower, last = start_bundle(bench, "time.sleep(0.1)", "time.sleep(600)", "pass")
    bench.executor.kill(follower)
    ended = outcomes(bench, 2)
    assert [outcome.attempt for outcome in ended] == [first, last]
    assert not any(outcome.error for outcome in ended)


def test_tasks_with_a_time_limit_are_not_bundled(bench, sent):
    start_bundle(bench, "pass", "pass", "pass", time_limit_s=600)
    assert all(outcome.result for outcome in outcomes(bench, 3))
    assert sent == []


def test_slow_stage_is_not_bundled(bench, sent, monkeypatch):
    monkeypatch.setattr(bundles, "BUNDLE_S", 1e-9)
    start_bundle(bench, "pass", "pass", "pass")
    assert all(outcome.result for outcome in outcomes(bench, 3))
    assert sent == []


def test_bundles_change_neither_results_nor_random_numbers(tmp_path, sent):
    for number in range(30):
        (tmp_path / f"{number:02}.txt").write_text(f"{number}\n")
    draws = Dataset.read(tmp_path).map(lambda line: (int(line) % 9, random.random()))
    groups = draws.group_by_key(reducers=16)
    assert groups.collect(processes=2, task_per_file=True) == groups.collect(
        runner="inline", task_per_file=True
    )
    assert sent
