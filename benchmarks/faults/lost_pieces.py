"""Measures the recovery of a job that loses all its pieces, as it may in a power failure.

The cluster has three nodes (N=3) and two workers with one slot each. When all maps are done, the
pieces are deleted before any reducer reads them. The recovery time is the time from then until the
job ends, minus the duration of a normal reduce stage.
"""

import random
import statistics
import time
from collections.abc import Iterable, Iterator
from pathlib import Path

from benchmarks.support.cluster import Running, cluster
from mapreduce import Cluster, Job, Reducer

MAPS = 200
REDUCERS = 4
MAP_S = 0.04
PIECE_BYTES = 20 << 10
ROUNDS = 3
POLL_S = 0.02


def noise(number: int) -> Iterator[tuple[int, bytes]]:
    time.sleep(MAP_S)
    return ((key, random.randbytes(PIECE_BYTES)) for key in range(REDUCERS))


class Sizes(Reducer):
    def setup(self) -> None:
        while not Path(self.context.params["gate"]).exists():
            time.sleep(POLL_S)

    def reduce(self, key: int, values: Iterable[bytes]) -> Iterator[tuple[int, int]]:
        yield key, sum(map(len, values))


def run(running: Running, *, loses: bool) -> tuple[float, float]:
    """Run the job, and return the seconds of its map stage and of the rest of the job."""
    gate = running.folder / "gate"
    gate.unlink(missing_ok=True)
    job = Job(
        "sizes",
        mapper=noise,
        reducer=Sizes,
        reducers=REDUCERS,
        slow_start=1.0,
        backups=False,
        params={"gate": str(gate)},
        overwrite=True,
    )
    with Cluster(running.config.path) as ours:
        handle = ours.submit(job, f"range:{MAPS}", output="/out")
        began = time.perf_counter()
        while (status := handle.status()).map.done < MAPS and not status.state.ended:
            time.sleep(POLL_S)
        maps_s = time.perf_counter() - began
        if loses:
            ours.store.multi_delete(list(ours.store.list("piece:{")))
        began = time.perf_counter()
        gate.touch()
        assert [int(size) for _, size in handle.results()] == [MAPS * PIECE_BYTES] * REDUCERS
        assert handle.status().map.lost_attempts == MAPS * loses
        return maps_s, time.perf_counter() - began


def main() -> None:
    with cluster(masters=1, workers=2, slots=1) as running:
        _, reduces_s = run(running, loses=False)
        rounds = [run(running, loses=True) for _ in range(ROUNDS)]
    maps_s, rest_s = map(statistics.median, zip(*rounds))
    recovery_s = rest_s - reduces_s
    print("| maps, s | recovery, s | ÷ maps |\n|---:|---:|---:|")
    print(f"| {maps_s:.1f} | {recovery_s:.1f} | {recovery_s / maps_s:.2f} |")


if __name__ == "__main__":
    main()
