"""Reading and writing compressed files, including concatenated, padded and corrupt files."""

import bz2
import gzip
import lzma
import random

import lz4.frame
import pytest
import zstandard

from mapreduce.data import codecs
from mapreduce.data.codecs import SUFFIXES
from mapreduce.errors import BadRecord

REFERENCE_COMPRESSORS = {
    # Each codec's own library serves as the reference.
    ".gz": gzip.compress,
    ".bz2": bz2.compress,
    ".xz": lzma.compress,
    ".zst": zstandard.ZstdCompressor().compress,
    ".lz4": lz4.frame.compress,
}
ALL_SUFFIXES = sorted(SUFFIXES)
CONTENT = random.Random(1).randbytes(3_000) + b"to be or not to be " * 10_000


def content(suffix: str, data: bytes, block_size: int = 1 << 20) -> bytes:
    blocks = (data[at : at + block_size] for at in range(0, len(data), block_size))
    return b"".join(codecs.decompressed("file" + suffix, blocks))


def compressed(suffix: str, *data: bytes) -> bytes:
    compressor = codecs.Compressor(SUFFIXES[suffix])
    return b"".join([*map(compressor.add, data), compressor.finish()])


@pytest.mark.slow
@pytest.mark.parametrize("suffix", ALL_SUFFIXES)
@pytest.mark.parametrize("block_size", [1, 1000, 1 << 20])
def test_all_members_of_a_concatenated_compressed_file_are_read(
    suffix: str, block_size: int
) -> None:
    compress = REFERENCE_COMPRESSORS[suffix]
    data = compress(CONTENT) + compress(b"") + compress(b"the end")
    assert content(suffix, data, block_size) == CONTENT + b"the end"


@pytest.mark.parametrize("suffix", ALL_SUFFIXES)
def test_compressed_output_can_be_concatenated_and_read_by_other_libraries(suffix: str) -> None:
    data = compressed(suffix, CONTENT, b"the", b" end")
    assert len(data) < len(CONTENT) / 10
    assert content(suffix, data + compressed(suffix) + data) == 2 * (CONTENT + b"the end")
    others = {".gz": gzip.decompress, ".bz2": bz2.decompress, ".xz": lzma.decompress}
    if suffix in others:
        assert others[suffix](data) == CONTENT + b"the end"


@pytest.mark.parametrize("suffix", ALL_SUFFIXES)
def test_zero_padding_between_compressed_members_is_ignored(suffix: str) -> None:
    data = REFERENCE_COMPRESSORS[suffix](b"abc")
    assert content(suffix, data + bytes(8) + data + bytes(8), 5) == b"abcabc"


@pytest.mark.parametrize("suffix", ALL_SUFFIXES)
def test_compressed_file_of_only_zeros_is_refused(suffix: str) -> None:
    with pytest.raises(BadRecord, match="all its 3,000 bytes are zeros"):
        content(suffix, bytes(3000))


def test_skippable_frames_are_skipped() -> None:
    skipped = b"\x50\x2a\x4d\x18\5\0\0\0hello"
    for suffix in (".zst", ".lz4"):
        assert content(suffix, skipped + REFERENCE_COMPRESSORS[suffix](b"abc") + skipped) == b"abc"


@pytest.mark.parametrize("suffix", ALL_SUFFIXES)
def test_corrupt_compressed_file_is_refused_with_its_name_and_position(suffix: str) -> None:
    data = compressed(suffix, CONTENT)
    damaged = data + data[:2000] + b"\xaa" * 8 + data[2008:]
    with pytest.raises(BadRecord, match=rf"'file\{suffix}' is damaged.*near byte \d"):
        content(suffix, damaged)


@pytest.mark.parametrize("suffix", ALL_SUFFIXES)
@pytest.mark.parametrize("behind", [b"no such thing", REFERENCE_COMPRESSORS[".gz"](b"x")[:1] * 20])
def test_garbage_instead_of_a_compressed_member_is_refused(suffix: str, behind: bytes) -> None:
    with pytest.raises(BadRecord, match="is damaged, or not compressed with"):
        content(suffix, behind)
    with pytest.raises(BadRecord, match="is damaged, or not compressed with"):
        content(suffix, compressed(suffix, b"abc") + behind)


@pytest.mark.parametrize("suffix", ALL_SUFFIXES)
def test_truncated_compressed_file_is_refused(suffix: str) -> None:
    data = compressed(suffix, CONTENT)
    for kept in (1, 5, 100, len(data) - 1):
        with pytest.raises(BadRecord, match=rf"'file\{suffix}' is cut off.* {kept:,} bytes"):
            content(suffix, data[:kept])


@pytest.mark.max_cases(slow=2)
@pytest.mark.slow
@pytest.mark.parametrize("suffix", ALL_SUFFIXES)
def test_highly_compressed_data_is_decompressed_in_bounded_blocks(suffix: str) -> None:
    data = REFERENCE_COMPRESSORS[suffix](bytes(40 << 20))
    assert max(map(len, codecs.decompressed("file" + suffix, [data]))) <= 33 << 20


def test_file_without_a_codec_suffix_is_not_decompressed() -> None:
    assert content(".txt", CONTENT) == CONTENT
