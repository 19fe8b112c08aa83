"""The average and variance of a CSV column, by key.

    mapreduce run examples/average.py 'readings/*.csv' -o out/ --set key=city --set value=celsius

Input: CSV files with a header. Output: CSV with the columns key, count, mean and variance (of the
population).

Means and variances can't be combined, but (count, mean, M2) can, where M2 is the sum of the squared
distances from the mean. `merge` does this, and is both the combiner and, with `functools.reduce`,
the reducer. It keeps the digits that sum(x²) - n·mean² loses. (Chan, Golub & LeVeque, "Updating
Formulae and a Pairwise Algorithm for Computing Sample Variances", 1979. On such combiners: Lin &
Dyer, "Data-Intensive Text Processing with MapReduce", 2010, section 3.1.)
"""

import functools

from mapreduce import Job, Mapper, Reducer


class Values(Mapper):
    def setup(self):
        self.key = self.context.params["key"]
        self.value = self.context.params["value"]

    def map(self, key, value):
        if value[self.value]:
            yield value[self.key], (1, float(value[self.value]), 0.0)
        else:
            self.context.count("rows without a value")


def merge(summary, other):
    """Combine the (count, mean, M2) summaries of two sets of values."""
    n, mean, m2 = summary
    other_n, other_mean, other_m2 = other
    total = n + other_n
    distance = other_mean - mean
    return (
        total,
        mean + distance * other_n / total,
        m2 + other_m2 + distance * distance * n * other_n / total,
    )


class MeanAndVariance(Reducer):
    def reduce(self, key, values):
        n, mean, m2 = functools.reduce(merge, values)
        yield key, (n, mean, m2 / n)


def job(key: str, value: str, reducers: int = 1) -> Job:
    return Job(
        "average",
        mapper=Values,
        combiner=merge,
        reducer=MeanAndVariance,
        reducers=reducers,
        params={"key": key, "value": value},
        input_format="csv:header=yes",
        output_format="csv:header=key,count,mean,variance",
    )
