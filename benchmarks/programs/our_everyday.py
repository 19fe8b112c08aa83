"""The everyday workloads as `Dataset` pipelines, on the `local` runner."""

import sys

from benchmarks.programs import everyday_functions as user
from mapreduce import Dataset

PROCESSES = 2


def shares(joined: tuple[int, tuple[list[int], float]]) -> list[tuple[int, float]]:
    _, (targets, rank) = joined
    share = rank / len(targets)
    return [(target, share) for target in targets]


def link(line: str) -> tuple[int, int]:
    page, target = line.split()
    return int(page), int(target)


def pagerank(output: str, path: str, **options) -> None:
    """Compute PageRank with one action per round, like a loop that checks for convergence."""
    links = Dataset.read(path).map(link).group_by_key().persist(**options)
    ranks = links.map_values(lambda _: 1.0)
    for _ in range(user.ROUNDS):
        received = links.join(ranks).flat_map(shares).reduce_by_key("sum")
        ranks = received.map_values(user.damped).persist(**options)
    ranks.map(lambda pair: user.rank_line(*pair)).write(output, **options)


def parquet(output: str, folder: str, **options) -> None:
    Dataset.read(folder).map(user.priced).write(output, format="parquet", **options)


def distinct(output: str, folder: str, **options) -> None:
    Dataset.read(folder).distinct(user.digest).write(output, format="jsonlines", **options)


def words(output: str, folder: str, **options) -> None:
    Dataset.read(folder).flat_map(str.split).count_by().write(output, **options)


def sort(output: str, path: str, **options) -> None:
    Dataset.read(path).sort().write(output, **options)


def sums(output: str, folder: str, **options) -> None:
    sales = Dataset.read(folder).map(lambda row: (row["shop"], int(row["cents"])))
    sales.reduce_by_key("sum").write(output, **options)


def clean(output: str, folder: str, **options) -> None:
    served = Dataset.read(folder).filter(user.is_served)
    served.map(user.cleaned).write(output, format="jsonlines", **options)


def days(output: str, folder: str, **options) -> None:
    Dataset.read(folder).count_by(user.day_and_path).map(user.day_line).write(output, **options)


def summary(output: str, folder: str, **options) -> None:
    requests = Dataset.read(folder).map(user.parsed)
    totals = requests.aggregate("path", n="count", sent=("size", "sum"), most=("size", "max"))
    totals.map(user.summary_line).write(output, **options)


def nested_join(output: str, orders: str, customers: str, **options) -> None:
    joined = Dataset.read(orders).join(Dataset.read(customers), on="customer")
    joined.map(user.order_line).write(output, **options)


def latest(output: str, folder: str, **options) -> None:
    orders = Dataset.read(folder).map(user.by_customer)
    orders.reduce_by_key(user.later).map(user.latest_line).write(output, **options)


def unique_rows(output: str, folder: str, **options) -> None:
    readings = Dataset.read(folder).map(user.normalized)
    readings.distinct().map(user.reading_line).write(output, **options)


def explode(output: str, folder: str, **options) -> None:
    sales = Dataset.read(folder).flat_map(user.sales_of).filter(user.is_large)
    sales.map(user.by_sku).reduce_by_key(user.added).map(user.mean_line).write(output, **options)


def by_time(output: str, folder: str, **options) -> None:
    Dataset.read(folder).sort(user.time_of).map(user.event_line).write(output, **options)


def postings(output: str, folder: str, **options) -> None:
    index = Dataset.read(folder).flat_map(user.postings).group_by_key()
    index.map(user.index_line).write(output, **options)


PROGRAMS = {
    program.__name__: program
    for program in (
        *(pagerank, parquet, distinct, words, sort, sums, clean),
        *(days, summary, nested_join, latest, unique_rows, explode, by_time, postings),
    )
}

if __name__ == "__main__":
    PROGRAMS[sys.argv[1]](*sys.argv[2:], processes=PROCESSES)
