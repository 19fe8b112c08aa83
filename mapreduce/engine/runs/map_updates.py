"""Tells reduces that started early (slow start) about the maps that have finished since.

Each update states how many finished maps the attempt must already know. A worker that has missed an
update, or has a new master, asks for the complete list.
"""

from collections.abc import Sequence
from typing import NamedTuple

from mapreduce.engine.plan.specs import MapOutputUpdate, TaskResult
from mapreduce.engine.scheduling.events import AttemptId
from mapreduce.engine.shuffle import map_output


class _Subscriber(NamedTuple):
    worker: str
    known_maps: int | None
    """How many finished maps the attempt knows of. If None, it is sent the complete list."""


class MapOutputUpdates:
    """Tracks which finished maps each early reduce attempt of a subjob has been told about."""

    def __init__(self) -> None:
        self._won: list[TaskResult] = []
        """Results of maps in the order of completion. A map that ran again is there twice."""
        self._attempts: dict[AttemptId, _Subscriber] = {}

    def __bool__(self) -> bool:
        return bool(self._attempts)

    @property
    def won(self) -> int:
        """How many times a map has finished."""
        return len(self._won)

    def map_finished(self, result: TaskResult) -> None:
        self._won.append(result)

    def started(self, attempt: AttemptId, worker: str, known_maps: int | None) -> None:
        """Send updates to the attempt from now on, beginning with the maps that it lacks."""
        self._attempts[attempt] = _Subscriber(worker, known_maps)

    def due(
        self, results: Sequence[TaskResult], maps_left: int
    ) -> list[tuple[str, MapOutputUpdate]]:
        """Return the (worker, update) pairs to send now, and record them as sent.

        `results` covers all finished maps, and `maps_left` is the number of unfinished maps.
        """
        updates = []
        for attempt, (worker, known_maps) in list(self._attempts.items()):
            if known_maps is None or known_maps < self.won or not maps_left:
                after_maps = known_maps or 0
                partition = attempt.task.index
                new = results if known_maps is None else self._won[after_maps:]
                update = MapOutputUpdate(
                    attempt=attempt,
                    pieces=map_output.for_reducer((result.map_output for result in new), partition),
                    maps_left=maps_left,
                    after_maps=after_maps,
                    known_maps=self.won,
                )
                updates.append((worker, update))
                self._attempts[attempt] = _Subscriber(worker, self.won)
            if not maps_left:
                del self._attempts[attempt]
        return updates
