"""Checks that tables keep their values when exchanged with other programs in either direction.

The only allowed differences are those listed in docs/reference/other-programs.md.
"""

import re
import uuid
import warnings
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal
from pathlib import Path
from typing import Any, NamedTuple

import pyarrow as pa

from tests.mapreduce.interop.tools import Spark, We
from tests.support.paths import ROOT

MANUAL = ROOT / "docs/reference/other-programs.md"

MOMENT = datetime(2024, 3, 31, 1, 30, 0, 123456)
IN_UTC = MOMENT.replace(tzinfo=UTC)
TEXTS = ["plain", "Zürich", "東京 🙂", "a,b", "it's", "back\\slash"]


class Case(NamedTuple):
    """A table with the columns `id` and `v`."""

    values: list[Any]
    kind: Any = None
    form: str = "parquet"
    by: str | None = None

    def table(self) -> Any:
        return pa.table({"id": range(len(self.values)), "v": pa.array(self.values, self.kind)})


def integers(kind: Any) -> Case:
    least = -(2 ** (kind.bit_width - 1)) * pa.types.is_signed_integer(kind)
    return Case([least, least + 2**kind.bit_width - 1, None], kind)


def partitions(*values: Any) -> Case:
    return Case(list(values), by="v")


SIGNED = pa.int8(), pa.int16(), pa.int32(), pa.int64()
UNSIGNED = pa.uint8(), pa.uint16(), pa.uint32(), pa.uint64()
CASES = {
    **{str(kind): integers(kind) for kind in SIGNED + UNSIGNED},
    "bool": Case([True, False, None]),
    "float16": Case([1.5, None], pa.float16()),
    "float32": Case([1.5, float("inf"), None], pa.float32()),
    "double": Case([0.1, float("-inf"), float("nan"), None]),
    "decimal": Case([Decimal("-1234567.89"), None], pa.decimal128(9, 2)),
    "decimal(38)": Case([Decimal("9" * 28 + "." + "9" * 10), None], pa.decimal128(38, 10)),
    "string": Case([*TEXTS, "", "a\nb\0", None]),
    "categories": Case(["low", "high", None], pa.dictionary(pa.int32(), pa.string())),
    "binary": Case([b"\xff\0", b"", None]),
    "fixed_size_binary": Case([b"abc", None], pa.binary(3)),
    "date32": Case([date(1, 1, 1), date(2024, 2, 29), date(9999, 12, 31), None]),
    "time64": Case([time(23, 59, 59, 999999), None]),
    "duration": Case([timedelta(days=400, microseconds=1), None]),
    "timestamp[ms]": Case([MOMENT.replace(microsecond=123000), None], pa.timestamp("ms")),
    "timestamp[us]": Case([MOMENT, datetime(1, 1, 2), datetime(9999, 12, 30), None]),
    "timestamp[ns]": Case([MOMENT, None], pa.timestamp("ns")),
    "timestamp[us,tz]": Case([IN_UTC, None], pa.timestamp("us", "Europe/Oslo")),
    "null": Case([None, None]),
    "list": Case([[1, None], [], None]),
    "fixed_size_list": Case([[0.5, 1.5], [2.5, 3.5]], pa.list_(pa.float32(), 2)),
    "struct": Case([{"a": 1, "b c": ["x"]}, {"a": None, "b c": None}, None]),
    "map": Case([[("a", 1), ("b", None)], [], None], pa.map_(pa.string(), pa.int64())),
    **({"uuid": Case([uuid.UUID(int=7), None], pa.uuid())} if hasattr(pa, "uuid") else {}),
    "v=Zürich": partitions("Zürich", "São Paulo", "東京", "🙂", "Rome"),
    "v=a/b": partitions(
        "a b", "a/b", "a=b", "50% off", "%41", "a+b", "a:b#?", "[x]*", "a\\b", ".."
    ),
    "v=": partitions("", "a"),
    "v=None": partitions(None, "a"),
    "v=NULL": partitions("NULL", "a"),
    "v=7": partitions(7, -1, 2**40, None),
    "v=007": partitions("007", "010"),
    "v=true": partitions(True, False),
    "v=1.5": partitions(1.5, -2.25),
    "v=2024-05-01": partitions(date(2024, 5, 1), date(1999, 12, 31)),
    "csv": Case(TEXTS, form="csv"),
    "csv quotes": Case(['say "hi"', '5", wide', "plain"], form="csv"),
    "csv newlines": Case(["a\nb", "plain"], form="csv"),
    "jsonlines": Case([*TEXTS, 'say "hi"', "a\nb", ""], form="json"),
}
SAMPLE = "v=Zürich", "timestamp[us]", "struct", "v=a/b", "v=None"


