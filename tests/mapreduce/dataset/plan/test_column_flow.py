"""Empty results keep their columns, and unused columns are not read."""

import json
import os
import random
from datetime import date
from decimal import Decimal
from pathlib import Path

import pandas
import pyarrow as pa
import pyarrow.parquet as pq
import pytest
from click.testing import CliRunner
from deltalake import write_deltalake
from pyarrow.compute import field

from dynamo.cli.mapreduce import main
from mapreduce import Dataset
from mapreduce.data.formats.wanted import ONLY_NAMES
from mapreduce.dataset.verbs import groups
from mapreduce.errors import JobError

INLINE = {"runner": "inline", "max_attempts": 1}


@pytest.fixture(autouse=True)
def in_own_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def stored(name, **columns):
    pq.write_table(pa.table(columns), f"{name}.parquet")
    return Dataset.read(f"{name}.parquet")


def written_types(data, **options):
    result = data.write("out", format="parquet", overwrite=True, **INLINE, **options)
    [schema] = {pq.read_schema(f"out/{part}").remove_metadata() for part in result.parts}
    return [(one.name, str(one.type)) for one in schema]


# Columns of empty results ------------------------------------------------------------------------


def trips(source, count):
    frame = pandas.DataFrame({"line": ["U1", "U2"], "stops": [4, 9], "km": [2.5, 7.0]}).head(count)
    frame = frame.astype({"line": "string"})
    if source == "pandas":
        return Dataset.from_pandas(frame)
    Path("trips/year=2025").mkdir(parents=True, exist_ok=True)
    getattr(frame, f"to_{source}")(f"trips/year=2025/all.{source}", index=False)
    return Dataset.read("trips", types={"stops": int, "km": float} if source == "csv" else None)


def seen_columns(data):
    result = data.write("out.csv", overwrite=True, **INLINE)
    headers = {Path("out.csv", part).read_text().partition("\n")[0] for part in result.parts}
    dtypes = list(data.to_pandas(**INLINE).dtypes.items())
    return written_types(data), headers, dtypes, data.schema(**INLINE)


@pytest.mark.max_cases(slow=3)
@pytest.mark.slow
@pytest.mark.parametrize("source", ["parquet", "csv", "pandas"])
@pytest.mark.parametrize(
    "verbs",
    [
        lambda data: data.drop("stops").rename({"km": "length"}).repartition(2),
        lambda data: data.count_by("stops").persist(**INLINE),
        lambda data: data.aggregate("line", km=("km", "sum"), mid=("stops", "median"), reducers=3),
    ],
)
def test_every_output_has_same_columns_for_empty_and_non_empty_input(source, verbs, capsys):
    assert seen_columns(verbs(trips(source, 0))) == seen_columns(verbs(trips(source, 2)))
    assert not capsys.readouterr().err


@pytest.mark.slow
@pytest.mark.parametrize("ending", ["parquet", "csv"])
def test_schema_of_file_without_rows_lists_all_columns(ending):
    trips(ending, 0)
    assert Dataset.read("trips").schema(**INLINE).names == ["line", "stops", "km", "year"]


@pytest.mark.slow
def test_empty_data_frame_keeps_its_time_zone():
    frame = pandas.DataFrame({"at": pandas.Series(dtype="datetime64[us, Europe/Rome]")})
    assert written_types(Dataset.from_pandas(frame)) == [("at", "timestamp[us, tz=Europe/Rome]")]


@pytest.mark.slow
@pytest.mark.parametrize("told", [(), ("columns",), ("columns", "types")])
def test_empty_join_side_warns_unless_its_column_types_are_known(told, capsys):
    Path("fines.jsonl").touch()
    options = {"columns": ["book", "cents"], "types": {"book": int, "cents": int}}
    fines = Dataset.read("fines.jsonl", **{name: options[name] for name in told})
    written_types(stored("loans", book=[4]).join(fines, "left", on="book"))
    assert ("a side of a join has no rows" in capsys.readouterr().err) == ("types" not in told)


@pytest.mark.slow
def test_limit_zero_keeps_column_names_and_types():
    data = trips("parquet", 2)
    assert written_types(data.limit(0)) == written_types(data)


@pytest.mark.max_cases(slow=2)
@pytest.mark.slow
@pytest.mark.parametrize("how", ["left", "outer"])
@pytest.mark.parametrize("by_rows", [False, True])
def test_empty_join_side_still_adds_its_columns(how, by_rows):
    loans = stored("loans", book=[4], day=[date(2025, 1, 2)])
    fines = stored("fines", book=[4], day=[date.min], cents=pa.array([5], "int16")).limit(0)
    joined = (loans.map(dict) if by_rows else loans).join(fines, how, on="book")
    assert joined.collect(**INLINE) == [{"book": 4, "day": date(2025, 1, 2), "cents": None}]
    assert written_types(joined)[-1] == ("cents", "int16")


@pytest.mark.slow
@pytest.mark.parametrize(
    "without",
    [
        lambda data: data.drop("fee", "note"),
        lambda data: data.sort("fee").select("id"),
        lambda data: data.aggregate("id", last=("note", "max")).drop("last"),
    ],
)
def test_dropped_column_does_not_affect_types_after_join(without):
    ours = stored("a", id=[1], fee=[Decimal("1.5")], note=["x"])
    theirs = stored("b", id=[1], fee=[Decimal("0.001")], note=pa.array(["y"], "large_string"))
    assert written_types(ours.join(without(theirs), on="id")) == written_types(ours)


