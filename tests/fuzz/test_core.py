"""Fuzz tests of the compiled core: a damaged block may raise `CorruptBlock`, but must not crash.

`make fuzz` runs these tests under AddressSanitizer, which detects out-of-bounds reads.
"""

import contextlib

import pytest
from hypothesis import given
from hypothesis import strategies as st

from mapreduce.engine.shuffle import codes
from mapreduce.engine.shuffle.blocks import CorruptBlock
from mapreduce.engine.shuffle.ordering import PLAIN, Ordering
from tests.mapreduce.engine.shuffle.paths import compiled_core
from tests.mapreduce.engine.shuffle.strategies import LARGE, RANKED, VALUES, first_part

_core = compiled_core()

CODES = st.sampled_from(b"N\x88\x89KJ\x8aG\x8cXCB(tQc\0\1\2\x08\xff")
TAILS = st.sampled_from([codes.NAIVE_TAIL, codes.UTC_TAIL, b""])
TIME_CODES = st.one_of(
    st.tuples(st.just(head), st.binary(min_size=size - 1, max_size=size), TAILS).map(b"".join)
    for head, size in [(codes.DATE_HEAD, 4), (codes.DATETIME_HEAD, 10)]
)
NOISE = st.one_of(st.binary(max_size=12), st.lists(CODES, max_size=30).map(bytes), TIME_CODES)
EDITS = st.lists(st.tuples(st.integers(0, 3), st.integers(0, 999), st.integers(0, 4), NOISE))


@pytest.fixture(scope="module", autouse=True)
def nothing_is_unpickled():
    """Disable unpickling, because unpickling random bytes could run arbitrary code."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(_core, "loads", bytes)
        yield


@given(NOISE, st.integers(0, 5))
def test_random_bytes_are_decoded_or_raise_corrupt_block(data, count):
    with contextlib.suppress(CorruptBlock):
        assert len(_core.decoded(data, count)) == count


@pytest.mark.parametrize(
    "data",
    [
        *(b"(" * 1_000_000, b"X\xff\xff\xff\xff", b"\x8c\1\xff", b"NN", codes.DATE_HEAD[:9]),
        codes.DATE_HEAD + b"\7\xd0\2\x1e" + codes.NAIVE_TAIL,  # 30 February
        codes.DATE_HEAD + b"\7\xd0\2\1" + codes.UTC_TAIL,
    ],
    ids=len,
)
def test_too_deep_too_long_or_invalid_values_raise_corrupt_block(data):
    with pytest.raises(CorruptBlock):
        _core.decoded(data, 1)


@pytest.mark.slow
@given(st.lists(st.tuples(RANKED, VALUES), min_size=1, max_size=5), EDITS, st.booleans())
def test_damaged_blocks_are_read_or_raise_corrupt_block(pairs, edits, joins_groups):
    buffer = _core.Buffer(Ordering(group_key=first_part))
    buffer.gather(iter(pairs), LARGE)
    buffer.sort()
    [(whole, _)] = buffer.blocks(0, len(buffer), LARGE, True)
    damaged = list(whole)
    for column, place, removed, noise in edits[:2]:
        data = damaged[column]
        at = place % (len(data) + 1)
        damaged[column] = data[:at] + noise[: removed or None] + data[at + removed :]
    for read in (loaded, grouped, paired, merged):
        with contextlib.suppress(CorruptBlock):
            read([[tuple(damaged), whole], [whole], [tuple(damaged)]], joins_groups)


def loaded(runs, _):
    buffer = _core.Buffer(PLAIN, 3)
    for block in runs[0]:
        buffer.load(block)
    buffer.sort(3)
    return [(buffer.key(at), list(buffer.values(at))) for at in range(len(buffer))]


def grouped(runs, joins_groups):
    merge = _core.Merge(runs, joins_groups)
    while merge.take_groups(8)[0]:
        for rest in iter(merge.take_rest, None):
            _core.decoded(*rest)


def paired(runs, joins_groups):
    merge = _core.Merge(runs, joins_groups)
    while merge.take_pairs(8):
        pass


def merged(runs, joins_groups):
    return list(_core.Merge(runs, joins_groups).blocks(16))
