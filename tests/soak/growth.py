"""Whether what a server takes of its machine grows without end.

A cache that fills up, a pool that is made when it is first needed, a heap that gets its shape: all
these grow too, and come to an end. So a growth counts only if it goes on: the time looked at is cut
into thirds, and the medians must rise from the first to the second and again from there to the
last. The slower of the two rises is compared with a limit.

A server that is killed begins a new life. Each life has a warm-up that doesn't count and thirds of
its own; the slower rises of all lives are added up. What outlives a process, such as its log, has
one life.
"""

from collections.abc import Iterable, Mapping, Sequence
from statistics import median
from typing import NamedTuple

WARM_UP_S = 60.0
"""So long after its start a process is not looked at."""
LEAST_SAMPLES = 4
"""A third with fewer samples has no median worth the name, and its life doesn't count."""


class Sample(NamedTuple):
    """A quantity at a time, in seconds of any clock that never goes back."""

    at: float
    value: float


class Growth(NamedTuple):
    """What became of one quantity of one server."""

    start: float
    end: float
    per_hour: float
    """From the first thirds of all lives to their last ones."""
    lasting: float
    """The lesser rise from one third to the next in each life, added up."""
    lasting_per_hour: float


class Limit(NamedTuple):
    """How fast a quantity may grow."""

    per_hour: float
    noise: float
    """A rise from one third to the next that is less than this says nothing, however fast."""

    def is_broken_by(self, growth: Growth) -> bool:
        return growth.lasting_per_hour > self.per_hour and growth.lasting > self.noise


def growth(lives: Iterable[Sequence[Sample]], warm_up_s: float = WARM_UP_S) -> Growth | None:
    """What the samples of a server's lives, each in order of time, come to; None if all are too
    short."""
    found = [thirds for life in lives if (thirds := _thirds(life, warm_up_s))]
    if not found:
        return None
    hours = sum(last.at - first.at for first, _, last in found) / 3600
    rises = [
        (middle.value - first.value, last.value - middle.value) for first, middle, last in found
    ]
    lasting = sum(map(min, rises))
    return Growth(
        start=found[0][0].value,
        end=found[-1][2].value,
        per_hour=sum(map(sum, rises)) / hours,
        lasting=lasting,
        lasting_per_hour=lasting / (hours / 2),
    )


def broken(
    growths: Mapping[tuple[str, str], Growth], limits: Mapping[str, Limit]
) -> list[tuple[str, str]]:
    """The servers and quantities that grow without end; `growths` has both as its keys."""
    return [
        (server, quantity)
        for (server, quantity), growth in growths.items()
        if quantity in limits and limits[quantity].is_broken_by(growth)
    ]


def _thirds(life: Sequence[Sample], warm_up_s: float) -> tuple[Sample, Sample, Sample] | None:
    """The medians of three equally long times, each in the middle of its time."""
    counted = [sample for sample in life if sample.at >= life[0].at + warm_up_s]
    if not counted:
        return None
    began, third_s = counted[0].at, (counted[-1].at - counted[0].at) / 3
    parts: tuple[list[float], ...] = ([], [], [])
    for at, value in counted:
        parts[min(2, int((at - began) / third_s)) if third_s else 0].append(value)
    if min(map(len, parts)) < LEAST_SAMPLES:
        return None
    first, middle, last = (
        Sample(began + third_s * (number + 0.5), median(values))
        for number, values in enumerate(parts)
    )
    return first, middle, last
