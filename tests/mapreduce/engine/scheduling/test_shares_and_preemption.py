"""Tests of fair shares between users, slots held between stages, and preemption."""

from msgspec.structs import replace

from mapreduce.engine.scheduling.events import (
    AttemptSucceeded,
    JobCommitted,
    JobKilled,
    JobStarted,
    KillAttempt,
    Tick,
    WorkerReported,
)
from mapreduce.engine.scheduling.resources import Capacity, Resources
from mapreduce.engine.scheduling.scheduler import Policy
from tests.mapreduce.engine.scheduling.helpers import (
    QuietScheduler,
    map_attempt,
    reduce_attempt,
    runs,
    started,
    with_workers,
)

LONG_TIMEOUTS = Policy(worker_timeout_s=1000.0, order_timeout_s=1000.0, backup_after_s=1000.0)
PREEMPTING = replace(LONG_TIMEOUTS, preempt_after_s=10.0)


def user_job(
    person: str, job: str = "", maps: int = 100, reduces: int = 0, **options
) -> JobStarted:
    return replace(started(maps, reduces, job or person), person=person, **options)


def cluster(slots: int, *jobs: JobStarted, policy: Policy = LONG_TIMEOUTS) -> QuietScheduler:
    s = with_workers("w1", slots=slots, policy=policy)
    for job in jobs:
        s.handle(job, 0.0)
    return s


def finish(s: QuietScheduler, job: str, now: float = 1.0) -> list[str]:
    """Finish the oldest attempt of `job`, and return the jobs that then receive a slot."""
    oldest = s.running(job)[0]
    return jobs_of(s.handle(AttemptSucceeded(oldest.attempt, oldest.worker), now))


def jobs_of(actions: list) -> list[str]:
    return [attempt.task.job for _, attempt in runs(actions)]


def slots(s: QuietScheduler, *jobs: str) -> list[int]:
    return [len(s.running(job)) for job in jobs]


def killed(actions: list) -> list:
    return [action.attempt for action in actions if isinstance(action, KillAttempt)]


class TestUserShares:
    def test_more_jobs_and_higher_priority_give_a_user_no_more_slots(self):
        s = cluster(
            6,
            user_job("ann", "a"),
            user_job("ann", "b", priority=2.0),
            user_job("bo", priority=0.1),
        )
        for _ in range(6):
            finish(s, "a")
        assert slots(s, "a", "b", "bo") == [1, 2, 3]

    def test_users_take_turns_on_a_single_slot(self):
        s = cluster(1, *(user_job("ann", job) for job in "abc"), user_job("bo"))
        order = ["a"]
        for _ in range(5):
            order += finish(s, order[-1])
        assert order == ["a", "bo", "c", "bo", "b", "bo"]

    def test_small_tasks_do_not_starve_a_large_task_of_the_same_user(self):
        s = QuietScheduler(LONG_TIMEOUTS)
        s.handle(WorkerReported("small", "", 2), 0.0)
        s.handle(user_job("ann"), 0.0)
        s.handle(user_job("bo"), 0.0)
        s.handle(WorkerReported("large", "", 3), 0.0)
        s.handle(user_job("ann", "large", maps=1, request=Resources(cpus=3)), 0.0)
        for job in ["ann", "bo"] * 10:
            if s.running(job):
                finish(s, job)
        assert s.running("large")

    def test_long_tasks_are_prefetched_only_up_to_their_users_share(self):
        s = cluster(4, user_job("bo"))
        finish(s, "bo", 0.1)
        s.handle(user_job("ann", "a"), 0.1)
        s.handle(user_job("ann", "b"), 0.1)
        running = tuple(one.attempt for one in s.running("bo"))
        s.handle(WorkerReported("w1", "n1", 4, running, prefetch=20), 0.2)
        assert slots(s, "a", "b", "bo") == [1, 1, 22]

    def test_early_reduce_yields_to_a_user_with_fewer_slots(self):
        s = cluster(3, user_job("ann", maps=1, reduces=2, slow_start=0.0, priority=100.0))
        s.handle(user_job("bo", maps=9), 0.0)
        assert slots(s, "ann", "bo") == [1, 2]

    def test_status_of_waiting_job_names_the_users_who_occupy_the_slots(self):
        s = cluster(
            4, user_job("ann", maps=3), user_job("bo", maps=1), user_job("bo", "next", maps=2)
        )
        assert s.status("next").map.waits == {
            "for a free slot; slots in use: 3 by ann and 1 by other jobs of bo": 2
        }

    def test_status_of_waiting_job_names_at_most_three_users(self):
        s = cluster(5, *(user_job(person, maps=1) for person in ("", "b", "c", "d", "e", "f")))
        assert s.status("f").map.waits == {
            "for a free slot; slots in use: 1 by b and 1 by c and 1 by d and 2 by others": 1
        }


