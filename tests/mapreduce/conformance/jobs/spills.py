"""Conformance cases whose map output exceeds the task's memory and spills to disk."""

import itertools
import random
import zlib
from dataclasses import dataclass
from typing import Any

from mapreduce import Job, Mapper, PartitionReducer, Reducer
from tests.mapreduce.conformance.jobs.common import SPILLING, Case, Digest
from tests.mapreduce.conformance.jobs.keys import PLAIN_KEYS, mirrored, numbers


class Expanded(Mapper):
    """A mapper that turns each short input line into 1,500 pairs."""

    def map(self, key, value):
        chosen = random.Random(int(value))
        for place in range(1500):
            number = chosen.randrange(200)
            yield (f"key {number % 50}", number), (number, place, "x" * (number % 40 * 8))


class ExpandedNumbers(Mapper):
    def map(self, key, value):
        chosen = random.Random(int(value))
        for _ in range(2000):
            yield PLAIN_KEYS[chosen.randrange(len(PLAIN_KEYS))], f"{chosen.randrange(1000):150}"


class ExpandedTexts(Mapper):
    def map(self, key, value):
        chosen = random.Random(int(value))
        for _ in range(4000):
            yield chosen.choice(PLAIN_KEYS), "x" * chosen.randrange(1000)


class PieceDigests(PartitionReducer):
    """A partition reducer that reports the size and checksum of each piece, in arrival order."""

    def setup(self):
        self.digests = []

    def reduce(self, piece):
        self.context.count("pieces")
        self.context.emit(piece[0][0], len(piece), to="sizes")
        self.digests.append(zlib.crc32(repr(piece).encode()))
        if len(self.digests) == 1:
            self.context.emit("first", piece[:3])

    def output(self):
        return enumerate(self.digests)

    def cleanup(self):
        yield "pieces", len(self.digests)


@dataclass(frozen=True)
class Tied:
    """A key that sorts neither before nor after a fifth of the other keys."""

    number: int

    def __lt__(self, other):
        return self.number % 5 < other.number % 5


class TiedKeys(Expanded):
    def map(self, key, value):
        return ((Tied(number), record) for (_, number), record in super().map(key, value))


class DigestsInThrees(Reducer):
    """A reducer that reads three keys ahead, and uses only the first 20 values of each key."""

    def reduce_all(self, groups):
        kept = ((key, list(itertools.islice(values, 20))) for key, values in groups)
        while batch := list(itertools.islice(kept, 3)):
            for key, values in batch:
                yield key.number, zlib.crc32(repr(values).encode())


def first_of(key):
    return key[0]


def by_last(value):
    return value[2], -value[1]


def spilling(name: str, **step: Any) -> Case:
    settings = {"mapper": Expanded, "reducer": Digest, "reducers": 2, **step}
    job = Job("spilling", memory_bytes=SPILLING, split_bytes=12, **settings)
    return Case(f"spills, {name}", job, {"in": numbers(7, 20, 100)})


SPILLS = [
    spilling("as they come", reducers=1),
    spilling("secondary sort", group_key=first_of, descending=True, sort_values=by_last),
    spilling("keys and values sorted", sort_key=mirrored, sort_values=True),
    spilling("mixed types", mapper=ExpandedNumbers, reducer=Digest),
    spilling("tied keys", mapper=TiedKeys, reducer=DigestsInThrees, reducers=1),
    Case(
        "spills, whole pieces",
        Job(
            "pieces",
            mapper=ExpandedTexts,
            reducer=PieceDigests,
            reducers=3,
            input_format="whole",  # one map task per file
            outputs={"sizes": "text"},
            split_bytes=1,
            memory_bytes=SPILLING,
        ),
        {f"in/{name}": name.encode() for name in ("3", "14", "15")},
    ),
]
