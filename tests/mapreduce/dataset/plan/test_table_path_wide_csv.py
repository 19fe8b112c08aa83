"""A very wide CSV file is read row by row, unless only a few columns are used."""

import pytest

from mapreduce import Dataset
from mapreduce.data.formats.arrow import csv_blocks
from mapreduce.data.formats.delimited import rows
from mapreduce.errors import BadRecord

HERE = {"runner": "inline"}


@pytest.mark.max_cases(slow=1)
@pytest.mark.slow
@pytest.mark.parametrize(("width", "typed"), [(700, 700), (2100, 1)])
def test_wide_csv_is_read_as_tables_only_if_few_columns_are_used(
    width, typed, tmp_path, monkeypatch
):
    names, path = [f"gene{at}" for at in range(width)], tmp_path / "genes.csv"
    path.write_text(",".join(names) + "\n" + (",".join(map(str, range(width))) + "\n") * 40)
    widths, parse = [], csv_blocks.parse

    def noting_width(data, names, wanted, *rest, **options):
        widths.append(len(wanted))
        return parse(data, names, wanted, *rest, **options)

    monkeypatch.setattr(csv_blocks, "parse", noting_width)
    genes = Dataset.read(path, types=dict.fromkeys(names[:typed], int))
    genes.write(tmp_path / "out", format="csv", **HERE)
    assert [part.read_text() for part in tmp_path.glob("out/*.csv")] == [path.read_text()]
    assert genes.sort("gene0").drop("gene1").to_arrow(**HERE).shape == (40, width - 1)
    assert Dataset.read(path, types={"gene2": int}).sum("gene2", **HERE) == 80
    assert set(widths) == {1}


@pytest.mark.slow
def test_header_with_too_many_fields_is_refused_and_error_names_limit(tmp_path):
    (tmp_path / "a.csv").write_text("a" + "," * rows.MAX_NAMES + "\n")
    with pytest.raises(BadRecord, match="5,000,001 fields, and the limit is 5,000,000"):
        Dataset.read(tmp_path / "a.csv").count(**HERE)
