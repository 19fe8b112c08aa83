"""Between rows and batches: a known type never changes a value.

The reference is the column as pandas or pyarrow made it. After each way that changes nothing, a
batch has the same values, or an error or a warning names the column.
"""

import datetime
import uuid
from decimal import Decimal
from zoneinfo import ZoneInfo

import numpy
import pandas
import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from mapreduce import Dataset, Job, Mapper, Reducer
from mapreduce.errors import JobError, JobFailed
from tests.support import lengths

pytestmark = pytest.mark.slow

INLINE = {"runner": "inline"}
NEW_YORK = ZoneInfo("America/New_York")
RISK = pandas.CategoricalDtype(["low", "medium", "high", "unused"], ordered=True)


def through_a_file(rows, folder):
    rows.write(folder / "between.parquet", **INLINE)
    return Dataset.read(folder / "between.parquet")


WAYS = {
    "filter": lambda rows, _: rows.filter(bool),
    "map": lambda rows, _: rows.map(dict),
    "persist": lambda rows, _: rows.persist(**INLINE),
    "shuffle": lambda rows, _: rows.sort("id", reducers=1),
    "file": through_a_file,
    "rows and file": lambda rows, folder: through_a_file(rows.map(dict), folder).filter(bool),
}


def made(table):
    return Dataset.range(1).map_batches(lambda _: table, format="arrow")


def batch_of(rows, format):
    [batch] = rows.iter_batches(format=format, **INLINE)
    return batch


def check(kinds, way, format, seen, folder, capsys):
    """`kinds` are tables by the name of their column; `seen` says what counts of a column. Returns
    the names that a message has. Columns share a job until a message names one of them."""
    join = {"pandas": lambda tables: pandas.concat(tables, axis=1), "arrow": side_by_side}[format]
    ids = {"pandas": pandas.DataFrame, "arrow": pa.table}[format]({"id": [0, 1, 2]})
    left, named = dict(kinds), set()
    while True:
        (here := folder / str(len(left))).mkdir()
        try:
            found = batch_of(way(made(join([ids, *left.values()])), here), format)
            break
        except JobError as error:
            first_line = str(error).splitlines()[0]
            [refused] = [name for name in left if repr(name) in first_line]
            named.add(refused)
            del left[refused]
    warnings = capsys.readouterr().err
    differing = [name for name in left if seen(found[name]) != seen(left[name][name])]
    assert [name for name in differing if f"{name!r} has the type" not in warnings] == []
    return named | set(differing)


def side_by_side(tables):
    return pa.table({table.column_names[0]: table.column(0) for table in tables})


# pandas ------------------------------------------------------------------------------------------

MOMENTS = pandas.to_datetime(["2024-03-10 06:59:59", None, "2024-03-10 07:00:00"])
NANOSECONDS = pandas.to_datetime([1_710_053_999_000_000_001, None, 1_710_054_000_000_000_000])
WIDTHS = [8, 16, 32, 64]
DTYPES = {
    **{f"int{bits}": ([-(2 ** (bits - 1)), 0, 1], f"int{bits}") for bits in WIDTHS},
    **{f"uint{bits}": ([2**bits - 1, 0, 1], f"uint{bits}") for bits in WIDTHS},
    **{f"Int{bits}": ([2 ** (bits - 1) - 1, None, 1], f"Int{bits}") for bits in WIDTHS},
    **{f"UInt{bits}": ([2**bits - 1, None, 1], f"UInt{bits}") for bits in WIDTHS},
    **{f"float{bits}": ([0.1, numpy.nan, numpy.inf], f"float{bits}") for bits in WIDTHS[1:]},
    **{f"Float{bits}": ([0.1, None, -0.0], f"Float{bits}") for bits in WIDTHS[2:]},
    "complex": ([1j, 2, 3], "complex128"),
    "bool": ([True, False, True], "bool"),
    "boolean": ([True, None, False], "boolean"),
    "object": (["a", None, ""], object),
    "str": (["a", None, ""], None),
    "string": (["a", None, ""], "string[python]"),
    "string of arrow": (["a", None, ""], "string[pyarrow]"),
    "integers of arrow": ([2**60 + 1, None, 1], "int64[pyarrow]"),
    **{f"datetime {unit}": (MOMENTS.as_unit(unit), None) for unit in ("s", "ms", "us", "ns")},
    "nanoseconds": (NANOSECONDS, None),
    "zone": (MOMENTS.tz_localize("UTC").tz_convert(NEW_YORK), None),
    "zone and nanoseconds": (NANOSECONDS.tz_localize("UTC").tz_convert(NEW_YORK), None),
    **{f"timedelta {unit}": ([1, None, -1], f"timedelta64[{unit}]") for unit in ("s", "us", "ns")},
    "category": (["b", None, "a"], "category"),
    "ordered": (["high", None, "low"], RISK),
    "ordered numbers": ([1, None, 3], pandas.CategoricalDtype([3, 2, 1], ordered=True)),
    "ordered times": (MOMENTS, pandas.CategoricalDtype(MOMENTS.dropna()[::-1], ordered=True)),
    "cut": (pandas.cut([1, 5, 9], [0, 4, 10]), None),
    "period": (["2024-01", None, "2024-03"], "period[M]"),
    "interval": (pandas.interval_range(0, 3), None),
    "sparse": ([0, 0, 1], "Sparse[int]"),
}
INDEXES = {
    "range index": pandas.RangeIndex(5, 11, 2),
    "index": pandas.Index(["c", "a", "b"]),
    "categorical index": pandas.CategoricalIndex(["high", "low", "low"], dtype=RISK),
    "datetime index": NANOSECONDS.tz_localize("UTC"),
    "timedelta index": pandas.to_timedelta([1, 2, 3], unit="D"),
    "period index": pandas.period_range("2024-01", periods=3, freq="M"),
    "interval index": pandas.interval_range(0, 3),
}


