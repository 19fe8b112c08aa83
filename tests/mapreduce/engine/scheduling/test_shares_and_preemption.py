"""Shares between people, kept places and preemption, as lists of actions."""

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
    Quiet,
    map_attempt,
    reduce_attempt,
    runs,
    started,
    with_workers,
)

PATIENT = Policy(worker_timeout_s=1000.0, order_timeout_s=1000.0, backup_after_s=1000.0)
PREEMPTING = replace(PATIENT, preempt_after_s=10.0)


def of(person: str, job: str = "", maps: int = 100, reduces: int = 0, **options) -> JobStarted:
    return replace(started(maps, reduces, job or person), person=person, **options)


def cluster(slots: int, *jobs: JobStarted, policy: Policy = PATIENT) -> Quiet:
    s = with_workers("w1", slots=slots, policy=policy)
    for job in jobs:
        s.handle(job, 0.0)
    return s


def finish(s: Quiet, job: str, now: float = 1.0) -> list[str]:
    """The oldest attempt of `job` ends. Returns the jobs that get a slot."""
    oldest = s.running(job)[0]
    return jobs_of(s.handle(AttemptSucceeded(oldest.attempt, oldest.worker), now))


def jobs_of(actions: list) -> list[str]:
    return [attempt.task.job for _, attempt in runs(actions)]


def slots(s: Quiet, *jobs: str) -> list[int]:
    return [len(s.running(job)) for job in jobs]


def killed(actions: list) -> list:
    return [action.attempt for action in actions if isinstance(action, KillAttempt)]


class TestPeople:
    def test_more_jobs_and_a_higher_priority_give_a_person_no_more_slots(self):
        s = cluster(6, of("ann", "a"), of("ann", "b", priority=2.0), of("bo", priority=0.1))
        for _ in range(6):
            finish(s, "a")
        assert slots(s, "a", "b", "bo") == [1, 2, 3]

    def test_people_take_turns_at_one_slot(self):
        s = cluster(1, *(of("ann", job) for job in "abc"), of("bo"))
        order = ["a"]
        for _ in range(5):
            order += finish(s, order[-1])
        assert order == ["a", "bo", "c", "bo", "b", "bo"]

    def test_a_persons_small_tasks_do_not_use_up_the_turn_of_their_large_one(self):
        s = Quiet(PATIENT)
        s.handle(WorkerReported("small", "", 2), 0.0)
        s.handle(of("ann"), 0.0)
        s.handle(of("bo"), 0.0)
        s.handle(WorkerReported("large", "", 3), 0.0)
        s.handle(of("ann", "large", maps=1, request=Resources(cpus=3)), 0.0)
        for job in ["ann", "bo"] * 10:
            if s.running(job):
                finish(s, job)
        assert s.running("large")

    def test_long_tasks_are_prefetched_between_short_ones_only_up_to_their_share(self):
        s = cluster(4, of("bo"))
        finish(s, "bo", 0.1)
        s.handle(of("ann", "a"), 0.1)
        s.handle(of("ann", "b"), 0.1)
        running = tuple(one.attempt for one in s.running("bo"))
        s.handle(WorkerReported("w1", "n1", 4, running, prefetch=20), 0.2)
        assert slots(s, "a", "b", "bo") == [1, 1, 22]

    def test_an_early_reduce_yields_to_a_person_with_fewer_slots(self):
        s = cluster(3, of("ann", maps=1, reduces=2, slow_start=0.0, priority=100.0))
        s.handle(of("bo", maps=9), 0.0)
        assert slots(s, "ann", "bo") == [1, 2]

    def test_the_status_says_whom_a_job_waits_for(self):
        s = cluster(4, of("ann", maps=3), of("bo", maps=1), of("bo", "next", maps=2))
        assert s.status("next").map.waits == {
            "for a free slot; slots in use: 3 by ann and 1 by other jobs of bo": 2
        }

    def test_the_status_names_three_people_at_most(self):
        s = cluster(5, *(of(person, maps=1) for person in ("", "b", "c", "d", "e", "f")))
        assert s.status("f").map.waits == {
            "for a free slot; slots in use: 1 by b and 1 by c and 1 by d and 2 by others": 1
        }


