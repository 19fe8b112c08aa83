"""Draw random Arrow tables, and random pipelines over them."""

import random
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal
from math import inf, nan
from pathlib import Path

import pyarrow as pa
import pyarrow.compute as pc
import pyarrow.parquet as pq

from mapreduce import Dataset
from mapreduce.errors import BadPair, JobError, JobFailed

INLINE = {"runner": "inline", "max_attempts": 1}
STRINGS = ["", "a", "ab", "b", "é", "\uffff", "😀", "a\0"]
TWICE = [datetime(2024, 10, 27, hour, 30, tzinfo=UTC) for hour in (0, 1, 2)]
NUMBERS = [
    pa.array([True, False]),
    pa.array([-128, 0, 1, 127], "int8"),
    pa.array([0, 1, 128, 2**32 - 1], "uint32"),
    pa.array([-129, -1, 0, 1, 2**40, -(2**45)]),
    pa.array([0.0, -0.0, 0.1, 1.0, 1e16, -1e16, 5e-324, 1e-30, 3.3]),
    pa.array([0.1, 1.0, -2.5, inf, -inf], "float32"),
    pa.array(map(Decimal, ["0.00", "0.10", "-7.25", "1.00"]), pa.decimal128(9, 2)),
    pa.array(map(Decimal, ["1e40", "-0.001", "3"]), pa.decimal256(50, 3)),
]
KEYS = [
    *NUMBERS,
    pa.array(STRINGS),
    pa.array(STRINGS, "large_string"),
    pa.array(STRINGS[::-1]).dictionary_encode(),
    pa.DictionaryArray.from_arrays([0, 1, 2], ["low", "medium", "high"], ordered=True),
    pa.array([b"", b"\xff", b"a"]),
    pa.array([b"ab", b"\xff\0"], pa.binary(2)),
    pa.array([date(1, 1, 1), date(1969, 12, 31), date(2024, 5, 1)]),
    pa.array([datetime(1960, 1, 1), datetime(2024, 5, 1, 0, 0, 0, 1000)], pa.timestamp("ns")),
    pa.array(TWICE, pa.timestamp("ms", "Europe/Rome")),
    pa.array([time(1), time(23, 59)]),
    pa.array([timedelta(-1), timedelta(seconds=5)]),
    pa.array([-(2**63), 2**63 - 1, 0]),
    pa.array([2**64 - 1, 2**63], "uint64"),
]
NESTED = [
    pa.array([["x" * 300], ["y"], [], []]),
    pa.array([[], [1, None], [2]], pa.list_(pa.int16())),
    pa.array([{"a": 1, "b": ["x"]}, {"a": None, "b": None}]),
    pa.array([[("a", 1.5)], []], pa.map_(pa.string(), pa.float32())),
]
AWKWARD = [
    pa.array([nan, 1.0, -0.0]),
    pa.array([1e300, -1e300, 1.0]),
    pa.array([2**62, 2**62 + 1]),
    pa.array([1, 1001], pa.timestamp("ns")),
    pa.array([None]),
]