def in_pandas(column):
    """The values with their offsets, and the order of categories."""
    values = [None if pandas.isna(value) else value for value in column.astype(object)]
    order = list(column.cat.categories) if getattr(column.dtype, "ordered", False) else None
    return values, [getattr(value, "hour", None) for value in values], order


@pytest.mark.max_cases(slow=1)
@pytest.mark.parametrize("way", WAYS)
def test_each_dtype_of_pandas_has_the_same_values_or_is_named(way, tmp_path, capsys):
    kinds = {
        name: pandas.Series(one, dtype=dtype, name=name) for name, (one, dtype) in DTYPES.items()
    }
    frames = {name: column.to_frame() for name, column in kinds.items()}
    named = check(frames, WAYS[way], "pandas", in_pandas, tmp_path, capsys)
    assert named == {"complex", "sparse", "cut", "period", "interval"}


@pytest.mark.max_cases(slow=3)
@pytest.mark.parametrize("way", WAYS)
def test_each_kind_of_named_index_is_a_column_or_is_named(way, tmp_path, capsys):
    levels = pandas.MultiIndex.from_arrays(list(INDEXES.values()), names=list(INDEXES))
    frame = pandas.DataFrame({"id": [0, 1, 2]}, levels)
    found = batch_of(WAYS[way](made(frame), tmp_path), "pandas")
    warnings = capsys.readouterr().err
    for name, index in INDEXES.items():
        if name in ("period index", "interval index"):
            assert f"the column {name!r} has the type pandas." in warnings
        else:
            assert in_pandas(found[name]) == in_pandas(index.to_series()), name


@pytest.mark.parametrize("name", INDEXES)
def test_so_is_the_one_index_of_a_file_of_pandas(name, tmp_path, capsys):
    index = INDEXES[name].rename(name)
    pandas.DataFrame({"id": [0, 1, 2]}, index).to_parquet(tmp_path / "a.parquet")
    found = batch_of(Dataset.read(tmp_path).filter(bool), "pandas")
    if name in ("range index", "period index", "interval index"):
        assert f"warning: the column {name!r}" in capsys.readouterr().err
    else:
        assert in_pandas(found[name]) == in_pandas(index.to_series())


def test_an_index_without_a_name_is_no_column():
    rows = made(pandas.DataFrame({"id": [1, 2]}, ["a", "b"])).filter(bool)
    assert rows.collect(**INLINE) == [{"id": 1}, {"id": 2}]


# Arrow -------------------------------------------------------------------------------------------


def counted(kind, *counts):
    return pa.array([*counts, None, 0][:3], f"int{kind.bit_width}").view(kind)


def of(value, kind):
    return pa.array([value, None, value], kind)


