"""Tests of backup attempts for slow tasks (`mapreduce.engine.scheduling.backups`)."""

import itertools
from collections import Counter
from collections.abc import Callable, Iterator

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from msgspec import structs

from mapreduce.engine.scheduling.events import (
    AttemptFailed,
    AttemptId,
    AttemptSucceeded,
    CommitJob,
    Event,
    JobStarted,
    KillAttempt,
    Locality,
    RunAttempt,
    Tick,
    WorkerLost,
    WorkerReported,
)
from mapreduce.engine.scheduling.scheduler import Policy
from mapreduce.engine.scheduling.usage import Usage
from tests.mapreduce.engine.scheduling.helpers import (
    QuietScheduler,
    map_attempt,
    reduce_attempt,
    runs,
    started,
    with_workers,
)

EARLY_BACKUP_POLICY = Policy(worker_timeout_s=1e9, order_timeout_s=1e9, backup_after_s=1.0)
DEFAULT_BACKUP_POLICY = Policy(worker_timeout_s=1e9, order_timeout_s=1e9)


def with_straggler(
    tasks: int = 4, seconds: float = 2.0, policy: Policy = EARLY_BACKUP_POLICY
) -> QuietScheduler:
    """Return a scheduler whose first task still runs on w1, while all others took `seconds`."""
    s = with_workers(*(f"w{i + 1}" for i in range(tasks)), policy=policy)
    s.handle(started(tasks), 0.0)
    for index in range(1, tasks):
        s.handle(AttemptSucceeded(map_attempt(index), f"w{index + 1}"), seconds)
    return s


def test_attempt_beaten_by_its_backup_keeps_its_usage_statistics():
    s, used = with_straggler(), Usage(cpu_seconds=3.0, peak_memory_bytes=80, records=7)
    s.handle(Tick(), 3.1)
    s.handle(WorkerReported("w1", "n1", 1, (map_attempt(0),), usages=((map_attempt(0), used),)), 4)
    s.handle(AttemptSucceeded(map_attempt(0, 2), "w2"), 5.0)
    loser = s.tasks("job")[0].attempts[0]
    assert (loser.state, loser.usage) == ("killed", used)


class TestBackupTiming:
    def test_straggler_gets_a_backup_on_another_worker(self):
        s = with_straggler(seconds=2.0)
        assert s.handle(Tick(), 3.0) == []
        assert s.handle(Tick(), 3.1) == [
            RunAttempt("w2", map_attempt(0, 2), Locality.ANY, backup=True)
        ]
        assert s.status("job").backups == 1

    def test_waiting_for_a_rate_limit_delays_the_backup(self):
        s = with_straggler(seconds=2.0)
        s.handle(WorkerReported("w1", "n1", 1, (map_attempt(0),), waits=((map_attempt(0), 1),)), 3)
        assert s.handle(Tick(), 4.0) == []
        assert len(runs(s.handle(Tick(), 4.1))) == 1

    def test_no_backup_starts_before_the_minimum_delay(self):
        s = with_straggler(seconds=0.01)
        assert s.handle(Tick(), 1.0) == []
        assert len(runs(s.handle(Tick(), 1.1))) == 1

    def test_no_backup_starts_before_any_task_has_finished(self):
        s = with_workers("w1", "w2", policy=EARLY_BACKUP_POLICY)
        s.handle(started(1), 0.0)
        assert s.handle(Tick(), 1000.0) == []

    def test_nearly_finished_task_gets_no_backup(self):
        s = with_straggler(seconds=2.0)
        told = ((map_attempt(0), 0.8),)
        s.handle(WorkerReported("w1", "n1", 1, (map_attempt(0),), progress=told), 4.0)
        assert s.handle(Tick(), 4.0) == []

    def test_task_with_little_progress_gets_a_backup(self):
        s = with_straggler(seconds=2.0)
        told = ((map_attempt(0), 0.2),)
        s.handle(WorkerReported("w1", "n1", 1, (map_attempt(0),), progress=told), 4.0)
        assert len(runs(s.handle(Tick(), 4.0))) == 1

    def test_task_that_hangs_at_full_progress_eventually_gets_a_backup(self):
        s = with_straggler(seconds=2.0)
        told = ((map_attempt(0), 1.0),)
        s.handle(WorkerReported("w1", "n1", 1, (map_attempt(0),), progress=told), 30.0)
        assert len(runs(s.handle(Tick(), 30.0))) == 1

    def test_task_with_least_progress_gets_the_first_backup(self):
        s = with_workers("w1", "w2", "w3", policy=EARLY_BACKUP_POLICY)
        s.handle(started(3), 0.0)
        s.handle(AttemptSucceeded(map_attempt(2), "w3"), 1.0)
        for index, part in ((0, 0.5), (1, 0.1)):
            told = ((map_attempt(index), part),)
            worker = f"w{index + 1}"
            report = WorkerReported(worker, "", 1, (map_attempt(index),), progress=told)
            s.handle(report, 8.0)
        assert runs(s.handle(Tick(), 8.0)) == [("w3", map_attempt(1, 2))]

    def test_no_backup_starts_while_other_tasks_wait(self):
        s = with_workers(
            "w1", "w2", policy=structs.replace(EARLY_BACKUP_POLICY, locality_wait_s=10.0)
        )
        s.handle(JobStarted("job", ((), ("n1",), ("n1",)), ()), 0.0)
        s.handle(AttemptSucceeded(map_attempt(0), "w2"), 0.1)
        assert s.status("job").map.waiting == 1
        assert s.handle(Tick(), 9.0) == []

    def test_no_backup_starts_if_the_job_disables_backups(self):
        s = with_workers("w1", "w2", policy=EARLY_BACKUP_POLICY)
        s.handle(JobStarted("job", ((), ()), (), backups=False), 0.0)
        s.handle(AttemptSucceeded(map_attempt(1), "w2"), 1.0)
        assert s.handle(Tick(), 1000.0) == []

    def test_slow_reduce_gets_a_backup(self):
        s = with_workers("w1", "w2", policy=EARLY_BACKUP_POLICY)
        s.handle(started(1, 2), 0.0)
        s.handle(AttemptSucceeded(map_attempt(0), "w1"), 1.0)
        s.handle(AttemptSucceeded(reduce_attempt(1), "w1"), 2.0)
        [run] = s.handle(Tick(), 5.0)
        assert (run.attempt, run.worker, run.backup) == (reduce_attempt(0, 2), "w1", True)


