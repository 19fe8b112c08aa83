"""Estimates how long the stages of a job will still take."""

from mapreduce.engine.scheduling.status import StageStatus


class TimeLeft:
    """Uses the mean rate of each stage since it was first seen running. Long tasks end in waves, so
    a recent rate would swing; and tasks that were reused have taken no time.

    >>> left = TimeLeft()
    >>> [left.of("map", StageStatus(total=99, done=n), now) for n, now in [(50, 0), (57, 10)]]
    ['', 'about 1 min left']
    """

    def __init__(self) -> None:
        self._first: dict[str, tuple[float, float]] = {}
        """By stage, a time and the work that was done by then."""

    def of(self, name: str, stage: StageStatus, now: float) -> str:
        """The estimate in words; "" if there is none."""
        done = stage.done + stage.underway
        if not (done or stage.running):
            return ""
        since, before = self._first.setdefault(name, (now, done))
        if not before < done < stage.total:
            return ""
        return f"about {roughly((stage.total - done) * (now - since) / (done - before))} left"


def roughly(seconds: float) -> str:
    """
    >>> roughly(0.2), roughly(100), roughly(7500)
    ('1 s', '2 min', '2 h 5 min')
    """
    if seconds < 60:
        return f"{max(1, seconds):.0f} s"
    hours, minutes = divmod(round(seconds / 60), 60)
    return f"{hours} h {minutes} min" if hours else f"{minutes} min"
