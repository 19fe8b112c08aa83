"""Records pipelines as the installed release pickles them, with their inputs and results.

Run it with Python 3.11 in an empty folder, and keep what it prints here:

    python - < record.py > COMMIT.json.xz

It fails if an operation of that release is in no pickle. Then add a pipeline to `ACTIONS`.
"""

import base64
import itertools
import json
import lzma
import operator
import pickletools
import sys
import tempfile
from datetime import date
from importlib import metadata
from pathlib import Path
from unittest import mock

import msgspec
import pandas
from packaging.version import Version
from pyarrow.compute import field

import mapreduce
from mapreduce import Dataset
from mapreduce.dataset.base.operations import Operation
from mapreduce.runners.local import inline

# Each key is the `Dataset` method or the minimum version that its pipelines require.
# A version with "only" has pipelines that the next release refuses.
# A line that evaluates to a dataset is run with `collect`.
ACTIONS = {
    "map": """
        lines.flat_map(str.split).filter(lambda word: word != "or").map(str.upper).count_by()
        lines.sort()
        numbers.sort(operator.neg, reverse=True, reducers=2)
        numbers.union(numbers).distinct()
        numbers.distinct(lambda n: n % 3)
        numbers.sample(1.0).top(3, operator.neg)
        numbers.group_by(lambda n: n % 2).map_values(sum)
        numbers.map_batches(lambda batch: [-n for n in batch], size=2)
        numbers.map(later)
        numbers.count(**HERE)
        numbers.sort().union(numbers.sort(reverse=True)).take(12, **HERE)
        pairs.group_by_key()
        pairs.map_groups(lambda key, values: [(key, *values)], sort=True)
        pairs.reduce_by_key(operator.mul)
        union(pairs.reduce_by_key(name) for name in ("sum", "min", "max", "mean", "count"))
        union(pairs.join(names, how, broadcast=True) for how in ("inner", "left"))
        union(pairs.join(names, how, broadcast=False) for how in ("inner", "left", "outer"))
        table.map_batches(same, format="arrow")
        Dataset.read("book.txt", format="pairs")
        rows.map_batches(same, format="arrow").write("tables", format="parquet", **HERE)
        rows.write("by-shop", format="csv", partition_by="shop", **HERE)
        rows.write("json", format="jsonlines", **HERE)
        lines.write("text", **HERE)
        Dataset.from_pandas(FRAME.astype({"shop": pandas.CategoricalDtype(ordered=True)}))
        pairs.persist(**HERE).reduce_by_key("sum")
        rows.persist(**HERE).map(lambda row: row["cents"])
        numbers.map(Point).persist(**HERE).map(lambda point: type(point) is Point)
        Dataset.read(numbers.write("pickles", format="pickle", **HERE).output, format="pickle")
    """,
    "aggregate": """
        rows.aggregate("shop", n="count", **folds("sum", "mean", "min", "max"))
        rows.sort(["shop", "cents"]).count_by("shop")
        union(table.map_batches(same, format=kind) for kind in ("pandas", "numpy"))
        rows.schema(**HERE)
        table.map_batches(same, format="arrow").schema(**HERE)
        [action("cents", **HERE) for action in (rows.sum, rows.mean, rows.min, rows.max)]
        numbers.reduce(operator.add, **HERE)
        numbers.limit(4).zip_with_index().repartition(2)
        numbers.shuffle(1).repartition(1)
        numbers.sample(0.5, seed=2)
        numbers.split([0.5, 0.5])[1]
        numbers.map_batches(Same).map_batches(Later).map_batches(Each)
        union(pairs.join(names, how) for how in ("right", "semi", "anti"))
        rows.write("sized", format="jsonlines", file_size="1M", **HERE)
        Dataset.read("sales.csv", types={"cents": int})
        list(numbers.iter_batches(4, **HERE))
    """,
    "select": """
        table.select("shop", "cents").rename({"shop": "town"}).drop("cents").distinct()
        rows.aggregate("shop", q=("cents", "quantile", 0.25), **folds("std", "median"))
        table.aggregate("shop", **folds("count_distinct"))
        rows.sort(["shop", "cents"], reverse=[False, True])
        union(rows.join(shops, how, on="shop") for how in ("inner", "left", "outer", "semi"))
        table.join(shops, "right", on="shop", broadcast=False)
        Dataset.read("sales.csv", types={"cents": int}, nulls=["7"], on_error="reject")
        Dataset.read("json", format="jsonlines", columns=["cents"], on_error="reject")
        Dataset.read("by-shop", format="csv", partitions={"shop": "b"})
    """,
    "0.3.0": """
        table.filter(field("cents") > 4).select("shop")
        rows.filter(field("shop") == "a")
        table.sort("cents").drop("shop")
        table.join(table.count_by("shop").map(shop_row), on="shop", broadcast=False)
        table.join(table.rename({"cents": "other"}), on="shop").aggregate("shop", **folds("max"))
        table.select("cents").write("amounts", format="parquet", **HERE)
    """,
    "with_columns": """
        table.filter("cents > $least", values={"least": 4}).with_columns({"tax": "cents * 0.25"})
    """,
    "0.4.0": """
        rows.map_groups(lambda shop, group: [(shop, len(list(group)))], by="shop")
        table.map_groups(lambda shop, frame: frame.head(1), by="shop", format="pandas")
        table.join(shops.rename({"shop": "name"}), on={"shop": "name"}).select("town").limit(1)
        Dataset.from_arrow(table.to_arrow(**HERE))
        Dataset.read("sales.csv", types={"cents": int}).aggregate("shop", **folds("sum"))
        table.sort("cents").write("sorted", format="csv", **HERE)
    """,
    "0.5.0": """
        numbers.map(operator.neg, per_task=3).filter(bool, per_task=4)
        table.map_batches(same, size=2, format="pandas", per_task=2)
        rows.map_groups(lambda shop, group: [(shop, len(list(group)))], by="shop", per_task=1)
        Dataset.read("sales.csv").filter("shop > 'a'").sort("shop").top(1, "shop")
        Dataset.read("sales.csv").aggregate("cents", last=("shop", "max"))
    """,
    "0.6.0": """
        numbers.map(operator.neg, retries=1).filter(bool, retries=1).map(later, retries=2)
        numbers.map(lambda n: 12 // n, on_error="reject")
        lines.flat_map(str.split, retries=1, on_error="reject")
        pairs.map_values(operator.neg, retries=1)
        table.map_batches(same, format="pandas", retries=1, on_error="reject")
        Dataset.read("sales.csv", infer_types=True).aggregate("shop", **folds("max"))
        numbers.shuffle(1).split([0.5, 0.5], seed=3)[0]
        numbers.shuffle(1).sample(0.5, seed=3)
    """,
    "0.7.0": """
        names.join(pairs)
        key_filtered(table.filter("cents > 7").join(table.select("shop"), on="shop"))
    """,
    "0.8.0": """
        rows.split([0.5, 0.5], key="cents")[0]
        Dataset.read("export.csv")
        Dataset.read("export.csv").max("price", **HERE)
        Dataset.read("export.csv", infer_types=True)
        Dataset.read("tree/*")
        spelled.write("spelled", format="parquet", partition_by=["code", "day", "open"], **HERE)
        Dataset.read("spelled")
        Dataset.read("foreign")
    """,
    "0.8.0 only": """
        Dataset.read("export.csv", types={"stock": float}, on_error="reject")
        Dataset.read("sales.csv").split([0.5, 0.5], key="cents")[0]
        Dataset.read("export.csv", columns=["price", "absent"])
        Dataset.read("paths.tsv")
        Dataset.read("mixed")
    """,
    "0.9.0": """
        Dataset.read("notations.csv")
        Dataset.read("notations.tsv")
        Dataset.read("odd.csv")
        Dataset.read("odd.csv").count_by("version")
        Dataset.read("odd.csv").filter("version > 4").sort("size")
        Dataset.read("odd.csv").write("copied", format="csv", **HERE)
        prices.map(same).write("respelled", format="csv", **HERE)
        prices.filter(bool).sort("shop").map(same).write("late", format="csv", **HERE)
        Dataset.read("sales.csv", columns=["shop"]).limit(1)
        Dataset.read("nanoseconds.parquet")
        Dataset.read("nanoseconds.parquet").map(same).sort("at")
        Dataset.read("site")
        Dataset.read("site/[^_]*/*.txt")
        Dataset.read("export.csv", columns=["stock"]).write("unclear", format="tsv", **HERE)
    """,
}
OF_EARLIER_RELEASES = {"Keys", "Schemas"}
"""Operations that exist only so that jobs stored by earlier releases still load."""
HERE = {"runner": "inline"}
FRAME = pandas.DataFrame({"shop": list("abab"), "cents": [5, 7, 11, 2]})
FILES = {
    "export.csv": "price;stock;day;size\n9,5;12.000;13.05.2024;#N/A\n120;3;01.06.2024;4\n;;;\n",
    "paths.tsv": "name\tpath\nreport\told\\new\n",
    "tree/top.txt": "at the top\n",
    "tree/folder/below.txt": "in a subfolder\n",
    "mixed/README.txt": "about the table\n",
    "mixed/table.csv": "shop\na\n",
    "foreign/day=2024-05-01/open=true/data.csv": "shop\na\n",
    "prices.csv": "shop,price\nb,1.10\na,2.50\n",
    "notations.csv": "price;stock\n9,5;1.500\n2,25;2.750\n",
    "notations.tsv": "price\tcounts\n9.5\t10,20\n2.25\t10,2\n",
    "odd.csv": "size,note,version,change\n"
    + "9.5,,3.1,-2.5\n" * 10
    + "12,,3.10,+15000.20\nlarge,,3.2,1\n",
    "site/_posts/post.txt": "in a hidden folder\n",
    "site/pages/page.txt": "in a folder\n",
    "site/^notes/note.txt": "in a folder with a caret\n",
}
"""Files that later releases read differently, except in stored jobs."""


