"""Dictionary-encoded Parquet strings give the same results as in DuckDB."""

import random
from collections import Counter

import duckdb
import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from mapreduce import Dataset
from mapreduce.data.columnar import groups
from mapreduce.data.formats.parquet import encoded_strings
from mapreduce.errors import BadRecord
from tests.support import lengths

INLINE = {"runner": "inline", "max_attempts": 1}
TOWNS = ["Oslo", "", "Århus", "a\0", "Rome", None, None, "Llanfair" * 9]
LAYOUTS = [
    {},
    {"row_group_size": 70},
    {"dictionary_pagesize_limit": 1, "write_batch_size": 2},  # only the first page is encoded
    {"use_dictionary": False},
    {"use_dictionary": False, "column_encoding": {"Town": "DELTA_BYTE_ARRAY"}},
]


def write_random_files(folder, draw):
    for number in range(draw.randint(1, 3)):
        kind = draw.choice(["string", "large_string"])
        towns = pa.array(draw.choices(draw.sample(TOWNS, draw.choice([1, 4])), k=200), kind)
        layout = draw.choice(LAYOUTS)
        columns = {
            "place": [{"Town": "x", "zip": 1}] * 200,
            "Town": towns.dictionary_encode() if not layout and number else towns,
            "shop": draw.choices("abc", k=200),
            "price": pa.array(range(200), draw.choice(["int64", "int64", "double"])),
        }
        pq.write_table(pa.table(columns), folder / f"{number}.parquet", **layout)


@pytest.mark.parametrize("seed", lengths.first(range(100), quick=1, in_ci=10))
def test_aggregates_of_encoded_strings_agree_with_duckdb(seed, tmp_path, monkeypatch):
    monkeypatch.setattr(encoded_strings, "MIN_ROWS", 1)
    monkeypatch.setattr(encoded_strings, "MAX_ROW_BYTES", 1000)
    draw = random.Random(seed)
    write_random_files(tmp_path, draw)
    condition = draw.choice(["price >= 0", "price > 196", "town <> 'Oslo'", "shop = 'a'"])
    rows = Dataset.read(tmp_path).filter(condition)
    queries = {
        "town, shop, sum(price)": rows.aggregate(["Town", "shop"], total=("price", "sum")),
        "town, max(town)": rows.aggregate("Town", last=("Town", "max")),
        "town, count(distinct shop)": rows.aggregate("Town", n=("shop", "count_distinct")),
    }
    files = tmp_path / "*.parquet"
    with duckdb.connect() as database:
        for selected, data in queries.items():
            query = f"select {selected} from '{files}' where {condition} group by all"
            results = Counter(tuple(row.values()) for row in data.collect(**INLINE))
            assert results == Counter(database.sql(query).fetchall())


@pytest.mark.slow
@pytest.mark.parametrize(("town", "stays_encoded"), [("Oslo", True), ("Oslo" * 9, False)])
def test_only_short_string_keys_stay_dictionary_encoded(town, stays_encoded, tmp_path, monkeypatch):
    towns = pa.array([town, "Rome"] * 5000, "large_string")
    pq.write_table(pa.table({"town": towns}), tmp_path / "a.parquet")
    by_hashing = groups._by_hashing
    hashed_sizes = []

    def recorded(column, **options):
        hashed_sizes.append(len(column))
        return by_hashing(column, **options)

    monkeypatch.setattr(groups, "_by_hashing", recorded)
    table = Dataset.read(tmp_path).aggregate("town", n="count").to_arrow(**INLINE)
    assert table.sort_by("town") == pa.table({"town": towns[:2], "n": [5000, 5000]})
    assert max(hashed_sizes) == (2 if stays_encoded else 10_000)


@pytest.mark.slow
def test_invalid_utf8_in_a_key_is_reported(tmp_path):
    towns = pa.array([b"\xff", b"Rome"] * 5000).view(pa.string())
    pq.write_table(pa.table({"town": towns}), tmp_path / "a.parquet")
    with pytest.raises(BadRecord, match=r"a\.parquet"):
        Dataset.read(tmp_path).aggregate("town", n="count").collect(**INLINE)