class TestHeldSlots:
    def test_the_reduce_gets_the_slot_of_the_last_map(self):
        for person in ("ann", "bo"):
            s = cluster(
                1, user_job(person, "tiny", 1, 1), user_job("ann", "a"), user_job("ann", "b")
            )
            assert finish(s, "tiny") == ["tiny"]
            assert finish(s, "tiny") == ["b"]

    def between_steps(self) -> QuietScheduler:
        s = cluster(1, user_job("bo", "bo.1", 1, group="bo", is_followed=True), user_job("ann"))
        assert finish(s, "bo.1") == []
        assert jobs_of(s.handle(JobCommitted("bo.1"), 1.1)) == []
        return s

    def test_next_step_receives_the_slot_of_the_previous_step(self):
        s = self.between_steps()
        assert s.status("ann").map.waits == {"for a free slot": 100}
        assert jobs_of(s.handle(user_job("bo", "bo.2", group="bo"), 1.2)) == ["bo.2"]
        assert finish(s, "bo.2", 2.0) == ["ann"]

    def test_slot_held_for_the_next_step_is_released_after_a_timeout(self):
        s = self.between_steps()
        assert s.handle(Tick(), 5.9) == []
        assert jobs_of(s.handle(Tick(), 6.0)) == ["ann"]

    def test_slot_is_held_while_the_reduce_waits_for_a_data_local_worker(self):
        s = with_workers("w1", "w2", policy=LONG_TIMEOUTS)
        s.handle(JobStarted("bo", (("n1",),), (("n2",),), slow_start=1.0, person="bo"), 0.0)
        s.handle(user_job("ann"), 0.0)
        assert finish(s, "bo") == []
        assert runs(s.handle(Tick(), 3.0)) == [("w1", reduce_attempt(0, job="bo"))]

    def test_killed_job_releases_its_held_slot(self):
        s = with_workers("w1", "w2", policy=LONG_TIMEOUTS)
        s.handle(JobStarted("bo", (("n1",),), (("n2",),), slow_start=1.0, person="bo"), 0.0)
        s.handle(user_job("ann"), 0.0)
        finish(s, "bo")
        assert jobs_of(s.handle(JobKilled("bo"), 1.0)) == ["ann"]

    def test_user_with_fewer_slots_takes_a_slot_held_for_a_reduce(self):
        s = cluster(2, user_job("bo", maps=1), user_job("bo", "tiny", 1, 1), user_job("ann"))
        assert finish(s, "tiny") == ["ann"]


class TestPreemption:
    def test_preemption_is_off_by_default(self):
        assert cluster(4, user_job("ann"), user_job("bo")).handle(Tick(), 500.0) == []

    def test_newest_attempts_are_preempted_after_a_delay_until_shares_are_even(self):
        s = cluster(
            5, user_job("ann", maps=5, max_attempts=1), user_job("bo", maps=3), policy=PREEMPTING
        )
        assert s.handle(Tick(), 9.9) == []
        actions = s.handle(Tick(), 10.0)
        assert killed(actions) == [map_attempt(4, job="ann"), map_attempt(3, job="ann")]
        assert slots(s, "ann", "bo") == [3, 2]
        assert s.handle(Tick(), 100.0) == []
        while s.running("bo") or s.running("ann"):
            finish(s, "bo" if s.running("bo") else "ann", 100.0)
        status = s.status("ann").map
        counts = status.done, status.preempted_attempts, status.failed_attempts
        assert (*counts, status.lost_attempts) == (5, 2, 0, 0)

    def test_user_with_the_most_slots_is_preempted(self):
        s = cluster(
            5,
            user_job("ann", maps=3),
            user_job("cy", maps=2),
            user_job("bo", maps=1),
            policy=PREEMPTING,
        )
        assert killed(s.handle(Tick(), 10.0)) == [map_attempt(2, job="ann")]

    def test_no_preemption_for_the_same_user_or_for_a_job_that_cannot_start(self):
        waiting = (
            user_job("ann", "b"),
            user_job("bo", paused=True),
            user_job("cy", request=Resources(gpus=1)),
        )
        assert cluster(4, user_job("ann"), *waiting, policy=PREEMPTING).handle(Tick(), 50.0) == []

    def test_large_task_preempts_all_slots_it_needs_or_none(self):
        for cpus, taken in ((2, 2), (3, 0)):
            large = user_job("bo", maps=1, request=Resources(cpus=cpus))
            s = cluster(4, user_job("ann"), large, policy=PREEMPTING)
            assert len(killed(s.handle(Tick(), 10.0))) == taken
            assert slots(s, "bo") == [bool(taken)]

    def test_gpu_task_preempts_only_an_attempt_that_holds_a_gpu(self):
        s, gpu = QuietScheduler(PREEMPTING), Resources(gpus=1)
        s.handle(WorkerReported("w1", "", 3, capacity=Capacity(3, gpus=1)), 0.0)
        for job in (
            user_job("ann", "gpu", 1, request=gpu),
            user_job("ann"),
            user_job("bo", maps=1, request=gpu),
        ):
            s.handle(job, 0.0)
        assert killed(s.handle(Tick(), 10.0)) == [map_attempt(0, job="gpu")]

    def test_new_leader_preempts_the_attempt_with_least_progress(self):
        s = QuietScheduler(PREEMPTING)
        for person in ("ann", "bo"):
            s.handle(user_job(person, resumed=True, workers=("w1",), first_attempt=100), 0.0)
        running = tuple(map_attempt(index, job="ann") for index in range(3))
        progress = tuple(zip(running, (0.9, 0.1, 0.5)))
        s.handle(WorkerReported("w1", "", 3, running, progress=progress), 0.0)
        assert killed(s.handle(Tick(), 10.0)) == [running[1]]
