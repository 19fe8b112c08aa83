"""Classifies requests as application traffic or bulk work, for `dynamo.protocol.admission`.

Only the sender can do this, because to a node a hundred coalesced puts look like one `multi_put`.
"""

import os
from collections.abc import Collection
from enum import IntEnum, auto

from dynamo.own_keys import DATA, NOT_OF_APPLICATIONS, RECORDS

BULK_KEYS = 100
"""The number of keys from which a multi-key call is bulk work."""
BULK_BYTES = 1 << 20
"""The total size of values from which a multi-key call is bulk work."""
TASK_VARIABLE = "MAPREDUCE_TASK_PROCESS"
"""An environment variable that identifies MapReduce task processes and their subprocesses."""


class Traffic(IntEnum):
    APPLICATION = auto()
    BULK = auto()
    OTHER = auto()


def is_in_task() -> bool:
    return TASK_VARIABLE in os.environ


def of_key(key: str, in_task: bool = False) -> Traffic:
    """Classify a single-key get, put, delete or compare-and-set.

    A task's requests are never application traffic, or its job's bulk work would yield to them.

    >>> [of_key(key).name for key in ("cart:7", "file:{4f2a:00000}:00003", "/logs/monday")]
    ['APPLICATION', 'BULK', 'OTHER']
    """
    if key.startswith(NOT_OF_APPLICATIONS):
        return Traffic.BULK if key.startswith(DATA) else Traffic.OTHER
    return Traffic.OTHER if in_task else Traffic.APPLICATION


def of_keys(keys: Collection[str], size_bytes: int = 0, in_task: bool = False) -> Traffic:
    """Classify a multi-key call that writes `size_bytes` of values.

    A small call is application traffic if a single-key call for each of its keys would be.
    """
    if all(key.startswith(RECORDS) for key in keys):
        return Traffic.OTHER
    if len(keys) >= BULK_KEYS or size_bytes >= BULK_BYTES:
        return Traffic.BULK
    kinds = {of_key(key, in_task) for key in keys}
    if Traffic.BULK in kinds:
        return Traffic.BULK
    return Traffic.OTHER if Traffic.OTHER in kinds else Traffic.APPLICATION


def of_page(prefix: str, is_first: bool) -> Traffic:
    """Classify the request for one page of a listing. Only later pages can be bulk work."""
    return Traffic.OTHER if is_first or prefix.startswith(RECORDS) else Traffic.BULK
