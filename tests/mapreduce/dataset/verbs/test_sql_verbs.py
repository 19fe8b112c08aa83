"""SQL in `filter` and `with_columns` handles types, missing fields, typos, pruning and reuse."""

import itertools
import re
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal
from pathlib import Path

import duckdb
import pandas
import pyarrow
import pyarrow.parquet
import pytest
from pyarrow.compute import field

from mapreduce import Dataset
from mapreduce.data.formats.parquet.reading import ReadParquet
from mapreduce.data.sql import evaluation, parsing
from mapreduce.engine.plan import plan_version
from mapreduce.errors import JobError, JobFailed

pytestmark = pytest.mark.slow

HERE = {"runner": "inline"}
PRICES = pyarrow.array([Decimal("19.99"), Decimal("20.00"), None], pyarrow.decimal128(9, 2))


@pytest.fixture(autouse=True)
def in_a_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def table(name="a", /, **columns):
    pyarrow.parquet.write_table(pyarrow.table(columns), f"{name}.parquet")
    return Dataset.read(f"{name}.parquet")


def rows(*items):
    return Dataset.from_items(items, per_task=100)


def computed(dataset, text, **values):
    return [row["it"] for row in dataset.with_columns({"it": text}, values=values).collect(**HERE)]


# Types of SQL operands and results ---------------------------------------------------------------


@pytest.mark.max_cases(slow=4)
@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("n * 19.99", 19.99),
        ("{'a': [n * 19.99]}", {"a": [19.99]}),
        ("price * 1.1", Decimal("21.989")),
        ("n * $rate", Decimal("0.5")),
        ("n::numeric(4, 1)", Decimal("1.0")),
        ("price <= 19.99 and price = $most", True),
        ("n::hugeint", 1),
        ("interval (n) day + interval 3 microsecond", timedelta(1, 0, 3)),
        ("[gap, gap]", [None, None]),
    ],
)
def test_sql_result_has_the_expected_python_type(text, expected):
    one = table(n=[1], price=PRICES[:1], gap=[None])
    for source in (one, one.map(dict)):
        assert repr(computed(source, text, rate=Decimal("0.5"), most=19.99)) == repr([expected])


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("year(gap)", "as in gap::timestamptz"),
        ("hour(word)", "::double or ::timestamptz"),
        ("year(dya)", "did you mean 'day'"),
        ("word > 5", "(word is string); convert strings"),
        ("word::int", "try(...) gives null"),
        ("n * 9223372036854775807", "Overflow"),
        ("n::hugeint << 70", "out of range"),
        ("interval (n) year", "use date_diff("),
        ("n::bit", "cast the result"),
        ("make_date(10000, 1, n::int)", "cast it with ::text"),
        ("a", "'a' and 'A' differ only in case"),
        ("who.b", "'b' and 'B' differ only in case"),
        ("len(mixed)", "'mixed' has no type in SQL"),
    ],
)
def test_sql_evaluation_error_names_its_cause(text, message):
    row = {"gap": None, "day": date.min, "word": "x", "n": 2, "a": 1, "A": 2, "mixed": [1, "a"]}
    with pytest.raises(JobError, match=re.escape(message)):
        computed(rows(row | {"who": {"b": 1, "B": 2}}), text)


def test_sql_filter_condition_must_be_boolean_or_null():
    numbers = table(n=[0, 2], gap=[None, None])
    assert numbers.filter("gap > 1").count(**HERE) == 0
    with pytest.raises(JobError, match="gives 0, not true or false"):
        numbers.filter("n").count(**HERE)


def test_declared_types_and_casts_apply_to_null_values():
    Path("a.jsonl").write_text('{"day": null, "seen": null, "cost": null, "raw": null}\n')
    typed = Dataset.read("a.jsonl", types={"day": date, "seen": datetime, "cost": Decimal})
    text = "coalesce(year(day), hour(seen), month(raw), cost, 0.5)"
    assert repr(computed(typed.with_columns({"raw": "raw::date"}), text)) == "[Decimal('0.5')]"


def test_a_missing_time_keeps_its_type_through_a_join():
    frame = pandas.DataFrame({"id": [1, 2], "seen": [datetime(2024, 1, 1, 5), None]})
    joined = Dataset.from_pandas(frame).join(rows({"id": 1}), "left", on="id").sort("id")
    assert computed(joined, "hour(seen)") == [5, None]


