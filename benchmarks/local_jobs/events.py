"""Measures a secondary sort with `group_key`, which orders each user's page views by time."""

from benchmarks.data import tables
from benchmarks.support.contest import Aim, Contestant, ours, python, run_contest

EVENTS = 400_000
DASK = Contestant("Dask, bag", python("with_dask", "events"), ("dask",))
OURS = Contestant("`local` runner, group_key", ours("events"))


def main() -> None:
    run_contest((OURS, DASK), [tables.events(EVENTS)], [Aim(OURS.name, DASK.name, 0.5)])


if __name__ == "__main__":
    main()