class Point(int):
    pass


class Same:
    def __call__(self, batch):
        return batch


class Later:
    async def __call__(self, batch):
        return batch


class Each:
    async def __call__(self, batch):
        for item in batch:
            yield item


def same(batch):
    return batch


async def later(item):
    return item


def shop_row(pair):
    return {"shop": pair[0], "sales": pair[1]}


def union(datasets):
    return Dataset.union(*datasets)


def folds(*names):
    return {name: ("cents", name) for name in names}


def key_filtered(join):
    """Run a tiny join with the key filter that normally only large joins receive."""
    plan = "mapreduce.dataset.plan"
    with (
        mock.patch(f"{plan}.sizes.SMALL_BYTES", -1),
        mock.patch(f"{plan}.filtered_joins._pays", return_value=True),
    ):
        return join.collect(**HERE)


def sources():
    Path("book.txt").write_text("to be or not to be\nthat is it\n")
    FRAME.to_csv("sales.csv", index=False)
    FRAME.to_parquet("sales.parquet")
    pandas.DataFrame({"at": pandas.to_datetime([2, 1], unit="ns")}).to_parquet(
        "nanoseconds.parquet"
    )
    for name, content in FILES.items():
        Path(name).parent.mkdir(parents=True, exist_ok=True)
        Path(name).write_text(content)
    return {
        "lines": Dataset.read("book.txt"),
        "numbers": Dataset.range(10, per_task=5),
        "pairs": Dataset.from_items([("a", 2), ("b", 3), ("a", 5)], per_task=2),
        "names": Dataset.from_items([("a", "Ann"), ("c", "Cy")]),
        "rows": Dataset.from_items(FRAME.to_dict("records"), per_task=2),
        "shops": Dataset.from_items([{"shop": "a", "town": "Oslo"}, {"shop": "c", "town": "Rome"}]),
        "prices": Dataset.read("prices.csv"),
        "table": Dataset.read("sales.parquet"),
        "spelled": Dataset.from_items(
            [{"code": "7", "day": date(2024, 5, 1), "open": True, "n": 1}]
        ),
        "operator": operator,
        "field": field,
    }