@pytest.mark.parametrize(
    ("text", "would_round"),
    [
        ("raw = 20", True),
        ("raw in (n, 7)", True),
        ("n between 1 and $most", True),
        ("raw = 20.0", True),
        ("raw in (20, 19.99) and whole = 20.00", False),
        ("(none = $most) is null", False),
        ("n = '20' and raw = $most and raw::double < n and raw = 19.99 and whole = n", False),
    ],
)
def test_comparison_that_would_round_a_string_fails(text, would_round):
    one = table(raw=["19.99"], whole=["20.0"], n=[20], none=pyarrow.nulls(1, "int64"))
    for source in (one, one.map(dict)):
        if would_round:
            with pytest.raises(JobError, match="would count as 20"):
                computed(source, text, most="19.99")
        else:
            assert computed(source, text, most="19.99") == [True]


def test_a_default_for_a_missing_field_can_be_added_to_a_date():
    table("a", billed=[date(2023, 5, 1)])
    table("b", billed=[date(2024, 5, 1)], terms=pyarrow.array([14], "int32"))
    due = "billed + coalesce(terms, 30)"
    assert computed(Dataset.read("*.parquet"), due) == [date(2023, 5, 31), date(2024, 5, 15)]
    for missing in {}, {"terms": None}:
        bills = rows({"billed": date(2023, 5, 1), **missing}).union(rows({"terms": None}))
        assert computed(bills, due) == [date(2023, 5, 31), None]


def test_timestamp_difference_keeps_same_days_and_hours_as_in_duckdb():
    ends = [None, datetime(2024, 2, 15, 3, 0, 0, 7), datetime(2023, 12, 29, 23), datetime(1, 1, 1)]
    trips = table(a=[datetime(2024, 1, 1)] * 4, b=ends)
    listed = duckdb.sql(
        "select b - a as took, {'laps': [took]} as race, map {1: took} as legs from 'a.parquet'"
    )
    expected = [text for [text] in listed.select("took::text").fetchall()]
    given = Dataset.from_arrow(listed, per_task=3)
    assert [row["took"] for row in given.collect(**HERE)] == computed(trips, "b - a")
    assert computed(given, "legs[1]::text") == expected
    assert computed(trips.with_columns({"took": "b - a"}), "day(took)")[:3] == [None, 45, -2]
    for source, name in itertools.product([given, given.map(dict)], ["took", "race.laps[1]"]):
        assert computed(source, f"{name}::text") == expected


@pytest.mark.parametrize("unit", ["s", "ms", "ns"])
def test_sql_extracts_days_and_hours_from_durations_of_any_unit(unit):
    took = pyarrow.array([timedelta(hours=49)], pyarrow.duration(unit))
    assert computed(table(took=took), "[day(took), hour(took)]") == [[2, 1]]


def test_intervals_with_months_stay_intervals():
    terms = Dataset.from_arrow(duckdb.sql("select interval 2 month as term"))
    assert terms.map(lambda row: row["term"].months).collect(**HERE) == [2]


def test_zoned_nanosecond_times_can_be_subtracted_only_without_rounding():
    kind = pyarrow.timestamp("ns", "Asia/Tokyo")
    one = table(**{name: pyarrow.array([ns], kind) for name, ns in zip("abc", [0, 5000, 5001])})
    assert (
        computed(one, "b - a")
        == computed(one, "c::timestamptz - a::timestamptz")
        == [timedelta(0, 0, 5)]
    )
    assert computed(one, "epoch_ns(c)") == [5001]
    with pytest.raises(JobError, match="with ::timestamptz"):
        computed(one, "c - a")


def test_decimals_of_unknown_scale_are_not_rounded_by_sql():
    table(cost=["19.99", f"{10**20}.00"])
    costs = Dataset.read("a.parquet", types={"cost": Decimal})
    for source in (costs, costs.filter("cost < 20"), costs.map(dict)):
        assert computed(source, "if(cost > 5, cost * 0.9, cost)")[0] == Decimal("17.991")


def test_sql_uses_the_column_types_of_each_file():
    table("a", x=pyarrow.array([0.1], "float32")), table("b", x=["3"]), table("c", other=[1])
    assert computed(Dataset.read("*.parquet"), "x::text") == ["0.1", "3", None]


def test_sql_treats_nanosecond_timestamps_as_timestamps():
    moments = table(seen=pyarrow.array([1], pyarrow.timestamp("ns")))
    assert computed(moments, "epoch_ns(seen)") == [1]
    [row] = moments.with_columns({"copy": "seen"}).collect(times="pandas", **HERE)
    assert row["copy"] == pandas.Timestamp(1)