PROGRESS_REPORTERS: dict[str, Callable[[float], float]] = {
    "nothing": lambda done: 0.0,
    "the truth": lambda done: done,
    "that it has read all": lambda done: 1.0,
    "that it reads in four blocks": lambda done: min(1.0, (int(4 * done) + 1) / 4),
}


STEP_S = 0.25


def attempts_per_task(
    seconds: list[float], workers: int, told: Callable[[float], float]
) -> Counter:
    """Simulate a job on workers with two slots, and count the attempts of each map task.

    `told` converts the elapsed fraction of an attempt's duration to its reported progress.
    """
    s = with_workers(
        *(f"w{number}" for number in range(workers)), slots=2, policy=DEFAULT_BACKUP_POLICY
    )
    begun = dict.fromkeys((a for _, a in runs(s.handle(started(len(seconds)), 0.0))), 0.0)
    steps = itertools.count(1)
    while s.status("job").map.done < len(seconds):
        now = next(steps) * STEP_S
        for event in _events_at(s, now, begun, seconds, told):
            begun |= dict.fromkeys((a for _, a in runs(s.handle(event, now))), now)
    return Counter(attempt.task.index for attempt in begun)


def _events_at(s, now, begun, seconds, told) -> Iterator[Event]:
    """Yield the events at time `now`: finished attempts, progress reports, and a tick."""
    held: dict[str, list[tuple[AttemptId, float]]] = {}
    for run in s.running("job"):
        done = (now - begun[run.attempt]) / seconds[run.attempt.task.index]
        if done >= 1.0:
            yield AttemptSucceeded(run.attempt, run.worker)
        else:
            held.setdefault(run.worker, []).append((run.attempt, told(done)))
    for worker, parts in held.items():
        yield WorkerReported(worker, "", 2, tuple(a for a, _ in parts), progress=tuple(parts))
    yield Tick()


class TestShortTasks:
    @pytest.mark.slow
    @pytest.mark.parametrize("told", PROGRESS_REPORTERS.values(), ids=PROGRESS_REPORTERS)
    @settings(max_examples=25)
    @given(
        seconds=st.lists(st.floats(0.01, 6.0), min_size=1, max_size=12), workers=st.integers(1, 6)
    )
    def test_short_tasks_get_no_backup_despite_uneven_durations(self, told, seconds, workers):
        """Tasks take up to six seconds: the five-second backup delay, plus a second to report."""
        assert attempts_per_task(seconds, workers, told) == Counter(range(len(seconds)))

    @pytest.mark.slow
    @pytest.mark.parametrize("told", PROGRESS_REPORTERS.values(), ids=PROGRESS_REPORTERS)
    def test_only_the_long_task_among_short_tasks_gets_a_backup(self, told):
        assert attempts_per_task([1.0, 1.0, 1.0, 60.0], 2, told) == Counter(
            {0: 1, 1: 1, 2: 1, 3: 2}
        )


