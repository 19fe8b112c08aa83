"""Window functions and SQL aggregates. `test_random_windows.py` compares them with DuckDB."""

from collections import namedtuple
from datetime import date, datetime, timedelta
from decimal import Decimal
from fractions import Fraction
from pathlib import Path

import pyarrow
import pyarrow.parquet
import pytest

from dynamo.errors import DynamoError
from mapreduce import Dataset
from mapreduce.data import batching
from mapreduce.dataset.shuffles import sql_groups
from mapreduce.errors import JobError

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("in_empty_folder")]

Sale = namedtuple("Sale", "shop day price")
SALES = [
    Sale(shop, day, price) for shop, day, price in zip("abaab", [2, 1, 1, 3, 2], [5, 1, 7, 7, 4])
]
BY_SHOP = "over (partition by shop order by day)"


def sales():
    return Dataset.from_items([sale._asdict() for sale in SALES], per_task=2)


def rows_of(dataset, **options):
    return dataset.collect(runner="inline", **options)


def results(expression, **columns):
    """Return an expression's result for each row that the lists `columns` make, in their order."""
    rows = [dict(zip(columns, row), id=at) for at, row in enumerate(zip(*columns.values()))]
    added = Dataset.from_items(rows, per_task=2).with_columns({"result": expression})
    return [row["result"] for row in rows_of(added.sort("id"))]


def test_consecutive_windows_share_a_shuffle_while_their_key_is_unchanged(capsys):
    def shuffles(dataset):
        dataset.explain()
        return capsys.readouterr().out.count("  shuffle ")

    first = sales().with_columns({"before": f"lag(price) {BY_SHOP}"})
    finer = "count(*) over (partition by day, shop)"
    assert shuffles(first.filter("price > 1").with_columns({"n": finer})) == 1
    assert shuffles(first.filter("count(*) over (partition by day) > 1")) == 2
    merged = first.with_columns({"shop": "'all'"}).filter(f"row_number() {BY_SHOP} = 1")
    assert shuffles(merged) == 2
    assert len(rows_of(merged)) == 1


def test_a_shared_shuffle_sees_only_the_rows_that_reach_the_window():
    dear = sales().filter(f"row_number() {BY_SHOP} < 9").filter("price > 1")
    totals = dear.with_columns({"sum": f"sum(price) {BY_SHOP}"}).filter("day > 1")
    assert sorted(row["sum"] for row in rows_of(totals)) == [4, 12, 19]
    assert totals.take(1, runner="inline") == rows_of(totals)[:1]


def test_explain_says_that_a_window_without_a_partition_runs_in_one_task(capsys):
    sales().with_columns({"all": "sum(price) over ()"}).explain()
    assert "one task" in capsys.readouterr().out


def test_a_filter_keeps_its_items_also_with_several_keys():
    one = "price = max(price) over (partition by shop)"
    for condition in one, f"{one} and count(*) over (partition by day) > 0":
        kept = rows_of(Dataset.from_items(SALES).filter(condition))
        assert sorted(kept) == [Sale("a", 1, 7), Sale("a", 3, 7), Sale("b", 2, 4)]
        assert set(map(type, kept)) == {Sale}


def test_fields_that_no_expression_names_pass_through():
    rows = [{"shop": "a", "odd": Fraction(1, 3)}, {"shop": "a", "odd": {1, 2}}]
    counted = Dataset.from_items(rows).with_columns({"n": "count(*) over (partition by shop)"})
    assert rows_of(counted) == [{**row, "n": 2} for row in rows]


def test_keys_are_those_of_sql():
    nan = float("nan")
    keys = [1, 1.0, None, None, 0.0, -0.0, nan, float("nan"), 2]
    assert results("count(*) over (partition by k)", k=keys) == [2] * 8 + [1]


def test_a_groups_types_do_not_depend_on_its_neighbours():
    total = results("sum(x) over (partition by k)::text", k="aabbcd", x=[1, 2, 1, 0.5, None, 3])
    assert total == ["3", "3", "1.5", "1.5", None, "3"]
    noon = datetime(2024, 5, 1, 12)
    times = [noon, None, noon + timedelta(hours=1), None]
    since = "epoch(t - lag(t ignore nulls) over (partition by k))"
    assert results(since, k="aaab", t=times) == [None, None, 3600, None]
    assert results("max(x) over (partition by k)", k="ab", x=[1, "one"]) == [1, "one"]
    with pytest.raises(DynamoError, match=r"different types in one group.*cast it"):
        results("max(x) over (partition by k)", k="aa", x=[1, "one"])


@pytest.mark.parametrize("default", [0, 0.5, False, date(9999, 12, 31)])
def test_the_default_of_lag_keeps_its_type_in_a_group_without_values(default):
    text = f"date '{default}'" if isinstance(default, date) else default
    before = results(f"lag(x, 1, {text}) over (partition by k)", k="ab", x=[default, None])
    assert repr(before) == repr([default, default])


