"""An encoded copy either decodes unchanged or raises `CorruptData`."""

import zlib

import pytest
from hypothesis import given
from hypothesis import strategies as st

from dynamo.disk import record
from dynamo.disk.record import Copy
from dynamo.errors import CorruptData
from dynamo.values.versions import EMPTY, Dot, Siblings, Version

COPY = Copy(
    "n1-2a-1",
    Siblings(
        {"n1-2a-1": 2, "n2-7-1": 1},
        (
            Version(Dot("n1-2a-1", 2), b"green", 12.5),
            Version(Dot("n2-7-1", 1), None, 13.0),
        ),
    ),
)

SIBLINGS = st.builds(
    Siblings,
    st.dictionaries(st.text(), st.integers(0, 1 << 60)),
    st.lists(
        st.builds(
            Version,
            st.builds(Dot, st.text(), st.integers(0, 1 << 60)),
            st.none() | st.binary(),
            st.floats(allow_nan=False),
            st.floats(allow_nan=False),
        )
    ).map(tuple),
)


@pytest.mark.slow
@given(st.builds(Copy, st.text(), SIBLINGS))
def test_copy_round_trips_through_its_record_encoding(copy: Copy) -> None:
    assert record.decode(record.encode(copy)) == copy


def test_record_encoding_is_stable() -> None:
    """Existing disks use this encoding, so changing it requires a migration."""
    assert record.encode(Copy("", EMPTY)).hex() == "1594fdf992a0928090"


@given(st.integers(0, len(record.encode(COPY)) * 8 - 1))
def test_flipped_bit_fails_the_record_checksum(bit: int) -> None:
    damaged = bytearray(record.encode(COPY))
    damaged[bit // 8] ^= 1 << bit % 8
    with pytest.raises(CorruptData, match="checksum"):
        record.decode(bytes(damaged))


@given(st.integers(0, len(record.encode(COPY)) - 1))
def test_a_record_cut_short_is_noticed(size: int) -> None:
    with pytest.raises(CorruptData):
        record.decode(record.encode(COPY)[:size])


def test_malformed_record_with_a_valid_checksum_is_rejected() -> None:
    body = b"\x93\x01\x02\x03"
    with pytest.raises(CorruptData, match="wrong format"):
        record.decode(zlib.crc32(body).to_bytes(4, "big") + body)


@pytest.mark.slow
@given(st.builds(Copy, st.text(), SIBLINGS))
def test_record_with_a_value_is_never_surely_deleted(copy: Copy) -> None:
    assert not (record.is_surely_deleted(record.encode(copy)) and copy.siblings.values)


@pytest.mark.parametrize("size", [0, 1, 200, 255, 256, 70_000])
def test_value_that_ends_like_a_tombstone_is_not_surely_deleted(size: int) -> None:
    version = Version(Dot("*", 1), b"\xc0" * size, 12.5)
    assert not record.is_surely_deleted(record.of_siblings(Siblings({}, (version,))))


def test_flipped_bit_does_not_make_a_value_look_deleted() -> None:
    stored = record.of_siblings(Siblings({}, COPY.siblings.versions[:1]))
    for bit in range(len(stored) * 8):
        damaged = bytearray(stored)
        damaged[bit // 8] ^= 1 << bit % 8
        assert not record.is_surely_deleted(bytes(damaged))
