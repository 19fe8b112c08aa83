"""Conversion between Parquet columns and Python values, with or without pandas installed."""

import io
from datetime import UTC, date, datetime, time, timedelta, timezone
from decimal import Decimal
from typing import Any
from zoneinfo import ZoneInfo

import pyarrow
import pyarrow.parquet
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from pandas import Timedelta, Timestamp

from mapreduce.data.formats.parquet import reading, writing
from mapreduce.data.slices import Slice
from mapreduce.errors import BadRecord
from tests.mapreduce.data.formats.parquet.sample_files import counts, file_of
from tests.mapreduce.data.formats.reads import BytesReader, decoded, encoded, read

BERLIN = ZoneInfo("Europe/Berlin")


def values(content: bytes, options: str = "") -> list[Any]:
    return [row["c0"] for _, row in read("parquet" + options, content)]


@pytest.mark.parametrize(
    ("column", "wanted"),
    [
        (counts("timestamp[ns]", 1_000, None), [datetime(1970, 1, 1, 0, 0, 0, 1), None]),
        (
            counts("timestamp[ns]", 1_000, None, -1),
            [Timestamp(1_000), None, Timestamp(-1)],
        ),
        (counts("time64[ns]", 3_600 * 10**9), [time(1)]),
        (counts("time64[ns]", 3_600 * 10**9 + 1), ["01:00:00.000000001"]),
        (counts("duration[ns]", 5_000), [timedelta(microseconds=5)]),
        (counts("duration[ns]", 5, -1), [Timedelta(5), Timedelta(-1)]),
        (counts("duration[ns]", -(2**63)), ["-PT9223372036.854775808S"]),
        (counts("duration[s]", 2**62), [f"PT{2**62}S"]),
        (counts("date32", 0, 2_932_896), [date(1970, 1, 1), date.max]),
        (counts("date32", 0, 2_932_897), ["1970-01-01", "+10000-01-01"]),
        (counts("date32", -719_163), ["0000-12-31"]),
        (counts("timestamp[ms]", 253_402_300_800_000), ["+10000-01-01T00:00:00.000"]),
        (counts("timestamp[us]", None), [None]),
    ],
)
def test_time_column_has_the_first_of_python_pandas_and_strings_that_is_exact(
    column: Any, wanted: list[Any]
) -> None:
    found = values(file_of(column))
    assert found == wanted
    assert list(map(type, found)) == list(map(type, wanted))


def test_times_text_option_reads_all_times_as_strings() -> None:
    content = file_of(counts("timestamp[us]", 0, None))
    assert values(content, ":times=text") == ["1970-01-01T00:00:00.000000", None]
    assert read("parquet:times=text:pairs=yes", file_of(counts("date32", 0), [1])) == [
        ("1970-01-01", 1)
    ]


def test_timestamps_with_a_zone_are_read_in_that_zone() -> None:
    moment = datetime(2024, 7, 1, 12, tzinfo=BERLIN)
    [found] = values(file_of(pyarrow.array([moment])))
    assert (found, found.utcoffset()) == (moment, timedelta(hours=2))
    exact = pyarrow.array([1_719_828_000_000_000_001]).view(pyarrow.timestamp("ns", str(BERLIN)))
    assert values(file_of(exact)) == [Timestamp("2024-07-01 12:00:00.000000001", tz=BERLIN)]


@pytest.mark.parametrize("unit", ["us", "ns"])
def test_unknown_time_zone_is_an_error_unless_times_are_read_as_text(unit: str) -> None:
    kind = pyarrow.timestamp(unit, "Mars/Olympus")
    flat = file_of(pyarrow.array([0], kind))
    nested = file_of([7], pyarrow.array([[0]], pyarrow.list_(kind)))
    for content in flat, nested:
        with pytest.raises(BadRecord, match=r"'Mars/Olympus', which .*tzdata"):
            values(content)
    assert values(nested, ":columns=c0") == [7]
    [text] = values(flat, ":times=text")
    assert text.startswith("1970-01-01T00:00:00.0")
    assert text.endswith("+00:00")