def arrow_types():
    """All types of Arrow's format that this pyarrow has."""
    zoned, numbers = pa.timestamp("ns", "America/New_York"), pa.array([1, 2, 3])
    plain = ["int8", "int16", "int32", "int64", "uint8", "uint16", "uint32", "uint64"]
    columns = [
        pa.nulls(3),
        of(True, pa.bool_()),
        *(of(127, name) for name in plain),
        pa.array(numpy.array([0.1, 1, 2], "float16")),
        *(of(0.1, name) for name in ("float32", "float64")),
        *(of("é", kind) for kind in (pa.string(), pa.large_string(), pa.string_view())),
        *(of(b"\xff", kind) for kind in (pa.binary(), pa.large_binary(), pa.binary_view())),
        of(b"ab", pa.binary(2)),
        *(
            of(Decimal("1.50"), getattr(pa, name)(7, 2))
            for name in ("decimal32", "decimal64", "decimal128", "decimal256")
            if hasattr(pa, name)
        ),
        counted(pa.date32(), 3_000_000),
        counted(pa.date64(), 86_400_000),
        *(counted(pa.time32(unit), 1) for unit in ("s", "ms")),
        *(counted(pa.time64(unit), 1) for unit in ("us", "ns")),
        *(counted(pa.timestamp(unit), 1) for unit in ("s", "ms", "us", "ns")),
        *(counted(pa.timestamp("us", zone), 1) for zone in ("UTC", "+00:00", "+05:30")),
        counted(zoned, 1),
        *(counted(pa.duration(unit), -1) for unit in ("s", "ms", "us", "ns")),
        *(
            of([1, None], kind(pa.int8()))
            for kind in (pa.list_, pa.large_list, pa.list_view, pa.large_list_view)
        ),
        of([0.1, 2], pa.list_(pa.float32(), 2)),
        of([1, 1000], pa.list_(zoned)),
        of({"n": 1, "at": 1}, pa.struct({"n": pa.int8(), "at": zoned})),
        of([("k", 1)], pa.map_(pa.string(), zoned)),
        of("a", pa.dictionary(pa.int8(), pa.string())),
        pa.DictionaryArray.from_arrays([1, None, 0], ["z", "a"], ordered=True),
        pa.RunEndEncodedArray.from_arrays([2, 3], ["a", "b"]),
        pa.UnionArray.from_sparse(pa.array([0, 1, 0], "int8"), [numbers, of("a", "string")]),
        pa.UnionArray.from_dense(
            pa.array([0, 1, 0], "int8"), pa.array([0, 0, 1], "int32"), [numbers, of("a", "string")]
        ),
        pa.FixedShapeTensorArray.from_numpy_ndarray(numpy.ones((3, 2, 2), "float32")),
    ]
    if hasattr(pa, "bool8"):
        columns += [of(uuid.uuid4().bytes, pa.uuid()), of("{}", pa.json_())]
        columns += [pa.ExtensionArray.from_storage(pa.bool8(), of(1, "int8"))]
    return {str(column.type): column for column in columns}


def in_arrow(column):
    if pa.types.is_date(column.type) or pa.types.is_time64(column.type):
        return column.cast(pa.string()).to_pylist()  # Python has no such year, and no nanoseconds
    order = getattr(column.type, "ordered", False) and column.chunk(0).dictionary.to_pylist()
    values = column.to_pylist()
    return values, [getattr(value, "hour", None) for value in values], order


@pytest.mark.max_cases(slow=2)
@pytest.mark.parametrize("way", WAYS)
def test_each_type_of_arrow_has_the_same_values_or_is_named(way, tmp_path, capsys):
    tables = {name: pa.table({name: column}) for name, column in arrow_types().items()}
    named = check(tables, WAYS[way], "arrow", in_arrow, tmp_path, capsys)
    assert all("_union<" in name for name in named)


@pytest.mark.parametrize("way", WAYS)
def test_so_it_is_with_intervals_of_months(way, tmp_path):
    """pyarrow's objects for them can't be pickled, and Parquet has no such type."""
    spans = of(pa.MonthDayNano([1, 2, 3]), pa.month_day_nano_interval())
    rows = made(pa.table({"id": [0, 1, 2], "span": spans}))
    if way in ("filter", "map"):
        assert batch_of(WAYS[way](rows, tmp_path), "arrow")["span"].chunk(0) == spans
    else:
        with pytest.raises(JobError, match="'span'"):
            batch_of(WAYS[way](rows, tmp_path), "arrow")


# The rule ----------------------------------------------------------------------------------------


def stored(folder, **columns):
    pq.write_table(pa.table(columns), folder / "in.parquet")
    return Dataset.read(folder / "in.parquet")


MOMENT = datetime.datetime(2024, 3, 1, 2, tzinfo=datetime.UTC)
LOCAL = MOMENT.astimezone(NEW_YORK)
CHANGES = {
    "zone": (pa.array([MOMENT], pa.timestamp("ms", "UTC")), LOCAL),
    "zone in a list": (pa.array([[MOMENT]]), [LOCAL]),
    "zone in a dict": (pa.array([{"at": MOMENT}]), {"at": LOCAL}),
    "day of a string": (counted(pa.timestamp("ns"), 1)[:1], "1970-01-01"),
    "string in a list": (pa.array([[MOMENT]]), ["2024-03-01T02:00:00.000000+00:00"]),
    "list for a dict": (pa.array([{"x": 1, "y": 2}]), [1, 2]),
    "integer for a decimal": (pa.array([Decimal("1.5")]), 2),
    "float": (pa.array([0.5], "float32"), 0.1),
}


