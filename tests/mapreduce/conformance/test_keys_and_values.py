"""Jobs group, order and reduce keys and values like a plain Python model.

The result must not depend on the split size, the number of reducers, the memory, the combiner, or
whether the mapper defines `map` or `map_table`.
"""

import math
import operator
import tempfile
from decimal import Decimal
from fractions import Fraction
from pathlib import Path

import numpy as np
import pyarrow as pa
import pytest
from hypothesis import Phase, given, settings
from hypothesis import strategies as st

from mapreduce import Job, Mapper, Reducer
from mapreduce.api import REDUCERS
from mapreduce.errors import BadPair
from tests.mapreduce.spellings import FAMILIES, KEYS, MOMENTS, NANS, NULLS, NUMBERS, WRAPPERS
from tests.support import lengths

unshrunk = settings(lengths.fewer_examples, phases=[Phase.generate])
"""Hypothesis settings without shrinking, which would take minutes on already small examples."""


@pytest.fixture(autouse=True, scope="module")
def tiny_memory():
    """Disable the minimum for `memory_bytes`, so that even a few pairs can spill to disk."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("mapreduce.engine.plan.options.check_range", lambda *arguments: None)
        yield


def run(pairs, types=None, **options):
    """Return the output of a job whose mapper emits `pairs`, as tables if `types` is given."""

    class Pairs(Mapper):
        def map(self, key, line):
            yield pairs[int(line)]

    class Tables(Mapper):
        def map_table(self, table):
            columns = zip(*(pairs[int(line)] for line in table["line"].to_pylist()))
            return pa.table(list(map(pa.array, columns, types)), ["key", "value"])

    with tempfile.TemporaryDirectory() as folder:
        numbers = Path(folder, "numbers")
        numbers.write_text("".join(f"{number:04}\n" for number in range(len(pairs))))
        job = Job("model", mapper=Tables if types else Pairs, **options)
        return list(job.run(numbers, runner="inline"))


class Unchanged(Reducer):
    def reduce(self, key, values):
        return [(key, value) for value in values]


class AllUnchanged(Reducer):
    def reduce_all(self, groups):
        return [(key, value) for key, values in groups for value in values]


def execution_options(reducer):
    """Return a strategy for job options that must not change the result."""
    combiners = [None, reducer, Unchanged, AllUnchanged]
    if function := {"sum": operator.add, "min": min, "max": max}.get(reducer):
        combiners += [function, REDUCERS[reducer]]
    return st.fixed_dictionaries(
        {
            "reducer": st.just(reducer),
            "combiner": st.none() | st.sampled_from(combiners),
            "split_bytes": st.sampled_from([1 << 20, 20, 75]),
            "reducers": st.integers(1, 3),
            "memory_bytes": st.sampled_from([1 << 20, 600]),
            "total_order": st.booleans(),
        }
    )


def lists_of(items):
    """Return a strategy for lists of items, some long enough for map tasks to pre-aggregate."""
    return st.sampled_from([3, 12, 30]).flatmap(lambda n: st.lists(items, min_size=n, max_size=n))


def few_of(draw, items):
    """Return a strategy that samples from at most four of the items, so that values repeat."""
    return st.sampled_from(draw(st.lists(st.sampled_from(items), min_size=1, max_size=4)))


def draw_ranked_items(draw, meanings):
    """Draw (group index, item) pairs from `meanings`, an ordered list of groups of equal items.

    The items come from four adjacent groups, because adjacent groups are the easiest to confuse.
    """
    first = draw(st.integers(0, len(meanings) - 1))
    places = [place % len(meanings) for place in range(first, first + 4)]
    return draw(lists_of(st.sampled_from([(at, item) for at in places for item in meanings[at]])))


def assert_same(found, expected, layout):
    """Compare results by `repr`, which shows types and `datetime.fold`, and equates NaNs."""
    arranged = list if layout["total_order"] or layout["reducers"] == 1 else sorted
    assert arranged(map(repr, found)) == arranged(map(repr, expected))


# Grouping equal keys -----------------------------------------------------------------------------


@pytest.mark.parametrize("reducer", ["list", "sum", "max"])
@pytest.mark.slow
@unshrunk
@given(data=st.data(), wrap=st.sampled_from(WRAPPERS), ones=st.sampled_from([0, 5, 99]))
def test_equal_keys_are_grouped_under_the_first_emitted_key(reducer, data, wrap, ones):
    pairs, groups = [], {}
    for number, (place, key) in enumerate(draw_ranked_items(data.draw, KEYS)):
        value = 1 if number < ones else number  # map tasks buffer equal values separately
        pairs.append((wrap(key), value))
        groups.setdefault(place, (wrap(key), []))[1].append(value)
    expected = [(key, model(reducer, values)) for _, (key, values) in sorted(groups.items())]
    layout = data.draw(execution_options(reducer))
    assert_same(run(pairs, **layout), expected, layout)


@pytest.mark.slow
@pytest.mark.parametrize("reducer", ["list", Reducer])
def test_equal_keys_are_grouped_among_many_distinct_keys(reducer):
    pairs = [(-number, number) for number in range(1, 4200)]
    pairs += [(key, -place) for place, keys in enumerate(KEYS) for key in keys]
    found = {repr(key) for key, _ in run(pairs, reducer=reducer, reducers=2)}
    assert found == {*map(repr, range(-4199, 0)), *(repr(keys[0]) for keys in KEYS)}


@pytest.mark.slow
def test_equal_group_keys_form_one_group():
    keys = [key for keys in KEYS for key in keys]
    pairs = [((key, number), 1) for number, key in enumerate(keys)]
    found = run(pairs, reducer="sum", reducers=3, group_key=operator.itemgetter(0))
    assert sorted(map(repr, found)) == sorted(repr((keys[0], len(keys))) for keys in KEYS)


@pytest.mark.max_cases(slow=7)
@pytest.mark.slow
@pytest.mark.parametrize("nan", NANS)
@pytest.mark.parametrize(
    "option", [{}, {"do_hash": len}, {"group_key": len}, {"total_order": True}]
)
def test_nan_is_refused_as_a_key_however_keys_are_partitioned(nan, option):
    with pytest.raises(BadPair, match=r"nan can't be a key.*use None"):
        run([((1.5,), 1), ((nan,), 2)], reducer="sum", combiner="sum", reducers=2, **option)


# Reducing and ordering values --------------------------------------------------------------------


def model(reducer, values):
    """Return the documented result of a named reducer for values of a single Python type."""
    if reducer in ("list", "count"):
        return values if reducer == "list" else len(values)
    present = [value for value in values if value is not None]
    ordered = sorted(value for value in present if value == value)
    ordered += [value for value in present if value != value]
    if not present:
        return None
    if reducer in ("min", "max"):
        return ordered[0 if reducer == "min" else -1]
    if isinstance(present[0], Decimal):
        exact = sum(map(Fraction, present))
        return Decimal(f"{exact * 10**9}e-9") if reducer == "sum" else float(exact / len(present))
    return sum(present) if reducer == "sum" else float(sum(present)) / len(present)


KEY_COLUMNS = {
    pa.string(): [None, "", "a", "é"],
    pa.int64(): [None, -1, 0, 2**40],
    pa.timestamp("us", "America/Chicago"): [None, *(spellings[0] for spellings in MOMENTS)],
}
VALUE_COLUMNS = {
    pa.int64(): [None, -3, 0, 7, 2**62],
    pa.uint8(): [None, 1, 200, 255],
    pa.bool_(): [None, False, True],
    # These floats add up exactly. Otherwise a combiner could change how their sum is rounded.
    pa.float64(): [None, math.nan, -2.5, 0.25, 9.0, math.inf, -math.inf],
    pa.float32(): [None, math.nan, 0.5, 2.0**30],
    pa.decimal128(38, 9): [None, *(Decimal(f"{n}e-9") for n in (1, -25, 10**37 + 3, -(10**37)))],
}


@pytest.mark.max_cases(slow=4)
@pytest.mark.parametrize("reducer", REDUCERS)
@pytest.mark.slow
@pytest.mark.parametrize("value_type", VALUE_COLUMNS, ids=str)
@settings(unshrunk, max_examples=unshrunk.max_examples // len(VALUE_COLUMNS) + 1)
@given(data=st.data(), key_type=st.sampled_from(list(KEY_COLUMNS)), has_nulls=st.booleans())
def test_named_reducers_match_python_model_for_pairs_and_tables(
    reducer, value_type, data, key_type, has_nulls
):
    types, keys = (key_type, value_type), KEY_COLUMNS[key_type]
    values = [value for value in VALUE_COLUMNS[value_type] if has_nulls or value is not None]
    row = st.tuples(few_of(data.draw, range(len(keys))), st.sampled_from(values))
    rows = data.draw(lists_of(row))
    expected = [
        (keys[place], model(reducer, [value for at, value in rows if at == place]))
        for place in sorted(dict(rows))
    ]
    pairs = [(keys[place], value) for place, value in rows]
    layout = data.draw(execution_options(reducer))
    assert_same(run(pairs, **layout), expected, layout)
    assert_same(run(pairs, types, **layout), expected, layout)
    # With the default options, tables are reduced in Arrow where possible.
    assert repr(run(pairs, types, reducer=reducer)) == repr(expected)


@pytest.mark.slow
@unshrunk
@given(data=st.data(), reducer=st.sampled_from(["sum", "mean"]))
def test_numpy_numbers_are_summed_like_python_numbers(data, reducer):
    numbers = [np.True_, np.uint8(200), np.int8(-100), np.float32(2**30), np.float16(0.5)]
    meanings = [(one, one.item()) for one in numbers] + [(null, None) for null in NULLS]
    values, plain = zip(*data.draw(lists_of(few_of(data.draw, meanings))))
    layout = data.draw(execution_options(reducer))
    found = run([("k", value) for value in values], **layout)
    assert_same(found, [("k", model(reducer, plain))], layout)


@pytest.mark.parametrize("split_bytes", [20, 50, 1000])
def test_a_sum_of_floats_and_integers_does_not_depend_on_the_splits(split_bytes):
    pairs = [("k", 1e16)] + [("k", 1)] * 30
    assert run(pairs, reducer="sum", split_bytes=split_bytes) == [("k", 1e16 + 30)]


@pytest.mark.parametrize(("reducer", "expected"), [("count", 40), ("mean", 2.0)])
def test_count_and_mean_are_correct_with_total_order(reducer, expected):
    assert run([("k", 2)] * 40, reducer=reducer, reducers=2, total_order=True) == [("k", expected)]


ORDERS = st.sampled_from([[NULLS, *family] for family in [[*NUMBERS, NANS], *FAMILIES]])


@pytest.mark.slow
@unshrunk
@given(data=st.data(), meanings=ORDERS, choose=st.sampled_from([min, max]))
def test_min_and_max_follow_sort_order_and_ignore_nulls(data, meanings, choose):
    items = draw_ranked_items(data.draw, meanings)
    present = [(place, value) for place, value in items if meanings[place] is not NULLS]
    _, expected = choose(present, key=operator.itemgetter(0), default=(0, None))
    layout = data.draw(execution_options(choose.__name__))
    assert_same(run([("k", value) for _, value in items], **layout), [("k", expected)], layout)


@pytest.mark.slow
@unshrunk
@given(data=st.data(), meanings=ORDERS, by=st.sampled_from([True, lambda value: value]))
def test_sorted_values_have_nulls_first_and_nan_last(data, meanings, by):
    items = draw_ranked_items(data.draw, meanings)
    expected = [value for _, value in sorted(items, key=operator.itemgetter(0))]
    layout = data.draw(execution_options("list"))
    found = run([("k", value) for _, value in items], sort_values=by, **layout)
    assert_same(found, [("k", expected)], layout)


@pytest.mark.slow
@unshrunk
@given(data=st.data(), meanings=ORDERS, descending=st.booleans())
def test_sort_key_orders_nulls_first_and_nan_last(data, meanings, descending):
    places, items = zip(*draw_ranked_items(data.draw, meanings))
    layout = data.draw(execution_options("max")) | {"total_order": True, "descending": descending}
    found = run(list(enumerate(places)), sort_key=lambda number: items[number], **layout)
    assert [place for _, place in found] == sorted(places, reverse=descending)
