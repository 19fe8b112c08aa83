"""Datasets read and write items in each file format."""

import gzip
import zipfile
from dataclasses import dataclass
from pathlib import Path
from typing import Any, NamedTuple

import numpy
import pandas
import pyarrow
import pyarrow.parquet
import pytest

from mapreduce import Dataset, Job
from mapreduce.errors import JobError

pytestmark = pytest.mark.slow

INLINE: Any = {"runner": "inline"}
ROWS = [{"id": "1", "name": "ann, b"}, {"id": "2", "name": "bo"}, {"id": "3", "name": "cy"}]


def written(folder: Path) -> bytes:
    return b"".join(path.read_bytes() for path in sorted(folder.glob("part-*")))


def test_each_file_is_read_in_the_format_of_its_extension(tmp_path: Path) -> None:
    (tmp_path / "a.CSV").write_text("id,name\n1,ann\n")
    (tmp_path / "b.tsv.gz").write_bytes(gzip.compress(b"id\tname\n2\tbo\n"))
    (tmp_path / "c.jsonl").write_text('{"id": 3}\n')
    pyarrow.parquet.write_table(pyarrow.table({"id": [4]}), tmp_path / "d.parquet")
    (tmp_path / "_e.log").write_text('{"id": 5}\n')
    with zipfile.ZipFile(tmp_path / "f.zip", "w") as archive:
        archive.writestr("g.csv", "id\n6\n")
    assert Dataset.read(tmp_path, tmp_path / "_e.log").collect(**INLINE) == [
        *({"id": 1, "name": "ann"}, {"id": 2, "name": "bo"}, {"id": 3}, {"id": 4}),
        *({"id": 6}, '{"id": 5}'),
    ]


def test_large_files_are_split_as_their_formats_allow(tmp_path: Path) -> None:
    rows = [{"text": f"line\n{n}"} for n in range(300)]
    pandas.DataFrame(rows).to_csv(tmp_path / "a.csv", index=False)
    pandas.DataFrame(rows).to_parquet(tmp_path / "b.parquet", row_group_size=20)
    pandas.DataFrame(rows).to_json(tmp_path / "c.jsonl", orient="records", lines=True)
    assert Dataset.read(tmp_path).collect(split_bytes=1000, **INLINE) == rows * 3


@pytest.mark.parametrize(
    ("name", "items"),
    [
        ("text:bytes=yes", [b"a\tb"]),
        ("pairs", [("a", "b")]),
        ("tsv", []),
        ("tsv:header=no", [["a", "b"]]),
        ("tsv:pairs=yes", [("a", "b")]),
        ("fixed:size=2", [b"a\t", b"b\n"]),
    ],
)
def test_only_pair_formats_read_items_with_keys(name: str, items: Any, tmp_path: Path) -> None:
    (tmp_path / "given.csv").write_text("a\tb\n")
    assert Dataset.read(tmp_path, format=name).collect(**INLINE) == items


def test_a_union_of_a_file_with_itself_has_its_lines_twice(tmp_path: Path) -> None:
    (tmp_path / "a").write_text("x\n")
    lines = Dataset.read(tmp_path / "a")
    assert lines.union(lines, Dataset.read(tmp_path)).collect(**INLINE) == ["x"] * 3


@pytest.mark.parametrize(
    "name", ["o.csv", "o.tsv", "o.jsonl", "o.parquet", "o.csv.gz", "o.json.xz"]
)
def test_rows_are_read_back_as_they_were_written(name: str, tmp_path: Path) -> None:
    rows = Dataset.from_items([{}, *ROWS], per_task=1).filter(bool)  # one output file is empty
    result = rows.write(tmp_path / name, **INLINE)
    assert len(result) == 3
    assert Dataset.read(tmp_path / name, infer_types=False).collect(**INLINE) == ROWS
    assert Dataset.read(result, infer_types=False).collect(**INLINE) == ROWS


class Point(NamedTuple):
    x: int
    y: int


@dataclass
class Town:
    name: str


