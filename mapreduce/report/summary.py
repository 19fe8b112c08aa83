"""The summary of a job as plain data for JSON: in `_SUCCESS`, in its status and with `--json`."""

import itertools
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from typing import Any

import msgspec

from mapreduce.outcomes import FullResult
from mapreduce.scheduling import usage
from mapreduce.scheduling.events import Locality
from mapreduce.scheduling.status import JobStatus, StageStatus

SKIPPED_LISTED = 1000
"""At most this many skipped records are listed. All are counted."""


class TotalCounters:
    """Sums the counters of the winning attempts, so each task counts once.

    Each client that waits for a job reads the sum twice a second, so each result is added once.
    """

    def __init__(self) -> None:
        self._added: Sequence[FullResult] = ()
        self._total: Counter[str] = Counter()

    def of(self, results: Sequence[FullResult]) -> Counter[str]:
        """The summed counters of `results`, which are in task order."""
        added = iter(self._added)
        expected = next(added, None)
        new = []
        for result in results:
            if result is expected:
                expected = next(added, None)
            else:
                new.append(result)
        if expected is not None:  # its output was lost
            self._total, new = Counter(), list(results)
        for result in new:
            self._total.update(result.counters)
        self._added = tuple(results)
        return self._total.copy()


def locality_counters(status: JobStatus) -> Counter[str]:
    """How many tasks of a step ran at a node with their data, on a machine with it, and elsewhere.
    Tasks without a preferred location are not counted."""
    counters: Counter[str] = Counter()
    for name, tasks in (("map", status.map), ("reduce", status.reduce)):
        counters[f"{name}_tasks_beside_data"] = tasks.localities.get(Locality.NODE, 0)
        counters[f"{name}_tasks_on_host"] = tasks.localities.get(Locality.HOST, 0)
        counters[f"{name}_tasks_elsewhere"] = tasks.localities.get(Locality.REMOTE, 0)
    return +counters


def skipped_records(results: Iterable[FullResult], step: int) -> list[dict[str, Any]]:
    """The first `SKIPPED_LISTED` records that tasks skipped. `step` counts from 0."""
    all_skipped = (skipped for result in results for skipped in result.skipped)
    return [
        {"step": step + 1, "input": s.input, "position": s.position, "error": s.error}
        for s in itertools.islice(all_skipped, SKIPPED_LISTED)
    ]


def summarise(
    job: str,
    seconds: float,
    steps: Sequence[Mapping[str, Any]],
    counters: Mapping[str, int],
    skipped: Sequence[Mapping[str, Any]] = (),
    notes: Sequence[Mapping[str, Any]] = (),
    profile: Sequence[Mapping[str, Any]] = (),
) -> dict[str, Any]:
    """The summary of a job that succeeded after `seconds`. `steps` are results of `step`, `skipped`
    of `skipped_records`. The keys from "skipped" on are missing if their lists are empty."""
    lists = {"skipped": skipped, "notes": notes, "profile": profile}
    optional = {key: list(items) for key, items in lists.items() if items}
    return {
        "job": job,
        "state": "succeeded",
        "seconds": round(seconds, 3),
        "steps": list(steps),
        "counters": dict(counters),
    } | optional


def step(status: JobStatus | None, results: Sequence[FullResult] = ()) -> dict[str, Any]:
    """The summary of a step; without a `status`, of one that has not started. "shuffle" counts its
    finished map and reduce tasks by what their processes had: "compiled" or "python"."""
    maps, reduces = (status.map, status.reduce) if status else (StageStatus(), StageStatus())
    cores = Counter(result.shuffle_core for result in results if result.shuffle_core)
    shuffle = {"shuffle": dict(cores)} if cores and reduces.total else {}
    return {
        "map": stage(maps, results[: maps.done]),
        "reduce": stage(reduces, results[maps.done :]) | shuffle,
    }


def sample(status: JobStatus, results: Sequence[FullResult]) -> dict[str, Any]:
    """The summary of the sampling for a total order, with the heavy keys that it found, if any."""
    heavy = [msgspec.to_builtins(key) for result in results for key in result.heavy_keys]
    return stage(status.map, results) | ({"heavy_keys": heavy} if heavy else {})


def stage(stage: StageStatus, results: Sequence[FullResult]) -> dict[str, Any]:
    """The summary of the map, the reduce or the sampling tasks of a step. "usage" is that of the
    winning attempts of this run, among these `results`."""
    used = usage.total(result.usage for result in results if not result.reused_as)
    return {
        "tasks": stage.total,
        "seconds": round(stage.seconds or 0.0, 3),
        "failed_attempts": stage.failed_attempts,
        "lost_attempts": stage.lost_attempts,
        "localities": stage.localities,
        "usage": msgspec.structs.asdict(used),
    }
