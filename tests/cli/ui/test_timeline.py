"""The dashboard's timeline, which draws each task attempt as a bar in its worker's row."""

from dynamo.cli.ui import cached_queries, timeline
from mapreduce.cluster.history import PastAttempt, PastTask


def task(number: int, began: float, ended: float | None, state: str = "succeeded") -> PastTask:
    attempt = PastAttempt(
        number=1, worker="w1", locality="node", state=state, started_at=began, ended_at=ended
    )
    return PastTask(step="1", task=f"map-{number:05d}", state="done", attempts=(attempt,))


def test_overlapping_attempts_are_drawn_in_separate_lanes() -> None:
    tasks = [task(0, 100.0, 104.0), task(1, 102.0, None, "running"), task(2, 104.0, 105.0)]
    (row,) = timeline.draw(tasks, 1, 100.0, 110.0).rows
    assert [(bar.x, bar.width, bar.y) for bar in row.bars] == [
        (0.0, 400.0, 1),
        (200.0, 800.0, 13),
        (400.0, 100.0, 1),
    ]
    assert row.lanes == 2
    assert row.bars[1].text == "map-00001.1 on w1: running, 8.00 s"


def test_tasks_without_times_are_not_shown_as_running() -> None:
    of_earlier_master = task(0, 103.0, None)
    tasks = [of_earlier_master, task(1, 104.0, 105.0)]
    assert cached_queries.latest(tasks) == tasks[1:]
    (row,) = timeline.draw(tasks, 1, 100.0, 110.0).rows
    assert [bar.attempt for bar in row.bars] == ["map-00001.1"]