@pytest.mark.parametrize(
    ("items", "name", "content"),
    [
        (
            ["a b", 1.5, None, ("a", 1), ("a", None, [1])],
            "text",
            "a b\n1.5\nNone\na\t1\na\tNone\t[1]\n",
        ),
        ([("a", None), b"raw"], "text:separator=comma:none=-", "a,-\nraw\n"),
        ([("a", numpy.eye(2, dtype=int))], "text", "a\t[[1 0] [0 1]]\n"),
        ([b"caf\xe9"], "text:errors=replace", "caf?\n"),
        ([("a", 1)], "csv", "key,value\na,1\n"),
        ([Point(1, 2)], "csv", "x,y\n1,2\n"),
        ([Town("Rome")], "tsv", "name\nRome\n"),
        ([{"a": 1, "b": 2}, {"b": 3}], "csv", "a,b\n1,2\n,3\n"),
        ([("a", (1, 2)), {"z": 5, "y": 4, "x": 3}], "csv:header=x,y,z", "x,y,z\na,1,2\n3,4,5\n"),
        ([("a", 1), ["b"]], "csv:header=no", "a,1\nb\n"),
        ([(("a", "b"), 1)], "csv:key_fields=2", "a,b,1\n"),
        ([("a", 1), {"b": 2}, 3], "jsonlines", '["a",1]\n{"b":2}\n3\n'),
        ([b"a", b"b"], "raw", "ab"),
    ],
)
def test_items_are_encoded_as_the_output_format_specifies(
    items: Any, name: str, content: str, tmp_path: Path
) -> None:
    Dataset.from_items(items, per_task=9).write(tmp_path / "out", format=name, **INLINE)
    assert written(tmp_path / "out").decode() == content


def test_gzip_text_output_contains_and_counts_every_line(tmp_path: Path) -> None:
    numbers = Dataset.range(10_000, per_task=6000).sort(reducers=2)
    result = numbers.write(tmp_path / "out.gz", **INLINE)
    assert gzip.decompress(written(tmp_path / "out.gz")).split() == [
        b"%d" % n for n in range(10_000)
    ]
    assert len(result) == result.counters["reduce_input_groups"] == 10_000


def test_csv_row_with_new_field_fails_instead_of_losing_the_field(tmp_path: Path) -> None:
    with pytest.raises(JobError, match="list every field that you want to keep"):
        Dataset.from_items([{"a": 1}, {"b": 2}], per_task=2).write(tmp_path / "o.csv", **INLINE)
    rows = Dataset.from_items([{"a": 1}, {"a": 2, "b": 3}], per_task=2)
    with pytest.raises(JobError, match=r"add map\(lambda row: \{'b': None, \*\*row\}\)"):
        rows.write(tmp_path / "o", format="csv:header=a,b", **INLINE)
    filled = rows.map(lambda row: {"b": None, **row})
    filled.write(tmp_path / "o", format="csv:header=a,b", **INLINE)
    assert written(tmp_path / "o") == b"a,b\n1,\n2,3\n"


@pytest.mark.parametrize(
    ("items", "name", "rows"),
    [
        ([("a", 1)], "parquet", [{"key": "a", "value": 1}]),
        (["a"], "parquet", [{"value": "a"}]),
        ([("a", [1, 2])], "parquet:columns=k,v", [{"k": "a", "v": [1, 2]}]),
        ([("a", (1, 2))], "parquet:columns=k,v,w", [{"k": "a", "v": 1, "w": 2}]),
        ([("a", 1)], "parquet:columns=k,v:types=string,double", [{"k": "a", "v": 1.0}]),
    ],
)
def test_non_dict_items_are_written_to_default_or_named_parquet_columns(
    items: Any, name: str, rows: Any, tmp_path: Path
) -> None:
    Dataset.from_items(items).write(tmp_path / "out", format=name, **INLINE)
    assert pyarrow.parquet.read_table(tmp_path / "out").to_pylist() == rows


def test_pickle_output_keeps_any_item_and_is_readable_by_jobs(tmp_path: Path) -> None:
    items = [("a", 1), (None, 2), Point(1, 2), [1, 2], None, Town("Rome"), (1, 2, 3)]
    Dataset.from_items(items).write(tmp_path / "out", format="pickle", **INLINE)
    again = Dataset.read(tmp_path / "out", format="pickle").collect(**INLINE)
    assert list(map(repr, again)) == list(map(repr, items))
    result = Job("copy", input_format="pickle").run(tmp_path / "out", **INLINE)
    assert result[:2] == items[:2] == Dataset.read(result).take(2, **INLINE)


