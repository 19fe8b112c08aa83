"""Frames of the pickle format are found from any offset, and data is never mistaken for one."""

import threading
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from mapreduce.data.formats.pickled import ESCAPED, MAGIC, MARK
from mapreduce.errors import BadRecord
from tests.mapreduce.data.formats.reads import decoded, encoded, read


@pytest.mark.slow
@given(st.lists(st.tuples(st.text(), st.lists(st.integers() | st.none()))), st.integers(1, 50))
def test_pairs_round_trip_through_the_pickle_format(pairs: list[Any], block_size: int) -> None:
    content = encoded("pickle", pairs)
    assert read("pickle", content, block_sizes=[block_size]) == pairs
    assert decoded("pickle", content) == pairs


def test_many_pairs_are_written_in_several_pickle_frames() -> None:
    pairs = [(number, str(number)) for number in range(10_000)]
    content = encoded("pickle", pairs)
    assert content.count(MAGIC) > 3
    assert read("pickle", content, block_sizes=[1000]) == pairs


@pytest.mark.slow
@pytest.mark.parametrize("inside", [MAGIC, MARK, ESCAPED, MARK + MARK, encoded("pickle", [(1, 2)])])
def test_frame_marker_inside_a_value_does_not_start_a_frame(inside: bytes) -> None:
    frames = [[(frame, inside)] for frame in range(3)]
    pieces = [encoded("pickle", pairs) for pairs in frames]
    content = b"".join(pieces)
    for cut in range(len(content)):
        assert read("pickle", content, [cut], [7]) == [(0, inside), (1, inside), (2, inside)]


@pytest.mark.parametrize("damage", [b"", b"\0\0\0", b"\0\0\0\1aaaab", MAGIC])
def test_a_damaged_pickle_file_is_refused(damage: bytes) -> None:
    content = encoded("pickle", [("a", 1)])
    with pytest.raises(BadRecord, match=r"'file', byte \d+: not a complete frame of the format"):
        read("pickle", (content + damage) if damage else content[:-1])


@pytest.mark.parametrize("cut", range(0, 100, 9))
def test_corrupt_pickle_frame_is_detected_at_any_split_point(cut: int) -> None:
    content = b"".join(encoded("pickle", [(number, "x")]) for number in range(3))
    for at in range(len(content)):
        damaged = bytearray(content)
        damaged[at] ^= 1
        with pytest.raises(BadRecord, match="pickle"):
            read("pickle", bytes(damaged), [cut])


def test_error_names_the_pair_that_cannot_be_pickled() -> None:
    with pytest.raises(BadRecord, match=r"the pair \('lock', <unlocked .* can't be pickled"):
        encoded("pickle", [("a", 1), ("lock", threading.Lock())])


class Gone:
    """A class that a test deletes between pickling and unpickling an instance."""


def test_unpickling_error_names_the_file(monkeypatch: pytest.MonkeyPatch) -> None:
    content = encoded("pickle", [("a", Gone())])
    monkeypatch.delitem(globals(), "Gone")
    with pytest.raises(BadRecord, match=r"'file', byte 0: .* can't be loaded here: AttributeError"):
        read("pickle", content)