@pytest.mark.slow
def test_empty_output_with_unknown_types_suggests_explicit_format(capsys):
    rows = Dataset.from_items([{"line": "U1"}, {"line": ""}], per_task=1)
    written_types(rows.filter(lambda row: row["line"]))
    assert not capsys.readouterr().err  # no warning, because one output file has rows
    counts = rows.limit(0).aggregate("line", n="count")
    assert written_types(counts) == [("line", "null"), ("n", "int64")]
    assert 'format="parquet:columns=line,n:types=TYPE,int64"' in capsys.readouterr().err
    counts.write("set", format="parquet:columns=line,n:types=string,int64", **INLINE)
    assert not capsys.readouterr().err
    written_types(trips("parquet", 0).map(dict))
    assert "could tell its columns" in capsys.readouterr().err


# Pruning unused columns --------------------------------------------------------------------------


def scans(is_delta=False):
    pages = [random.Random(number).randbytes(2000) for number in range(100)]
    if not is_delta:
        return stored("scans", id=range(100), box=[1, 2] * 50, page=pages)
    write_deltalake("scans", pa.table({"id": range(100), "box": [1, 2] * 50, "page": pages}))
    return Dataset.read("scans")


def shuffled_bytes(data, **options):
    result = data.write("out.parquet", overwrite=True, **INLINE, **options)
    return result.summary["counters"]["map_output_bytes"]


@pytest.mark.max_cases(quick=1)
@pytest.mark.parametrize("is_delta", [False, pytest.param(True, marks=pytest.mark.slow)])
@pytest.mark.parametrize(
    "verbs",
    [
        lambda data: data.sort("box", reducers=2).drop("page"),
        lambda data: data.rename({"page": "id", "id": "page"}).distinct("page").select("page"),
        lambda data: stored("boxes", box=[1]).join(data, "outer", on="box").count_by("id"),
    ],
)
def test_an_unused_column_is_not_shuffled(verbs, is_delta):
    assert shuffled_bytes(verbs(scans(is_delta))) < 20_000


@pytest.mark.slow
def test_an_unused_column_is_not_read():
    data = scans()
    pages = pq.read_metadata("scans.parquet").row_group(0).column(2)
    with Path("scans.parquet").open("r+b") as file:
        os.pwrite(file.fileno(), bytes(pages.total_compressed_size), pages.dictionary_page_offset)
    assert data.top(1, "id").drop("page").collect(**INLINE) == [{"id": 99, "box": 2}]


@pytest.mark.max_cases(quick=1)
@pytest.mark.parametrize(
    ("verbs", "message"),
    [
        (lambda data: data.drop("pages"), r"only \['id', 'box', 'page'\]"),
        (lambda data: data.rename({"box": "page"}), "two fields 'page'"),
        (lambda data: data.join(data.drop("box"), on="id"), "both sides .* 'page'"),
        (lambda data: data.sort("boxes"), r"item \{'id': 0\} \(without unused fields\)"),
        (lambda data: Dataset.read("scans.parquet", types={"box": date}), "field 'box' is 1"),
    ],
)
def test_errors_about_unused_columns_are_still_raised(verbs, message):
    with pytest.raises(JobError, match=message):
        verbs(scans()).select("id").collect(**INLINE)


@pytest.mark.slow
@pytest.mark.parametrize(
    "use",
    [
        lambda data: data.map(pytest.fail).count(**INLINE),
        lambda data: data.filter(field("box") > 1).count(**INLINE),
        lambda data: data.count_by("box").count(**INLINE),
        lambda data: data.join(Dataset.from_items([{"id": 1}]), on="id").collect(**INLINE),
        lambda data: data.write("out.jsonl", **INLINE),
    ],
)
def test_wrongly_pruned_column_raises_instead_of_giving_nulls(use, monkeypatch):
    monkeypatch.setattr(groups.AllValues, "wanted", lambda self, following: ONLY_NAMES)
    with pytest.raises(JobError, match="needs the column 'box', which was taken for unused"):
        use(scans().sort("id"))


@pytest.mark.long
def test_map_tasks_are_reused_when_only_final_select_changes(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    firsts = scans().distinct("box", reducers=1)
    os.utime("scans.parquet", (1, 1))
    for name, values in {"id": [0, 1], "box": [1, 2]}.items():
        result = firsts.select(name).write(f"{name}.parquet", reuse=True, processes=1)
        assert [row[name] for row in result] == values
    maps = result.summary["steps"][0]["map"]
    assert maps["reused"] == maps["tasks"]
    for name, values in {"box": [1, 2], "id": [0, 1]}.items():  # `to_job` prunes unused columns
        result = firsts.select(name).to_job().run(reuse=True, processes=1)
        assert [row[name] for row in result] == values


@pytest.mark.max_cases(slow=1)
@pytest.mark.slow
@pytest.mark.parametrize("ending", ["", ".to_job(format='parquet')"])
def test_reuse_of_job_file_never_returns_nulls_for_pruned_columns(ending, tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    scans()
    for name, values in {"box": [1, 2], "id": [0, 1]}.items():
        pipeline = f"mapreduce.Dataset.read().distinct('box', reducers=1).select({name!r})"
        Path("job.py").write_text(f"import mapreduce\njob = {pipeline}{ending}\n")
        ran = CliRunner().invoke(main, f"run job.py scans.parquet -o {name}.parquet --reuse")
        assert ran.exit_code == 0, ran.output
        assert pq.read_table(f"{name}.parquet").to_pydict() == {name: values}
    maps = json.loads(Path("id.parquet/_SUCCESS").read_text())["steps"][0]["map"]
    assert bool(maps.get("reused")) == (not ending)  # `to_job` prunes before --reuse applies
