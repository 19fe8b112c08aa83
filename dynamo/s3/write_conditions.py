"""Conditional writes: the headers `If-None-Match: *` and `If-Match`.

The loser of a race between writers receives status 412. S3 may also answer 409, but the client
library obstore takes that to mean "already exists". So the gateway resolves races itself, and
answers 503 only if that takes longer than `PATIENCE_S`.
"""

from collections.abc import Iterator, Mapping
from contextlib import contextmanager

from dynamo.files.catalog.conditional import Condition, Unmet
from dynamo.files.manifest import Manifest
from dynamo.s3.conditions import is_among
from dynamo.s3.errors import S3Error, not_implemented

HEADERS = MATCH, NONE_MATCH = "if-match", "if-none-match"
PATIENCE_S = 20.0
"""How long a conditional write keeps trying. This is shorter than the clients' timeouts.

The gateway then answers 503. The client's retry may fail with 412 because of its own file.
"""


@contextmanager
def condition_of(headers: Mapping[str, str]) -> Iterator[Condition | None]:
    """Yield the request's write condition or None, and turn `Unmet` into the matching S3 error."""
    if headers.get(NONE_MATCH, "*").strip() != "*":
        raise not_implemented("writes with an If-None-Match value other than *")
    condition = Condition(lambda file: _refusal(headers, file) is None, PATIENCE_S)
    try:
        yield condition if headers.keys() & HEADERS else None
    except Unmet as unmet:
        raise _refusal(headers, unmet.found) or unmet from None


def _refusal(headers: Mapping[str, str], file: Manifest | None) -> S3Error | None:
    if MATCH in headers and file is None:
        return S3Error("NoSuchKey", "the key has no file that If-Match could match")
    if MATCH in headers and file and not is_among(file._entity_tag, headers[MATCH]):
        return _failed("If-Match", f'the ETag is "{file._entity_tag}"')
    if NONE_MATCH in headers and file:
        return _failed("If-None-Match", "the key exists")
    return None


def _failed(header: str, why: str) -> S3Error:
    """Return a PreconditionFailed error for a write.

    The error has a `Condition` element, without which s3fs does not raise `FileExistsError`.
    """
    message = f"{header} does not hold: {why}; nothing was written"
    return S3Error("PreconditionFailed", message, details={"Condition": header})
