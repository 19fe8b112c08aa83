"""Merging sorted files into reducer inputs: in byte order, grouped by key, in bounded memory."""

import os
import random
import sys
from collections import defaultdict
from contextlib import ExitStack
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from mapreduce.jsonwire import files, sorting
from mapreduce.jsonwire.files import distribute_keys

LINES = st.lists(st.text(alphabet="ab\t\x01 \xe9", max_size=5).map(str.encode), max_size=30)


def key_of(line: bytes) -> bytes:
    return line.partition(b"\t")[0]


def lines_by_reducer(lines: list[bytes], count: int) -> list[list[bytes]]:
    dealt: list[list[bytes]] = [[] for _ in range(count)]
    for hand, line in distribute_keys([line + b"\n" for line in lines], count):
        dealt[hand].append(line.removesuffix(b"\n"))
    return dealt


@pytest.mark.slow
@given(LINES, st.integers(1, 4))
def test_each_key_goes_to_one_reducer_and_keys_are_spread_evenly(
    lines: list[bytes], count: int
) -> None:
    dealt = lines_by_reducer(sorted(lines), count)
    assert sorted(line for hand in dealt for line in hand) == sorted(lines)
    assert all(hand == sorted(hand) for hand in dealt)
    places = defaultdict(set)
    for place, hand in enumerate(dealt):
        for line in hand:
            places[key_of(line)].add(place)
    assert all(len(places) == 1 for places in places.values())
    keys = [len({key_of(line) for line in hand}) for hand in dealt]
    assert max(keys) - min(keys) <= 1


def test_line_without_a_tab_is_grouped_with_non_adjacent_lines_of_its_key() -> None:
    assert lines_by_reducer([b"a", b"a\x01", b"a\x01\t1", b"a\t1", b"b"], 3) == [
        [b"a", b"a\t1"],
        [b"a\x01", b"a\x01\t1"],
        [b"b"],
    ]


@pytest.fixture
def group(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    """Return a function that groups the given file contents and returns each reducer's input."""
    monkeypatch.chdir(tmp_path)
    (tmp_path / "scratch").mkdir()

    def call(count: int, *contents: bytes) -> list[bytes]:
        names = [f"sorted_{i}" for i in range(len(contents))]
        for name, content in zip(names, contents):
            Path(name).write_bytes(content)
        groups = [f"input_{i}" for i in range(count)]
        files.group(names, groups, "scratch")
        return [Path(name).read_bytes() for name in groups]

    return call


def test_sorted_files_are_merged_and_distributed_to_reducers(group) -> None:
    assert group(2, b"a\t1\nc\t1\n", b"a\t2\nb\t1\n") == [b"a\t1\na\t2\nc\t1\n", b"b\t1\n"]


def test_more_reducers_than_keys_leave_empty_files(group) -> None:
    assert group(3, b"a\t1\n") == [b"a\t1\n", b"", b""]
    assert group(2) == [b"", b""]
    assert group(2, b"", b"") == [b"", b""]


def test_grouping_uses_byte_order_regardless_of_the_locale(group, monkeypatch) -> None:
    monkeypatch.setenv("LC_ALL", "C.UTF-8")
    lines = ["B\t1", "a\t1", "b\t1", "é\t1", "\U0001f600\t1"]
    data = "".join(f"{line}\n" for line in lines).encode()
    assert group(1, data) == [data]


def test_file_that_a_worker_sorted_in_locale_order_is_sorted_again(group) -> None:
    as_in_a_locale = b"a\t1\nB\t1\nb\t1\n"
    assert group(1, as_in_a_locale, b"B\t2\na\t2\n") == [b"B\t1\nB\t2\na\t1\na\t2\nb\t1\n"]


def test_grouping_adds_a_missing_final_newline(group) -> None:
    assert group(1, b"a\t1", b"b\t1") == [b"a\t1\nb\t1\n"]


@pytest.mark.slow
def test_grouping_supports_more_reducers_than_the_open_file_limit(group, monkeypatch) -> None:
    monkeypatch.setattr(files, "BUFFER_BYTES", 5000)
    lines = [b"%05d\t1\n" % i for i in range(3000)]
    random.Random(1).shuffle(lines)
    contents = [b"".join(sorted(lines[i::4])) for i in range(4)]
    given = group(1500, *contents)
    assert given == [b"%05d\t1\n%05d\t1\n" % (i, i + 1500) for i in range(1500)]


def test_unreadable_file_raises_an_error_that_names_the_sort_command(group, tmp_path) -> None:
    (tmp_path / "sorted_0").mkdir()
    with pytest.raises(OSError, match=r"sort.*exit status"):
        files.group(["sorted_0"], ["input_0"], "scratch")


@pytest.mark.slow
def test_grouping_falls_back_to_python_if_the_sort_command_lacks_options(
    group, monkeypatch, tmp_path
) -> None:
    contents = [b"b\nb\x00\t1\na\t2\nb\t1", b"\na\x01\nb\xff\n", b"a\t1\n"]
    expected = group(2, *contents)
    (tmp_path / "sort").write_text(
        "#!/bin/sh\necho \"sort: unrecognized option '$1'\" >&2\nexit 2\n"
    )
    (tmp_path / "sort").chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=os.pathsep)
    assert sorting.sort_command()[0] == sys.executable
    assert group(2, *contents) == expected


def test_lines_that_do_not_fit_into_memory_are_sorted_in_runs(monkeypatch, tmp_path) -> None:
    monkeypatch.setattr(sorting, "BUFFER_BYTES", 100)
    monkeypatch.setattr(sorting, "FAN_IN", 3)
    lines = [b"%d\n" % (number * 7919 % 1000) for number in range(1000)]
    with ExitStack() as held:
        assert list(sorting.sorted_lines(lines, str(tmp_path), held)) == sorted(lines)
