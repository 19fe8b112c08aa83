"""The settings of a job that its tasks need, and the base classes of partitioners and
comparators.

The engine's partitioners see only keys, but Hadoop's see the value too. So a partitioner is called
when a pair is written, and its result is stored in front of the key.
"""

from collections import UserDict
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from typing import Any

from mapreduce.api import Pair
from mapreduce.errors import JobError, place_of
from mapreduce.hadoop.names import SAME_NAMES
from mapreduce.hadoop.writables import (
    Rank,
    Ranked,
    Writable,
    WritableComparable,
    rank_of,
)
from mapreduce.values.portable_hash import partition_of


class Configuration(UserDict[str, str]):
    """Properties that are sent with the job to all tasks. A property that Hadoop has renamed is
    known by both names.

    >>> configuration = Configuration({"wordcount.least": "3"})
    >>> configuration.set("wordcount.case", False)
    >>> configuration.get_int("wordcount.least", 1), configuration.get("no", "nothing")
    (3, 'nothing')
    >>> configuration.get_boolean("wordcount.case", True)
    False
    >>> configuration.set("mapred.reduce.tasks", 4)
    >>> configuration["mapreduce.job.reduces"], "mapred.reduce.tasks" in configuration
    ('4', True)
    """

    def __setitem__(self, name: str, value: str) -> None:
        for other in SAME_NAMES.get(name, ()):
            self.data.pop(other, None)
        self.data[name] = value

    def __getitem__(self, name: str) -> str:
        return self.data[self._name_used(name)]

    def __delitem__(self, name: str) -> None:
        del self.data[self._name_used(name)]

    def __contains__(self, name: object) -> bool:
        return self._name_used(name) in self.data

    def _name_used(self, name: Any) -> Any:
        """The name under which a property was set, for any of its names."""
        names = SAME_NAMES.get(name, ())
        return next((one for one in names if one in self.data), name)

    def set(self, name: str, value: object) -> None:
        """Set a property. The value is converted to a string."""
        self[name] = str(value)

    def get_int(self, name: str, default: int) -> int:
        """The property as an int, or `default`. Raises `ValueError` if it is not an int."""
        return int(self.get(name, str(default)))

    def get_float(self, name: str, default: float) -> float:
        """The property as a float, or `default`. Raises `ValueError` if it is not a number."""
        return float(self.get(name, str(default)))

    def get_boolean(self, name: str, default: bool) -> bool:
        """True for "true" and False for "false", in upper or lower case; `default` for other
        values."""
        text = self.get(name, "").strip().lower()
        return text == "true" if text in ("true", "false") else default


class Partitioner:
    """The base of partitioners."""

    def get_partition(self, key: Any, value: Any, num_partitions: int) -> int:
        """Return the partition of a pair that a mapper wrote, from 0 to `num_partitions` - 1. Not
        called if there is only one partition."""
        raise NotImplementedError


class HashPartitioner(Partitioner):
    """The default partitioner. It gives the same partitions on all machines.

    >>> from mapreduce.hadoop import Text
    >>> HashPartitioner().get_partition(Text("whale"), None, 4)
    1
    """

    def get_partition(self, key: Any, value: Any, num_partitions: int) -> int:
        if has_own_hash(type(key)):
            return int(key.hash_code()) % num_partitions
        return partition_of(key.write(), num_partitions)


class TotalOrderPartitioner(Partitioner):
    """Sorts the whole output: all keys of a partition precede those of the next one. The job
    samples its input itself, so it needs no partition file."""


class WritableComparator:
    """The base of sort and grouping comparators."""

    def compare(self, one: Any, other: Any) -> int:
        """Return a negative number if `one` comes first, a positive one if `other` does, and 0 if
        they are equal."""
        raise NotImplementedError


def has_own_hash(kind: type) -> bool:
    return getattr(kind, "hash_code", None) is not WritableComparable.hash_code


@dataclass(frozen=True)
class Settings:
    """The classes of a job, for its tasks."""

    mapper: type
    reducer: type
    combiner: type | None
    map_key: type[WritableComparable]
    map_value: type[Writable]
    output_key: type[Writable]
    output_value: type[Writable]
    partitioner: type[Partitioner] | None = None
    """The user's own partitioner, which gets keys and values. With it, the shuffle's keys are
    `PartitionedKey`s."""
    sort_comparator: type[WritableComparator] | None = None
    grouping_comparator: type[WritableComparator] | None = None
    as_objects: bool = False
    """True if the output format stores objects and not text."""
    bare_key: bool = False
    """True if the output has only keys, as the value class is NullWritable."""

    def sort_rank(self) -> Rank | None:
        """The function that gives the rank of a written key for sorting; None for the natural
        order."""
        if self.sort_comparator is not None:
            return Ranked(self.map_key, self.sort_comparator().compare)
        return rank_of(self.map_key)

    def group_rank(self) -> Rank | None:
        """The function that gives written keys of one group the same rank; None if a group has only
        equal keys."""
        if self.grouping_comparator is not None:
            return Ranked(self.map_key, self.grouping_comparator().compare)
        return self.sort_rank()


# Partitions of pairs -----------------------------------------------------------------------------

PartitionedKey = tuple[int, Any]
"""The number of a partition and a written key. Hadoop's partitioners get keys and values, those of
`mapreduce.Job` only keys. So the partition is computed when a pair is written, and stored in its
key."""


@dataclass(frozen=True)
class PairPartitioner:
    """Converts a pair for the shuffle, with the partition that the user's partitioner returns."""

    user: Partitioner
    partitions: int

    def __call__(self, key: Any, value: Any) -> Pair:
        count = self.partitions
        number = self.user.get_partition(key, value, count) if count > 1 else 0
        if type(number) is not int or not 0 <= number < count:
            raise JobError(
                f"{place_of(self.user.get_partition)} returned {repr(number)[:60]} for the key "
                f"{repr(key)[:60]}: it must return an int from 0 to {count - 1}"
            )
        return (number, key.write()), value.write()


def stored_partition(key: PartitionedKey, partitions: int) -> int:
    return key[0]


@dataclass(frozen=True)
class PartitionedKeyRank:
    """Ranks keys within their partition."""

    rank: Rank

    @property
    def __wrapped__(self) -> Rank:
        return self.rank

    def __call__(self, key: PartitionedKey) -> Any:
        return self.rank(key[1])


def without_partitions(
    groups: Iterable[tuple[PartitionedKey, Iterator[Any]]],
) -> Iterator[tuple[Any, Iterator[Any]]]:
    return ((key, values) for (_, key), values in groups)


@dataclass(frozen=True)
class KeyPartitioner:
    """`HashPartitioner` as a partitioner of `mapreduce.Job`, which gets written keys."""

    kind: type[Writable]

    def partition(self, key: Any, partitions: int) -> int:
        return HashPartitioner().get_partition(self.kind.read_fields(key), None, partitions)