def test_with_columns_reads_original_row_and_keeps_other_fields():
    moment = datetime(2024, 3, 1, 23, tzinfo=UTC)
    seen = pyarrow.array([moment], pyarrow.timestamp("us", "Asia/Tokyo"))
    one = table(a=[1], b=["x"], seen=seen)
    for source in (one, one.map(dict)):
        [row] = source.with_columns({"day": "day(seen)", "b": "a", "a": "b"}).collect(**HERE)
        assert list(row.items()) == [("a", "x"), ("b", 1), ("seen", moment), ("day", 1)]
        assert row["seen"].day == 2


def test_sql_sees_scalars_and_pairs_as_key_and_value_fields():
    even = list(range(0, 3000, 2))
    assert Dataset.range(3000, per_task=3000).filter("value % 2 = 0").collect(**HERE) == even
    assert computed(rows(("a", 2)), "repeat(key, value)") == ["aa"]


def test_values_and_field_names_cannot_inject_sql():
    odd = "x\" double), error('ran'); --"
    made = table(who=[{odd: 1}]).with_columns({odd: "[(who, 0.5, $odd)]"}, values={"odd": odd})
    assert list(made.collect(**HERE)[0][odd][0].values()) == [{odd: 1}, 0.5, odd]


def test_invalid_sql_operation_arguments_are_refused_immediately():
    for columns in ({}, "a + 1", {"a": 1}, {"a": len}):
        with pytest.raises(JobError, match="an SQL string for each field"):
            rows().with_columns(columns)
    with pytest.raises(JobError, match="`values` must be a dict"):
        rows().filter("a = $a", values=[1])
    with pytest.raises(JobError, match="`values` works only with a condition in SQL"):
        rows().filter(bool, values={})


# Missing and misspelled fields in SQL ------------------------------------------------------------


def test_missing_field_is_null_in_sql(capsys):
    events = rows(
        {"User": {"Name": "a", "junk": [1, "x"]}, "items": [{"sku": "b"}, {}]},
        {"user": {}, "items": [{"n": 1}]},
        {"user": None, "items": []},
        {},
    )
    assert computed(events, "user.name || items[1]['sku']") == ["ab", None, None, None]
    assert computed(events, "[one.sku for one in items]") == [["b", None], [None], [], None]
    assert "warning" not in capsys.readouterr().err


@pytest.mark.parametrize(
    ("pipeline", "message"),
    [
        (lambda a: a.filter("prise > 1").select("id"), "'prise' that `prise > 1` .* mean 'Price'"),
        (lambda a: a.with_columns({"x": "who.nmae"}), "mean 'who.name'"),
        (lambda a: a.filter('who.name = "Ann"'), "single quotes"),
        (lambda a: a.filter("id < 0").filter("prise > 1").count_by("id"), "mean 'Price'"),
        (lambda a: a.aggregate("id", total="count").filter("totl > 0"), "mean 'total'"),
        (lambda a: a.filter("id > 0").union(a.drop("id").filter("id > 0")), "the field 'id'"),
    ],
)
def test_field_missing_from_every_input_schema_fails_before_commit(pipeline, message):
    with pytest.raises(JobFailed, match=message):
        pipeline(table(id=[1], Price=[2], who=[{"name": "Ann"}])).write("out.jsonl", **HERE)
    assert not list(Path().glob("out.jsonl/*"))


@pytest.mark.parametrize(
    ("pipeline", "nearest"),
    [
        (lambda a: a.filter("prise > 0"), "price"),
        (lambda a: a.union(table(price=[2])).filter("prise > 0"), "price"),
        (lambda a: a.filter("price > 1").filter("prise > 0"), "price"),  # one task has no rows
        (lambda a: a.sort("price", reducers=3).with_columns({"x": "who.nmae"}), "who.name"),
        (lambda a: a.with_columns({"x": "woh.name"}), "who"),
    ],
)
def test_field_missing_from_every_row_fails_before_commit(pipeline, nearest):
    sales = Dataset.from_items([{"price": 1}, {"price": 2, "who": {"name": "Ann"}}], per_task=1)
    with pytest.raises(JobFailed, match=f"did you mean '{nearest}'"):
        pipeline(sales).write("out.jsonl", **HERE)
    assert not list(Path().glob("out.jsonl/*"))