def text(data):
    return base64.b64encode(data).decode()


def item_of(record):
    """Strip the placeholder key that the first release with datasets left in its results."""
    return record[1] if type(record) is tuple and record[0] == b"\0mapreduce item" else record


def without_paths(data):
    """Mask the package's folder in a spec or in pickled code, so that messages don't show it.

    The replacement has the same length, which keeps the encoding valid.
    """
    folder = bytes(Path(mapreduce.__file__).parents[1])
    return data.replace(folder, b"_" * len(folder))


class Recorder:
    """A recorder of each job that the inline runner receives, and of the files at that time."""

    def __init__(self):
        self.files, self.jobs, self.names = {}, {}, set()
        self._run, self._mkdtemp, self._numbers = inline.run, tempfile.mkdtemp, itertools.count()

    def record(self, action, names):
        self._jobs = self.jobs[action] = []
        with (
            mock.patch.object(inline, "run", self.run),
            mock.patch("tempfile.mkdtemp", self.folder),
        ):
            if isinstance(result := eval(action, names), Dataset):
                result.collect(**HERE)

    def folder(self, *args, **options):
        """Replace `mkdtemp`, giving temporary results relative paths that work on any machine."""
        if options.get("prefix") != "mapreduce-out-":
            return self._mkdtemp(*args, **options)
        Path(name := f"result-{next(self._numbers)}").mkdir()
        return name

    def run(self, spec, code, **options):
        files = filter(Path.is_file, Path().rglob("*"))
        self.files |= {str(file): text(file.read_bytes()) for file in files}
        self.names |= {value for _, value, _ in pickletools.genops(code) if isinstance(value, str)}
        result = self._run(spec, code, **options)
        encoded = {"spec": msgspec.msgpack.encode(spec), "code": code}
        stored = {name: text(without_paths(data)) for name, data in encoded.items()}
        self._jobs.append(stored | {"records": [repr(item_of(one)) for one in result]})
        return result


def unrecorded(kind, names):
    """Return the names of the leaf classes under `kind` that appear in no recorded pickle."""
    if subclasses := kind.__subclasses__():
        return {name for one in subclasses for name in unrecorded(one, names)}
    return {kind.__name__} - names


def is_met(need):
    if need.isidentifier():
        return hasattr(Dataset, need)
    installed = Version(metadata.version("dynamo-mapreduce"))
    version, _, only = need.partition(" ")
    return installed == Version(version) if only else installed >= Version(version)


if __name__ == "__main__":
    recorder, names = Recorder(), globals() | sources()
    for need, actions in ACTIONS.items():
        for action in actions.strip().splitlines() if is_met(need) else ():
            recorder.record(action.strip(), names)
    if missing := unrecorded(Operation, recorder.names | OF_EARLIER_RELEASES):
        sys.exit(f"no pipeline has the operations {sorted(missing)}")
    recorded = json.dumps({"files": recorder.files, "jobs": recorder.jobs}, indent=1)
    sys.stdout.buffer.write(lzma.compress(recorded.encode()))
