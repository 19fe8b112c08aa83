"""The formats for whole files, fixed-size records and raw bytes."""

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from mapreduce import Dataset
from mapreduce.data import formats
from mapreduce.data.slices import Slice
from mapreduce.errors import BadRecord, JobError, JobFailed
from tests.mapreduce.data.formats.reads import decoded, encoded, read


def test_a_whole_file_is_one_record() -> None:
    content = "é\r\n\n€".encode()
    assert read("whole", content, block_sizes=[1]) == [("file", "é\r\n\n€")]
    assert read("whole:bytes=yes", b"\xff\n") == [("file", b"\xff\n")]
    assert read("whole:errors=ignore", b"a\xff") == [("file", "a")]
    assert not formats.reading("whole").splittable
    with pytest.raises(BadRecord, match=r"'file', byte 2: not UTF-8"):
        read("whole", b"ab\xff", block_sizes=[1])


class EndlessReader:
    """A reader for a compressed file whose content has no end, not even a newline."""

    blocks = 0

    def read(self, part: Slice, start: int, stop: int) -> Iterator[bytes]:
        while True:
            self.blocks += 1
            yield b"x" * (1 << 20)


@pytest.mark.parametrize(
    ("name", "file_bytes", "blocks"),
    [
        ("whole", 1 << 50, 1),
        ("whole:bytes=yes", 1 << 50, 1),
        ("whole:max_file_mib=2", 100, 3),
        ("whole:max_file_mib=2:bytes=yes", 100, 3),
        ("whole:max_file_mib=2:encoding=utf-16-le", 100, 3),
    ],
)
def test_huge_file_is_refused_before_it_fills_the_memory(
    name: str, file_bytes: int, blocks: int
) -> None:
    reader = EndlessReader()
    part = Slice("film", 0, file_bytes, splittable=False)
    with pytest.raises(JobError, match=r"'film' is larger than .* max_file_mib"):
        next(formats.reading(name).read(part, reader))
    assert reader.blocks == blocks


def test_whole_file_may_be_as_large_as_the_limit() -> None:
    assert read("whole:max_file_mib=1", b"x" * (1 << 20)) == [("file", "x" * (1 << 20))]
    with pytest.raises(JobError, match="max_file_mib is at least 0"):
        formats.reading("whole:max_file_mib=-1")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("of_map", "of_job"),
    [({"on_error": "reject"}, {}), ({}, {"skip_bad_records": 1})],
    ids=["reject", "skip"],
)
def test_file_beyond_the_memory_limit_is_neither_dropped_nor_tried_again(
    tmp_path: Path, of_map: dict[str, Any], of_job: dict[str, Any]
) -> None:
    with (tmp_path / "film").open("wb") as file:
        file.truncate(4 << 30)  # the file is sparse
    films = Dataset.read(tmp_path / "film", format="whole:bytes=yes")
    with pytest.raises(JobFailed, match=r"(?s)map-00000 failed:.*film' is larger than"):
        films.map(len, **of_map).collect(memory_limit_bytes=300 << 20, processes=1, **of_job)


def test_fixed_size_records_may_be_larger_than_blocks_and_slices() -> None:
    content = b"".join(bytes([number]) * 100_000 for number in range(3))
    found = read("fixed:size=100000", content, [10, 99_999, 100_000, 250_000], [1000])
    assert [(at, set(data)) for at, data in found] == [(0, {0}), (100_000, {1}), (200_000, {2})]


@pytest.mark.parametrize("cuts", [[], [2], [9]])
def test_file_with_a_truncated_fixed_size_record_is_refused(cuts: list[int]) -> None:
    with pytest.raises(BadRecord, match="'file', byte 8: the file ends after 3 of the 4 bytes"):
        read("fixed:size=4", b"x" * 11, cuts, [3])


@pytest.mark.parametrize("name", ["fixed", "fixed:size=0", "fixed:size=-1", "fixed:size=many"])
def test_fixed_format_requires_a_positive_size(name: str) -> None:
    with pytest.raises(JobError, match="size"):
        formats.reading(name)


def test_raw_output_concatenates_byte_values() -> None:
    pairs: list[Any] = [("a", b"\xff"), (None, bytearray(b"\n")), (1, b"")]
    assert encoded("raw", pairs) == b"\xff\n"
    with pytest.raises(BadRecord, match=r"the pair \('a', 'text'\) is not bytes.*value.encode"):
        encoded("raw", [("b", b""), ("a", "text")])
    with pytest.raises(JobError, match="raw has no records to read back"):
        decoded("raw", b"\xff")
