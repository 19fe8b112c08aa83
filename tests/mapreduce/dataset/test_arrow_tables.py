"""Arrow tables work as dataset inputs and results, and operations keep the data columnar."""

import uuid
from datetime import UTC, datetime, time, timedelta
from decimal import Decimal

import duckdb
import numpy
import polars
import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from mapreduce import Dataset
from mapreduce.data.columnar import vectors
from mapreduce.data.formats.parquet.writing import ParquetEncoder
from mapreduce.errors import JobError, JobFailed

pytestmark = pytest.mark.slow

INLINE = {"runner": "inline", "max_attempts": 1}
STAFF = pa.table(
    {
        "id": pa.array([1, 2, 3], "int16"),
        "boss": pa.array([None, 1, 1], "int16"),
        "pay": pa.array([Decimal("9.50")] * 3, pa.decimal128(6, 2)),
        "rooms": [["a"], [], None],
    }
)
HAS_VIEWS = pytest.mark.skipif(int(pa.__version__.split(".")[0]) < 21, reason="an old pyarrow")


@pytest.fixture(autouse=True)
def in_own_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


@pytest.mark.parametrize("count", [0, 3])
def test_arrow_round_trip_keeps_values_and_types(count):
    table = STAFF.append_column("seen", pa.array([1, 2, 3], pa.timestamp("ns")))[:count]
    assert Dataset.from_arrow(table, per_task=2).sort("id").to_arrow(**INLINE) == table


@HAS_VIEWS
@pytest.mark.parametrize("wrap", [pa.Table.to_reader, polars.from_arrow, duckdb.from_arrow])
def test_from_arrow_accepts_pyarrow_polars_and_duckdb_streams(wrap):
    table = STAFF.append_column("team", pa.array(["x", "y", "x"]).dictionary_encode())
    assert Dataset.from_arrow(wrap(table)).collect(**INLINE) == table.to_pylist()


@pytest.mark.parametrize("wrong", [[{"id": 1}], STAFF["id"], STAFF.select(["id", "id"])])
def test_from_arrow_refuses_non_tables_and_duplicate_column_names(wrong):
    with pytest.raises(JobError, match=r"needs a table|its own name"):
        Dataset.from_arrow(wrong)


def test_large_arrow_table_is_not_broadcast_in_a_join():
    large = Dataset.from_arrow(pa.table({"id": numpy.arange(2_000_000)}))
    assert large.join(large, on="id").small_sides() == [None]


@pytest.mark.parametrize(
    ("verbs", "ids"),
    [
        (lambda staff: staff.drop("pay").limit(2), [1, 2]),
        (lambda staff: staff.aggregate("pay", id=("boss", "count_distinct")), [1]),
        (lambda staff: staff.join(staff.distinct("id"), "semi", on={"id": "boss"}), [1]),
        (lambda staff: staff.join(staff.sort("id"), "anti", on={"id": "boss"}), [2, 3]),
    ],
)
def test_limit_count_distinct_and_semi_joins_need_no_conversion_to_rows(verbs, ids, monkeypatch):
    monkeypatch.delattr(ParquetEncoder, "add")
    result = verbs(Dataset.from_arrow(STAFF)).write("out.parquet", **INLINE)
    assert [row["id"] for row in result] == ids


def test_explain_shows_rows_where_no_operation_gains_from_tables(capsys):
    pq.write_table(STAFF, "staff.parquet")
    Dataset.read("staff.parquet").select("id").map(str).explain()
    assert "[rows] select(id) > map(str)" in capsys.readouterr().out


def test_count_distinct_is_exact_for_group_larger_than_memory():
    numbers = Dataset.from_arrow(pa.table({"n": numpy.arange(90_000) % 40_000}), per_task=30_000)
    counts = numbers.aggregate(None, kinds=("n", "count_distinct"), rows="count")
    result = counts.write("out.parquet", memory_bytes=1 << 20, **INLINE)
    assert list(result) == [{"kinds": 40_000, "rows": 90_000}]
    assert "count_distinct" in str(result.notes)


def test_join_on_differently_named_keys_keeps_the_left_name():
    staff = Dataset.from_arrow(STAFF).select("id", "boss")
    floors = Dataset.from_items([{"id": 1, "floor": 5}, {"id": 8, "floor": 6}])
    assert staff.join(floors, "outer", on={"boss": "id"}).sort("id").take(3, **INLINE) == [
        {"id": None, "boss": 8, "floor": 6},
        {"id": 1, "boss": None, "floor": None},
        {"id": 2, "boss": 1, "floor": 5},
    ]
    with pytest.raises(JobError, match="join would give a row two fields 'boss'"):
        staff.join(staff, on={"boss": "id"}).collect(**INLINE)


@pytest.mark.parametrize("broadcast", [True, False])
@pytest.mark.parametrize(
    "keys",
    [
        (datetime(2025, 1, 1), datetime(2025, 1, 1, tzinfo=UTC)),
        (time(8), time(8, tzinfo=UTC)),
        (timedelta(0), 0),
        (uuid.UUID(int=1), str(uuid.UUID(int=1))),
    ],
)
def test_join_of_similar_key_types_that_never_match_fails(keys, broadcast):
    left, right = (Dataset.from_items([{"at": key}]) for key in keys)
    with pytest.raises(JobFailed, match="never match"):
        left.join(right, on="at", broadcast=broadcast).count(**INLINE)


@pytest.mark.parametrize("key", ["id", "seen"])
@pytest.mark.parametrize(
    "verb",
    [
        Dataset.sort,
        Dataset.distinct,
        lambda data, key: data.sort("id").join(data.select(key), on=key, broadcast=False),
    ],
)
def test_nanosecond_column_of_one_table_is_a_key_without_a_warning(verb, key, capsys):
    data = Dataset.from_arrow(pa.table({"id": [1], "seen": pa.array([1], pa.timestamp("ns"))}))
    assert len(verb(data, key).collect(**INLINE)) == 1
    assert capsys.readouterr().err == ""


@pytest.mark.parametrize(
    ("wrap", "kind"),
    [
        (lambda text: [text], None),
        (lambda text: [[text]], None),
        (lambda text: {"pages": [{"text": text}]}, None),
        (lambda text: [text], pa.list_(pa.string(), 1)),
        (lambda text: [("title", text)], pa.map_(pa.string(), pa.string())),
    ],
)
def test_row_width_estimate_includes_nested_values(wrap, kind):
    column = pa.array([wrap(""), wrap("x" * 5000), None, wrap("y")], kind)[1:]
    assert (vectors.widths_of([column], 3) // 100).tolist() == [50, 0, 0]


@HAS_VIEWS
@pytest.mark.parametrize("through_batches", [False, True])
def test_sort_handles_string_view_and_binary_view_columns(through_batches):
    texts = [f"a text of some length {number}" for number in range(3000)]
    kinds = {"text": pa.string_view(), "raw": pa.binary_view(), "all": pa.list_(pa.string_view())}
    columns = {"text": texts, "raw": texts, "all": [[text] for text in texts]}
    pq.write_table(
        table := pa.table(columns, pa.schema(kinds)), "views.parquet", write_batch_size=9999
    )
    data = Dataset.read("views.parquet")
    data = data.map_batches(lambda batch: batch, format="arrow") if through_batches else data
    expected = sorted(table.to_pylist(), key=lambda row: row["text"])
    assert data.sort("text", reducers=2).collect(**INLINE) == expected
