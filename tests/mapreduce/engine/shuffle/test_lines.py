"""Tests that the output lines of executables are grouped and sorted like key-value pairs."""

import functools
import os
import random
import subprocess
import sys
import tempfile
from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from mapreduce.engine import shuffle
from mapreduce.engine.shuffle import blocks as blocks_module
from mapreduce.engine.shuffle.columns import Repeated
from mapreduce.engine.shuffle.lines import collector as linecollector
from mapreduce.engine.shuffle.lines import sort
from mapreduce.engine.shuffle.lines.collector import LineCollector, can_be_sorted
from mapreduce.engine.shuffle.lines.text import LineGroups, LinePairs, Lines, whole_lines
from mapreduce.engine.shuffle.pairs.collector import PairCollector
from mapreduce.engine.shuffle.partitioning import Partitioning
from mapreduce.engine.shuffle.piece_writer import PieceWriter
from mapreduce.engine.shuffle.pieces import LineForm
from mapreduce.errors import BadPair, PieceLost, ScratchFailed
from mapreduce.values.portable_hash import partition_of
from tests.mapreduce.engine.shuffle.line_shuffle import TEXTS, Blocks, blocks, plain

TABS = LineForm()


# Lines and pairs ---------------------------------------------------------------------------------


@pytest.mark.parametrize("text", TEXTS.values(), ids=TEXTS)
@pytest.mark.parametrize(("separator", "count"), [(b"\t", 1), (b"\t", 2), (b"::", 1), (b"1", 1)])
def test_lines_are_split_into_pairs_at_the_separator(
    text: bytes, separator: bytes, count: int
) -> None:
    text = text.replace(b"\t", separator) if separator == b"::" else text
    for seed in range(5):
        pairs = LinePairs(whole_lines(blocks(text, seed)), LineForm(separator, count))
        assert list(pairs) == plain(text, separator, count)
    if text:
        lines = Lines(text.removesuffix(b"\n") + b"\n", LineForm(separator, count))
        assert lines.keys() == [key for key, _ in plain(lines.text, separator, count)]


def test_identical_line_values_are_stored_once() -> None:
    keys, values = Lines(b"to\tx y\nbe\tx y\n", TABS).columns()
    assert keys == [b"to", b"be"]
    assert isinstance(values, Repeated)


# Map and reduce ----------------------------------------------------------------------------------


def expected(texts: Sequence[bytes], partitions: int) -> list[list[Any]]:
    groups: defaultdict[bytes, list[bytes | None]] = defaultdict(list)
    for text in texts:
        for key, value in plain(text):
            groups[key].append(value)
    parts: list[list[Any]] = [[] for _ in range(partitions)]
    for key in sorted(groups):
        parts[partition_of(key, partitions)].append((key, groups[key]))
    return parts


some_fields = st.sampled_from([b"", b"a", b"ab", b"a b", b"a\0", b"\0", b"\b", b"\xff", b"\r"])
some_lines = st.lists(st.lists(some_fields, min_size=1, max_size=3).map(b"\t".join), max_size=20)
some_texts = st.lists(
    some_lines.map(lambda lines: b"".join(line + b"\n" for line in lines)), max_size=4
)
ways = st.lists(st.sampled_from([PairCollector, LineCollector]), min_size=4, max_size=4)


@given(some_texts, st.integers(1, 3), ways, st.sampled_from([80, 1 << 20]))
def test_lines_are_grouped_by_sorted_key_with_values_in_emission_order(
    texts: list[bytes], partitions: int, how: list[type], memory_bytes: int
) -> None:
    stored = Blocks()
    pieces = [
        piece
        for index, (text, way) in enumerate(zip(texts, how))
        for piece in stored.collect(index, partitions, text, way, memory_bytes=memory_bytes)
    ]
    found = [
        [(key, list(values)) for key, values in stored.grouped(pieces, partition)]
        for partition in range(partitions)
    ]
    assert found == expected(texts, partitions)


def numbered(count: int, keys: int = 50) -> bytes:
    return b"".join(b"key%d\t%d\n" % (number * 7 % keys, number) for number in range(count))


