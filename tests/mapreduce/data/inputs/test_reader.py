"""A slice that is read in many small ranges is fetched only once."""

import io
from itertools import pairwise

import pytest

from dynamo import files
from dynamo.store import MemoryStore
from mapreduce.data import formats, inputs
from mapreduce.data.inputs import InputSpec
from mapreduce.data.inputs.reader import Fetched
from mapreduce.data.slices import Slice

pytestmark = pytest.mark.slow


def test_each_slice_is_fetched_once_and_gives_the_same_lines() -> None:
    store, asked = MemoryStore(), []
    lines = [f"{number} {'x' * (number % 500)}" for number in range(5000)]
    files.write(store, "/in/a", io.BytesIO("\n".join(lines).encode()))
    files.write(store, "/in/b", io.BytesIO(b"to be\nor not\n"))
    splits = inputs.plan("store", [InputSpec("/in")], store, split_bytes=500_000)
    slices = [part for split in splits for part in split.slices]
    reader = inputs.open_reader(store)

    class Asked:
        def read(self, part: Slice, start: int, stop: int):
            asked.append((part.path, start, stop))
            return reader.read(part, start, stop)

    reader.prepare(slices)
    fetched = Fetched(Asked(), slices)
    found = []
    for part in slices:
        cuts = [*range(part.start, part.stop, 9999), part.stop]
        for start, stop in pairwise(cuts):
            is_first = part.starts_record and start == part.start
            place = Slice(part.path, start, stop, is_first, version=part.version)
            for batch in formats.reading("text").read(place, fetched):
                found += [line for _, line in batch.pairs]
    assert found == [*lines, "to be", "or not"]
    whole = [(part.path, part.start, part.stop) for part in slices]
    assert max(asked.count(one) for one in whole) == 1
    assert len(asked) < 12 * len(slices)