def test_the_default_of_lag_is_not_rounded_in_a_group_of_whole_numbers():
    assert results("lag(x, 1, 0.5) over (partition by k)", k="ab", x=[20, 20.5]) == [0.5, 0.5]
    prices = {"x": [Decimal(3), Decimal("2.25")], "p": [Decimal("19.99")] * 2}
    assert results("lag(x, 1, p) over (partition by k)", k="ab", **prices) == prices["p"]


def test_an_order_among_the_arguments_applies_to_the_whole_group():
    columns = {"k": "aaaa", "x": [2, 3, 1, 3]}
    assert results("row_number(order by x desc) over (partition by k)", **columns) == [3, 1, 4, 2]
    assert results("lag(x order by x) over (partition by k)", **columns) == [1, 2, None, 3]


def test_none_and_reordered_dicts_fit_a_key():
    days = [date(2024, 1, 1), None, date(2024, 5, 1)]
    assert results("count(*) over (partition by year(day))", day=days) == [2, 1, 2]
    assert results(
        "count(*) over (partition by k)", k=[{"a": 1, "b": 2}, {"b": 2, "a": 1, "c": None}]
    ) == [
        2,
        2,
    ]


def test_an_optional_field_may_be_only_in_rows_that_a_filter_drops():
    rows = Dataset.from_items([{"k": 1, "note": "a"}, {"k": 2}]).filter("k > 1")
    expected = [{"k": 2, "last": None}]
    assert rows_of(rows.with_columns({"last": "max(note) over (partition by k)"})) == expected
    assert rows_of(rows.aggregate("k", last="max(note)")) == expected


def test_an_aggregate_may_use_its_key():
    groups = sales().aggregate("shop", label="Shop || count(*)", n="count(*)").sort("shop")
    assert [row["label"] for row in rows_of(groups)] == ["a3", "b2"]


def test_keys_that_would_be_merged_or_split_by_their_types_are_refused():
    Path("codes.csv").write_text("k,v\na,3.1\na,3.10\n")
    for name, user in ("a", 1), ("b", "1"):
        pyarrow.parquet.write_table(pyarrow.table({"User": [user]}), f"{name}.parquet")
    codes = Dataset.read("codes.csv")
    users = Dataset.read("a.parquet").union(Dataset.read("b.parquet"))
    for dataset in (
        codes.filter("count(*) over (partition by k, v) < count(*) over (partition by k)"),
        codes.aggregate("k", n="count(distinct v)"),
        users.filter("count(*) over (partition by user) > 0"),
    ):
        with pytest.raises(DynamoError, match="types="):
            rows_of(dataset)


def test_results_have_their_types_in_a_parquet_file():
    prices = pyarrow.array([Decimal("1.10"), None], pyarrow.decimal128(9, 2))
    table = pyarrow.table(
        {"shop": pyarrow.array([1, 2], "int8"), "price": prices, "big": [b"", b""]}
    )
    pyarrow.parquet.write_table(table, "in.parquet")
    before = Dataset.read("in.parquet").with_columns({"x": "lag(price) over (partition by shop)"})
    groups = before.aggregate("shop", x="first(x)", n="count", all="list(price)")
    groups.write("out.parquet", runner="inline")
    written = pyarrow.parquet.read_table("out.parquet")
    assert written.column_names == ["shop", "x", "n", "all"]
    assert written.schema.types[:3] == [pyarrow.int8(), prices.type, pyarrow.int64()]


def test_a_csv_file_keeps_its_text_and_its_guards():
    Path("in.csv").write_text("shop,price,day,odd\na,1.10,2024-01-02,1.500\na,2.50,2024-01-01,2\n")
    rows = Dataset.read("in.csv", format="csv")
    rows.filter(f"row_number() {BY_SHOP} = 2").write("out.csv", runner="inline")
    [part] = Path("out.csv").glob("part*")
    assert part.read_text().splitlines()[1] == "a,1.10,2024-01-02,1.500"
    assert rows_of(rows.aggregate(None, day="arg_min(day, price)")) == [{"day": date(2024, 1, 2)}]
    Path("unclear.csv").write_text("shop;n\na;1.500\na;900\n")
    unclear = Dataset.read("unclear.csv")
    for dataset in (
        unclear.filter("rank() over (order by n) = 1"),
        unclear.aggregate("shop", n="max(n)"),
    ):
        with pytest.raises(DynamoError, match="types="):
            rows_of(dataset)


