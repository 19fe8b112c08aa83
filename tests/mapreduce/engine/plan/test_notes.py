"""Tests that each note appears once in a run's summary."""

from mapreduce.engine.plan.notes import Note
from mapreduce.engine.plan.specs import StepSpec
from mapreduce.engine.runs import lifecycle, tracker
from mapreduce.engine.runs.run import Run
from mapreduce.engine.runs.tracker import RunEvent, Tracker
from mapreduce.engine.scheduling import events
from mapreduce.engine.scheduling.scheduler import Scheduler
from mapreduce.features.outcomes import FullResult
from mapreduce.features.report.reporter import FullReporter, summarise
from tests.mapreduce.engine.runs.layouts import ONE_TASK
from tests.mapreduce.specs import job_spec


def test_summary_lists_attempt_and_driver_notes_once_in_step_order():
    scheduler = Scheduler()
    spec = job_spec(steps=(StepSpec(reducers=0),) * 2)
    run = Run("wc-1", spec, scheduler, "store", "/work")
    machine = Tracker(scheduler, reporter=FullReporter())
    run.ready()[0].layout = ONE_TASK
    run.driver_notes += [Note(topic="reuse", text="b", step=2), Note(topic="warning", text="a")]
    result = FullResult(notes=(Note(topic="slow", text="c"),) * 2)
    waiting = [events.WorkerReported("w1", "", 1), RunEvent(run, lifecycle.Begin())]
    while waiting:
        for action in machine.handle(waiting.pop(0), now=0.0):
            if isinstance(action, tracker.Assign):
                waiting.append(events.AttemptSucceeded(action.task.attempt, "w1", result))
            elif isinstance(action, tracker.Ask):
                answer = getattr(action.request, "proposal", ONE_TASK)
                waiting.append(RunEvent(run, lifecycle.Answer(action.request, answer)))
    notes = [(note.step, note.text) for note in summarise(run).notes]
    assert notes == [(0, "a"), (1, "c"), (2, "b"), (2, "c")]