@pytest.mark.parametrize("way", ["filter", "file"])
def test_a_batch_has_the_values_that_a_function_has_put_under_old_names(way, tmp_path):
    changed = {name: value for name, (_, value) in CHANGES.items()}
    rows = stored(tmp_path, **{name: column for name, (column, _) in CHANGES.items()})
    table = batch_of(WAYS[way](rows.map(lambda _: changed), tmp_path), "arrow")
    assert repr(table.to_pylist()) == repr([changed])
    assert table["zone"].type.unit == "ms"


@pytest.mark.parametrize("reducers", [0, 2])
def test_strings_of_a_job_become_times_only_if_they_were_times(reducers, tmp_path):
    class Days(Mapper):
        def map(self, key, row):
            yield key, {**row, "day": row["day"].date().isoformat()}

    exact = counted(pa.timestamp("ns"), 1)[:1]
    stored(tmp_path, day=pa.array([datetime.datetime(2024, 3, 1, 2)]), exact=exact)
    job = Job(
        "days", mapper=Days, reducer=Reducer, reducers=reducers,
        input_format="parquet", output_format="parquet:keys=no",
    )  # fmt: skip
    job.run(tmp_path / "in.parquet", output=tmp_path / "out", **INLINE)
    assert pq.read_table(tmp_path / "out") == pa.table({"day": ["2024-03-01"], "exact": exact})


def named_again(pair):
    return {"shop": pair[0], "n": pair[1]}


SUMS = {
    "sum": lambda rows: rows.aggregate("shop", n=("n", "sum")),
    "count": lambda rows: rows.aggregate("shop", n="count"),
    "mean": lambda rows: rows.aggregate("shop", n=("x", "mean")).map(lambda r: {**r, "x": r["n"]}),
    "count_by": lambda rows: rows.count_by("shop").map(named_again),
    "by key": lambda rows: (
        rows.map(lambda r: (r["shop"], r["n"])).reduce_by_key("sum").map(named_again)
    ),
}


@pytest.mark.parametrize("name", SUMS)
def test_sums_counts_and_means_inherit_no_type(name, tmp_path):
    small = {"shop": pa.array([7, 7], "int16"), "n": pa.array([50, 60], "int8")}
    rows = stored(tmp_path, **small, x=pa.array([1, 2], "float32"))
    types = {one.name: str(one.type) for one in SUMS[name](rows).schema(**INLINE)}
    assert types.pop("shop") == ("int64" if name == "by key" else "int16")
    assert set(types.values()) == {"double" if name == "mean" else "int64"}


def test_the_least_and_the_greatest_keep_their_type(tmp_path):
    rows = stored(tmp_path, n=pa.array([50, 60], "int8")).aggregate(None, n=("n", "max"))
    assert rows.schema(**INLINE).types == [pa.int8()]


# Categories --------------------------------------------------------------------------------------


def loans(*risks, dtype=RISK):
    return pandas.DataFrame({"risk": pandas.Series(risks, dtype=dtype)})


def test_data_frames_and_files_of_pandas_keep_their_order_of_categories(tmp_path):
    loans("high", "low").to_parquet(tmp_path / "a.parquet")
    one = Dataset.from_items([(0, 0)])
    for rows in (
        Dataset.from_pandas(loans("high", "low")),
        Dataset.read(tmp_path).filter(bool),
        one.flat_map(lambda _: pa.table(loans("high"))),
        one.map_groups(lambda *_: loans("high").set_index("risk")),
    ):
        assert batch_of(rows, "pandas")["risk"].dtype == RISK


def test_files_have_plain_values_and_an_order_also_if_parts_are_written_again(tmp_path):
    rows = Dataset.from_pandas(loans("high", "low"), per_task=1)
    rows = rows.map(lambda row: {**row, "n": 1 if row["risk"] == "low" else 0.5})
    back = through_a_file(rows, tmp_path)
    assert pq.read_table(tmp_path / "between.parquet").schema.types == [pa.string(), pa.float64()]
    risky = back.map_batches(lambda frame: {"is": frame["risk"] > "low"}, format="pandas")
    assert risky.collect(**INLINE) == [{"is": True}, {"is": False}]


