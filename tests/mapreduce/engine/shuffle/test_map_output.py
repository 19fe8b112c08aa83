"""Tests that `MapOutput` stores a map attempt's piece descriptions compactly and without loss."""

import random
import tracemalloc

import msgspec
import pytest

from mapreduce.engine.shuffle.map_output import MapOutput, for_reducer
from mapreduce.engine.shuffle.pieces import LineForm, Piece
from mapreduce.features.outcomes import FullResult


def round_trip(pieces) -> FullResult:
    data = msgspec.msgpack.encode(FullResult(pieces=tuple(pieces)))
    return msgspec.msgpack.decode(data, type=FullResult)


@pytest.mark.parametrize("seed", range(20))
def test_serialised_map_output_lists_its_pieces_in_full_and_by_partition(seed):
    draw = random.Random(seed)
    partitions, is_attached = [*range(6), 70_000], draw.random() < 0.3

    def piece(run: int, partition: int) -> Piece:
        records, size_bytes = (draw.choice([0, 9, 2**32 - 1, 2**32]) for _ in range(2))
        lines, is_table = draw.choice([(None, False), (None, True), (LineForm(b",", 2), False)])
        attached = (draw.randbytes(3),) if is_attached else ()
        numbers = partition, run, 1, records, size_bytes
        salt = draw.choice([0, 0, 63])
        return Piece(3, 1_000_001, *numbers, lines, is_table, attached, "types", "job.1:0:1", salt)

    pieces = [piece(run, one) for run in range(3) for one in partitions if draw.random() < 0.7]
    output = round_trip(draw.sample(pieces, len(pieces))).map_output
    assert (list(output), len(output)) == (pieces, len(pieces))
    for partition in *partitions, 6:
        assert list(output.of_partition(partition)) == [
            one for one in pieces if one.partition == partition
        ]


@pytest.mark.slow
@pytest.mark.alone
def test_piece_metadata_takes_about_twelve_bytes_even_with_many_columns():
    types = ",".join(f"column{number}:int64" for number in range(1000))
    pieces = [
        Piece(0, 1, n % 512, n // 512, 1, 1700, 170_000, column_types=types) for n in range(1536)
    ]
    data = msgspec.msgpack.encode(FullResult(pieces=tuple(pieces)))
    first = msgspec.msgpack.decode(data, type=FullResult)
    tracemalloc.start()
    results = [msgspec.msgpack.decode(data, type=FullResult) for _ in range(50)]
    held_bytes, _ = tracemalloc.get_traced_memory()
    tracemalloc.stop()
    assert results[-1] == first
    assert held_bytes / (50 * len(pieces)) < 13.2
    assert len(data) < 12.5 * len(pieces) + len(types)


def test_reducer_receives_only_its_pieces_without_duplicate_column_types():
    def output(index: int, types: str, records: int = 1) -> MapOutput:
        return MapOutput.of(
            Piece(index, 1, n, 0, 1, records, 1, column_types=types) for n in (0, 1)
        )

    outputs = [output(4, "a"), output(3, "b", 0), output(2, "a", 0), output(1, "a"), output(0, "")]
    told = [(one.map_index, one.partition, one.column_types) for one in for_reducer(outputs, 1)]
    assert told == [(0, 1, ""), (1, 1, "a"), (3, 1, "b"), (4, 1, "")]


@pytest.mark.parametrize(
    "pieces",
    [
        {"runs": [[0, b"short"]]},
        {"runs": [[0, bytes(24), False, None, False, [[b"for one of two rows"]]]]},
        [[0, 1, -1, 0, 1, 1, 1]],
    ],
)
def test_decoding_a_result_with_malformed_pieces_fails(pieces):
    with pytest.raises(msgspec.ValidationError):
        msgspec.msgpack.decode(msgspec.msgpack.encode({"pieces": pieces}), type=FullResult)