@pytest.mark.parametrize(
    ("column", "last"),
    [(counts("timestamp[ns]", 0, 0, 1), Timestamp), (counts("date32", 0, 0, 2_932_897), str)],
)
@pytest.mark.parametrize("is_old", [False, True])
def test_late_value_gives_the_whole_column_strings_only_in_stored_jobs(
    column: Any, last: type, is_old: bool
) -> None:
    content = file_of(column, row_group_size=2)
    part = Slice("file", 0, len(content), predates_version_6=is_old)
    batches = reading.ReadParquet().read(part, BytesReader(content))
    kinds = [type(row["c0"]) for batch in batches for _, row in batch.pairs]
    assert (kinds[0] is str, kinds[-1]) == (is_old, str if is_old else last)


@pytest.mark.parametrize("nanosecond", [0, 1])
def test_nested_timestamps_have_pandas_types_only_if_they_have_nanoseconds(nanosecond: int) -> None:
    kind = pyarrow.timestamp("ns")
    wanted = Timestamp(1) if nanosecond else datetime(1970, 1, 1)
    in_map = pyarrow.map_(pyarrow.string(), kind)
    in_struct = pyarrow.struct([("a", pyarrow.list_(kind)), ("b", pyarrow.int64())])
    maps = pyarrow.array([[("x", nanosecond)], None], in_map)
    structs = pyarrow.array([{"a": [nanosecond, None], "b": 1}, None], in_struct)
    assert values(file_of(maps)) == [[("x", wanted)], None]
    assert values(file_of(structs)) == [{"a": [wanted, None], "b": 1}, None]


def test_nanosecond_timestamp_beside_an_extension_type_is_exact() -> None:
    class Span(pyarrow.ExtensionType):
        def __arrow_ext_serialize__(self) -> bytes:
            return b""

        @classmethod
        def __arrow_ext_deserialize__(cls, storage_type: Any, serialized: bytes) -> "Span":
            return cls(storage_type, "span")

    ends = pyarrow.array([{"left": 1, "right": 2}])
    spans = pyarrow.ExtensionArray.from_storage(Span(ends.type, "span"), ends)
    column = pyarrow.StructArray.from_arrays([spans, counts("timestamp[ns]", 1)], ["span", "at"])
    pyarrow.register_extension_type(spans.type)
    try:
        [found] = values(file_of(column))
    finally:
        pyarrow.unregister_extension_type("span")
    assert found == {"span": {"left": 1, "right": 2}, "at": Timestamp(1)}


def test_int96_timestamps_outside_the_nanosecond_range_do_not_overflow() -> None:
    far = [datetime(9999, 12, 31), datetime(1, 1, 1), datetime(2024, 1, 1, 0, 0, 0, 1)]
    content = file_of(pyarrow.array(far), use_deprecated_int96_timestamps=True)
    assert values(content) == far
    near = counts("timestamp[ns]", 1)
    content = file_of(near, use_deprecated_int96_timestamps=True)
    assert values(content) == [Timestamp(1)]


@pytest.mark.parametrize("year", [1, 2024, 9999])
def test_nested_int96_timestamps_do_not_overflow(year: int) -> None:
    odd, usual, kind = datetime(year, 1, 1), datetime(2000, 1, 1), pyarrow.timestamp("us")
    for value, its_type in [
        ([usual, None, odd], pyarrow.list_(kind)),
        ({"a": "text", "b": odd}, pyarrow.struct([("a", pyarrow.string()), ("b", kind)])),
        ([("key", odd)], pyarrow.map_(pyarrow.string(), kind)),
        ([(usual, odd)], pyarrow.map_(kind, kind)),
        ([(odd, usual)], pyarrow.map_(kind, kind)),
    ]:
        column = pyarrow.array([None, value], its_type)
        assert values(file_of(column, use_deprecated_int96_timestamps=True)) == [None, value]