def test_many_lines_are_written_in_runs_that_are_merged() -> None:
    stored, text = Blocks(), numbered(3000)
    pieces = stored.collect(0, 1, text, LineCollector, memory_bytes=16_000)
    assert len(pieces) > 10
    assert sum(piece.records for piece in pieces) == 3000
    groups = stored.grouped(pieces)
    assert isinstance(groups, LineGroups)
    counters: Counter[str] = Counter()
    lines = b"".join(groups.texts(counters)).splitlines()
    assert lines == sorted(text.splitlines(), key=lambda line: line.partition(b"\t")[0])
    assert counters["reduce_input_groups"] == 50


def test_lines_are_sorted_by_a_key_of_several_fields() -> None:
    form = LineForm(b".", fields=2)
    text = b"b.1.x\na.10.y\na.9.z\na\na.1\n"
    stored: dict[int, bytes] = {}
    into = {"form": form, "scratch": Path(tempfile.gettempdir())}
    put = lambda *block: stored.update({0: block[3]})  # noqa: E731
    with closing(LineCollector(PieceWriter(0, 1, put), Partitioning(1), **into)) as collector:
        collector.collect(LinePairs([text], form))
        pieces = collector.finish()
    groups = shuffle.grouped(pieces, lambda _: [stored[0]], scratch=Path(tempfile.gettempdir()))
    assert [key for key, _ in groups] == [b"a", b"a.1", b"a.10", b"a.9", b"b.1"]


def test_external_sort_is_used_only_when_installed_and_suited_to_the_lines(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    def can(text: bytes, separator: bytes = b"\t") -> bool:
        return can_be_sorted(LinePairs([text], LineForm(separator)))

    assert can(b"a\t1\nb\t2\n")
    assert can(b"a,1\nb,2\n", b",")
    assert not can(b"a\t1\nb\t1\n")  # Lines with identical values are counted instead of sorted.
    assert not can(b"")
    assert not can(b"a::1\nb::2\n", b"::")
    assert not can(b"a\x001\nb\x002\n", b"\0")
    assert not can_be_sorted([(b"a", b"1"), (b"b", b"2")])
    monkeypatch.setenv("PATH", "")
    assert not can(b"a\t1\nb\t2\n")


OTHER_SORTS = {
    "busybox": "echo \"sort: unrecognized option '$1'\" >&2; exit 1",
    "macOS": 'case "$*" in *--version*) echo "2.3-Apple (195)";; *) exit 2;; esac',
    "uutils": 'case "$*" in *--version*) echo "sort (uutils coreutils) 0.2.2";; *) exit 2;; esac',
    "GNU, before it had batches": """case "$*" in
        *--batch-size*) exit 2;; *--version*) echo "sort (GNU coreutils) 5.93";;
    esac""",
}


@pytest.mark.parametrize("script", OTHER_SORTS.values(), ids=OTHER_SORTS)
def test_lines_are_grouped_in_python_if_the_sort_command_is_incompatible(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, script: str
) -> None:
    texts = [b"b\0x\t2\nb\0a\t1\nb\nb\0x\t0\n", b"b\0a\t\nB\t7\n"]
    stored = Blocks()
    pieces = [
        piece
        for index, text in enumerate(texts)
        for piece in stored.collect(index, 1, text, LineCollector)
    ]
    (tmp_path / "sort").write_text(f"#!/bin/sh\n{script}\n")
    (tmp_path / "sort").chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=os.pathsep)
    assert not can_be_sorted(LinePairs([texts[0]]))
    groups = stored.grouped(pieces)
    assert not isinstance(groups, LineGroups)
    assert [[(key, list(values)) for key, values in groups]] == expected(texts, 1)


def test_peeking_at_the_first_lines_does_not_consume_them() -> None:
    pairs = LinePairs([b"a\t1\nb\t2\n", b"c\t3\n"])
    assert pairs.first().records == 2
    assert [lines.text for lines in pairs.lines()] == [b"a\t1\nb\t2\n", b"c\t3\n"]


# Failures ----------------------------------------------------------------------------------------


