"""Measures a repeated trivial action, in which four tasks each increment a number.

Each contestant runs as a separate program. Dask uses a bag on its distributed scheduler.
"""

import sys

from benchmarks.baselines import warm
from benchmarks.cluster_jobs.tiny import row
from benchmarks.support.contest import Contestant, python

ACTIONS = 60
OURS = (
    Contestant("ours, local", python("warm_ours", "local")),
    Contestant("ours, inline", python("warm_ours", "inline")),
)
DASK = Contestant("Dask, distributed", python("warm_dask"), ("dask", "distributed"))


def main(actions: int = ACTIONS) -> None:
    print("| | median, ms | 99%, ms | ours ÷ this median |")
    print("|---|---:|---:|---:|")
    ours = None
    for one in (*OURS, DASK):
        if one.missing:
            print(warm.not_installed(one, 4))
        else:
            found = warm.tail(warm.reported_seconds(one, "action", actions))
            ours = ours or found
            print(row(one.name, found, ours), flush=True)


if __name__ == "__main__":
    main(*map(int, sys.argv[1:]))