def test_int96_columns_with_the_same_name_are_read_as_pairs() -> None:
    sink, times = io.BytesIO(), [datetime(2024, 1, 1), datetime(2025, 1, 1)]
    table = pyarrow.table([pyarrow.array([one]) for one in times], ["a", "a"])
    pyarrow.parquet.write_table(table, sink, use_deprecated_int96_timestamps=True)
    assert read("parquet:pairs=yes", sink.getvalue()) == [tuple(times)]


def test_duplicate_column_names_are_refused_unless_read_as_pairs() -> None:
    sink = io.BytesIO()
    table = pyarrow.table([pyarrow.array([1]), pyarrow.array([2])], ["a", "a"])
    pyarrow.parquet.write_table(table, sink)
    with pytest.raises(BadRecord, match=r"two columns called 'a'.*pairs=yes"):
        read("parquet", sink.getvalue())
    assert read("parquet:pairs=yes", sink.getvalue()) == [(1, 2)]


few_examples = settings(max_examples=25)
TIMES = [f"timestamp[{unit}]" for unit in ("ms", "us", "ns")]
COUNTS = st.one_of(st.none(), st.integers(-(2**63) + 1, 2**63 - 1))


@pytest.mark.max_cases(slow=2)
@pytest.mark.slow
@pytest.mark.parametrize("kind", [*TIMES, "timestamp[us,tz=Europe/Berlin]", "duration[ns]"])
@few_examples
@given(st.lists(COUNTS, min_size=1, max_size=5))
def test_timestamps_and_durations_round_trip_through_parquet(
    kind: str, numbers: list[int | None]
) -> None:
    made = (
        pyarrow.timestamp("us", "Europe/Berlin") if "tz" in kind else pyarrow.type_for_alias(kind)
    )
    column = pyarrow.array(numbers, "int64").view(made)
    pairs = read("parquet:pairs=yes", file_of(pyarrow.array(range(len(numbers))), column))
    content = encoded(f"parquet:types=int64,{kind}", pairs)
    assert pyarrow.parquet.read_table(io.BytesIO(content))["value"].combine_chunks() == column
    assert str(read("parquet:pairs=yes", content)) == str(pairs)


@pytest.mark.parametrize(
    ("kind", "numbers"),
    [
        ("date32", [2**31 - 1, -(2**31), 0]),
        ("time64[ns]", [86_400 * 10**9 - 1]),
        ("time32[ms]", [1]),
    ],
)
def test_dates_and_times_of_day_round_trip_through_parquet(kind: str, numbers: list[int]) -> None:
    column = counts(kind, *numbers)
    pairs = [(1, value) for value in values(file_of(column))]
    content = encoded(f"parquet:types=int64,{kind}", pairs)
    assert pyarrow.parquet.read_table(io.BytesIO(content))["value"].combine_chunks() == column


storable_columns = st.one_of(
    st.lists(st.integers(0, 2**64 - 1)),
    st.lists(st.integers(-(2**63), 2**63 - 1)),
    st.lists(st.text()),
    st.lists(st.binary()),
    st.lists(st.booleans()),
    st.lists(st.floats(allow_nan=False)),
    st.lists(st.decimals(-(10**9), 10**9, places=3)),
    st.lists(st.datetimes()),
    st.lists(st.dates()),
    st.lists(st.times()),
    st.lists(st.timedeltas(timedelta(days=-(10**6)), timedelta(days=10**6))),
    st.lists(st.lists(st.integers(0, 9))),
    st.lists(st.fixed_dictionaries({"a": st.text(), "b": st.none() | st.dates()})),
    st.lists(st.none()),
)


@pytest.mark.slow
@given(storable_columns)
def test_values_round_trip_through_parquet_without_declared_types(column: list[Any]) -> None:
    pairs = list(enumerate(column))
    assert decoded("parquet", encoded("parquet", pairs)) == pairs


def test_time_column_accepts_both_time_objects_and_strings() -> None:
    pairs = [(1, time(1)), (2, "01:00:00.000000001"), (3, None)]
    content = encoded("parquet:types=int64,time64[ns]", pairs)
    assert [value for _, value in read("parquet:pairs=yes", content)] == [
        "01:00:00.000000000",
        "01:00:00.000000001",
        None,
    ]


