"""Verbs that order a field warn if its numbers are texts, and keep their results."""

import pandas
import pytest

from mapreduce import Dataset

HERE = {"runner": "inline"}
LARGEST = {
    "max": lambda rows: rows.max("n", **HERE),
    "aggregate": lambda rows: rows.aggregate("k", n=("n", "max")).collect(**HERE)[0]["n"],
    "sort": lambda rows: rows.sort(["k", "n"]).collect(**HERE)[-1]["n"],
    "map_groups": lambda rows: rows.map_groups(
        lambda _, group: group[-1], by="k", sort="n"
    ).collect(**HERE)[0]["n"],
    "top": lambda rows: rows.top(1, "n").collect(**HERE)[0]["n"],
}


@pytest.mark.parametrize("verb", LARGEST)
@pytest.mark.parametrize("format", ["csv", "parquet"])
@pytest.mark.parametrize(
    ("texts", "warnings"), [("9 10 11", 1), ("1 NA 2", 1), ("01067 80331 10115", 0)]
)
def test_only_numbers_in_a_wrong_order_warn(tmp_path, capsys, verb, format, texts, warnings):
    frame, path = pandas.DataFrame({"k": "a", "n": texts.split()}), tmp_path / f"in.{format}"
    getattr(frame, f"to_{format}")(path, index=False)
    assert LARGEST[verb](Dataset.read(path)) == max(texts.split())
    assert capsys.readouterr().err.count("orders the numbers in 'n' as texts") == warnings


def test_both_remedies_are_silent(tmp_path, capsys):
    (path := tmp_path / "in.csv").write_text("n\n" + "".join(f"{n}\n" for n in range(1500)))
    assert Dataset.read(path, types={"n": float}).max("n", **HERE) == 1499
    assert Dataset.read(path).max(lambda row: row["n"], **HERE) == "999"
    assert not capsys.readouterr().err
