"""Converting between rows and batches never silently changes a column's values.

The reference is the original pandas or pyarrow column. After each pass-through operation, a batch
must contain the same values, or an error or warning must name the column.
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
from mapreduce.errors import JobError

pytestmark = pytest.mark.slow

INLINE = {"runner": "inline"}
NEW_YORK = ZoneInfo("America/New_York")
RISK = pandas.CategoricalDtype(["low", "medium", "high", "unused"], ordered=True)


def through_a_file(rows, folder):
    rows.write(folder / "between.parquet", **INLINE)
    return Dataset.read(folder / "between.parquet")


PASS_THROUGHS = {
    "filter": lambda rows, _: rows.filter(bool),
    "map": lambda rows, _: rows.map(dict),
    "persist": lambda rows, _: rows.persist(**INLINE),
    "shuffle": lambda rows, _: rows.sort("id", reducers=1),
    "file": through_a_file,
    "rows and file": lambda rows, folder: through_a_file(rows.map(dict), folder).filter(bool),
}
MAKE_OBJECTS = "filter", "map", "persist", "shuffle", "rows and file"


def dataset_of(table):
    return Dataset.range(1).map_batches(lambda _: table, format="arrow")


def batch_of(rows, format):
    [batch] = rows.iter_batches(format=format, **INLINE)
    return batch


def check(kinds, way, format, seen, folder, capsys):
    """Check that each column survives `way` unchanged, or is named in an error or warning.

    `kinds` maps column names to single-column tables, and `seen` extracts what to compare from a
    column. All columns share one job, which is repeated without any column that causes an error.
    Return the names of the columns that failed or changed.
    """
    join = {"pandas": lambda tables: pandas.concat(tables, axis=1), "arrow": side_by_side}[format]
    ids = {"pandas": pandas.DataFrame, "arrow": pa.table}[format]({"id": [0, 1, 2]})
    left, named = dict(kinds), set()
    while True:
        (here := folder / str(len(left))).mkdir()
        try:
            found = batch_of(way(dataset_of(join([ids, *left.values()])), here), format)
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


# Round trips of pandas dtypes and indexes --------------------------------------------------------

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
    "interval index": pandas.interval_range(0, 3),
}


def pandas_content(column):
    """Return a pandas column's values, their local hours and its category order."""
    values = [None if pandas.isna(value) else value for value in column.astype(object)]
    order = list(column.cat.categories) if getattr(column.dtype, "ordered", False) else None
    return values, [getattr(value, "hour", None) for value in values], order


@pytest.mark.max_cases(slow=1)
@pytest.mark.parametrize("way", PASS_THROUGHS)
def test_each_pandas_dtype_keeps_its_values_or_is_reported(way, tmp_path, capsys):
    kinds = {
        name: pandas.Series(one, dtype=dtype, name=name) for name, (one, dtype) in DTYPES.items()
    }
    frames = {name: column.to_frame() for name, column in kinds.items()}
    named = check(frames, PASS_THROUGHS[way], "pandas", pandas_content, tmp_path, capsys)
    assert named == {"complex", "sparse", "cut", "period", "interval"}


@pytest.mark.max_cases(slow=3)
@pytest.mark.parametrize("way", PASS_THROUGHS)
def test_each_named_index_level_becomes_a_column_or_warns(way, tmp_path, capsys):
    levels = pandas.MultiIndex.from_arrays(list(INDEXES.values()), names=list(INDEXES))
    frame = pandas.DataFrame({"id": [0, 1, 2]}, levels)
    found = batch_of(PASS_THROUGHS[way](dataset_of(frame), tmp_path), "pandas")
    warnings = capsys.readouterr().err
    for name, index in INDEXES.items():
        if name == "interval index":
            assert f"the column {name!r} has the type pandas." in warnings
        else:
            assert pandas_content(found[name]) == pandas_content(index.to_series()), name


@pytest.mark.parametrize("name", INDEXES)
def test_pandas_index_in_parquet_file_becomes_a_column_or_warns(name, tmp_path, capsys):
    index = INDEXES[name].rename(name)
    pandas.DataFrame({"id": [0, 1, 2]}, index).to_parquet(tmp_path / "a.parquet")
    found = batch_of(Dataset.read(tmp_path).filter(bool), "pandas")
    if name == "interval index":
        assert f"warning: the column {name!r}" in capsys.readouterr().err
    else:
        assert pandas_content(found[name]) == pandas_content(index.to_series())