def exceptions() -> set[tuple[str, str, str]]:
    """Return the incompatibilities that the manual lists, as (case, writer, reader) tuples."""
    rows = re.findall(r"^\| (`.*?)\|(.*?)\|(.*?)\|", MANUAL.read_text(), re.MULTILINE)
    found = set()
    for cases, writers, readers in rows:
        for case in re.findall(r"`(.*?)`", cases):
            found |= {(case, writer, We.name) for writer in _programs(writers)}
            found |= {(case, We.name, reader) for reader in _programs(readers)}
    return found


def _programs(cell: str) -> set[str]:
    """Return the programs named in a table cell. "DuckDB" includes DuckDB 1.4."""
    names = {name.strip() for name in cell.split(",")} - {""}
    return names | {"DuckDB 1.4"} if "DuckDB" in names else names


def check(tool: Any, names: Any, folder: Path) -> None:
    """Check that the named cases keep their values when `tool` writes them or reads them."""
    allowed = exceptions()
    found = {
        (name, writer.name, reader.name): difference
        for number, name in enumerate(names)
        for writer, reader in [(tool, We()), (We(), tool)]
        if (
            difference := _difference(
                CASES[name], writer, reader, folder / f"{number}{writer.name}"
            )
        )
    }
    unlisted = {key: text for key, text in found.items() if key not in allowed}
    assert not unlisted, unlisted


def _difference(case: Case, writer: Any, reader: Any, folder: Path) -> str:
    """Write and read a case, and describe the difference or error. Return "" if there is none."""
    try:
        with warnings.catch_warnings():
            warnings.simplefilter("ignore")  # the other programs' warnings are irrelevant
            try:
                writer.write(case.table(), folder, case.form, case.by)
            except NotImplementedError:  # pyarrow writes no JSON
                return ""
            rows = sorted(reader.read(folder, case.form), key=lambda row: int(row["id"]))
    except Exception as error:
        return f"{type(error).__name__}: {error}"[:300]
    values = [row.get("v") for row in rows]
    return "" if _plain(values) == _plain(case.values) else repr(values)


def _plain(value: Any) -> Any:
    """Return a form of `value` whose comparison also checks types and treats NaNs as equal."""
    if isinstance(value, dict):
        return {name: _plain(field) for name, field in value.items()}
    if isinstance(value, list | tuple):
        return [_plain(item) for item in value]
    if isinstance(value, datetime):
        return datetime, value
    return type(value), "NaN" if value != value else value


def check_timestamps_round_trip(spark: Spark, folder: Path) -> None:
    """Check that Spark's INT96, local and nested timestamps survive a copy through a Dataset."""
    moment = "timestamp_micros(1700000000000001 + id)"
    local = "timestamp_ntz '2024-03-31 02:30:00'"
    written = spark.session.sql(
        f"select id, {moment} as at, {local} as local, map('k', array({moment})) as nested, "
        f"named_struct('at', {moment}, 'local', {local}) as both, "
        "timestamp '9999-01-01 00:00:00' as far from range(0, 3, 1, 1)"
    )
    written.write.parquet(str(folder / "spark"))
    We().copy(folder / "spark", folder / "ours")
    rows = We().read(folder / "spark", "parquet")
    assert rows[0]["at"] == datetime(2023, 11, 14, 22, 13, 20, 1)
    assert We().read(folder / "ours", "parquet") == rows
    returned = spark.session.read.parquet(str(folder / "ours"))
    assert returned.dtypes == written.dtypes
    as_text = [
        sorted(one.selectExpr("to_json(struct(*))").collect()) for one in (returned, written)
    ]
    assert as_text[0] == as_text[1]
