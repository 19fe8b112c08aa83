"""How fast a cluster can be, and what limits it. This is a calculation: it runs no job.

    python -m benchmarks.sizing [--machines 10] [--cores 8] [--disk-mb-s 1000] [--map-ms 50]

Each MB of input takes some time of four resources, and the busiest one sets the rate. All work
overlaps perfectly and nothing waits for fsync, so the rates are upper bounds.
"""

import argparse
import sys
from collections.abc import Sequence
from typing import NamedTuple

# Measured: processor milliseconds for a MB, in release 0.2.0 with keys, on one slow core.
STORE_MS, STORE_OTHER_THREADS_MS = 4.5, 5.4
SERVE_MS, SERVE_OTHER_THREADS_MS = 3.5, 2.4
TASK_READ_MS, TASK_WRITE_MS = 8.5, 11.0
TASK_PIECES_MS = 15.3
"""To write a MB of pieces, and to read it again."""
PIECE_KEYS_MS = 4.2
"""The nodes' work for the keys of pieces, scaled to the 5.7 million of a terabyte's sort."""

# Assumed.
COPIES = 3
SKEW = 1.16
"""The data of the busiest machine, divided by the mean."""
MB_S_OF_A_GBIT = 117


class Work(NamedTuple):
    """A job, for each MB of its input."""

    own_ms: float
    """The CPU time that it takes with the local runner too."""
    pieces_mb: float
    output_mb: float


class Machines(NamedTuple):
    """Equal machines; all but `number` is what each one has."""

    number: int
    cores: int
    disk_mb_s: float
    gbit_s: float
    nodes: int


JOBS = {
    "sort": Work(68, 0.755, 1),  # measured; the maps are assumed
    "light map": Work(20, 0, 1),
    "heavy map": Work(200, 0, 1),
}
COLUMNS = {"1 Gbit/s": (1, 1), "10 Gbit/s": (10, 1), "10 Gbit/s, 3 nodes a machine": (10, 3)}


def rates_mb_s(work: Work, machines: Machines) -> dict[str, float]:
    """For each resource, the input that the cluster could process if all others were unlimited."""
    stored_mb, served_mb = COPIES * (work.pieces_mb + work.output_mb), 1 + work.pieces_mb
    # A machine has this share of all data. Reducers run where their pieces are.
    local_share = COPIES / machines.number
    sent_mb = (1 - local_share) + stored_mb * (1 - 1 / machines.number)
    node_ms = stored_mb * STORE_MS + served_mb * SERVE_MS + bool(work.pieces_mb) * PIECE_KEYS_MS
    threads_ms = stored_mb * STORE_OTHER_THREADS_MS + served_mb * SERVE_OTHER_THREADS_MS
    task_ms = TASK_READ_MS + work.pieces_mb * TASK_PIECES_MS + work.output_mb * TASK_WRITE_MS
    of_one = {
        "cores": machines.cores * 1000 / (work.own_ms + task_ms + node_ms + threads_ms),
        "nodes": machines.nodes * 1000 / node_ms / SKEW,
        "network": machines.gbit_s * MB_S_OF_A_GBIT / sent_mb / SKEW,
        "disks": machines.disk_mb_s / (stored_mb + served_mb) / SKEW,
    }
    return {resource: machines.number * rate for resource, rate in of_one.items()}


def local_mb_s(work: Work, machine: Machines) -> float:
    """The rate of the local runner on one of the machines, which writes each byte only once."""
    disk_mb = 1 + 2 * work.pieces_mb + work.output_mb
    return min(machine.cores * 1000 / work.own_ms, machine.disk_mb_s / disk_mb)


def main(arguments: Sequence[str] = ()) -> None:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--machines", type=int, default=10)
    parser.add_argument("--cores", type=int, default=8, help="of each machine")
    parser.add_argument("--disk-mb-s", type=float, default=1000, help="of each machine")
    parser.add_argument("--map-ms", type=float, help="CPU time of your map for a MB")
    options = parser.parse_args(arguments)
    if options.machines < COPIES:
        parser.error(f"{COPIES} copies need at least {COPIES} machines")
    if any(value is not None and value <= 0 for value in vars(options).values()):
        parser.error("all numbers must be positive")
    each = options.machines, options.cores, options.disk_mb_s
    clusters = [Machines(*each, *column) for column in COLUMNS.values()]
    jobs = JOBS | ({"your map": Work(options.map_ms, 0, 1)} if options.map_ms else {})
    print(f"| | one machine, `local` | {' | '.join(COLUMNS)} | cores that a node feeds |")
    print("|---|" + "---:|" * (len(COLUMNS) + 2))
    for name, work in jobs.items():
        print(f"| {name} | {' | '.join(_cells(work, clusters))} |")


def _cells(work: Work, clusters: Sequence[Machines]) -> list[str]:
    cells = [f"{local_mb_s(work, clusters[0]):,.0f}"]
    for machines in clusters:
        rate, limit = min((rate, name) for name, rate in rates_mb_s(work, machines).items())
        cells.append(f"{rate:,.0f} ({limit})")
    single = rates_mb_s(work, clusters[0]._replace(cores=1, nodes=1))
    return [*cells, f"{single['nodes'] / single['cores']:.0f}"]


if __name__ == "__main__":
    main(sys.argv[1:])