@pytest.mark.parametrize("is_index", [False, True])
def test_periods_are_refused_instead_of_becoming_numbers(is_index, tmp_path):
    frame = pandas.DataFrame(
        {"id": [1], "month": pandas.period_range("2024-01", periods=1, freq="M")}
    )
    frame = frame.set_index("month") if is_index else frame
    frame.to_parquet(path := tmp_path / "a.parquet")
    for action in (
        lambda: Dataset.read(path).collect(**INLINE),
        lambda: Dataset.read(path).count_by("month").collect(**INLINE),
        lambda: Dataset.read(path).map_batches(dict, format="pandas").count(**INLINE),
        lambda: Job("copy", input_format="parquet").run(path, **INLINE),
        lambda: dataset_of(frame).collect(**INLINE),
        lambda: Dataset.from_arrow(pa.table(frame)),
    ):
        with pytest.raises(JobError, match=r"'month' has pandas periods.*astype"):
            action()
    for without in Dataset.read(path, columns=["id"]), Dataset.read(path).drop("month"):
        assert without.map(dict).collect(**INLINE) == [{"id": 1}]


def test_remedy_for_an_unnamed_index_of_periods_works(tmp_path):
    frame = pandas.DataFrame({"id": [1]}, pandas.period_range("2024-01", periods=1, freq="M"))
    frame.to_parquet(path := tmp_path / "a.parquet")
    with pytest.raises(JobError, match=r"table from frame.set_axis\(frame.index.astype\(str\)\)"):
        Dataset.read(path).collect(**INLINE)
    frame.set_axis(frame.index.astype(str)).to_parquet(path)
    assert Dataset.read(path).collect(**INLINE) == [{"id": 1, "__index_level_0__": "2024-01"}]


def test_index_of_integers_without_a_name_does_not_become_a_column():
    rows = dataset_of(pandas.DataFrame({"id": [1, 2]}, [7, 3])).filter(bool)
    assert rows.collect(**INLINE) == [{"id": 1}, {"id": 2}]


# Round trips of Arrow types ----------------------------------------------------------------------


def temporal_array(kind, *counts):
    return pa.array([*counts, None, 0][:3], f"int{kind.bit_width}").view(kind)


def array_with_null(value, kind):
    return pa.array([value, None, value], kind)


def arrow_types():
    """Return a sample column for each Arrow type that the installed pyarrow supports."""
    zoned, numbers = pa.timestamp("ns", "America/New_York"), pa.array([1, 2, 3])
    plain = ["int8", "int16", "int32", "int64", "uint8", "uint16", "uint32", "uint64"]
    columns = [
        pa.nulls(3),
        array_with_null(True, pa.bool_()),
        *(array_with_null(127, name) for name in plain),
        pa.array(numpy.array([0.1, 1, 2], "float16")),
        *(array_with_null(0.1, name) for name in ("float32", "float64")),
        *(
            array_with_null("é", kind)
            for kind in (pa.string(), pa.large_string(), pa.string_view())
        ),
        *(
            array_with_null(b"\xff", kind)
            for kind in (pa.binary(), pa.large_binary(), pa.binary_view())
        ),
        array_with_null(b"ab", pa.binary(2)),
        *(
            array_with_null(Decimal("1.50"), getattr(pa, name)(7, 2))
            for name in ("decimal32", "decimal64", "decimal128", "decimal256")
            if hasattr(pa, name)
        ),
        temporal_array(pa.date32(), 3_000_000),
        temporal_array(pa.date64(), 86_400_000),
        *(temporal_array(pa.time32(unit), 1) for unit in ("s", "ms")),
        *(temporal_array(pa.time64(unit), 1) for unit in ("us", "ns")),
        *(temporal_array(pa.timestamp(unit), 1) for unit in ("s", "ms", "us", "ns")),
        *(temporal_array(pa.timestamp("us", zone), 1) for zone in ("UTC", "+00:00", "+05:30")),
        temporal_array(zoned, 1),
        *(temporal_array(pa.duration(unit), -1) for unit in ("s", "ms", "us", "ns")),
        *(
            array_with_null([1, None], kind(pa.int8()))
            for kind in (pa.list_, pa.large_list, pa.list_view, pa.large_list_view)
        ),
        array_with_null([0.1, 2], pa.list_(pa.float32(), 2)),
        array_with_null([1, 1000], pa.list_(zoned)),
        array_with_null({"n": 1, "at": 1}, pa.struct({"n": pa.int8(), "at": zoned})),
        array_with_null([("k", 1)], pa.map_(pa.string(), zoned)),
        array_with_null("a", pa.dictionary(pa.int8(), pa.string())),
        pa.DictionaryArray.from_arrays([1, None, 0], ["z", "a"], ordered=True),
        pa.RunEndEncodedArray.from_arrays([2, 3], ["a", "b"]),
        pa.UnionArray.from_sparse(
            pa.array([0, 1, 0], "int8"), [numbers, array_with_null("a", "string")]
        ),
        pa.UnionArray.from_dense(
            pa.array([0, 1, 0], "int8"),
            pa.array([0, 0, 1], "int32"),
            [numbers, array_with_null("a", "string")],
        ),
        pa.FixedShapeTensorArray.from_numpy_ndarray(numpy.ones((3, 2, 2), "float32")),
    ]
    if hasattr(pa, "bool8"):
        columns += [
            array_with_null(uuid.uuid4().bytes, pa.uuid()),
            array_with_null("{}", pa.json_()),
        ]
        columns += [pa.ExtensionArray.from_storage(pa.bool8(), array_with_null(1, "int8"))]
    return {str(column.type): column for column in columns}