class PipelineGenerator:
    """A generator of random pipelines whose rows have the keys `k` and `j` and the number `v`.

    The pipeline runs entirely on Arrow tables, unless `is_awkward` or `limits_batches` is true.
    """

    most_rows = 99
    condition = pc.field("k").is_valid() | pc.field("v").is_null()
    has_batches = limits_batches = False

    def __init__(self, seed: int, folder: Path) -> None:
        self.random = random.Random(seed)
        self.is_awkward = self.random.random() < 0.3
        self.pools = {"k": self.pick(*KEYS), "j": self.pick(*KEYS), "v": self.pick(*NUMBERS)}
        self.folder = folder
        self.names = (f"c{number}" for number in range(100))

    def pick(self, *choices):
        return self.random.choice(choices)

    def source(self, pools) -> Dataset:
        """Return a dataset of random files, sometimes in a union with the output of `map_batches`.

        The batch function names the element field of list columns differently from Parquet.
        """
        files = self.files(pools)
        return files.union(self.batches(self.files(pools))) if self.pick(0, 0, 1) else files

    def batches(self, data):
        self.has_batches = True
        return data.map_batches(with_copy, size=3, format="arrow").drop("copy")

    def groups(self, data, options):
        how = {"by": self.key(), "sort": self.key(), "format": "arrow"}
        return data.map_groups(lambda key, table: table[:2], **how, **options)

    def files(self, pools) -> Dataset:
        folder = self.folder / next(self.names)
        folder.mkdir(exist_ok=True)
        for number in range(self.pick(1, 2, 3)):
            size = self.pick(0, 1, 5, 14) if number else self.pick(2, 2, 9, 9, 40)
            table = pa.table({name: self.column(pool, size) for name, pool in pools.items()})
            layout = {"row_group_size": self.pick(4, 99), "use_compliant_nested_type": number != 1}
            pq.write_table(table[: self.most_rows], folder / f"{number}.parquet", **layout)
        return Dataset.read(folder, columns=self.pick(None, list(pools)))

    def column(self, pool, size):
        if self.is_awkward and self.random.random() < 0.15:
            pool = self.pick(*AWKWARD, *NUMBERS)
        places = [*range(len(pool)), *[None] * self.pick(0, 1, 9)]
        return pool.take(pa.array(self.random.choices(places, k=size), "int32"))

    def pipeline(self) -> Dataset:
        data = self.source({**self.pools, "x": self.pick(*KEYS, *NESTED, *NESTED)})
        verbs = self.join, self.join, self.sort, self.aggregate, self.choose, self.reshape
        for _ in range(self.pick(1, 2, 3)):
            data = self.pick(*verbs)(data, {"reducers": self.pick(1, 2, 3)})
        return self.pick(
            *[data] * 5,
            data.drop("k"),
            data.rename({"k": "v", "v": "k"}).select("k"),
            data.count_by("k", reducers=2),
            data.aggregate(None, n="count", mean=("v", "mean")),
            data.aggregate("j", v=("v", "sum"), first=("k", "min"), reducers=2),
        )

    def key(self):
        return self.pick("k", "v", ["j"], ["k", "j"], ["v", "k"])

    def join(self, data, options):
        on = self.pick(["k"], ["j", "k"])
        pools = {next(self.names): self.pick(*KEYS, *NESTED), **{n: self.pools[n] for n in on}}
        how = self.pick("inner", "left", "right", "outer", "semi", "anti")
        broadcast = self.pick(None, False, how not in ("right", "outer"))
        return data.join(self.source(pools), how, on=on, broadcast=broadcast, **options)

    def sort(self, data, options):
        key = self.key()
        reverse = self.pick(False, True, [self.pick(False, True) for _ in key])
        return data.sort(key, reverse=reverse, **options)

    def aggregate(self, data, options):
        results = {"v": ("v", self.pick("sum", "mean", "min", "max", "count")), "n": "count"}
        results |= self.pick({}, {"kinds": (self.pick("j", "v"), "count_distinct")})
        if self.pick(False, True):
            return data.aggregate(["k", "j"], **results, **options)
        return data.aggregate("k", j=("j", self.pick("min", "max")), **results, **options)

    def choose(self, data, options):
        chosen = self.pick(
            data.distinct(self.key(), **options),
            data.select("v", "k", "j").distinct(**options),
            limited := data.limit(self.pick(0, 3, 11)),
            self.groups(data, options),
            data.top(self.pick(0, 1, 6, 99), self.key()),
            data.filter(self.condition),
        )
        self.limits_batches |= chosen is limited and self.has_batches
        return chosen

    def reshape(self, data, options):
        return self.pick(
            lambda: data.union(data),
            lambda: data.select("j", "v", "k").rename({"k": "was"}).rename({"was": "k"}),
            lambda: self.batches(data),
            lambda: data.persist(**INLINE),
        )()

    def outcome(self, output: Path):
        """Run a random action, and return its result and any notes about falling back to rows."""
        options = {**INLINE, "task_per_file": self.pick(False, True)}
        data = self.pipeline()
        match self.pick("write", "write", "write", "collect", "frame", "batches", "arrow"):
            case "arrow":
                table = data.to_arrow(**options)
                return repr((table.column_names, table.to_pylist())), []
            case "collect":
                return repr(data.collect(**options)), []
            case "frame":
                frame = data.to_pandas(**options)
                return repr((frame.dtypes, frame.index, frame.to_dict("list"))), []
            case "batches":
                tables = data.iter_batches(7, format="arrow", **options)
                return repr([table.to_pylist() for table in tables]), []
        result = data.write(output, format="parquet", **options)
        tables = [pq.read_table(output / part) for part in result.parts]
        rows = [row for table in tables for row in table.to_pylist()]
        notes = [str(note) for note in result.notes if str(note).startswith("rows")]
        return repr((tables[0].schema.names, tables[0].schema.types, rows)), notes


def with_copy(table):
    columns = dict(zip(table.column_names, table.columns))
    for name, column in columns.items():
        if pa.types.is_list(column.type):
            columns[name] = pa.array(column.to_pylist(), pa.list_(column.type.value_type))
    return pa.table({**columns, "copy": table["k"]})


def outcome(drawn: PipelineGenerator, output: str):
    try:
        return drawn.outcome(drawn.folder / output)
    except (JobError, JobFailed, TypeError, pa.ArrowException) as error:
        print(output, error)  # pytest shows this output if the test fails
        # Treat both errors alike, because a mixed-type column fails when rows are batched, but only
        # when tables are written.
        return "JobError" if isinstance(error, BadPair) else type(error).__name__, [str(error)]
