"""Untrusted pickles are loaded only if they contain nothing but plain data."""

import contextlib
import pickle
import sys
from collections import Counter, OrderedDict, defaultdict, deque
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal
from fractions import Fraction

import pytest

from mapreduce.data.formats import plain_pickles
from mapreduce.errors import BadRecord
from tests.mapreduce.data.formats.reads import encoded, read

PLAIN = [
    *(None, True, 2**80, 0.5, 1j, "é", b"\0", bytearray(2), (1,), [2], {3}, frozenset([4]), {5: 6}),
    *(range(3), Counter("aab"), OrderedDict(a=1), defaultdict(list, a=[1]), deque([1], 2)),
    *(date(2020, 2, 2), datetime(2020, 2, 2, tzinfo=UTC), time(3), timedelta(1)),
    *(Decimal("0.10"), Fraction(1, 3)),
]


def test_plain_data_in_an_untrusted_pickle_keeps_its_types():
    pairs = list(enumerate(PLAIN))
    assert repr(read("pickle:trust=no", encoded("pickle", pairs))) == repr(pairs)


@pytest.mark.parametrize("value", [getattr, type, ValueError("x"), Counter.most_common])
def test_untrusted_pickle_with_more_than_plain_data_is_refused(value):
    with pytest.raises(BadRecord, match=r"only as plain data.*trust"):
        read("pickle:trust=no", encoded("pickle", [(1, [value])]))


def test_untrusted_pickle_cannot_import_a_module():
    with pytest.raises(plain_pickles.NotPlain):
        plain_pickles.loads(b"cthis\ns\n.")
    assert "this" not in sys.modules


@pytest.mark.parametrize("kind", [type(value) for value in PLAIN])
def test_untrusted_pickle_cannot_modify_a_class(kind):
    sets_attribute = f"c{kind.__module__}\n{kind.__name__}\n(N}}Vchanged\nI1\nstb."
    with contextlib.suppress(TypeError, pickle.UnpicklingError):
        plain_pickles.loads(sets_attribute.encode())
    assert not hasattr(kind, "changed")
