"""Helpers that convert between siblings and the encoded records in `StoreCopies` messages."""

from collections.abc import Iterable
from typing import Any

from dynamo.disk import record
from dynamo.protocol.messages import StoreCopies
from dynamo.values.versions import Siblings


def store_copies(id: int, copies: Iterable[tuple[str, Siblings]], **options: Any) -> StoreCopies:
    records = tuple((key, record.of_siblings(siblings)) for key, siblings in copies)
    return StoreCopies(id, records, **options)


def first_copy(message: StoreCopies) -> Siblings:
    return record.decode(message.copies[0][1]).siblings
