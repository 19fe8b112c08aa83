"""An inferred CSV type never moves a row to another part of a split, or to another folder."""

from pathlib import Path

import pytest

from mapreduce import Dataset
from mapreduce.errors import JobError
from tests.mapreduce.dataset.csv_files import HERE, advice, write, write_columns

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("in_empty_folder")]


def visits(**options):
    users = [str(n) for n in range(20)]
    write_columns("in.csv", user=users, name=[f"u{n}" for n in users], day=["13.05.2024"] * 20)
    return Dataset.read("in.csv", **options)


def first_part(rows, key):
    return rows.split([0.5, 0.5], key=key)[0].collect(**HERE)


MOVABLE = {
    "field": (lambda rows: rows, "user"),
    "key function": (lambda rows: rows, lambda row: row["name"]),
    "renamed": (lambda rows: rows.rename({"user": "id"}), ["id", "name"]),
    "SQL": (lambda rows: rows.with_columns({"id": "user::text || name"}), "id"),
    "fallback in SQL": (lambda rows: rows.with_columns({"id": "coalesce(name, user::text)"}), "id"),
    "function": (lambda rows: rows.map(dict), "name"),
    "persisted": (lambda rows: rows.persist(**HERE), "user"),
}


@pytest.mark.parametrize(("prepare", "key"), MOVABLE.values(), ids=MOVABLE)
def test_keyed_split_that_may_depend_on_an_inferred_type_is_refused(prepare, key):
    [remedy] = advice(lambda: first_part(prepare(visits()), key), "infer_types=False")
    assert remedy["types"]["user"] is int
    assert 0 < len(first_part(prepare(visits(**remedy)), key)) < 20
    assert 0 < len(first_part(prepare(visits(infer_types=False)), key)) < 20


@pytest.mark.parametrize(
    "prepare",
    [
        lambda rows: rows.filter(lambda row: row["user"] is not None).filter("user is not null"),
        lambda rows: rows.aggregate("name", last=("user", "max")),
        lambda rows: rows.join(rows.select("name"), "left", on="name"),
    ],
)
def test_split_by_a_string_field_has_the_same_parts_with_and_without_types(prepare):
    typed, strings = (prepare(visits(infer_types=choice)) for choice in (None, False))
    names = [{row["name"] for row in first_part(rows, "name")} for rows in (typed, strings)]
    assert names[0] == names[1]


def test_requested_inference_refuses_a_split_only_by_a_regional_notation():
    assert first_part(visits(infer_types=True), "user")
    with pytest.raises(JobError, match=r"types=\{'day': datetime.date\}"):
        first_part(visits(infer_types=True), "day")


@pytest.mark.max_cases(slow=3)
@pytest.mark.parametrize("output_format", ["parquet", "csv"])
@pytest.mark.parametrize(
    "prepare",
    [
        lambda rows: rows,
        lambda rows: rows.limit(1).map(dict),
        lambda rows: rows.with_columns({"version": "version::text"}),
        lambda rows: rows.persist(**HERE),
    ],
)
def test_partition_value_whose_spelling_would_change_is_refused(both_paths, prepare, output_format):
    def folders(output, **options):
        rows = prepare(Dataset.read(write("in.csv", "year,version,n\n2024,1.10,1\n"), **options))
        rows.write(output, format=output_format, partition_by=["year", "version"], **HERE)
        return [str(path.relative_to(output)) for path in Path(output).glob("year=*/*")]

    as_string, as_float = advice(lambda: folders("refused"), "names partition folders")
    assert not Path("refused/_SUCCESS").exists()
    assert folders("string", **as_string) == ["year=2024/version=1.10"]
    assert folders("float", **as_float) == ["year=2024/version=1.1"]


def test_partition_value_may_be_computed_from_a_regional_date():
    visits().with_columns({"year": "year(day)"}).write("out", partition_by="year", **HERE)
    assert Path("out/year=2024").is_dir()
