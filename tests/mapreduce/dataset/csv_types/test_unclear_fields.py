"""Each CSV field has one notation, and a field without a certain one can't be ordered or added."""

import operator
from collections import Counter
from datetime import date, datetime
from decimal import Decimal

import pytest
from hypothesis import given
from hypothesis import strategies as st

from mapreduce import Dataset
from mapreduce.dataset.csv_types import csv_sample, notations, readings
from mapreduce.dataset.csv_types.sampled import FieldValues
from mapreduce.errors import JobError
from tests.mapreduce.dataset.csv_files import HERE, advice, write, write_columns

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("in_empty_folder")]

MAY_13 = date(2024, 5, 13)
EVENING = datetime(2024, 5, 13, 20, 30)


def values_of(name="it", **options):
    return Dataset.read("in.csv", **options).to_arrow(**HERE)[name].to_pylist()


def save(texts, delimiter=","):
    write_columns("in.csv", delimiter, id=map(str, range(len(texts))), it=texts)


# Notations ---------------------------------------------------------------------------------------

READ = [
    (",", ["1,005.00", "7"], [1005.0, 7.0]),
    (",", ["1,005", "-12,000,000"], [1005, -12_000_000]),
    (",", ["1.234", "950"], [1.234, 950.0]),
    (";", ["1.120,50", "9,5"], [1120.5, 9.5]),
    (";", ["1.200.000", "12.000"], [1_200_000, 12_000]),
    (";", ["1.234", "0.5"], [1.234, 0.5]),
    ("\t", ["0,125", "1,5E-03"], [0.125, 0.0015]),
    (",", ["5/13/2024", "1/2/2024"], [MAY_13, date(2024, 1, 2)]),
    (",", ["13/05/2024", "01/02/2024"], [MAY_13, date(2024, 2, 1)]),
    (";", ["01.02.2024", "#N/A"], [date(2024, 2, 1), None]),
    (";", ["13.05.2024 20:30", "13.05.2024"], [EVENING, datetime(2024, 5, 13)]),
    (",", ["5/13/2024 8:30 PM", "5/13/2024 12:00:00 AM"], [EVENING, datetime(2024, 5, 13)]),
    (",", ["2024/05/13", "2024/5/3"], [MAY_13, date(2024, 5, 3)]),
    (",", ["7", "nan", "Null", "n/a", "#n/a"], [7, None, None, None, None]),
]


@pytest.mark.max_cases(slow=5)
@pytest.mark.parametrize(("delimiter", "texts", "expected"), READ)
def test_field_is_read_in_the_one_notation_that_fits(both_paths, delimiter, texts, expected):
    save(texts, delimiter)
    assert repr(values_of()) == repr(expected)
    assert repr(values_of(types={"it": type(expected[0])})) == repr(expected)


@pytest.mark.parametrize(
    "texts",
    [
        ["71053", "85123A"],
        ["01067", "80331"],
        ["1.2.10", "1.10.3"],
        ["10.100.200.100", "192.168.100.200"],
        ["+4930123456", "+4412345678"],
        ["1,2", "1,2,3"],
        ["Ann", "Bo", "7"],
        ["2024-05-13", "0000-00-00"],
        ["nan", "NA"],
    ],
)
def test_codes_are_strings_that_can_be_ordered_without_a_message(texts, capsys):
    save(texts, ";")
    assert values_of() == texts
    assert Dataset.read("in.csv").max("it", **HERE) == max(texts)
    assert not capsys.readouterr().err


@given(
    st.lists(st.text("019.,-/: $ePM", min_size=1, max_size=12), min_size=1, max_size=3),
    st.sampled_from(",;"),
)
def test_chosen_reading_converts_every_sampled_value(texts, delimiter):
    reading = readings.infer(FieldValues(Counter(texts), delimiters={delimiter}))
    if isinstance(reading, readings.Reading):
        assert all(reading.type.accepts(reading.notation.rewrite(text)) for text in texts)