def test_aggregates_mix_with_functions_and_statistics():
    groups = Dataset.from_items(SALES).aggregate(
        lambda sale: (sale.shop, 0), day="arg_max(day, price)", middle=(lambda s: s.price, "median")
    )
    assert sorted(rows_of(groups), key=str) == [
        {"key": ("a", 0), "day": 1, "middle": 7.0},
        {"key": ("b", 0), "day": 2, "middle": 2.5},
    ]


@pytest.mark.parametrize("reads_tables", [False, True])
def test_a_group_beyond_a_batch_is_evaluated_alone_or_named(reads_tables, monkeypatch):
    table = pyarrow.table({"k": ["big"] * 3000 + ["small"], "x": range(3001)})
    rows = Dataset.from_arrow(table) if reads_tables else Dataset.from_items(table.to_pylist())
    monkeypatch.setattr(batching, "BATCH_BYTES", 4000)
    groups = rows.aggregate("k", last="last(x)")
    assert rows_of(groups.sort("k")) == [{"k": "big", "last": 2999}, {"k": "small", "last": 3000}]
    monkeypatch.setattr(sql_groups, "GROUP_COPIES", 0)
    with pytest.raises(DynamoError, match=r"the group 'big' is too large.*statistics"):
        rows_of(rows.aggregate("k", all="list(repeat(k, 10000))"), memory_bytes=1 << 20)


def test_reuse_decides_ties_anew_after_an_earlier_file_is_added(capsys):
    Path("in").mkdir()
    two_keys = "row_number() over (partition by a) * row_number() over (partition by b)"
    numbered = Dataset.read("in").with_columns({"n": two_keys}).select("id", "n").sort("id")
    for name, ids in ("2", [2]), ("3", [2, 3]), ("1", [1, 2, 3]):
        Path(f"in/{name}.jsonl").write_text(f'{{"id": {name}, "a": {-int(name)}, "b": 0}}\n')
        rows = numbered.collect(reuse=True, task_per_file=True)
        assert "computed name" not in capsys.readouterr().err
        assert rows == [{"id": number, "n": n} for n, number in enumerate(ids, 1)]


@pytest.mark.parametrize(
    ("build", "message"),
    [
        (lambda ds: ds.with_columns({"d": "day + 1", "e": "abs(d)"}), "a second with_columns$"),
        (lambda ds: ds.with_columns({"d": "day::text::date", "e": "dayname(d)"}), "a second"),
        (lambda ds: ds.with_columns({"d": "1", "e": "rank() over (partition by d)"}), "a second"),
        (lambda ds: ds.with_columns({"x": f"lag(prize) {BY_SHOP}"}), "did you mean 'price'"),
        (lambda ds: ds.filter("rank() over (partition by shp) = 1"), "did you mean 'shop'"),
        (lambda ds: ds.filter("rank() over (partition by shop collate nocase) = 1"), "lower"),
        (lambda ds: ds.filter("sum(price) > 1"), "add OVER"),
        (lambda ds: ds.filter("sum(price) over () > 1", per_task=5), "no per_task"),
        (lambda ds: ds.aggregate("shop", x="sum(price) over ()"), "before or after"),
        (lambda ds: ds.aggregate("shop", x="sum($n)", values={"n": 1}), "takes no values"),
        (lambda ds: ds.filter("sum(lag(day) over ()) over () > 1"), "can't be nested"),
        (lambda ds: ds.aggregate("shop", x="abs(price)"), "aggregate function"),
        (lambda ds: ds.aggregate("shop", x="cnt"), "count"),
        (lambda ds: ds.top(2, key="price", by="shop"), r"(?s)row_number.*reverse=True"),
    ],
)
def test_errors_name_a_remedy(build, message):
    with pytest.raises((DynamoError, TypeError), match=message):
        rows_of(build(sales()))


@pytest.mark.parametrize("batch_format", ["list", "arrow"])
def test_map_groups_sorts_in_reverse_and_keeps_ties_in_order(batch_format):
    def days(reverse):
        rows = Dataset.from_arrow(pyarrow.Table.from_pylist([sale._asdict() for sale in SALES]))
        options = {"sort": ["price", "shop"], "reverse": reverse, "format": batch_format}
        groups = rows.filter("shop = 'a'").map_groups(lambda _, group: group, by="shop", **options)
        return [row["day"] for row in rows_of(groups)]

    assert days(True) == days([True, False]) == [1, 3, 2]
    assert days([False, True]) == [2, 1, 3]


def test_map_groups_sorts_the_values_of_pairs_in_reverse():
    pairs = Dataset.from_items([("a", 1), ("a", None), ("a", 3)])
    assert rows_of(pairs.map_groups(lambda _, values: values, sort=True, reverse=True)) == [
        3,
        1,
        None,
    ]
    with pytest.raises(JobError, match="needs an order"):
        pairs.map_groups(print, reverse=True)