def arrow_content(column):
    if pa.types.is_date(column.type) or pa.types.is_time64(column.type):
        # Compare strings, because Python supports neither years above 9999 nor nanoseconds.
        return column.cast(pa.string()).to_pylist()
    order = getattr(column.type, "ordered", False) and column.chunk(0).dictionary.to_pylist()
    values = column.to_pylist()
    return values, [getattr(value, "hour", None) for value in values], order


@pytest.mark.max_cases(slow=1)
@pytest.mark.parametrize("way", PASS_THROUGHS)
def test_each_arrow_type_keeps_its_values_or_is_reported(way, tmp_path, capsys):
    tables = {name: pa.table({name: column}) for name, column in arrow_types().items()}
    named = check(tables, PASS_THROUGHS[way], "arrow", arrow_content, tmp_path, capsys)
    reasons = ["_union<"]
    if way in MAKE_OBJECTS:  # Python can't represent these values
        reasons += "date32", "time64[ns]"
    assert all(any(reason in name for reason in reasons) for name in named)


@pytest.mark.parametrize("way", PASS_THROUGHS)
def test_month_interval_column_keeps_its_values_or_is_reported(way, tmp_path):
    """pyarrow's `MonthDayNano` objects can't be pickled, and Parquet has no such type."""
    spans = array_with_null(pa.MonthDayNano([1, 2, 3]), pa.month_day_nano_interval())
    rows = dataset_of(pa.table({"id": [0, 1, 2], "span": spans}))
    if way in ("filter", "map"):
        assert batch_of(PASS_THROUGHS[way](rows, tmp_path), "arrow")["span"].chunk(0) == spans
    else:
        with pytest.raises(JobError, match="'span'"):
            batch_of(PASS_THROUGHS[way](rows, tmp_path), "arrow")


# An input column's type never changes a computed value -------------------------------------------


def stored(folder, **columns):
    pq.write_table(pa.table(columns), folder / "in.parquet")
    return Dataset.read(folder / "in.parquet")


MOMENT = datetime.datetime(2024, 3, 1, 2, tzinfo=datetime.UTC)
LOCAL = MOMENT.astimezone(NEW_YORK)
CHANGES = {
    "zone": (pa.array([MOMENT], pa.timestamp("ms", "UTC")), LOCAL),
    "zone in a list": (pa.array([[MOMENT]]), [LOCAL]),
    "zone in a dict": (pa.array([{"at": MOMENT}]), {"at": LOCAL}),
    "day of a string": (temporal_array(pa.timestamp("ns"), 1)[:1], "1970-01-01"),
    "string in a list": (pa.array([[MOMENT]]), ["2024-03-01T02:00:00.000000+00:00"]),
    "list for a dict": (pa.array([{"x": 1, "y": 2}]), [1, 2]),
    "integer for a decimal": (pa.array([Decimal("1.5")]), 2),
    "float": (pa.array([0.5], "float32"), 0.1),
}


@pytest.mark.parametrize("way", ["filter", "file"])
def test_replaced_field_values_are_not_coerced_to_old_column_types(way, tmp_path):
    changed = {name: value for name, (_, value) in CHANGES.items()}
    rows = stored(tmp_path, **{name: column for name, (column, _) in CHANGES.items()})
    table = batch_of(PASS_THROUGHS[way](rows.map(lambda _: changed), tmp_path), "arrow")
    assert repr(table.to_pylist()) == repr([changed])
    assert table["zone"].type.unit == "ms"


@pytest.mark.parametrize("reducers", [0, 2])
def test_job_writes_strings_as_timestamps_only_if_read_from_timestamps(reducers, tmp_path):
    class Days(Mapper):
        def map(self, key, row):
            yield key, {**row, "day": row["day"].date().isoformat()}

    exact = temporal_array(pa.timestamp("ns"), 1)[:1]
    stored(tmp_path, day=pa.array([datetime.datetime(2024, 3, 1, 2)]), exact=exact)
    job = Job(
        "days", mapper=Days, reducer=Reducer, reducers=reducers,
        input_format="parquet", output_format="parquet:keys=no",
    )  # fmt: skip
    job.run(tmp_path / "in.parquet", output=tmp_path / "out", **INLINE)
    assert pq.read_table(tmp_path / "out") == pa.table({"day": ["2024-03-01"], "exact": exact})