@pytest.mark.parametrize("texts", [["1,500", "7"], ["1.500", "12.000"]])
def test_file_with_commas_does_not_decide_the_notation_of_a_file_with_semicolons(both_paths, texts):
    write_columns("english.csv", ",", id=["1"], it=["1.5"])
    write_columns("german.csv", ";", id=["2", "3"], it=texts)
    assert Dataset.read("*.csv").to_arrow(**HERE)["it"].to_pylist() == ["1.5", *texts]
    with pytest.raises(JobError, match="fit two readings"):
        Dataset.read("*.csv", types={"it": float}).collect(**HERE)


@given(st.integers(-(10**14), 10**14), st.integers(0, 99))
def test_grouped_numbers_are_rewritten_exactly(whole, cents):
    english = f"{whole:,}.{cents:02}"
    german = english.translate(str.maketrans(",.", ".,"))
    assert notations.DECIMAL_POINT.rewrite(english) == f"{whole}.{cents:02}"
    assert notations.DECIMAL_COMMA.rewrite(german) == f"{whole}.{cents:02}"


# Declared types ----------------------------------------------------------------------------------


@pytest.mark.max_cases(slow=2)
@pytest.mark.parametrize(
    ("kind", "texts", "readings"),
    [
        (int, ["12.000", "950"], [[12, 950], [12_000, 950]]),
        (Decimal, ["1,005", "NA"], [[1005, None], [Decimal("1.005"), None]]),
        (date, ["03/04/2024"], [[date(2024, 4, 3)], [date(2024, 3, 4)]]),
    ],
)
def test_declared_field_with_two_readings_is_refused_with_both(both_paths, kind, texts, readings):
    save(texts, ";")
    remedies = advice(lambda: values_of(types={"it": kind}), "fit two readings")
    assert [values_of(**remedy) for remedy in remedies] == readings


@pytest.mark.parametrize(
    ("delimiter", "kind", "texts", "expected"),
    [
        (";", int, ["12.345", "950"], [12_345, 950]),
        (";", int, ["1,005", "3.0", "4,000"], [1005, 3, 4000]),
        (";", float, ["9,5", "1.120,50", "soon", "2.5"], [9.5, 1120.5]),
        (",", float, ["1.5", "2.5", "9,5"], [1.5, 2.5]),
        (",", float, ["9,5", "3"], [9.5, 3]),
        (",", float, ["1.234", "2.500", "9,5"], [1.234, 2.5]),
        (",", int, ["1.500", "3"], [3]),
        (",", date, ["13/05/2024", "31/02/2024"], [MAY_13]),
    ],
)
def test_declared_field_takes_the_notation_of_most_values(
    both_paths, delimiter, kind, texts, expected
):
    save(texts, delimiter)
    assert values_of(types={"it": kind}, on_error="reject") == expected


def test_notation_of_one_file_is_not_applied_to_another():
    write("in/commas.csv", "id,it\n1,2\n")
    write("in/semicolons.csv", "id;it\n1;1,250\n")
    assert Dataset.read("in").to_arrow(**HERE)["it"].to_pylist() == ["2", "1,250"]
    advice(lambda: Dataset.read("in", types={"it": float}).collect(**HERE), "fit two readings")
    mixed = write("a.jsonl", '{"it": 1.234}\n'), write("b.csv", "id;it\n1;9,5\n")
    assert Dataset.read(*mixed, types={"it": float}).min("it", **HERE) == 1.234


@pytest.mark.parametrize("types", [None, {"it": float}])
def test_points_in_one_file_are_not_grouped_because_of_commas_in_another(both_paths, types):
    write("in/1.csv", "id;it\n1;2,25\n")
    write("in/2.csv", "id;it\n1;2.375\n")
    advice(lambda: Dataset.read("in", types=types).sum("it", **HERE), "strings|two readings")


