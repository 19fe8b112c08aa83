"""Input is read up to the documented limits. Beyond a limit, the error names that limit."""

import io
import itertools
import json
import zipfile

import pytest
import zstandard
from hypothesis import given
from hypothesis import strategies as st

from mapreduce import Job
from mapreduce.data import codecs, formats
from mapreduce.data.formats.json.json_depth import is_deeper
from mapreduce.data.formats.ranges import BlocksReader, whole_file
from mapreduce.errors import BadRecord, JobError
from tests.mapreduce.data.formats.reads import read

MIB = 1 << 20


@pytest.mark.parametrize("name", ["text", "pairs", "csv", "tsv", "jsonlines"])
def test_overlong_line_is_refused_without_reading_all_of_it(name):
    blocks = itertools.repeat(b"x" * MIB, 300)
    with pytest.raises(BadRecord, match=r"'dump', byte 0: .* limit of 256 MiB.*max_line_mib"):
        list(formats.reading(name).read(whole_file("dump"), BlocksReader(blocks)))
    assert len(list(blocks)) == 300 - 257


@pytest.mark.parametrize("cuts", [(), (10,), (MIB, MIB + 3)])
@pytest.mark.parametrize("block_bytes", [70_001, MIB, 4 * MIB])
@pytest.mark.parametrize("end", [b"", b"\nlast\n"])
def test_line_length_limit_does_not_depend_on_splits_and_blocks(cuts, block_bytes, end):
    def lines(length):
        return read("text:max_line_mib=1", b"a\n" + b"x" * length + end, cuts, [block_bytes])

    assert len(lines(MIB)[1][1]) == MIB
    with pytest.raises(BadRecord, match="'file', byte 2: the line is longer"):
        lines(MIB + 1)


@pytest.mark.parametrize("name", ["text:max_line_mib=0", "jsonlines:max_depth=-1"])
def test_line_length_and_depth_limits_must_be_positive(name):
    with pytest.raises(JobError, match="is at least 1"):
        formats.reading(name)


@pytest.mark.slow
@pytest.mark.parametrize(("opening", "closing"), [("[", "]"), ('{"a":', "}")])
def test_job_handles_json_nested_up_to_the_depth_limit(opening, closing, tmp_path):
    def run(depth, input_format="jsonlines"):
        text = f"{opening * depth}1{closing * depth}"
        (tmp_path / "deep").write_text(text)
        job = Job("deep", reducer="list", input_format=input_format)
        assert list(job.run(tmp_path / "deep", runner="inline")) == [(0, [json.loads(text)])]

    run(256)
    run(257, "jsonlines:max_depth=257")
    with pytest.raises(BadRecord, match=r"deep', byte 0: .* limit of 256 levels"):
        run(257)


TEXTS = st.text('[]{}"\\a', max_size=5)


def depth_of(value):
    if isinstance(value, str):
        return 0
    return 1 + max(map(depth_of, value.values() if isinstance(value, dict) else value), default=0)


@pytest.mark.slow
@given(st.recursive(TEXTS, lambda v: st.lists(v) | st.dictionaries(TEXTS, v), max_leaves=8))
def test_brackets_in_json_strings_do_not_count_as_nesting(value):
    text = json.dumps([value]).encode()
    assert is_deeper(text, depth_of(value))
    assert not is_deeper(text, depth_of(value) + 1)


@pytest.mark.slow
def test_nested_archives_are_unpacked_up_to_the_depth_limit(tmp_path):
    def run(depth):
        name, content = "core.txt", b"core\n"
        for _ in range(depth):
            with zipfile.ZipFile(file := io.BytesIO(), "w") as archive:
                archive.writestr(name, content)
            name, content = "shell.zip", file.getvalue()
        (tmp_path / name).write_bytes(content)
        return list(Job("shells").run(tmp_path / name, runner="inline"))

    assert run(16) == [(0, "core")]
    with pytest.raises(BadRecord, match=r"shell\.zip' is nested too deeply: the limit is 16"):
        run(17)


def test_zstd_windows_are_accepted_up_to_two_gigabytes():
    def content(window_log):
        frame = bytearray(zstandard.ZstdCompressor(write_content_size=False).compress(b"text"))
        frame[5] = (window_log - 10) << 3  # RFC 8878, Window_Descriptor
        return b"".join(codecs.decompressed("dump.zst", [bytes(frame)]))

    assert content(31) == b"text"
    with pytest.raises(BadRecord, match=r"window of 'dump\.zst' is larger .* 2 GiB"):
        content(32)
