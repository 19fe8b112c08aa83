"""Groups the requests in a log into visits, and joins each visit with its user's country.

    mapreduce run examples/visits.py 'clicks/*.tsv' -o out/ --set users=countries.tsv

Input: TSV with a user, a time in seconds and a page, in any order; `users` is TSV with a user and a
country. Output: TSV, a row for each visit of a known user: the user, the country, the start, the
seconds and the number of pages. A visit ends after half an hour without a request.

`map_groups` gets each user's times sorted and as an iterator, so a robot with millions of requests
needs no more memory than a person.
"""

from mapreduce import Dataset

GAP_S = 1800


def visits(user, times):
    start = last = next(times)
    pages = 1
    for time in times:
        if time - last > GAP_S:
            yield user, (start, last - start, pages)
            start = time
            pages = 0
        last = time
        pages += 1
    yield user, (start, last - start, pages)


def job(users: str) -> Dataset:
    events = Dataset.read(format="tsv:header=no", types={1: int})
    details = Dataset.read(users, format="tsv:header=no", infer_types=False)
    joined = events.map(lambda row: (row[0], row[1])).map_groups(visits, sort=True).join(details)
    return joined.map(lambda pair: (pair[0], pair[1][1], *pair[1][0]))
