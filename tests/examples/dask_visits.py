"""A reference implementation of examples/visits.py with Dask bags.

`python -m tests.examples.dask_visits OUTPUT LOG USERS`
"""

import sys

import dask
from dask import bag

GAP_S = 1800


def visits(user, rows):
    start, *times = sorted(time for _, time in rows)
    last, pages = start, 1
    for time in times:
        if time - last > GAP_S:
            yield user, (start, last - start, pages)
            start, pages = time, 0
        last, pages = time, pages + 1
    yield user, (start, last - start, pages)


def job(log, users):
    times = bag.read_text(log, blocksize="16MiB").str.split("\t").map(lambda r: (r[0], int(r[1])))
    countries = bag.read_text(users).str.rstrip("\n").str.split("\t")
    found = times.groupby(lambda row: row[0]).starmap(lambda *group: list(visits(*group))).flatten()
    joined = found.join(countries, 0, 0)
    return joined.map(lambda rows: "\t".join(map(str, (*rows[0], *rows[1][1]))))


if __name__ == "__main__":
    with dask.config.set(scheduler="processes", num_workers=2):
        job(*sys.argv[2:]).to_textfiles(f"{sys.argv[1]}/part-*", last_endline=True)
