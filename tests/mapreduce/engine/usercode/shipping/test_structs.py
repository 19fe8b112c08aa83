"""Tests that a script's msgspec structs behave the same in its tasks."""

import subprocess
import sys

import pytest

PROGRAM = """
import datetime
from typing import Annotated, ClassVar, Generic, Optional, TypeVar

import msgspec
from mapreduce import Dataset

T = TypeVar("T")

class Place(msgspec.Struct, frozen=True, order=True, array_like=True, cache_hash=True):
    town: str
    floor: int = 0

    def sale(self):
        return Sale("made", at=self)

class Event(msgspec.Struct, tag=str.lower, tag_field="kind", rename="camel", kw_only=True):
    event_day: Optional[datetime.date] = None
    at: Place

class Sale(Event, omit_defaults=True, forbid_unknown_fields=True):
    VAT: ClassVar[float] = 0.25
    shop_name: str
    amount: Annotated[int, msgspec.Meta(ge=0)] = msgspec.field(default=1, name="n")
    parts: "list[Sale]" = []
    marks: set[str] = msgspec.field(default_factory=lambda: {"new"})

    def __post_init__(self):
        self.shop_name = self.shop_name.title() if isinstance(self, Sale) else ""

    @property
    def tax(self):
        return self.amount * self.VAT

class Box(msgspec.Struct, Generic[T], dict=True, weakref=True):
    content: T

class Empty(msgspec.Struct):
    pass

def seen(line):
    try:
        sale = msgspec.json.decode(line, type=Box[Sale]).content
    except msgspec.ValidationError as error:
        return str(error)
    try:
        sale.at.floor = 7
    except AttributeError:
        pass
    is_low = sale.at < Place("Oslo", 2)
    return sale, msgspec.json.encode(sale), sale.tax, is_low, {sale.at}, sale.at.sale(), Empty()

SALE = '"kind": "sale", "shopName": "north", "at": ["Oslo"]'
MORE = ["", ', "n": -1', ', "x": 1', ', "n": 4, "eventDay": "2024-05-01", "parts": [{%s}]' % SALE]
lines = ['{"content": {%s%s}}' % (SALE, more) for more in MORE]
found = Dataset.from_items(lines, per_task=4).map(seen).collect(processes=1, max_attempts=1)
assert found == list(map(seen, lines)), found
assert [type(one) for one in found] == [tuple, str, str, tuple], found
"""


@pytest.mark.max_cases(slow=1)
@pytest.mark.slow
@pytest.mark.parametrize("first_line", ["", "from __future__ import annotations"])
def test_pickled_msgspec_structs_keep_their_fields_options_and_methods(tmp_path, first_line):
    (tmp_path / "program.py").write_text(first_line + PROGRAM)
    done = subprocess.run(
        [sys.executable, "program.py"], cwd=tmp_path, capture_output=True, text=True, check=False
    )
    assert done.returncode == 0, done.stderr