def pair_to_row(pair):
    return {"shop": pair[0], "n": pair[1]}


SUMS = {
    "sum": lambda rows: rows.aggregate("shop", n=("n", "sum")),
    "count": lambda rows: rows.aggregate("shop", n="count"),
    "mean": lambda rows: rows.aggregate("shop", n=("x", "mean")).map(lambda r: {**r, "x": r["n"]}),
    "count_by": lambda rows: rows.count_by("shop").map(pair_to_row),
    "by key": lambda rows: (
        rows.map(lambda r: (r["shop"], r["n"])).reduce_by_key("sum").map(pair_to_row)
    ),
}


@pytest.mark.parametrize("name", SUMS)
def test_sums_counts_and_means_do_not_inherit_narrow_input_types(name, tmp_path):
    small = {"shop": pa.array([7, 7], "int16"), "n": pa.array([50, 60], "int8")}
    rows = stored(tmp_path, **small, x=pa.array([1, 2], "float32"))
    types = {one.name: str(one.type) for one in SUMS[name](rows).schema(**INLINE)}
    assert types.pop("shop") == ("int64" if name == "by key" else "int16")
    assert set(types.values()) == {"double" if name == "mean" else "int64"}


def test_max_keeps_the_column_type(tmp_path):
    rows = stored(tmp_path, n=pa.array([50, 60], "int8")).aggregate(None, n=("n", "max"))
    assert rows.schema(**INLINE).types == [pa.int8()]


# Categorical columns -----------------------------------------------------------------------------


def loans(*risks, dtype=RISK):
    return pandas.DataFrame({"risk": pandas.Series(risks, dtype=dtype)})


def test_category_order_of_pandas_frames_and_files_is_kept(tmp_path):
    loans("high", "low").to_parquet(tmp_path / "a.parquet")
    one = Dataset.from_items([(0, 0)])
    for rows in (
        Dataset.from_pandas(loans("high", "low")),
        Dataset.read(tmp_path).filter(bool),
        one.flat_map(lambda _: pa.table(loans("high"))),
        one.map_groups(lambda *_: loans("high").set_index("risk")),
    ):
        assert batch_of(rows, "pandas")["risk"].dtype == RISK


def test_rewritten_parquet_parts_store_strings_and_keep_category_order(tmp_path):
    rows = Dataset.from_pandas(loans("high", "low"), per_task=1)
    rows = rows.map(lambda row: {**row, "n": 1 if row["risk"] == "low" else 0.5})
    back = through_a_file(rows, tmp_path)
    assert pq.read_table(tmp_path / "between.parquet").schema.types == [pa.string(), pa.float64()]
    risky = back.map_batches(lambda frame: {"is": frame["risk"] > "low"}, format="pandas")
    assert risky.collect(**INLINE) == [{"is": True}, {"is": False}]


def test_categories_become_plain_values_without_a_common_order():
    backwards = pandas.CategoricalDtype(RISK.categories[::-1], ordered=True)
    one, other = dataset_of(loans("high", "low")), dataset_of(loans("low", dtype=backwards))
    for rows, values in [
        (dataset_of(loans("high", dtype="category")).filter(bool), ["high"]),
        (one.map(lambda row: {"risk": row["risk"].upper()}), ["HIGH", "LOW"]),
        (one.union(other).repartition(1), ["high", "low", "low"]),
        (one.filter(bool).union(other.filter(bool)), ["high", "low", "low"]),
    ]:
        column = batch_of(rows, "arrow")["risk"]
        assert (pa.types.is_dictionary(column.type), column.to_pylist()) == (False, values)


# Empty dicts, and data frames passed as items ----------------------------------------------------


@pytest.mark.parametrize("wrap", [lambda one: one, lambda one: [one], lambda one: {"in": one}])
def test_empty_dicts_receive_struct_fields_of_other_output_files(wrap, tmp_path):
    rows = [{"notes": wrap({})}, {"notes": wrap({"url": "a"})}]
    found = through_a_file(Dataset.from_items(rows, per_task=1), tmp_path).collect(**INLINE)
    assert found == [{"notes": wrap({"url": None})}, rows[1]]


@pytest.mark.parametrize("wrap", [lambda one: one, lambda one: [one], lambda one: {"in": one}])
def test_dicts_that_are_all_empty_become_null(wrap, tmp_path):
    rows = Dataset.from_items([{"notes": wrap({})}] * 2, per_task=1)
    assert through_a_file(rows, tmp_path).collect(**INLINE) == [{"notes": wrap(None)}] * 2


def test_from_items_refuses_a_data_frame_but_not_a_series():
    with pytest.raises(JobError, match="from_pandas"):
        Dataset.from_items(loans("low"))
    assert Dataset.from_items(loans("low")["risk"]).collect(**INLINE) == ["low"]
