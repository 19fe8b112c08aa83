"""Generates the `questions` tables: visits as in H2O's db-benchmark, sales, and TPC-H."""

import gzip
import shutil
import subprocess
import sysconfig
from pathlib import Path

import numpy
import pyarrow
import pyarrow.compute
import pyarrow.parquet

FILES = 8
SHOPS = 10_000
VISITS_OF_A_USER = 20


def write_visits(folder: Path, rows: int) -> None:
    """Write the tables `visits` (nine columns), `payments` (one per visit) and `shops`."""
    random = numpy.random.default_rng(1)
    for name in ("visits", "payments", "shops"):
        (folder / name).mkdir(parents=True, exist_ok=True)
    ids, paid = (numpy.array_split(random.permutation(rows), FILES) for _ in range(2))
    for number in range(FILES):
        visits = _visits(random, ids[number], users=max(1, rows // VISITS_OF_A_USER))
        pyarrow.parquet.write_table(visits, folder / f"visits/{number}.parquet")
        size = len(paid[number])
        cards = _names("card", random.integers(0, 20, size))
        payments = pyarrow.table({"id": paid[number], "card": cards, "tip": random.random(size)})
        pyarrow.parquet.write_table(payments, folder / f"payments/{number}.parquet")
    shops = numpy.arange(SHOPS)
    table = pyarrow.table({"shop": shops, "owner": _names("owner", shops % 700)})
    pyarrow.parquet.write_table(table, folder / "shops/0.parquet")


def _visits(random: numpy.random.Generator, ids: numpy.ndarray, users: int) -> pyarrow.Table:
    size = len(ids)
    return pyarrow.table(
        {
            "id": ids,
            "town": _names("town", random.integers(0, 100, size)),
            "person": _names("person", random.integers(0, users, size)),
            "aisle": random.integers(0, 100, size),
            "shop": random.integers(0, SHOPS * 11 // 10, size),
            "day": pyarrow.array(random.integers(19_800, 19_830, size, "int32"), pyarrow.date32()),
            "items": random.integers(1, 16, size),
            "stars": random.integers(1, 6, size),
            "price": random.random(size) * 100,
        }
    )


def write_sales(folder: Path, rows: int) -> None:
    """Write a sales export that contains quotes, missing values, dates and times.

    The export is written as `sales.csv`, as a gzip file and as Parquet. `wide.csv` has a tenth of
    the rows and 100 columns.
    """
    random = numpy.random.default_rng(1)
    (folder / "sales").mkdir(parents=True, exist_ok=True)
    with (folder / "sales.csv").open("w") as narrow, (folder / "wide.csv").open("w") as wide:
        for number, ids in enumerate(numpy.array_split(numpy.arange(rows), FILES)):
            sales = _sales(random, ids)
            pyarrow.parquet.write_table(sales, folder / f"sales/{number}.parquet")
            sales.to_pandas().to_csv(narrow, index=False, header=not number)
            some = sales[: len(sales) // 10]
            for column in range(some.num_columns, 100):
                some = some.append_column(f"c{column}", [random.integers(0, 10**6, len(some))])
            some.to_pandas().to_csv(wide, index=False, header=not number)
    with (
        (folder / "sales.csv").open("rb") as plain,
        gzip.open(f"{plain.name}.gz", "w", 6) as packed,
    ):
        shutil.copyfileobj(plain, packed)


def _sales(random: numpy.random.Generator, ids: numpy.ndarray) -> pyarrow.Table:
    size = len(ids)
    notes = pyarrow.array(["none", "gift", "paid, not sent", 'a 5" screen', "by post"])
    seconds = random.integers(1_710_000_000, 1_720_000_000, size)
    return pyarrow.table(
        {
            "id": ids,
            "day": pyarrow.array(random.integers(19_800, 19_830, size, "int32"), pyarrow.date32()),
            "paid": pyarrow.array(seconds * 10**6, pyarrow.timestamp("us")),
            "town": _names("town", random.integers(0, 100, size)),
            "person": _names("person", random.integers(0, 100_000, size)),
            "items": random.integers(1, 16, size),
            "price": pyarrow.array(random.integers(1, 10_000, size) / 100, mask=ids % 20 == 7),
            "note": notes.take(random.integers(0, len(notes), size)),
        }
    )


def _names(word: str, numbers: numpy.ndarray) -> pyarrow.Array:
    return pyarrow.compute.binary_join_element_wise(word, pyarrow.array(numbers).cast("str"), " ")


def write_tpch(folder: Path, scale: float, *, for_pandas: bool = True) -> None:
    """Write the TPC-H tables as Parquet files.

    `for_pandas` converts decimals, which are slow in pandas, and string views, which it rejects.
    """
    program = shutil.which("tpchgen-cli") or Path(sysconfig.get_path("scripts"), "tpchgen-cli")
    options = f"--scale-factor={scale}", f"--parts={FILES}", f"--output-dir={folder}"
    command = program, "parquet", *options
    subprocess.run(command, check=True, capture_output=True)
    for path in folder.glob("*/*.parquet") if for_pandas else ():
        table = pyarrow.parquet.read_table(path)
        columns = {name: _for_pandas(table[name]) for name in table.column_names}
        pyarrow.parquet.write_table(pyarrow.table(columns), path)


def _for_pandas(column: pyarrow.ChunkedArray) -> pyarrow.ChunkedArray:
    if pyarrow.types.is_decimal(column.type):
        return column.cast("str").cast("double")  # a direct cast may miss the nearest float
    return column.cast("str") if pyarrow.types.is_string_view(column.type) else column
