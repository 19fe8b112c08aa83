"""Estimates of the remaining time of a job's stages."""

from mapreduce.engine.scheduling.status import StageStatus


class TimeLeft:
    """An estimator of each stage's remaining time, based on the stage's mean rate.

    A recent rate would fluctuate, because long tasks finish in waves. The mean starts when the
    stage is first seen running, so that reused tasks, which took no time, don't inflate it.

    Examples:
        >>> left = TimeLeft()
        >>> [left.of("map", StageStatus(total=99, done=n), now) for n, now in [(50, 0), (57, 10)]]
        ['', 'about 1 min left']
    """

    def __init__(self) -> None:
        self._first: dict[str, tuple[float, float]] = {}
        """For each stage, when it was first seen running and how many tasks were done by then."""

    def of(self, name: str, stage: StageStatus, now: float) -> str:
        """Return the stage's remaining time in words, or "" if it can't be estimated."""
        done = stage.done + stage.underway
        if not (done or stage.running):
            return ""
        since, before = self._first.setdefault(name, (now, done))
        is_stalled = stage.underway and stage.seconds_left is None
        if is_stalled or not before < done < stage.total:
            return ""
        return f"about {roughly((stage.total - done) * (now - since) / (done - before))} left"


def roughly(seconds: float) -> str:
    """Format a duration, rounded to whole seconds or minutes.

    Examples:
        >>> roughly(0.2), roughly(100), roughly(7500)
        ('1 s', '2 min', '2 h 5 min')
    """
    if seconds < 60:
        return f"{max(1, seconds):.0f} s"
    hours, minutes = divmod(round(seconds / 60), 60)
    return f"{hours} h {minutes} min" if hours else f"{minutes} min"
