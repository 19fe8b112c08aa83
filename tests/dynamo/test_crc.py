"""Tests that `crc32` matches zlib, which earlier releases used for their checksums."""

import zlib
from random import Random

import pytest

from dynamo.crc import crc32


@pytest.mark.parametrize("size_bytes", [0, 1, 15, 16, 63, 64, 257, 5121, (1 << 20) + 3])
def test_crc32_matches_zlib_for_any_alignment_and_initial_value(size_bytes):
    data = Random(size_bytes).randbytes(size_bytes)
    assert crc32(data) == zlib.crc32(data)
    for offset in range(17):
        view, start = memoryview(data)[offset:], 0xFFFFFFFF >> offset
        assert crc32(view, start) == zlib.crc32(view, start)
