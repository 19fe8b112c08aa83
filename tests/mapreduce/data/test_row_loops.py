"""The row loops give the same results with and without the compiled core."""

import random
import runpy
from collections import defaultdict
from datetime import date
from types import FunctionType, NoneType, SimpleNamespace

import pytest

from mapreduce.data import row_loops
from tests.mapreduce.engine.shuffle.paths import compiled


class Text(str):
    """A str subclass, which is mutable because its instances can have attributes."""


@pytest.fixture(params=["compiled", "python"])
def loops(request, monkeypatch):
    if request.param == "compiled":
        compiled("mapreduce.data._row_loops")
    monkeypatch.setenv("MAPREDUCE_CORE", request.param)
    loops = SimpleNamespace(**runpy.run_path(row_loops.__file__))
    assert isinstance(loops.classes_of, FunctionType) == (request.param == "python")
    return loops


@pytest.mark.parametrize("container", [list, tuple, iter])
def test_classes_of_finds_every_class_and_distinguishes_subclasses(loops, container):
    values = [None, 1, 1, True, 1, "a", Text("a"), 1.0]
    assert loops.classes_of(container(values)) == {NoneType, int, bool, str, Text, float}
    assert loops.classes_of(container([])) == set()


@pytest.mark.parametrize("changeable", [[], {}, ([],), bytearray(), Text("a")], ids=repr)
def test_mutable_value_is_detected_in_any_field(loops, changeable):
    row = {"id": 7, "name": "bo", "born": date(2000, 1, 2), "town": None, "size": 1.8}
    assert loops.has_plain_values(row)
    assert not any(loops.has_plain_values({**row, name: changeable}) for name in row)


def test_alike_columns_matches_fields_by_name_not_position(loops):
    columns = loops.alike_columns([{"a": 1, "b": 2}, {"b": None, "a": 3}], ["b", "a"])
    assert list(columns.items()) == [("b", [2, None]), ("a", [1, 3])]
    assert loops.alike_columns([], ["a"]) == {"a": []}


@pytest.mark.parametrize(
    "other",
    [{"a": 1}, {"a": 1, "c": 2}, {"a": 1, "b": 2, "c": 3}, defaultdict(int, a=1, b=2), "ab", None],
    ids=repr,
)
def test_alike_columns_returns_none_if_rows_differ_in_fields_or_type(loops, other):
    assert loops.alike_columns([{"a": 1, "b": 2}, other], ["a", "b"]) is None


@pytest.mark.parametrize("alphabet", [b"[{", b'[]{}"', bytes(range(256))], ids=len)
def test_opening_brackets_are_counted_in_texts_of_any_length(loops, alphabet):
    for size in [*range(300), 70_000]:
        text = bytes(random.Random(size).choices(alphabet, k=size))
        assert loops.opening_brackets(text) == sum(byte in b"[{" for byte in text)