@pytest.mark.parametrize("data", [None, b"damaged"])
def test_missing_or_damaged_line_block_raises_piece_lost(data: bytes | None) -> None:
    pieces = Blocks().collect(0, 1, numbered(10), LineCollector)
    with pytest.raises(PieceLost):
        next(shuffle.grouped(pieces, lambda _: [data], scratch=Path(tempfile.gettempdir())))


def test_large_lines_get_separate_blocks_and_an_oversized_line_is_refused(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(blocks_module, "MAX_BLOCK_BYTES", 2000)
    monkeypatch.setattr(blocks_module, "VALUE_LIMIT_BYTES", 4000)
    draw = random.Random(1)
    line = b"large\t" + bytes(draw.choices(range(32, 127), k=3000)) + b"\n"
    stored = Blocks()
    pieces = stored.collect(0, 1, line * 3, LineCollector)
    assert [(piece.blocks, piece.records) for piece in pieces] == [(3, 3)]
    key, values = next(stored.grouped(pieces))
    assert (key, list(values)) == (b"large", [line[6:-1]] * 3)
    with pytest.raises(BadPair, match=r"a single pair of .* its key is \"b'large'\""):
        stored.collect(0, 1, line[:-1] + line[-2:5:-1] + b"\n", LineCollector)


def test_read_error_swallowed_by_user_code_is_raised_again_at_the_next_group() -> None:
    def failing() -> Iterator[bytes]:
        yield b"a\t1\n"
        raise ScratchFailed(Path("run"), "no")

    groups = LineGroups(failing(), TABS)
    _, values = next(groups)
    with pytest.raises(ScratchFailed):
        list(values)
    with pytest.raises(ScratchFailed):
        next(groups)


def test_sort_command_failure_is_reported_with_its_reason(tmp_path: Path) -> None:
    unsorted = tmp_path / "run"
    unsorted.write_bytes(b"b\na\n")
    unsorted.with_suffix(".sorted").mkdir()
    with pytest.raises(ScratchFailed, match=r"`sort` failed with .*[Ii]s a directory"):
        sort.Sorting(unsorted, TABS, 1 << 20).finish()
    with pytest.raises(ScratchFailed, match="`sort` failed with"):
        list(sort.merged([tmp_path / "run", tmp_path / "gone"], TABS))


@pytest.mark.slow
def test_merge_handles_more_files_than_the_open_file_limit(tmp_path: Path) -> None:
    for number in range(100):
        (tmp_path / str(number)).write_bytes(b"key\t%d\n" % number)
    merge = (
        "import sys; from pathlib import Path\n"
        "from mapreduce.engine.shuffle.pieces import LineForm\n"
        "from mapreduce.engine.shuffle.lines.sort import merged\n"
        "files = [Path(sys.argv[1], str(number)) for number in range(100)]\n"
        "sys.stdout.buffer.writelines(merged(files, LineForm()))"
    )
    command = ["bash", "-c", 'ulimit -n 64; exec "$@"', "few", sys.executable, "-c", merge]
    found = subprocess.run([*command, str(tmp_path)], check=True, capture_output=True)
    assert found.stdout == b"".join(b"key\t%d\n" % number for number in range(100))


def test_interrupted_line_collector_leaves_no_files_or_sort_processes(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(linecollector, "RUN_BYTES", 4096)
    started = []
    popen = functools.partial(sort.subprocess.Popen)
    monkeypatch.setattr(
        sort.subprocess, "Popen", lambda *a, **k: started.append(popen(*a, **k)) or started[-1]
    )

    def failing() -> Iterator[bytes]:
        yield numbered(5000)
        yield numbered(10)
        assert list(tmp_path.iterdir())
        raise InterruptedError

    writer = PieceWriter(0, 1, lambda *_: None)
    with (
        pytest.raises(InterruptedError),
        closing(LineCollector(writer, Partitioning(1), form=TABS, scratch=tmp_path)) as collector,
    ):
        collector.collect(LinePairs(failing()))
    assert started
    assert all(process.returncode is not None for process in started)
    assert not list(tmp_path.iterdir())