def test_categories_are_plain_values_without_one_order_that_has_them_all():
    backwards = pandas.CategoricalDtype(RISK.categories[::-1], ordered=True)
    one, other = made(loans("high", "low")), made(loans("low", dtype=backwards))
    for rows, values in [
        (made(loans("high", dtype="category")).filter(bool), ["high"]),
        (one.map(lambda row: {"risk": row["risk"].upper()}), ["HIGH", "LOW"]),
        (one.union(other).repartition(1), ["high", "low", "low"]),
        (one.filter(bool).union(other.filter(bool)), ["high", "low", "low"]),
    ]:
        column = batch_of(rows, "arrow")["risk"]
        assert (pa.types.is_dictionary(column.type), column.to_pylist()) == (False, values)


# Nanoseconds -------------------------------------------------------------------------------------


def times(*counts):
    return pa.table({"at": pa.array(counts, pa.timestamp("ns", "UTC")), "count": counts})


def test_one_nanosecond_makes_strings_of_the_whole_column_of_a_batch():
    rows = made(times(*range(0, 5_000_000, 1000), 1)).collect(**INLINE)
    assert {type(row["at"]) for row in rows} == {str}
    assert type(made(times(1000)).collect(**INLINE)[0]["at"]) is datetime.datetime


@lengths.each(source=["files", "named format", "batches", "lists", "persisted"])
def test_a_sort_of_both_forms_names_the_option_that_gives_one_type(source, tmp_path, capsys):
    tables = times(3001, 1001), times(4000, 2000)
    for number, table in enumerate(tables):
        pq.write_table(table, tmp_path / f"{number}.parquet")

    def rows(**options):
        if source in ("files", "named format"):
            return Dataset.read(tmp_path, format=None if source == "files" else "parquet")
        if source == "lists":
            return Dataset.range(2).map_batches(lambda batch: tables[batch[0]])
        both = made(tables[0]).union(made(tables[1]))
        return both.persist(**INLINE, **options) if source == "persisted" else both

    rows().sort("at").collect(**INLINE)
    assert 'times="pandas"' in capsys.readouterr().err
    ordered = rows(times="pandas").sort("at")
    found = ordered.collect(times="pandas", **INLINE)
    assert [(type(row["at"]), row["at"].value) for row in found] == [
        (pandas.Timestamp, count) for count in (1001, 2000, 3001, 4000)
    ]
    ordered.write(tmp_path / "_out.parquet", times="pandas", **INLINE)
    assert pq.read_table(tmp_path / "_out.parquet") == times(1001, 2000, 3001, 4000)
    assert capsys.readouterr().err == ""


def test_so_does_the_error_of_a_comparison():
    with pytest.raises(TypeError, match='times="pandas"'):
        made(times(1)).union(made(times(1000))).max("at", **INLINE)


def test_the_exact_times_can_be_written_as_json(tmp_path):
    table = times(1).append_column("took", pa.array([1], pa.duration("ns")))
    [row] = made(table).write(tmp_path / "out.jsonl", times="pandas", **INLINE)
    assert pandas.Timestamp(row["at"]).value == pandas.Timedelta(row["took"]).value == 1


def test_the_option_holds_for_objects_in_arrays_and_has_few_values():
    [batch] = made(times(1)).iter_batches(format="numpy", times="pandas", **INLINE)
    assert list(batch["at"]) == [pandas.Timestamp(1, tz="UTC")]
    with pytest.raises(JobError, match="pandas"):
        made(times(1)).collect(times="numpy", **INLINE)


# Others ------------------------------------------------------------------------------------------


@pytest.mark.parametrize("wrap", [lambda one: one, lambda one: [one], lambda one: {"in": one}])
def test_empty_dicts_get_the_fields_of_other_parts(wrap, tmp_path):
    rows = [{"notes": wrap({})}, {"notes": wrap({"url": "a"})}]
    found = through_a_file(Dataset.from_items(rows, per_task=1), tmp_path).collect(**INLINE)
    assert found == [{"notes": wrap({"url": None})}, rows[1]]


@pytest.mark.parametrize("count", [1, 2])
def test_a_column_of_only_empty_dicts_is_named(count, tmp_path):
    with pytest.raises(JobFailed, match="'notes', whose dicts are all empty"):
        through_a_file(Dataset.from_items([{"notes": {}}] * count, per_task=1), tmp_path)
    assert not list(tmp_path.rglob("part-*"))


def test_from_items_warns_that_a_data_frame_gives_names(capsys):
    assert Dataset.from_items(loans("low")).collect(**INLINE) == ["risk"]
    assert "from_pandas" in capsys.readouterr().err
