"""A question about CSV with gaps has the answer of DuckDB or pandas, or warns with the remedy."""

from datetime import timedelta

import duckdb
import pandas
import pyarrow
import pytest

from mapreduce import Dataset
from mapreduce.errors import JobError

HERE = {"runner": "inline"}
LATE_ROW = 1500


@pytest.fixture(params=["", "NA"], ids=["empty", "NA"])
def gap(request):
    return request.param


@pytest.fixture(params=[1, 80], ids=["rows", "tables"])
def path(request, tmp_path, gap):
    """The only gaps are far down. With long notes, the file is large enough for tables."""
    rows = [f"{n},{'fm'[n % 2]},2024-01-0{n % 9 + 1}" for n in range(LATE_ROW)] + [f"0,{gap},{gap}"]
    path = tmp_path / "birds.csv"
    path.write_text("id,sex,day,note\n" + "".join(f"{row},{'x' * request.param}\n" for row in rows))
    return path


def kept(condition):
    return lambda birds: birds.filter(condition).count(**HERE), f"count(*) filter ({condition})"


def folded(birds, field, fold):
    return birds.aggregate(None, it=(field, fold)).collect(**HERE)[0]["it"]


QUESTIONS = {
    "count": (lambda birds: folded(birds, "sex", "count"), "count(sex)"),
    "count_distinct": (lambda birds: folded(birds, "sex", "count_distinct"), "count(distinct sex)"),
    "min": (lambda birds: birds.min("sex", **HERE), "min(sex)"),
    "after a shuffle": (
        lambda birds: folded(birds.rename({"sex": "kind"}).sort("id"), "kind", "count"),
        "count(sex)",
    ),
    "with_columns": (
        lambda birds: folded(birds.with_columns({"n": "length(SEX)"}), "n", "count"),
        "count(length(sex))",
    ),
    "unequal": kept("sex <> 'f'"),
    "equal": kept("sex = 'f'"),
    "before": kept("day < '2024-01-05'"),
    "after": kept("day > '2024-01-05'"),
    "null": kept("sex is null or sex = 'f'"),
    "not null": kept("sex is not null"),
    "another field": kept("id < 7"),
    "dropna": (
        lambda birds: birds.map_batches(pandas.DataFrame.dropna, format="pandas").count(**HERE),
        "count(sex)",
    ),
    "groups": (
        lambda birds: birds.map_groups(
            lambda _, frame: frame.dropna(), by="note", format="pandas"
        ).count(**HERE),
        "count(sex)",
    ),
}


@pytest.mark.slow
@pytest.mark.parametrize("question", QUESTIONS)
def test_exactly_the_other_answers_warn_and_the_remedy_mends_them(question, path, gap, capsys):
    ask, query = QUESTIONS[question]
    [[expected]] = duckdb.sql(f"select {query} from read_csv('{path}', nullstr='{gap}')").fetchall()
    answer = ask(Dataset.read(path, types={"id": int}, nulls=[gap]))
    assert capsys.readouterr().err.count("warning") == (answer != expected)
    types = {"id": int, "sex": str, "day": str}
    assert ask(Dataset.read(path, types=types, nulls=[gap])) == expected
    assert not capsys.readouterr().err


def test_texts_that_are_known_to_be_texts_do_not_warn(path, gap, tmp_path, capsys):
    birds = Dataset.read(path)
    assert folded(Dataset.read(path, types={"sex": str}), "sex", "count") == LATE_ROW + 1
    assert birds.filter(f"sex = '{gap}'").count(**HERE) == 1
    assert birds.filter("sex = $gap", values={"gap": gap}).count(**HERE) == 1
    birds.write(tmp_path / "table", format="parquet", **HERE)
    assert folded(Dataset.read(tmp_path / "table"), "sex", "count") == LATE_ROW + 1
    assert not capsys.readouterr().err


def test_a_function_of_frames_is_told_of_numbers_in_texts(tmp_path, capsys):
    (path := tmp_path / "in.csv").write_text("town,n\nOslo,9\nRome,10\n")
    for types, largest in [(None, "9"), ({"n": int}, 10), ({"n": str}, "9")]:
        rows = Dataset.read(path, types=types)
        rows = rows.map_batches(lambda frame: {"n": [frame.n.max()]}, format="pandas")
        assert rows.collect(**HERE) == [{"n": largest}]
        assert ("read_csv, in 'n': " in capsys.readouterr().err) == (types is None)


def test_untyped_and_typed_texts_are_one_type(tmp_path):
    (path := tmp_path / "in.csv").write_text("town\nOslo\n")
    both = Dataset.read(path).union(Dataset.read(path, types={"town": str})).sort("town")
    assert both.filter("town = 'Rome'").to_arrow(**HERE).schema.types == [pyarrow.string()]


def test_a_mean_of_durations_names_its_remedy():
    laps = Dataset.from_arrow(pyarrow.table({"took": [timedelta(days=1), None, timedelta(0)]}))
    with pytest.raises(JobError, match=r"mean needs numbers.*epoch\(took\)"):
        laps.mean("took", **HERE)
    assert laps.with_columns({"seconds": "epoch(took)"}).mean("seconds", **HERE) == 43_200


def test_nullif_of_a_typed_field_is_not_advised_to_try(tmp_path):
    (path := tmp_path / "in.csv").write_text("n\n3\n")
    with pytest.raises(JobError, match="a typed field needs no nullif"):
        Dataset.read(path, types={"n": float}).filter("nullif(n, '') > 2").count(**HERE)
