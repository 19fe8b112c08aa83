"""Detects whether a server's resource usage grows without bound.

Caches, lazily created pools and the heap also grow, but they level off. Only sustained growth is
therefore treated as a leak. The observed period is divided into thirds, and the median must rise
from the first third to the second, and again to the last. The smaller rise is compared with a
limit.

A *life* is the lifetime of one server process. Each life has its own warm-up, which is ignored, and
its own thirds. The smaller rises of all lives are added up. A resource that outlives the process,
such as its log, has a single life.
"""

from collections.abc import Iterable, Mapping, Sequence
from statistics import median
from typing import NamedTuple

WARM_UP_S = 60.0
"""Samples are ignored for this long after a process starts."""
MIN_SAMPLES = 4
"""The number of samples that a reliable median needs. Lifetimes with too few are ignored."""


class Sample(NamedTuple):
    """A measured value and its time, in seconds on a monotonic clock."""

    at: float
    value: float


class Growth(NamedTuple):
    """The trend in one server's usage of one resource."""

    start: float
    end: float
    per_hour: float
    """The hourly growth between the first and the last third of each process lifetime."""
    lasting: float
    """The sustained growth: the smaller rise between successive thirds, summed over lifetimes."""
    lasting_per_hour: float


class Limit(NamedTuple):
    """The maximum permitted growth rate of a resource."""

    per_hour: float
    noise: float
    """A rise below this amount is ignored as noise, however fast it is."""

    def is_broken_by(self, growth: Growth) -> bool:
        return growth.lasting_per_hour > self.per_hour and growth.lasting > self.noise


def growth(lives: Iterable[Sequence[Sample]], warm_up_s: float = WARM_UP_S) -> Growth | None:
    """Compute the growth over a server's process lifetimes, or return None if all are too short.

    The samples of each lifetime must be in chronological order.
    """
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
    """Return the (server, quantity) keys of `growths` that exceed their growth limit."""
    return [
        (server, quantity)
        for (server, quantity), growth in growths.items()
        if quantity in limits and limits[quantity].is_broken_by(growth)
    ]


def _thirds(life: Sequence[Sample], warm_up_s: float) -> tuple[Sample, Sample, Sample] | None:
    """Split a lifetime into thirds, and return each third's median, timed at its midpoint."""
    counted = [sample for sample in life if sample.at >= life[0].at + warm_up_s]
    if not counted:
        return None
    began, third_s = counted[0].at, (counted[-1].at - counted[0].at) / 3
    parts: tuple[list[float], ...] = ([], [], [])
    for at, value in counted:
        parts[min(2, int((at - began) / third_s)) if third_s else 0].append(value)
    if min(map(len, parts)) < MIN_SAMPLES:
        return None
    first, middle, last = (
        Sample(began + third_s * (number + 0.5), median(values))
        for number, values in enumerate(parts)
    )
    return first, middle, last