class TestEarlyReduces:
    """Tests in which all other slots are occupied by reduces that wait for a slow map."""

    def waiting(self, **fields) -> QuietScheduler:
        s = with_workers("w1", "w2", "w3", policy=EARLY_BACKUP_POLICY)
        s.handle(started(3, 2, slow_start=0.0, **fields), 0.0)
        for index in (1, 2):
            s.handle(AttemptSucceeded(map_attempt(index), f"w{index + 1}"), 1.0)
        assert s.status("job").reduce.running == 2
        return s

    def test_newest_early_reduce_is_killed_to_free_a_slot_for_a_backup(self):
        s = self.waiting()
        assert s.handle(Tick(), 1.5) == []
        assert s.handle(Tick(), 9.0) == [
            KillAttempt("w3", reduce_attempt(1)),
            RunAttempt("w3", map_attempt(0, 2), Locality.ANY, backup=True),
        ]
        assert s.handle(Tick(), 99.0) == []
        done = s.handle(AttemptSucceeded(map_attempt(0, 2), "w3"), 100.0)
        assert done == [
            KillAttempt("w1", map_attempt(0)),
            RunAttempt("w3", reduce_attempt(1, 2), Locality.ANY),
        ]

    def test_backup_replaces_an_early_reduce_when_job_is_at_max_running(self):
        assert runs(self.waiting(max_running=3).handle(Tick(), 9.0)) == [("w3", map_attempt(0, 2))]

    def test_early_reduce_on_draining_worker_is_not_killed_for_a_backup(self):
        s = self.waiting()
        for index, worker in enumerate(("w2", "w3")):
            running = (reduce_attempt(index),)
            s.handle(WorkerReported(worker, "", 1, running, draining=True), 2.0)
        assert s.handle(Tick(), 9.0) == []


class TestBackupLimits:
    def test_task_gets_at_most_one_backup(self):
        s = with_straggler()
        s.handle(Tick(), 4.0)
        assert s.handle(Tick(), 400.0) == []

    def test_failed_backup_is_not_retried(self):
        s = with_straggler()
        s.handle(Tick(), 4.0)
        s.handle(AttemptFailed(map_attempt(0, 2), "w2", "boom"), 5.0)
        assert s.handle(Tick(), 400.0) == []
        assert s.status("job").map.running == 1

    def test_backup_on_a_lost_worker_is_restarted(self):
        s = with_straggler()
        s.handle(Tick(), 4.0)
        s.handle(WorkerLost("w2"), 5.0)
        assert runs(s.handle(Tick(), 6.0)) == [("w3", map_attempt(0, 3))]

    def test_at_most_a_tenth_of_the_tasks_have_backups_at_once(self):
        s = with_workers(*(f"w{i}" for i in range(20)), policy=EARLY_BACKUP_POLICY)
        s.handle(started(20), 0.0)
        for index in range(10, 20):
            s.handle(AttemptSucceeded(map_attempt(index), f"w{index}"), 1.0)
        assert len(runs(s.handle(Tick(), 9.0))) == 2
        assert s.handle(Tick(), 9.2) == []

    def test_backup_starts_when_job_is_below_max_running(self):
        s = with_workers("w1", slots=4, policy=EARLY_BACKUP_POLICY)
        s.handle(WorkerReported("w2", "n2", 4), 0.0)
        s.handle(started(3, max_running=2), 0.0)
        for _ in range(2):
            newest = s.running("job")[-1]
            s.handle(AttemptSucceeded(newest.attempt, newest.worker), 1.0)
        s.handle(started(1, job="other", max_running=1), 1.0)
        assert len(s.running("job")) == 1
        assert len(runs(s.handle(Tick(), 9.0))) == 1


class TestBackupPlacementAndWinner:
    def test_backup_that_finishes_first_wins_and_the_original_is_killed(self):
        s = with_straggler()
        s.handle(Tick(), 4.0)
        assert s.handle(AttemptSucceeded(map_attempt(0, 2), "w2", "copy"), 5.0) == [
            KillAttempt("w1", map_attempt(0)),
            CommitJob("job"),
        ]
        assert s.map_results("job")[0] == "copy"

    def test_original_that_finishes_first_wins_and_the_backup_is_killed(self):
        s = with_straggler()
        s.handle(Tick(), 4.0)
        assert s.handle(AttemptSucceeded(map_attempt(0), "w1", "first"), 5.0) == [
            KillAttempt("w2", map_attempt(0, 2)),
            CommitJob("job"),
        ]

    def test_backup_never_runs_on_the_worker_of_the_original_attempt(self):
        s = with_workers("w1", slots=4, policy=EARLY_BACKUP_POLICY)
        s.handle(started(2), 0.0)
        s.handle(AttemptSucceeded(map_attempt(1), "w1"), 1.0)
        assert s.handle(Tick(), 100.0) == []

    @pytest.mark.slow
    def test_backup_prefers_a_data_local_worker(self):
        s = with_workers("w1", "w2", "w3", "w4", policy=EARLY_BACKUP_POLICY)
        s.handle(JobStarted("job", (("n1", "n4"), ("n1", "n4")), ()), 0.0)
        s.handle(AttemptSucceeded(map_attempt(1), "w4"), 1.0)
        [run] = s.handle(Tick(), 10.0)
        assert (run.worker, run.locality, run.backup) == ("w4", Locality.NODE, True)
