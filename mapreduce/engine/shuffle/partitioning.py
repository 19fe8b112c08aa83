"""Computes the partitions of many keys at once, and checks what a user's partitioner returns."""

import operator
from collections.abc import Callable, Collection, Iterable
from dataclasses import dataclass
from typing import Any, NamedTuple, TypeVar

from mapreduce.engine.shuffle.ordering import call_for_each
from mapreduce.errors import BadPair, place_of
from mapreduce.values.canonical import has_nan
from mapreduce.values.portable_hash import NAN_KEY, has_partition, is_plain, partitions_of, shape_of

Partition = Callable[[Any, int], int]
"""A partitioner: a function of a key and the number of partitions."""
Item = TypeVar("Item")


class Partitioning(NamedTuple):
    """Assigns keys to partitions.

    `partition` is a custom partitioner. If it has an `each` method, that is called with many
    keys at once. The default is the `portable_hash` of the key, or of its `group_key`.

    >>> Partitioning(3, lambda key, partitions: len(key) % partitions).numbers(["to", "be", "not"])
    [2, 2, 0]
    """

    partitions: int
    partition: Partition | None = None
    group_key: Callable[[Any], Any] | None = None

    @property
    def is_default(self) -> bool:
        """Whether keys are partitioned by the `portable_hash` of the key itself."""
        return self.partition is None and self.group_key is None

    def numbers(self, keys: Collection[Any]) -> list[int]:
        """Compute the partition of each key. Raises `BadPair` for an invalid key or partition."""
        if not keys:
            return []
        if not self.is_default:  # the default hash refuses NaN itself
            _refuse_nan(keys)
        if self.partition is None:
            return self._hash_keys(keys)
        return self._call_partitioner(keys, self.partition)

    def divide(self, items: Iterable[Item], keys: Collection[Any]) -> list[list[Item]]:
        """Return a list of items for each partition. `keys` contains each item's key, in order."""
        parts: list[list[Item]] = [[] for _ in range(self.partitions)]
        for item, number in zip(items, self.numbers(keys)):
            parts[number].append(item)
        return parts

    def _hash_keys(self, keys: Collection[Any]) -> list[int]:
        group_key = self.group_key
        groups = keys if group_key is None else call_for_each(group_key, keys)
        try:
            return partitions_of(groups, self.partitions)
        except TypeError as error:
            group_of = group_key or (lambda key: key)
            bad_pair = BadPair(str(error))
            raise bad_pair._late(lambda pair: not has_partition(group_of(pair[0]))) from error

    def _call_partitioner(self, keys: Collection[Any], function: Partition) -> list[int]:
        each = getattr(function, "each", None)
        if each is not None:
            return each(keys)  # type: ignore[no-any-return]
        partitions = self.partitions
        numbers = call_for_each(function, keys, partitions)
        if set(map(type, numbers)) == {int} and min(numbers) >= 0 and max(numbers) < partitions:
            return numbers
        for key, number in zip(keys, numbers):
            if type(number) is not int or not 0 <= number < partitions:
                raise BadPair(
                    f"the partitioner {place_of(function)} gave {repr(number)[:60]} for the key "
                    f"{repr(key)[:60]}: it must give an int from 0 to {partitions - 1}"
                )._of_key(key)
        return numbers


@dataclass(frozen=True)
class HashPartitioner:
    """A partitioner with a user-defined hash function, like `do_hash` in Repy's MapReduce.

    The partition is the hash modulo the number of partitions. Hashes may be negative.

    >>> where = HashPartitioner(len, 3)
    >>> where.each(["", "to", "whale", "be"])
    [0, 2, 2, 2]
    >>> HashPartitioner(lambda key: -key, 3).each([1, 2, 3, 4])
    [2, 1, 0, 2]
    """

    do_hash: Callable[[Any], Any]
    partitions: int

    def __call__(self, key: Any, partitions: int) -> int:
        return self.each([key])[0]

    def each(self, keys: Collection[Any]) -> list[int]:
        """Compute the partition of each key. Raises `BadPair` for a hash that is not an int."""
        numbers = call_for_each(self.do_hash, keys)
        if set(map(type, numbers)) != {int}:
            numbers = [self._check_hash(key, number) for key, number in zip(keys, numbers)]
        partitions = self.partitions
        return [number % partitions for number in numbers]

    def _check_hash(self, key: Any, number: Any) -> int:
        """Convert other integer types, such as numpy's, to int."""
        try:
            return operator.index(number)
        except TypeError:
            raise BadPair(
                f"do_hash, {place_of(self.do_hash)}, gave {repr(number)[:60]} for the key "
                f"{repr(key)[:60]}: it must return an int"
            )._of_key(key) from None


def _refuse_nan(keys: Collection[Any]) -> None:
    if not is_plain(shape_of(keys)) and any(map(has_nan, keys)):
        raise BadPair(NAN_KEY)._late(lambda pair: has_nan(pair[0]))