@pytest.mark.parametrize(
    ("text", "later", "expected"),
    [
        ("Tip", {"Tip": 3}, [None, 3]),
        ("who.Tip", {"who": {"Tip": 3}}, [None, 3]),
        ("items[1].Tip", {"items": [{"Tip": 3}]}, [[None], [3]]),
    ],
)
def test_remedy_for_an_optional_field_works_with_and_without_the_field(text, later, expected):
    today = rows({"who": {"name": "Ann"}, "items": [{"n": 1}]})
    with pytest.raises(JobFailed) as failure:
        computed(today, text)
    add_field = eval(re.search(r"map\((lambda .*\})\)", str(failure.value))[1])
    name = re.sub(r"(\[1\])?\.", "_", text)
    assert computed(today.map(add_field), name) == expected[:1]
    assert computed(today.union(rows(later)).map(add_field), name) == expected


@pytest.mark.parametrize(
    "views",
    [
        lambda events: events.filter("kind = 'view'"),
        lambda events: events.filter(lambda row: row["kind"] == "view"),
        lambda events: events.filter(field("kind") == "view").with_columns({"n": "1"}).sample(1.0),
    ],
)
@pytest.mark.parametrize("per_task", [1, 2])
def test_field_of_rows_that_a_filter_drops_is_null(views, per_task, capsys):
    events = [{"kind": "view", "who": {"id": 1}}, {"kind": "sale", "tip": 2, "who": {"age": 9}}]
    dataset = views(Dataset.from_items(events, per_task=per_task))
    assert computed(dataset, "coalesce(tip, who.age, 0)") == [0]
    assert capsys.readouterr().err == ""


def test_dropped_row_whose_parent_field_is_a_string_hides_no_misspelling():
    visits = rows({"who": "anonymous"}, {"who": {"name": "Ann"}})
    with pytest.raises(JobFailed, match=r"did you mean 'who\.name'"):
        computed(visits.filter(lambda row: row["who"] != "anonymous"), "who.nmae")


def test_field_that_a_function_removes_after_a_filter_is_refused():
    sales = rows({"tip": 1}).filter("tip > 0").map(lambda row: {"bonus": row["tip"]})
    with pytest.raises(JobFailed, match="no row has the field 'tip'"):
        computed(sales, "tip")


def test_field_is_not_refused_without_evidence_of_a_misspelling(capsys):
    sales = Dataset.from_items([{"who": None, "items": []}, {"tip": 1}], per_task=1)
    assert computed(sales, "tip") == [None, 1]
    assert computed(sales, "coalesce(who.name, items[1].sku)") == [None, None]
    assert computed(sales.filter(lambda row: False), "anything") == []
    assert capsys.readouterr().err == ""


def test_field_of_a_join_side_without_rows_is_null():
    loans = rows({"book": 4}).join(
        rows({"book": 4, "fine": 1}).filter("fine > 5"), "left", on="book"
    )
    assert computed(loans.sort("book"), "coalesce(fine, 0)") == [0]


def test_job_stored_before_version_5_only_warns_of_a_field_that_no_row_has(monkeypatch, capsys):
    monkeypatch.setattr(plan_version, "current", lambda: 4)
    assert rows({"price": 1}).filter("prise > 0").count(**HERE) == 0
    assert capsys.readouterr().err.count("did you mean 'price'?") == 1


def test_field_that_no_row_before_a_limit_has_does_not_replace_an_output():
    prices = table(price=range(5000)).map(dict)
    prices.limit(1).write("out.jsonl", **HERE)
    with pytest.raises(JobFailed, match="did you mean 'price'"):
        prices.with_columns({"net": "prise"}).limit(1).write("out.jsonl", overwrite=True, **HERE)
    assert Dataset.read("out.jsonl").collect(**HERE) == [{"price": 0}]


def test_sql_field_need_only_exist_in_one_input(capsys):
    old, new = table("old", id=[1]), table("new", id=[2], tip=[3])
    for first in (old, old.sort("id")):  # after a sort, the filter runs in a separate step
        tipped = first.union(new).filter("tip > 0")
        assert tipped.collect(**HERE) == tipped.take(1, **HERE) == [{"id": 2, "tip": 3}]
    assert "warning" not in capsys.readouterr().err
    with pytest.raises(JobError, match="the field 'tip'"):
        old.filter("tip > 0").take(1, **HERE)


