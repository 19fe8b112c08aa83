"""Writing Parquet files, and reading them back with pyarrow and with the parquet format."""

import importlib.util
import io
import math
from pathlib import Path
from typing import Any

import pyarrow
import pyarrow.parquet
import pytest

from mapreduce import Job
from mapreduce.api import Pair
from mapreduce.data import formats
from mapreduce.data.formats.parquet import writing
from mapreduce.errors import BadRecord, JobError
from tests.mapreduce.data.formats.reads import decoded, encoded, read


def table(content: bytes) -> Any:
    return pyarrow.parquet.read_table(io.BytesIO(content))


@pytest.mark.slow
def test_pairs_are_written_as_key_and_value_columns() -> None:
    pairs = [(f"é{number}", number) for number in range(10_000)]
    content = encoded("parquet", pairs)
    assert table(content).to_pydict() == {
        "key": [key for key, _ in pairs],
        "value": list(range(10_000)),
    }
    assert decoded("parquet", content) == pairs
    assert read("parquet", content)[4999:5001] == [
        (4999, {"key": "é4999", "value": 4999}),
        (5000, {"key": "é5000", "value": 5000}),
    ]


@pytest.mark.parametrize(
    ("name", "pairs", "columns"),
    [
        ("parquet:columns=a,b,c", [("x", (1, 2.5))], {"a": ["x"], "b": [1], "c": [2.5]}),
        ("parquet:columns=w,n", [("x", [1, 2])], {"w": ["x"], "n": [[1, 2]]}),
        ("parquet:keys=no", [("x", 1), ("y", None)], {"value": [1, None]}),
        ("parquet:keys=no:columns=a,b", [("x", {"b": 1, "a": 2})], {"a": [2], "b": [1]}),
        ("parquet:types=string,double", [("x", 1)], {"key": ["x"], "value": [1.0]}),
        ("parquet:types=string,double", [], {"key": [], "value": []}),
        ("parquet:compress=zstd", [], {"key": [], "value": []}),
    ],
)
def test_columns_can_be_named_and_typed(name: str, pairs: Any, columns: Any) -> None:
    content = encoded(name, pairs)
    assert table(content).to_pydict() == columns
    if "double" in name:
        assert table(content).schema.types == [pyarrow.string(), pyarrow.float64()]


def test_three_columns_come_back_as_key_and_list() -> None:
    name = "parquet:columns=a,b,c"
    assert decoded(name, encoded(name, [("x", (1, 2.5))])) == [("x", [1, 2.5])]


def test_key_fields_option_spreads_tuple_keys_over_columns() -> None:
    name = "parquet:columns=a,b,c:key_fields=2"
    content = encoded(name, [(("x", 1), 2.5)])
    assert table(content).to_pydict() == {"a": ["x"], "b": [1], "c": [2.5]}
    assert decoded(name, content) == [(("x", 1), 2.5)]


def test_row_groups_are_flushed_before_the_file_is_finished(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(writing, "ROW_GROUP_BYTES", 100_000)
    encoder = formats.writing("parquet:compress=no").encoder()
    pairs = [("x" * 100, number) for number in range(4000)]
    blocks = [encoder.add(pairs), encoder.add(pairs), encoder.finish()]
    assert len(blocks[0]) > 4 and len(blocks[1]) > 4
    content = b"".join(blocks)
    assert pyarrow.parquet.ParquetFile(io.BytesIO(content)).num_row_groups == 2
    assert decoded("parquet", content) == pairs * 2


@pytest.mark.parametrize(
    ("name", "pairs", "says"),
    [
        ("parquet", [("a", 1), ("b", "x")], r"value of the pair \('b', 'x'\)|several types"),
        ("parquet:types=string,int64", [("a", 1), ("b", "x")], r"value of the pair \('b', 'x'\)"),
        ("parquet", [("a", 1)] * 4096 + [("b", True)], r"value of the pair \('b', True\)"),
        ("parquet", [("a", object())], r"value of the pair \('a', <object"),
        ("parquet:columns=a,b,c", [("a", (1,))], "has 2 fields, and the columns are a, b"),
        ("parquet", [("a",)], "is not a pair"),
    ],
)
def test_pair_that_does_not_fit_the_parquet_columns_is_refused(
    name: str, pairs: Any, says: str
) -> None:
    with pytest.raises(BadRecord, match=says):
        encoded(name, pairs)


@pytest.mark.parametrize(
    ("name", "says"),
    [
        ("parquet:columns=a,a", "each column needs its own name"),
        ("parquet:types=string", "one type for each of the columns key, value"),
    ],
)
def test_duplicate_columns_and_a_wrong_number_of_types_are_refused(name: str, says: str) -> None:
    with pytest.raises(JobError, match=says):
        formats.writing(name)


def test_unknown_column_type_is_refused() -> None:
    with pytest.raises(JobError, match="a type in `types=string,number` does not exist"):
        encoded("parquet:types=string,number", [])


def test_corrupt_or_empty_parquet_file_is_refused() -> None:
    content = encoded("parquet", [("a", 1)])
    for damaged in (b"PAR1 nonsense", content[:-9], b""):
        with pytest.raises(BadRecord, match="'file' is not in the format parquet, or is corrupt"):
            read("parquet", damaged)


def test_error_for_missing_pyarrow_says_how_to_install_it(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(importlib.util, "find_spec", lambda name: None)
    formats.reading.cache_clear()  # Simulate a newly started process.
    for make in (formats.reading, formats.writing):
        with pytest.raises(JobError, match="pip install pyarrow"):
            make("parquet")


def test_parquet_parts_are_not_mergeable_and_have_no_codec_suffix() -> None:
    assert not formats.writing("parquet").mergeable
    assert formats.writing("parquet:compress=zstd").extension == ".parquet"


@pytest.mark.max_cases(slow=1)
@pytest.mark.slow
@pytest.mark.parametrize("split_bytes", [1 << 20, 500, 40])
def test_map_tasks_share_a_file_by_its_row_groups(tmp_path: Path, split_bytes: int) -> None:
    rows = [{"a": number, "b": f"é{number}", "c": None} for number in range(100)]
    table = pyarrow.Table.from_pylist(rows)
    pyarrow.parquet.write_table(table, tmp_path / "in.parquet", row_group_size=7)

    def read_by_job(input_format: str) -> tuple[int, list[Pair]]:
        job = Job("read", input_format=input_format, split_bytes=split_bytes)
        result = job.run(tmp_path / "in.parquet", runner="inline")
        return len(result.parts), list(result)

    tasks, records = read_by_job("parquet:split=yes")
    assert records == list(enumerate(rows))
    assert tasks == max(1, math.ceil((tmp_path / "in.parquet").stat().st_size / split_bytes))
    assert read_by_job("parquet:columns=b,a:pairs=yes:split=yes") == (
        tasks,
        [(row["b"], row["a"]) for row in rows],
    )


def test_only_the_named_columns_are_read() -> None:
    content = encoded("parquet:columns=a,b,c", [(1, (2, 3)), (4, (5, 6))])
    assert read("parquet:columns=c,a", content) == [(0, {"c": 3, "a": 1}), (1, {"c": 6, "a": 4})]
    with pytest.raises(BadRecord, match="'file' has no column 'd', only a, b, c"):
        read("parquet:columns=a,d", content)
