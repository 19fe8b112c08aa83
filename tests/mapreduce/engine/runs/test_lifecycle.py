"""Tests of the sequence of actions in a run's lifecycle.

`tests/simulation/jobs/test_interrupted_runs.py` tests the lifecycle under faults.
"""

from mapreduce.engine.plan.specs import StepSpec
from mapreduce.engine.runs import cleanup, journal_entries, lifecycle, tracker
from mapreduce.engine.runs.run import End, Run
from mapreduce.engine.runs.tracker import RunEvent, Tracker
from mapreduce.engine.scheduling import events
from mapreduce.engine.scheduling.events import AttemptId, JobState, Locality, TaskId
from mapreduce.engine.scheduling.scheduler import Scheduler
from mapreduce.features.outcomes import FullResult
from tests.mapreduce.engine.runs.layouts import ONE_TASK
from tests.mapreduce.specs import job_spec


def transcript(steps: int, **errors: Exception) -> tuple[list[str], Run]:
    """Simulate a run whose tasks succeed, and return the names of its actions and the run.

    Requests that are named in `errors` fail.
    """
    scheduler = Scheduler()
    spec = job_spec(steps=(StepSpec(reducers=0),) * steps)
    run, machine, lines = Run("wc-1", spec, scheduler, "store", "/work"), Tracker(scheduler), []
    run.ready()[0].layout = ONE_TASK
    waiting = [events.WorkerReported("w1", "", 1), RunEvent(run, lifecycle.Begin())]
    while waiting:
        for action in machine.handle(waiting.pop(0), now=0.0):
            lines.append(type(getattr(action, "request", action)).__name__)
            if isinstance(action, tracker.Assign):
                waiting.append(events.AttemptSucceeded(action.task.attempt, "w1", FullResult()))
            elif isinstance(action, tracker.Ask):
                request = action.request
                result = getattr(request, "proposal", ONE_TASK)
                answer = lifecycle.Answer(request, result, errors.get(lines[-1]))
                waiting.append(RunEvent(run, answer))
    return lines, run


STEP = ["Assign", "AttemptWon", "LastEntries", "Decide", "Publish"]
CLOSE = ["SaveEnd", "FlushJournal", "Forget"]
END = ["Conclude", "RunEnded", "SaveHistory"]


def test_run_reports_success_before_cleanup():
    lines, run = transcript(1)
    assert lines == [*STEP, *END, "DeletePieces", "Sweep", *CLOSE]
    assert run.end == End(JobState.SUCCEEDED)


def test_next_step_starts_after_its_layout_is_saved_and_the_term_confirmed():
    lines, _ = transcript(2)
    between = ["SaveResult", "DeletePieces", "PlanSplits", "SaveLayout", "ConfirmTerm"]
    closing = ["Sweep", "Wait", "SaveEnd", "SweepAgain", "FlushJournal", "Forget"]
    assert lines == [*STEP, *between, *STEP, *END, *closing]


def test_step_files_are_deleted_after_the_reading_step_saves_its_result():
    lines, _ = transcript(3, DeletePieces=OSError("no quorum"))
    order = [line for line in lines if line.startswith(("SaveR", "Delete", "RunE"))]
    finish = ["SaveResult", "DeletePieces"]
    assert order == [*finish, *finish, "DeleteFiles", "RunEnded"]


def test_failed_commit_is_retracted_before_its_parts_are_deleted():
    lines, run = transcript(1, Publish=OSError("the disk is full"))
    order = [line for line in lines if line.startswith(("Decide", "Retract", "Delete", "RunE"))]
    assert order == ["Decide", "DecideRetraction", "Retract", "Decide", "RunEnded", "Delete"]
    assert run.end == End(JobState.FAILED, "the output could not be committed: the disk is full")


def test_a_step_that_can_not_be_planned_fails_the_run():
    _, run = transcript(2, PlanSplits=OSError("no such file"))
    assert run.end == End(JobState.FAILED, "step 2 could not be planned: no such file")


def test_a_run_is_closed_even_if_its_cleanup_keeps_failing():
    lines, run = transcript(1, Sweep=OSError("no permission"))
    assert lines.count("Sweep") == cleanup.CLEANUP_TRIES
    assert "SaveEnd" in lines
    assert run.is_closed


def test_raft_decisions_are_kept_if_saving_the_final_job_record_fails():
    lines, _ = transcript(1, SaveEnd=OSError("no permission"))
    assert "Forget" not in lines


def test_journal_replay_ignores_lost_output_once_the_commit_is_decided():
    task = TaskId("wc-1.1", "map", 0)
    won = events.AttemptWon(AttemptId(task, 1), "w1", Locality.ANY, FullResult())
    entries = [won, events.OutputLost(task)]
    assert journal_entries.replay(entries).done == ()
    assert journal_entries.replay(entries, decided=()).done == (won,)