class TestPlaces:
    def test_the_reduce_gets_the_slot_of_the_last_map(self):
        for person in ("ann", "bo"):
            s = cluster(1, of(person, "tiny", 1, 1), of("ann", "a"), of("ann", "b"))
            assert finish(s, "tiny") == ["tiny"]
            assert finish(s, "tiny") == ["b"]

    def between_steps(self) -> Quiet:
        s = cluster(1, of("bo", "bo.1", 1, group="bo", is_followed=True), of("ann"))
        assert finish(s, "bo.1") == []
        assert jobs_of(s.handle(JobCommitted("bo.1"), 1.1)) == []
        return s

    def test_the_next_step_gets_the_slot_of_the_last_one(self):
        s = self.between_steps()
        assert s.status("ann").map.waits == {"for a free slot": 100}
        assert jobs_of(s.handle(of("bo", "bo.2", group="bo"), 1.2)) == ["bo.2"]
        assert finish(s, "bo.2", 2.0) == ["ann"]

    def test_a_slot_is_not_kept_for_long(self):
        s = self.between_steps()
        assert s.handle(Tick(), 5.9) == []
        assert jobs_of(s.handle(Tick(), 6.0)) == ["ann"]

    def test_a_slot_is_kept_while_the_reduce_waits_for_a_near_worker(self):
        s = with_workers("w1", "w2", policy=PATIENT)
        s.handle(JobStarted("bo", (("n1",),), (("n2",),), slow_start=1.0, person="bo"), 0.0)
        s.handle(of("ann"), 0.0)
        assert finish(s, "bo") == []
        assert runs(s.handle(Tick(), 3.0)) == [("w1", reduce_attempt(0, job="bo"))]

    def test_a_job_that_is_killed_keeps_nothing(self):
        s = with_workers("w1", "w2", policy=PATIENT)
        s.handle(JobStarted("bo", (("n1",),), (("n2",),), slow_start=1.0, person="bo"), 0.0)
        s.handle(of("ann"), 0.0)
        finish(s, "bo")
        assert jobs_of(s.handle(JobKilled("bo"), 1.0)) == ["ann"]

    def test_a_person_with_fewer_slots_gets_a_kept_one(self):
        s = cluster(2, of("bo", maps=1), of("bo", "tiny", 1, 1), of("ann"))
        assert finish(s, "tiny") == ["ann"]


class TestPreemption:
    def test_it_is_off_by_default(self):
        assert cluster(4, of("ann"), of("bo")).handle(Tick(), 500.0) == []

    def test_the_youngest_attempts_are_taken_after_the_wait_until_the_shares_are_equal(self):
        s = cluster(5, of("ann", maps=5, max_attempts=1), of("bo", maps=3), policy=PREEMPTING)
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

    def test_the_person_with_the_most_slots_gives(self):
        s = cluster(5, of("ann", maps=3), of("cy", maps=2), of("bo", maps=1), policy=PREEMPTING)
        assert killed(s.handle(Tick(), 10.0)) == [map_attempt(2, job="ann")]

    def test_nothing_is_taken_from_ones_own_jobs_or_for_a_job_that_can_not_start(self):
        waiting = of("ann", "b"), of("bo", paused=True), of("cy", request=Resources(gpus=1))
        assert cluster(4, of("ann"), *waiting, policy=PREEMPTING).handle(Tick(), 50.0) == []

    def test_a_large_task_takes_all_that_it_needs_or_nothing(self):
        for cpus, taken in ((2, 2), (3, 0)):
            large = of("bo", maps=1, request=Resources(cpus=cpus))
            s = cluster(4, of("ann"), large, policy=PREEMPTING)
            assert len(killed(s.handle(Tick(), 10.0))) == taken
            assert slots(s, "bo") == [bool(taken)]

    def test_only_an_attempt_that_has_what_is_needed_is_taken(self):
        s, gpu = Quiet(PREEMPTING), Resources(gpus=1)
        s.handle(WorkerReported("w1", "", 3, capacity=Capacity(3, gpus=1)), 0.0)
        for job in of("ann", "gpu", 1, request=gpu), of("ann"), of("bo", maps=1, request=gpu):
            s.handle(job, 0.0)
        assert killed(s.handle(Tick(), 10.0)) == [map_attempt(0, job="gpu")]

    def test_a_new_leader_takes_the_attempt_with_the_least_progress(self):
        s = Quiet(PREEMPTING)
        for person in ("ann", "bo"):
            s.handle(of(person, resumed=True, workers=("w1",), first_attempt=100), 0.0)
        running = tuple(map_attempt(index, job="ann") for index in range(3))
        progress = tuple(zip(running, (0.9, 0.1, 0.5)))
        s.handle(WorkerReported("w1", "", 3, running, progress=progress), 0.0)
        assert killed(s.handle(Tick(), 10.0)) == [running[1]]
