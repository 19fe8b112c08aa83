"""A combiner's results and errors are the same with and without the compiled core."""

import itertools
import traceback

import pytest

from mapreduce.engine.shuffle import combining
from mapreduce.errors import BadPair
from tests.mapreduce.engine.shuffle.pair_shuffle import Blocks
from tests.mapreduce.engine.shuffle.paths import compiled_core, using_shuffle


@pytest.fixture(params=["compiled", "python"])
def combined(request):
    return compiled_core().combined if request.param == "compiled" else combining.combined


@pytest.mark.parametrize(
    ("combine", "expected"),
    [
        (lambda key, values: [(key, sum(values))], [8]),
        (lambda key, values: ((key, str(value)) for value in values), ["2", "6"]),
        (lambda key, values: [[key, max(values)]], [6]),
        (lambda key, values: [(float(key), min(values))], [2]),
        (lambda key, values: None, []),
    ],
    ids=["one pair", "two pairs", "list as pair", "equal key", "no pairs"],
)
def test_combined_returns_the_values_of_the_combiners_pairs(combined, combine, expected):
    assert combined(combine, 1, [2, 6]) == expected


def test_mutable_result_is_copied_before_it_changes(combined):
    def growing(key, values):
        seen = []
        for value in values:
            seen.append(value)
            yield key, seen
            yield key, (seen,)

    assert combined(growing, "a", [2, 6]) == [[2], ([2],), [2, 6], ([2, 6],)]


@pytest.mark.parametrize(
    ("pair", "message"),
    [
        (8, "gave 8, which is not a pair"),
        (("a",), r"gave \('a',\), which is not a pair"),
        (("a", 1, 2), "which is not a pair"),
        (("b", 1), "with the key 'b' from values of 'a'"),
    ],
)
def test_result_must_be_a_pair_with_the_same_key(combined, pair, message):
    with pytest.raises(BadPair, match=message) as caught:
        combined(lambda key, values: [pair], "a", [2, 6])
    assert not hasattr(caught.value, "__notes__")


def test_error_ends_at_the_combiners_line_and_names_the_key(combined):
    def divides(key, values):
        yield key, sum(values) / 0

    with pytest.raises(ZeroDivisionError) as caught:
        combined(divides, "a", [2, 6])
    assert traceback.extract_tb(caught.tb)[-1].line == "yield key, sum(values) / 0"
    [note] = caught.value.__notes__
    assert "divides" in note
    assert note.endswith(", for the key 'a'")
    assert caught.value.__context__ is None


def test_stop_iteration_in_a_combiner_is_an_error(combined):
    with pytest.raises(RuntimeError, match="<lambda> raised StopIteration"):
        combined(lambda key, values: [(key, next(values))], "a", [])


def test_second_pass_in_a_combiner_is_refused(combined):
    with pytest.raises(RuntimeError, match="values can be read once"):
        combined(lambda key, values: [(key, (min(values), sum(values)))], "a", [2, 6])


@pytest.mark.parametrize("path", ["bytes", "objects"])
@pytest.mark.parametrize("key", ["a", frozenset("a")], ids=["plain key", "key refused by the core"])
def test_second_pass_in_a_returned_iterator_is_refused(path, key):
    def combine(key, values):
        count = sum(1 for _ in values)
        return zip(itertools.repeat(key), itertools.chain([count], values))

    with using_shuffle(path), pytest.raises(RuntimeError, match="values can be read once"):
        Blocks().collect(0, 1, [(key, 2), (key, 6)], combine=combine)


def test_values_are_named_in_pythons_own_errors(combined):
    with pytest.raises(TypeError, match="'iterator of values' has no len"):
        combined(lambda key, values: [(key, len(values))], "a", [2, 6])