def test_date_column_accepts_a_datetime_at_midnight() -> None:
    midnight = [(1, datetime(2024, 5, 1))]
    found = decoded("parquet", encoded("parquet:types=int64,date32", midnight))
    assert found == [(1, date(2024, 5, 1))]


def test_decimal_column_accepts_larger_values_after_the_first_batch() -> None:
    pairs = [(1, Decimal("1.10"))] * 4096 + [(2, Decimal("12345678.90"))]
    assert decoded("parquet", encoded("parquet", pairs)) == pairs
    name = "parquet:types=int64,decimal(30,4)"
    assert decoded(name, encoded(name, [(1, Decimal("1.1234")), (2, 2**64)])) == [
        (1, Decimal("1.1234")),
        (2, Decimal(2**64)),
    ]


@pytest.mark.parametrize(
    ("values", "says"),
    [
        ([date(2024, 1, 1), datetime(2024, 1, 1, 5)], "dates with and without a time"),
        ([datetime(2024, 1, 1), datetime(2024, 1, 1, tzinfo=UTC)], "with and without a time zone"),
        ([time(1, tzinfo=timezone(timedelta(hours=1)))], "can't have a time zone"),
        (["a", b"b"], "strings and bytes are in one column"),
        ([Decimal(1), None, Decimal("NaN")], "its column: a decimal column can't hold NaN"),
        ([Decimal("-Infinity")], "can't hold NaN or infinity"),
        ([2**64], "too large|too big"),
        ([-1, 2**63], "several types"),
    ],
)
def test_values_that_would_not_round_trip_through_parquet_are_refused(
    values, says, monkeypatch
) -> None:
    monkeypatch.setattr(writing, "ROW_GROUP_BYTES", 1)  # each block is a row group
    with pytest.raises(BadRecord, match=says):
        encoded("parquet", list(enumerate(values)))


@pytest.mark.parametrize(
    ("kind", "text", "says"),
    [
        ("timestamp[us]", "2024-01-01T00:00:00.000000001", "is more precise than timestamp"),
        ("timestamp[us]", "2024-01-01T00:00:00Z", "has an offset from UTC"),
        ("timestamp[us,tz=UTC]", "2024-01-01T00:00:00", "has no offset from UTC"),
        ("date32", "2024-01-01T05:00:00", "is not a date such as"),
        ("date32", "tomorrow", "is not a time such as"),
        ("duration[s]", "5", "is not a duration such as"),
        ("date32", "2024-02-30", "day"),
        ("date32", datetime(2024, 5, 1, 5), "is more precise than date32"),
        ("timestamp[us]", datetime(2024, 5, 1, 5, tzinfo=BERLIN), "has a zone"),
        ("time64[us]", time(1, tzinfo=UTC), "can't have a time zone"),
    ],
)
def test_value_that_does_not_fit_a_declared_time_type_is_refused(
    kind: str, text: Any, says: str
) -> None:
    with pytest.raises(BadRecord, match=says):
        encoded(f"parquet:types=int64,{kind}", [(1, text)])


@pytest.mark.parametrize(
    ("source", "column_type", "target"),
    [(Decimal, "double", float), (float, "decimal(9,2)", Decimal)],
)
def test_prices_keep_their_digits_between_decimal_and_float(source, column_type, target) -> None:
    prices = [f"19.{cents:02}" for cents in range(100)]
    name = f"parquet:types=string,{column_type}"
    content = encoded(name, [(price, source(price)) for price in prices])
    assert decoded(name, content) == [(price, target(price)) for price in prices]


def test_decimal_column_accepts_scaled_cents_but_no_further_digits() -> None:
    name = "parquet:types=string,decimal(9,2)"
    assert decoded(name, encoded(name, [("a", 1999 * 0.01)])) == [("a", Decimal("19.99"))]
    with pytest.raises(BadRecord, match=r"would round 19\.995"):
        encoded(name, [("a", 19.99), ("b", 19.995)])