@pytest.mark.parametrize("format", ["parquet", "csv", "tsv:compress=gzip"])
def test_limit_and_take_fail_only_if_no_file_has_a_field(format):
    for day, row in enumerate([{"price": 1}, {"price": 2, "Tip": 3}]):
        Dataset.from_items([row] * 5000).write(f"t/day={day}", format=format, **HERE)
    sales = Dataset.read("t").with_columns({"net": "price"}).rename({"net": "cost"}).drop("price")
    for name in "tip", "day", "cost":
        assert len(sales.with_columns({"x": name}).take(1, **HERE)) == 1
    assert sales.map(lambda row: {"new": 1}).filter("new = 1").take(1, **HERE) == [{"new": 1}]
    misspelt = sales.with_columns({"x": "tipp"})
    with pytest.raises(JobError, match="did you mean 'Tip'"):
        misspelt.take(1, **HERE)
    with pytest.raises(JobError, match="did you mean 'Tip'"):
        misspelt.limit(1).write("out.jsonl", **HERE)


def test_take_accepts_a_field_that_the_function_of_a_filter_adds():
    def is_scored(row):
        row["score"] = 2 * row["price"]
        return True

    high = table(price=[1, 2]).filter(is_scored).filter("score > 2")
    assert high.take(1, **HERE) == [{"price": 2, "score": 4}]


def survey(answer=2):
    """Return a row for each combination of missing values among seven answers.

    A missing answer is None in the row, and is omitted from the nested dict `who`.
    """
    each = (dict(zip("abcdefg", one)) for one in itertools.product([None, answer], repeat=7))
    items = [row | {"who": {name: answer for name in row if row[name]}} for row in each]
    return Dataset.from_items(items, per_task=len(items))


@pytest.mark.parametrize(
    ("term", "answer", "total"),
    [
        ("X", 2, 14),
        ("coalesce(X, 0)", 2, 896),
        ("coalesce(who.X, 0) * (who is not null)::int", 2, 896),
        ("coalesce(X::double, 0)", 0.5, 224),
        ("if(X = 'yes', 1, 0)", "yes", 448),
        ("(X is null)::int", [1, "a"], 448),
    ],
)
def test_rows_share_one_query_when_types_of_their_nulls_cannot_matter(
    term, answer, total, monkeypatch
):
    sizes, table_of = [], evaluation.table_of
    monkeypatch.setattr(
        evaluation, "table_of", lambda named, size: sizes.append(size) or table_of(named, size)
    )
    text = " + ".join(term.replace("X", name) for name in "abcdefg")
    assert sum(filter(None, computed(survey(answer), text))) == total
    assert list(filter(None, sizes)) == [128]


def test_null_does_not_borrow_a_type_from_other_rows_if_result_would_change():
    both = rows({"a": None, "b": 1}, {"a": 0.5, "b": 1})
    for text in ("coalesce(a, b)::text", "coalesce(a, 1)::text", "coalesce(a + 0, b)::text"):
        assert computed(both, text) == ["1", "0.5"]
    assert computed(rows({"a": "x"}, {"b": 1}), "a < b") == [None, None]


def test_many_combinations_of_null_fields_warn_about_slowness(capsys):
    assert computed(survey(), "coalesce(a, b, c, d, e, f, g)") == [None] + [2] * 127
    assert capsys.readouterr().err.count("with read(types=...), or use a function") == 1


# Size limits of SQL expressions ------------------------------------------------------------------


@pytest.mark.parametrize("count", [365, pytest.param(990, marks=pytest.mark.long)])
def test_sql_can_sum_hundreds_of_columns(count):
    days = {f'day "{number}", [\\': [number] for number in range(count)}
    text = " + ".join('"' + name.replace('"', '""') + '"' for name in days)
    assert computed(table(**days), text) == [sum(range(count))]


