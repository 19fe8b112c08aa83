"""Estimates the cost of bulk requests, as the size of a value that takes as long to process."""

import msgspec

from dynamo.protocol.admission.controller import MIN_WINDOW_BYTES
from dynamo.protocol.messages import Get, GetReply, ListKeys, Message, Put, RoundReply
from dynamo.values.versions import values_bytes

BulkRequest = Put | Get | ListKeys

WRITTEN_KEY_BYTES = 16 << 10
READ_KEY_BYTES = 8 << 10
LISTED_KEY_BYTES = 4 << 10
"""The fixed cost of writing, reading or listing one key, in addition to its value's size."""
REQUEST_BYTES = 32 << 10
"""The fixed cost of a bulk request, in addition to the cost of its keys."""


def size_bytes(message: Message) -> int:
    """Return the total size of the values in a client's request or in a reply."""
    if isinstance(message, Put):
        return sum([len(item.value or b"") for item in message.items])
    if isinstance(message, GetReply):
        return sum(map(values_bytes, message.siblings))
    return values_bytes(message.copy) if isinstance(message, RoundReply) else 0


class Costs:
    """Estimates the cost of bulk requests. A get's size is predicted from earlier replies."""

    def __init__(self) -> None:
        self._value_bytes: dict[bytes, int] = {}

    def learn(self, get: Get, reply: GetReply) -> None:
        """Update the estimated value size from a reply. It rises at once, but at most halves."""
        mean_bytes = size_bytes(reply) // max(len(reply.siblings), 1)
        self._value_bytes[_kind(get)] = max(mean_bytes, self._value_bytes.get(_kind(get), 0) // 2)

    def fit(self, request: BulkRequest, window_bytes: float) -> tuple[BulkRequest, int]:
        """Return the request, shortened to fit `window_bytes` if possible, and its cost.

        Gets and listings can be shortened because their clients ask again for the remainder.
        """
        if isinstance(request, Put):
            cost_bytes = len(request.items) * WRITTEN_KEY_BYTES + size_bytes(request)
        elif isinstance(request, Get):
            per_key = READ_KEY_BYTES + self._value_bytes.get(_kind(request), MIN_WINDOW_BYTES)
            keys = request.keys[: max(int(window_bytes // per_key), 1)]
            request = msgspec.structs.replace(request, keys=keys)
            cost_bytes = len(keys) * per_key
        else:
            limit = min(request.limit, int(window_bytes // LISTED_KEY_BYTES))
            request = msgspec.structs.replace(request, limit=limit)
            cost_bytes = max(limit, 0) * LISTED_KEY_BYTES
        return request, REQUEST_BYTES + cost_bytes


def _kind(get: Get) -> bytes:
    """Return the first byte of the get's key, which tells chunks, pieces and manifests apart."""
    return get.key.encode()[:1] if get.keys else b""