@pytest.mark.parametrize("name", [None, "jsonlines", "csv"])
def test_partition_columns_become_folders_and_are_read_back(name: Any, tmp_path: Path) -> None:
    rows = [{"town": "Oslo", "year": 2023}, {"town": "Rome", "year": 2024}]
    result = Dataset.from_items(rows).write(
        tmp_path / "o", format=name, partition_by="year", **INLINE
    )
    assert {path.name for path in (tmp_path / "o").glob("y*")} == {"year=2023", "year=2024"}
    assert Dataset.read(tmp_path / "o").collect(**INLINE) == rows
    assert Dataset.read(result).collect(**INLINE) == rows


# Reading and writing Arrow tables and data frames ------------------------------------------------


def test_arrow_batches_keep_column_types_from_input_to_output(tmp_path: Path) -> None:
    table = pyarrow.table({"n": pyarrow.array(range(10), "int16"), "s": list("abcdefghij")})
    pyarrow.parquet.write_table(table, tmp_path / "in.parquet")

    def with_size(batch):
        assert batch.schema == table.schema
        return batch.append_column("size", pyarrow.array([len(batch)] * len(batch), "int8"))

    sized = Dataset.read(tmp_path / "in.parquet").map_batches(with_size, size=4, format="arrow")
    sized.map_batches(lambda batch: batch, format="arrow").write(tmp_path / "o.parquet", **INLINE)
    sizes = pyarrow.array([4] * 8 + [2] * 2, "int8")
    assert pyarrow.parquet.read_table(tmp_path / "o.parquet") == table.append_column("size", sizes)


@pytest.mark.parametrize("before", [lambda ds: ds, lambda ds: ds.map(str), lambda ds: ds.sort()])
def test_a_matrix_becomes_a_column_of_vectors(before: Any, tmp_path: Path) -> None:
    (tmp_path / "in.txt").write_text("a\nbb\n")

    def embedded(batch):
        vectors = [[len(text), 0.1] for text in batch["value"].to_pylist()]
        return {"text": batch["value"], "vector": numpy.array(vectors, "float32")}

    lines = before(Dataset.read(tmp_path / "in.txt"))
    lines.map_batches(embedded, format="arrow").write(tmp_path / "o.parquet", **INLINE)
    table = pyarrow.parquet.read_table(tmp_path / "o.parquet")
    assert table.schema.field("vector").type.value_type == pyarrow.float32()
    assert [(row["text"], row["vector"][0]) for row in table.to_pylist()] == [("a", 1), ("bb", 2)]


@pytest.mark.parametrize("name", [None, "jsonlines"])
def test_non_object_json_values_become_a_value_column(name: Any, tmp_path: Path) -> None:
    (tmp_path / "in.jsonl").write_text("[1]\n[2, 3]\n")
    rows = Dataset.read(tmp_path, format=name).map_batches(lambda table: table, format="arrow")
    assert rows.collect(**INLINE) == [{"value": [1]}, {"value": [2, 3]}]


def test_map_batches_over_lists_may_return_a_data_frame() -> None:
    framed = Dataset.range(2).map_batches(lambda numbers: pandas.DataFrame({"n": numbers}))
    assert framed.collect(**INLINE) == [{"n": 0}, {"n": 1}]


def test_to_pandas_keeps_values_and_applies_column_names() -> None:
    frame = pandas.DataFrame({"id": [2**60 + 1, 2], "at": pandas.to_datetime(["2024", "2025"])})
    rows = Dataset.from_pandas(frame)
    assert rows.to_pandas(**INLINE).equals(frame)
    assert rows.union(Dataset.from_items([{}])).to_pandas(["id"], **INLINE)["id"][0] == 2**60 + 1
    joined = Dataset.from_items([("a", (1, 2))])
    assert list(joined.to_pandas(**INLINE)) == ["key", "value"]
    assert joined.to_pandas("kvw", **INLINE).to_dict("records") == [{"k": "a", "v": 1, "w": 2}]
    assert list(Dataset.range(0).to_pandas(["n"], **INLINE)) == ["n"]
