"""Which requests are an application's, and which are bulk work: see `dynamo.protocol.admission`.

Only their sender can tell. To a node, a hundred coalesced puts look like a batch of `multi_put`.
"""

import os
from collections.abc import Collection
from enum import IntEnum, auto

from dynamo.own_keys import DATA, NOT_OF_APPLICATIONS, RECORDS

BULK_KEYS = 100
BULK_BYTES = 1 << 20
"""A multi-key call that reaches one of these is bulk work."""
TASK_VARIABLE = "MAPREDUCE_TASK_PROCESS"
"""The processes of tasks have this in their environment, and so has all that they start."""


class Traffic(IntEnum):
    APPLICATION = auto()
    BULK = auto()
    OTHER = auto()


def is_in_task() -> bool:
    return TASK_VARIABLE in os.environ


def of_key(key: str, in_task: bool = False) -> Traffic:
    """The kind of a single get, put, delete or compare-and-set. A job must not slow itself.

    >>> [of_key(key).name for key in ("cart:7", "file:{4f2a:00000}:00003", "/logs/monday")]
    ['APPLICATION', 'BULK', 'OTHER']
    """
    if key.startswith(NOT_OF_APPLICATIONS):
        return Traffic.BULK if key.startswith(DATA) else Traffic.OTHER
    return Traffic.OTHER if in_task else Traffic.APPLICATION


def of_keys(keys: Collection[str], size_bytes: int = 0, in_task: bool = False) -> Traffic:
    """The kind of a multi-key call, with the size of the values that it writes. A small one is
    an application's if a single call for each of its keys would be."""
    if all(key.startswith(RECORDS) for key in keys):
        return Traffic.OTHER
    if len(keys) >= BULK_KEYS or size_bytes >= BULK_BYTES:
        return Traffic.BULK
    kinds = {of_key(key, in_task) for key in keys}
    if Traffic.BULK in kinds:
        return Traffic.BULK
    return Traffic.OTHER if Traffic.OTHER in kinds else Traffic.APPLICATION


def of_page(prefix: str, is_first: bool) -> Traffic:
    """The kind of a page of a listing."""
    return Traffic.OTHER if is_first or prefix.startswith(RECORDS) else Traffic.BULK