@pytest.mark.parametrize(
    ("term", "count", "message"),
    [
        ("n + ", 1100, r"fewer than 1,000 levels.*c\]\)\nfor example"),
        ("1, ", 20_000, "the limit is 25,000"),
    ],
)
def test_oversized_expression_is_refused_and_error_names_limit(term, count, message, monkeypatch):
    monkeypatch.setattr(parsing, "MAX_TOKENS", parsing.MAX_TOKENS // 100)
    with pytest.raises(JobError, match=message):
        rows().filter(f"n in ({term * count} 1)")


# Column pruning and reuse with SQL ---------------------------------------------------------------


def test_sql_operations_stay_columnar_and_skip_unused_columns(monkeypatch):
    monkeypatch.delattr(ReadParquet, "_records")
    needs_rows = pyarrow.array([1, 2, 3], pyarrow.timestamp("ns"))
    sales = table(shop=[1, 1, 1], Price=PRICES, net=needs_rows, seen=needs_rows)
    joined = sales.join(table("b", shop=[1], RATE=[2]), on="shop", broadcast=False)
    cheap = joined.filter("price < 20 and 'seen' <> ''").with_columns({"net": "PRICE * rate"})
    assert cheap.sum("net", **HERE) == Decimal("39.98")


def test_changed_sql_parameter_or_duckdb_version_prevents_reuse(monkeypatch):
    numbers = table(n=[1, 2, 3])

    def run(text, least):
        kept = numbers.filter(text, values={"least": least})
        result = kept.write("out.jsonl", reuse=True, overwrite=True, **HERE)
        return len(list(result)), result.summary["steps"][0]["map"]["reused"]

    assert [run("n > $least", 1) for _ in range(2)] == [(2, 0), (2, 1)]
    assert [run("n > $least", 2), run("n >= $least", 1)] == [(1, 0), (3, 0)]
    monkeypatch.setattr(parsing, "VERSION", "2.99")
    assert run("n > $least", 1) == (2, 0)
    for _ in range(2):  # the second run reuses cached results, and must fail too
        with pytest.raises(JobFailed, match="the field 'm'"):
            run("m > $least", 1)


# Filtering with pyarrow expressions --------------------------------------------------------------


def test_pyarrow_filter_warns_about_integer_division_and_decimals(capsys):
    sales = table(n=[1, 2, 3], price=PRICES)
    for source in (sales, sales.map(dict)):
        assert source.filter(field("n") > 1).count(**HERE) == 2
        assert "warning" not in capsys.readouterr().err
        assert source.filter((field("n") / 2 > 0) & (field("price") * 2.0 > 1)).count(**HERE) == 1
        said = capsys.readouterr().err
        assert said.count("drops the remainder") == said.count("decimals of 'price'") == 1
    with pytest.raises(JobError, match="write the condition in SQL"):
        sales.filter(field("n") > "a").count(**HERE)


def test_pyarrow_filter_fails_if_only_some_batches_drop_a_remainder_that_matters():
    mixed = Dataset.from_items([{"n": 3}, {"n": 2.5}], per_task=1)
    with pytest.raises(JobFailed, match=r"'n' \(float and int\).*in SQL"):
        mixed.filter(field("n") / 2 > 1).count(**HERE)
    assert mixed.filter("n / 2 > 1").count(**HERE) == 2
    assert mixed.filter(field("n") / 2.0 > 1).count(**HERE) == 2
    assert mixed.filter(field("n") / 2 > 0).count(**HERE) == 2
    assert table(n=[2, 3]).filter(field("n") / 2 * 2 == field("n")).count(**HERE) == 1


def test_pyarrow_filter_compares_decimals_with_float_constants_exactly(capsys):
    prices = [Decimal(cents).scaleb(-2) for cents in range(100)]
    sales = table(price=prices)
    price = field("price")
    for source in (sales, sales.map(dict)):
        assert source.filter(price == 0.35).collect(**HERE) == [{"price": Decimal("0.35")}]
        assert source.filter((price >= 0) & (price <= 0.57)).count(**HERE) == 58
    assert capsys.readouterr().err == ""
    assert sales.filter((price > 0.1) & (price <= Decimal("0.35"))).count(**HERE) == 25


def test_pyarrow_filter_converts_only_the_fields_it_references():
    odd = 'it\'s "ä"\n' * 20
    events = rows(*({odd: "note", "note": one, "utf8_lower": one} for one in (1, "a")))
    assert events.filter(pyarrow.compute.utf8_lower(field(odd)) == "note").count(**HERE) == 2


@pytest.mark.parametrize("kind", [pyarrow.date32(), pyarrow.date64()])
def test_missing_date_of_an_arrow_backed_frame_is_typed_as_a_date(kind):
    day = date(2024, 5, 1)
    frame = pandas.DataFrame({"paid": [day, None], "due": day}).astype(pandas.ArrowDtype(kind))
    days = Dataset.from_pandas(frame).with_columns({"day": "coalesce(paid, due)"})
    assert [row["day"] for row in days.collect(**HERE)] == [day, day]
