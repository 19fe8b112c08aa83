"""A new leader includes the rejects that earlier leaders have stored in `max_rejects`."""

import pytest

from mapreduce.data.inputs import Split
from mapreduce.engine.plan.specs import StepSpec
from mapreduce.engine.runs import lifecycle, requests, tracker
from mapreduce.engine.runs.run import Run
from mapreduce.engine.runs.subjob import SubjobResult, TaskLayout
from mapreduce.engine.scheduling import events
from mapreduce.engine.scheduling.events import AttemptId, JobState, Locality, TaskId
from mapreduce.engine.scheduling.scheduler import Scheduler
from mapreduce.features.outcomes import FullResult
from tests.mapreduce.specs import job_spec

ONE_REJECT = FullResult(counters={"rejected: KeyError": 1})


@pytest.mark.parametrize("journaled", [0, 1, 2])
@pytest.mark.parametrize(("limit", "state"), [(2, JobState.FAILED), (3, JobState.SUCCEEDED)])
def test_records_rejected_before_a_leader_change_are_counted_once(journaled, limit, state):
    scheduler = Scheduler()
    spec = job_spec(steps=(StepSpec(reducers=0),) * 2, max_rejects=limit)
    run = Run("wc-1", spec, scheduler, "store", "/work")
    finished, begun = run.subjobs
    attempts = (AttemptId(TaskId(begun, "map", index), 1) for index in range(journaled))
    journal = [events.AttemptWon(attempt, "w1", Locality.ANY, ONE_REJECT) for attempt in attempts]
    stored = requests.StoredRun(
        results={finished: SubjobResult(counters=ONE_REJECT.counters)},
        begun={begun: requests.StoredSubjob(TaskLayout([Split(())] * 2), journal)},
        decisions={},
    )

    machine = tracker.Tracker(scheduler)
    waiting = [tracker.RunEvent(run, lifecycle.TakeOver(0))]
    is_published = False
    for second in range(100):
        event = waiting.pop(0) if waiting else events.WorkerReported("w1", "", 1)
        for action in machine.handle(event, now=second) + machine.handle(events.Tick(), second):
            if isinstance(action, tracker.Assign):
                waiting.append(events.AttemptSucceeded(action.task.attempt, "w1", ONE_REJECT))
            elif isinstance(action, tracker.Ask):
                request = action.request
                is_published |= isinstance(request, requests.Publish)
                is_load = isinstance(request, requests.Load)
                result = stored if is_load else getattr(request, "proposal", ())
                waiting.append(tracker.RunEvent(run, lifecycle.Answer(request, result)))

    assert run.end.state is state
    assert is_published == (state is JobState.SUCCEEDED)
    assert is_published or "KeyError 3" in run.end.error