@pytest.mark.parametrize("types", [None, {"it": float}])
def test_floats_that_a_job_wrote_are_read_back_but_copied_text_stays_unclear(types):
    Dataset.from_items([{"id": 1, "it": 1.125}]).write("own.tsv", **HERE)
    assert Dataset.read("own.tsv", types=types).sum("it", **HERE) == 1.125
    Dataset.read(write("in.tsv", "id\tit\n1\t12.000\n")).write("copy.tsv", **HERE)
    advice(lambda: Dataset.read("copy.tsv", types=types).sum("it", **HERE), "readings")


def test_mix_of_date_notations_is_not_ordered():
    save(["13/05/2024", "2024-01-01"])
    advice(lambda: Dataset.read("in.csv").max("it", **HERE), "was read as strings")


def test_point_beyond_a_sample_of_plain_integers_is_not_guessed(both_paths, monkeypatch):
    monkeypatch.setattr(csv_sample, "SAMPLE_BYTES", 100)
    save(["950"] * 50 + ["12.000"], ";")
    remedies = advice(lambda: values_of(types={"it": int}), "'12.000'")
    assert [values_of(**remedy)[-1] for remedy in remedies] == [12, 12_000]


# Unclear fields ----------------------------------------------------------------------------------

UNCLEAR = [
    (";", ["950", "12.000"], [950, 12_000]),
    ("\t", ["1,005", "2"], [1005, 2]),
    (",", ["$9.50", "$1,200", "N/A"], [1200]),
    (",", ["(5.00)", "12%"], [12]),
    (";", ["1 234,5", "9"], [1234.5]),
    (",", ["9,5", "120"], [120]),
    (",", ["1,23,456", "9"], [123_456]),
    (",", [*(f"${n:,}.50" for n in range(1000, 2200)), "($5.00)"], [2199.5]),
    (",", ["9", str(10**20)], [10**20]),
    (",", ["9", "-", "120", "?", "NA"], [120]),
    (";", ["9,5", "k.A.", "120"], [120]),
    (",", ["$9", "-", "$120"], [120]),
    (",", ["#DIV/0!", "950", "99"], [950]),
    (",", ["03/04/2024", "01/12/2024"], [date(2024, 12, 1), date(2024, 3, 4)]),
    (",", ["5/13/99 8:30", "12/31/98 23:00"], [datetime(1999, 5, 13, 8, 30)]),
    (",", ["2024-05-13", "unknown"], [MAY_13]),
]


@pytest.mark.max_cases(slow=12)
@pytest.mark.parametrize(("delimiter", "texts", "largest"), UNCLEAR)
@pytest.mark.parametrize("nulls", [None, ["N/A", "NA"]])
def test_unclear_field_is_text_and_each_remedy_orders_it(
    both_paths, delimiter, texts, largest, nulls
):
    def highest(**options):
        return Dataset.read("in.csv", **{"nulls": nulls, **options}).max("it", **HERE)

    save(texts, delimiter)
    assert values_of(nulls=nulls) == texts
    remedies = advice(highest, "the field 'it' was read as strings")
    assert [highest(**remedy) for remedy in remedies[:-1]] == largest
    assert isinstance(highest(**remedies[-1]), str)


def test_advised_nulls_change_no_other_field():
    write_columns("in.csv", it=["9", "-", "120"], sign=["-", "x", "y"], count=["1", "NA", "?"])
    remedy, _ = advice(lambda: Dataset.read("in.csv", nulls={"count": ["?"]}).sum("it", **HERE))
    assert Dataset.read("in.csv", **remedy).to_arrow(**HERE).to_pydict() == {
        "it": [9, None, 120],
        "sign": ["-", "x", "y"],
        "count": [1, None, None],
    }


def test_misspelled_field_in_nulls_is_refused():
    save(["7"])
    with pytest.raises(JobError, match=r"'IT'.*differs only in case"):
        values_of(nulls={"IT": ["-"]})


def price(row):
    return row["price"]


