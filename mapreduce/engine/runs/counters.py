"""The counters of a subjob."""

from collections import Counter
from collections.abc import Sequence

from mapreduce.engine.plan.specs import TaskResult
from mapreduce.engine.scheduling.events import Locality
from mapreduce.engine.scheduling.status import JobStatus


class TotalCounters:
    """Sums the counters of the winning attempts, so each task counts once.

    The sum is updated incrementally, because each waiting client reads it twice a second.
    """

    def __init__(self) -> None:
        self._added: Sequence[TaskResult] = ()
        self._total: Counter[str] = Counter()

    def of(self, results: Sequence[TaskResult]) -> Counter[str]:
        """Return the summed counters of `results`, which must be in task order."""
        added = iter(self._added)
        expected = next(added, None)
        new = []
        for result in results:
            if result is expected:
                expected = next(added, None)
            else:
                new.append(result)
        if expected is not None:  # a result that was already added has been lost, so start over
            self._total = Counter()
            new = list(results)
        for result in new:
            self._total.update(result.counters)
        self._added = tuple(results)
        return self._total.copy()


def locality_counters(status: JobStatus) -> Counter[str]:
    """Count the tasks that ran at a node with their data, on the same host, or elsewhere.

    Tasks without a preferred location are not counted.
    """
    counters: Counter[str] = Counter()
    for name, tasks in (("map", status.map), ("reduce", status.reduce)):
        counters[f"{name}_tasks_beside_data"] = tasks.localities.get(Locality.NODE, 0)
        counters[f"{name}_tasks_on_host"] = tasks.localities.get(Locality.HOST, 0)
        counters[f"{name}_tasks_elsewhere"] = tasks.localities.get(Locality.REMOTE, 0)
    return +counters
