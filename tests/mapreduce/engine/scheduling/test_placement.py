"""Tests of which worker receives a task (`mapreduce.engine.scheduling.placement`)."""

from mapreduce.engine.scheduling.events import (
    AttemptFailed,
    AttemptSucceeded,
    JobStarted,
    Locality,
    RunAttempt,
    Tick,
    WorkerLost,
    WorkerReported,
)
from mapreduce.engine.scheduling.scheduler import Policy, Scheduler
from tests.mapreduce.engine.scheduling.helpers import (
    map_attempt,
    reduce_attempt,
    runs,
    started,
    with_workers,
)


class TestPlacement:
    def test_a_task_goes_to_the_worker_beside_its_data(self):
        s = with_workers("w1", "w2")
        [run] = s.handle(JobStarted("job", (("n2",),), ()), 0.0)
        assert run == RunAttempt("w2", map_attempt(0), Locality.NODE)

    def test_task_waits_briefly_for_a_data_local_worker_then_runs_remotely(self):
        s = with_workers("w1", "w2")
        first = s.handle(JobStarted("job", (("n2",), ("n2",)), ()), 0.0)
        assert runs(first) == [("w2", map_attempt(0))]
        assert s.handle(Tick(), 1.9) == []
        assert s.handle(Tick(), 2.0) == [RunAttempt("w1", map_attempt(1), Locality.REMOTE)]

    def test_task_uses_data_local_worker_that_frees_up_during_locality_wait(self):
        s = with_workers("w1", "w2")
        s.handle(JobStarted("job", (("n2",), ("n2",)), ()), 0.0)
        assert s.handle(AttemptSucceeded(map_attempt(0), "w2"), 0.5) == [
            RunAttempt("w2", map_attempt(1), Locality.NODE)
        ]

    def test_task_skips_locality_wait_if_its_node_has_no_live_worker(self):
        s = with_workers("w1", "w2")
        s.handle(WorkerLost("w2"), 0.0)
        [run] = s.handle(JobStarted("job", (("n2",),), ()), 0.0)
        assert run == RunAttempt("w1", map_attempt(0), Locality.REMOTE)

    def test_locality_wait_of_a_reduce_begins_when_reduces_may_start(self):
        s = with_workers("w1", "w2")
        s.handle(JobStarted("job", (("n1",),), (("n2",), ("n2",))), 0.0)
        assert runs(s.handle(AttemptSucceeded(map_attempt(0), "w1"), 2.5)) == [
            ("w2", reduce_attempt(0))
        ]

    def test_tasks_spread_over_the_workers_with_most_free_slots(self):
        s = with_workers("w1", "w2", slots=2)
        assert [w for w, _ in runs(s.handle(started(4), 0.0))] == ["w1", "w2", "w1", "w2"]

    def test_no_worker_gets_more_attempts_than_it_has_slots(self):
        s = with_workers("w1", slots=3)
        assert len(runs(s.handle(started(10), 0.0))) == 3

    def test_task_takes_any_worker_on_the_host_of_its_data_at_once(self):
        s = with_workers("w2@h1", "w1@h1", "w3@h2", policy=Policy(locality_wait_s=2.5))
        assert s.handle(JobStarted("job", (("n1",),) * 3, ()), 0.0) == [
            RunAttempt("w1", map_attempt(0), Locality.NODE),
            RunAttempt("w2", map_attempt(1), Locality.HOST),
        ]
        assert s.handle(Tick(), 2.4) == []
        assert s.handle(Tick(), 2.5) == [RunAttempt("w3", map_attempt(2), Locality.REMOTE)]

    def test_job_supplies_the_host_of_a_node_without_a_worker(self):
        s = with_workers("w1@h1", "w2@h2")
        event = JobStarted("job", (("n9",),), (), hosts={"n9": "h2"})
        assert s.handle(event, 0.0) == [RunAttempt("w2", map_attempt(0), Locality.HOST)]

    def test_worker_without_a_node_is_host_local_to_all_nodes_on_its_host(self):
        s = Scheduler(Policy(node_hosts={"n0": "h0", "n1": "h1", "n2": "h0", "n3": "h1"}))
        for host in ("h1", "h0"):
            s.handle(WorkerReported(f"on-{host}", "", 2, (), host=host), 0.0)
        nodes = tuple((f"n{number % 4}",) for number in range(8))
        assert set(s.handle(JobStarted("job", nodes, ()), 0.0)) == {
            RunAttempt(f"on-h{task % 2}", map_attempt(task), Locality.HOST) for task in range(4)
        }

    def test_freed_slot_goes_to_the_first_waiting_task_with_local_data(self):
        s = with_workers("w1", "w2")
        s.handle(JobStarted("job", (("n1",), ("n2",), ("n1",), ("n1",), ("n2",)), ()), 0.0)
        taken = []
        for attempt, worker in ((0, "w1"), (1, "w2"), (2, "w1")):
            taken += runs(s.handle(AttemptSucceeded(map_attempt(attempt), worker), 2.5))
        assert taken == [("w1", map_attempt(2)), ("w2", map_attempt(4)), ("w1", map_attempt(3))]

    def test_data_local_worker_with_most_free_slots_is_chosen(self):
        s = with_workers("w1", "w2", slots=2)
        job = JobStarted("job", (("n1", "n2"),) * 4, ())
        assert [w for w, _ in runs(s.handle(job, 0.0))] == ["w1", "w2", "w1", "w2"]

    def test_new_worker_receives_a_waiting_task(self):
        s = with_workers("w1")
        s.handle(started(2), 0.0)
        assert runs(s.handle(WorkerReported("w2", "n2", 1), 1.0)) == [("w2", map_attempt(1))]

    def test_failed_task_returns_to_same_worker_if_no_other_frees_up_soon(self):
        s = with_workers("w1", "w2", policy=Policy(other_worker_wait_s=1.0))
        s.handle(started(2), 0.0)
        assert s.handle(AttemptFailed(map_attempt(0), "w1", "boom"), 1.0) == []
        assert s.handle(Tick(), 1.9) == []
        assert runs(s.handle(Tick(), 2.0)) == [("w1", map_attempt(0, 2))]

    def test_retry_waiting_for_another_worker_does_not_block_other_tasks(self):
        s = with_workers("w1", "w2")
        s.handle(started(3), 0.0)
        assert runs(s.handle(AttemptFailed(map_attempt(0), "w1", "boom"), 1.0)) == [
            ("w1", map_attempt(2))
        ]
        assert runs(s.handle(AttemptSucceeded(map_attempt(1), "w2"), 1.1)) == [
            ("w2", map_attempt(0, 2))
        ]

    def test_task_skips_locality_wait_for_a_draining_worker(self):
        s = with_workers("w1", "w2")
        s.handle(WorkerReported("w2", "n2", 1, draining=True), 0.0)
        [run] = s.handle(JobStarted("job", (("n2",),), ()), 0.0)
        assert run == RunAttempt("w1", map_attempt(0), Locality.REMOTE)

    def test_scheduler_follows_changes_in_a_workers_slot_count(self):
        s = with_workers("w1", slots=1)
        s.handle(started(6), 0.0)
        more = WorkerReported("w1", "n1", 3, (map_attempt(0),))
        assert len(runs(s.handle(more, 0.5))) == 2
        running = tuple(map_attempt(i) for i in range(3))
        s.handle(WorkerReported("w1", "n1", 2, running), 1.0)
        assert runs(s.handle(AttemptSucceeded(map_attempt(0), "w1"), 1.5)) == []
        assert len(runs(s.handle(AttemptSucceeded(map_attempt(1), "w1"), 1.5))) == 1

    def test_idle_slots_are_filled_before_prefetch_queues(self):
        s = with_workers()
        s.handle(WorkerReported("w1", "n1", 1, prefetch=9), 0.0)
        s.handle(WorkerReported("w2", "n2", 2), 0.0)
        taken = [worker for worker, _ in runs(s.handle(started(6), 0.0))]
        assert taken == ["w2", "w1", "w2", "w1", "w1", "w1"]
