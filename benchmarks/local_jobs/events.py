"""A secondary sort: the pages of each user in order of time, with `group_key`."""

from benchmarks.data import tables
from benchmarks.support.contest import Aim, Contestant, hold, ours, python

EVENTS = 400_000
DASK = Contestant("Dask, bag", python("with_dask", "events"), ("dask",))
OURS = Contestant("`local` runner, group_key", ours("events"))


def main() -> None:
    hold((OURS, DASK), [tables.events(EVENTS)], [Aim(OURS.name, DASK.name, 0.5)])


if __name__ == "__main__":
    main()