ORDERINGS = {
    "sort": lambda rows: rows.sort(["shop", "price"]),
    "key function": lambda rows: rows.sort(lambda row: (row["shop"], row["price"])),
    "top": lambda rows: rows.top(1, price),
    "sum": lambda rows: rows.aggregate("shop", total=("price", "sum")),
    "median": lambda rows: rows.aggregate("shop", middle=(price, "median")),
    "groups": lambda rows: rows.map_groups(lambda shop, group: [], by="shop", sort="price"),
    "SQL": lambda rows: rows.filter("Price > '100'"),
    "SQL sum": lambda rows: rows.with_columns({"more": "price + 1"}),
    "SQL copy": lambda rows: rows.with_columns({"cost": "trim(price)"}).sort("cost"),
    "renamed": lambda rows: rows.rename({"price": "cost"}).sort("cost"),
    "copied by a function": lambda rows: rows.map(dict).sort("price"),
    "bare values": lambda rows: rows.map(price).sort(),
    "pairs": lambda rows: rows.map(lambda row: (1, row["price"])).reduce_by_key(operator.add),
    "without marks": lambda rows: rows.map(price).filter(lambda text: text != "-").sort(),
    "counts": lambda rows: rows.count_by("price").sort("key"),
    "joined": lambda rows: Dataset.from_items([{"shop": "a"}]).join(rows, on="shop").sort("price"),
    "persisted": lambda rows: rows.persist(**HERE).sort("price"),
}


@pytest.mark.max_cases(slow=9)
@pytest.mark.parametrize("ordering", ORDERINGS.values(), ids=ORDERINGS)
@pytest.mark.parametrize("prices", [["$9", "$120"], ["9", "-", "120"]])
def test_every_ordering_of_an_unclear_field_fails(both_paths, ordering, prices):
    write_columns("in.csv", shop="a" * len(prices), price=prices)
    with pytest.raises(JobError, match="the field 'price' was read as strings"):
        ordering(Dataset.read("in.csv")).collect(**HERE)


def dollars(row):
    return float(row["price"][1:])


def iso_day(row):
    return {**row, "day": "{2}/{0}/{1}".format(*row["day"].split("/"))}


USES = {
    "converting key": lambda rows: rows.sort(dollars),
    "converting function": lambda rows: rows.map(lambda r: r | {"price": dollars(r)}).sort("price"),
    "converting SQL": lambda rows: rows.with_columns({"price": "price[2:]::int"}).sort("price"),
    "date in sortable text": lambda rows: rows.map(iso_day).sort("day"),
    "other field": lambda rows: rows.filter("price <> '' and day like '%/%'").sort("id"),
    "code with the same object": lambda rows: rows.sort(lambda row: row["code"]),
    "computed digits": lambda rows: rows.sort(lambda row: row["day"][-4:]),
    "groups": lambda rows: rows.distinct("price").sort("id"),
}


@pytest.mark.max_cases(slow=6)
@pytest.mark.parametrize("use", USES.values(), ids=USES)
def test_unclear_field_can_be_converted_grouped_and_left_alone(both_paths, use):
    days = ["01/02/2024", "03/04/2023"]
    write_columns("in.csv", id="21", price=["$120", "$9"], day=days, score="7-", code=["7", "07"])
    assert [row["id"] for row in use(Dataset.read("in.csv")).collect(**HERE)] == [1, 2]


def test_numbers_in_a_field_that_the_sample_missed_are_not_ordered_as_text(both_paths, monkeypatch):
    monkeypatch.setattr(csv_sample, "SAMPLE_BYTES", 100)
    monkeypatch.setattr(csv_sample, "MAX_FILES", 2)
    write("in/1.csv", "id,fee,note\n" + "1,,\n" * 50 + "1,9,a\n1,120,b\n")
    write("in/2.csv", "id,tax\n1,9\n1,120\n")
    write("in/3.csv", "id\n" + "1\n" * 50)

    def highest(name, **options):
        return Dataset.read("in", columns=[name], **options).max(name, **HERE)

    assert highest("note") == "b"
    for name in "fee", "tax":
        remedy, _ = advice(lambda name=name: highest(name), "the sample had no value")
        assert highest(name, **remedy) == 120
