"""Verifies AWS Signature Version 4, in the Authorization header or in a presigned URL.

The client derives a key from its secret, the day and the region, and signs a digest of the method,
the URL, some headers and the hash of the body. The chunks of a body may have signatures too: each
covers the one before it, so they can't be reordered.
"""

import hashlib
import hmac
import re
import time
from collections.abc import Mapping
from dataclasses import dataclass
from datetime import UTC, datetime
from functools import lru_cache
from urllib.parse import quote

from dynamo.s3.conditions import time_of
from dynamo.s3.errors import S3Error
from dynamo.s3.messages import Request

ALGORITHM = "AWS4-HMAC-SHA256"
PAYLOAD = "x-amz-content-sha256"
UNSIGNED = "UNSIGNED-PAYLOAD"
SKEW_S = 15 * 60
MAX_EXPIRES_S = 7 * 24 * 3600
"""The maximum lifetime of a presigned URL."""
PARAMETERS = tuple(
    f"X-Amz-{name}"
    for name in ("Algorithm", "Credential", "Date", "Expires", "SignedHeaders", "Signature")
)

_TIME = "%Y%m%dT%H%M%SZ"
_HEADER = re.compile(
    rf"{ALGORITHM} +Credential=([^, ]+), *SignedHeaders=([^, ]+), *Signature=([^, ]+)"
)
_CREDENTIAL = re.compile(r"([^/]+)/([0-9]{8}/[^/]*/s3/aws4_request)")
_BLANKS = re.compile(r"[ \t]{2,}|\t")
_NO_BYTES = hashlib.sha256().hexdigest()


@dataclass(frozen=True)
class Claim:
    """The signature fields of a request, parsed but not yet verified."""

    access_key: str
    scope: str
    signed_at: str
    signed_headers: str
    signature: str
    payload: str
    """The SHA-256 of the request body, or a keyword such as `UNSIGNED-PAYLOAD`."""


class Signer:
    """Verifies the signatures of a request, of its chunks and of its trailer, in that order."""

    def __init__(self, claim: Claim, secret: str) -> None:
        self._claim = claim
        self._key = _signing_key(secret, claim.scope)
        self._previous = claim.signature

    def check_request(self, request: Request) -> None:
        signed = self._claim.signed_headers.split(";")
        for name in ("host", *(name for name in request.headers if name.startswith("x-amz-"))):
            if name not in signed:
                raise S3Error("AccessDenied", f"the header {name} is not signed")
        # Most clients sign the path in its canonical form, and some as they send it.
        for path in (quote(request.path), request.raw_path.decode("latin-1")):
            canonical = _canonical(request, path, self._claim).encode("latin-1", "replace")
            if self._is_valid(self._claim.signature, "", hashlib.sha256(canonical).hexdigest()):
                return
        raise _mismatch("the request")

    def check_chunk(self, signature: str, sha256: str) -> None:
        if not self._is_valid(signature, "-PAYLOAD", self._previous, _NO_BYTES, sha256):
            raise _mismatch("a chunk")
        self._previous = signature

    def check_trailer(self, signature: str, trailer: Mapping[str, str]) -> None:
        text = "".join(f"{name}:{value}\n" for name, value in sorted(trailer.items()))
        sha256 = hashlib.sha256(text.encode("latin-1")).hexdigest()
        if not self._is_valid(signature, "-TRAILER", self._previous, sha256):
            raise _mismatch("the trailer")

    def _is_valid(self, signature: str, kind: str, *lines: str) -> bool:
        text = "\n".join([ALGORITHM + kind, self._claim.signed_at, self._claim.scope, *lines])
        expected = hmac.digest(self._key, text.encode(), "sha256").hex()
        return hmac.compare_digest(expected.encode(), signature.encode())


@lru_cache
def _signing_key(secret: str, scope: str) -> bytes:
    key = f"AWS4{secret}".encode()
    for part in scope.split("/"):
        key = hmac.digest(key, part.encode(), "sha256")
    return key


def claim_of(request: Request, now: float) -> Claim:
    """Parse a request's signature fields, and raise if they are missing, malformed or expired.

    The signature itself is verified later, by `Signer`.
    """
    header = request.headers.get("authorization", "")
    if header.startswith("AWS ") or "AWSAccessKeyId" in request.query:
        raise S3Error(
            "InvalidRequest",
            f"signatures of version 2 are not supported; please use {ALGORITHM}, in boto3 with "
            "Config(signature_version='s3v4')",
        )
    if header:
        return _claim_from_header(request, header, now)
    if any(name in request.query for name in PARAMETERS):
        return _claim_from_url(request, now)
    raise S3Error("AccessDenied", "the request is not signed; see `mapreduce keys s3 --help`")


def _claim_from_header(request: Request, header: str, now: float) -> Claim:
    code = "AuthorizationHeaderMalformed"
    headers = request.headers
    if not (match := _HEADER.fullmatch(header)):
        raise S3Error(code, f"expected {ALGORITHM} Credential=, SignedHeaders= and Signature=")
    date = headers.get("x-amz-date") or headers.get("date", "")
    if (at := _time_of(date) or time_of(date)) is None:
        raise S3Error("AccessDenied", "the request has no valid header x-amz-date or Date")
    if abs(at - now) > SKEW_S:
        raise S3Error(
            "RequestTimeTooSkewed",
            f"the request's time differs from the gateway's by {at - now:,.0f} s; the limit is "
            f"{SKEW_S} s, so synchronize the clocks",
        )
    if PAYLOAD not in headers:
        raise S3Error("InvalidRequest", f"the request lacks the header {PAYLOAD}")
    signed_at = time.strftime(_TIME, time.gmtime(at))
    access_key, scope = _credential(match[1], signed_at, code)
    return Claim(access_key, scope, signed_at, match[2], match[3], headers[PAYLOAD])


def _claim_from_url(request: Request, now: float) -> Claim:
    code = "AuthorizationQueryParametersError"
    values = [request.query.get(name, "") for name in PARAMETERS]
    algorithm, credential, signed_at, expires, signed_headers, signature = values
    at = _time_of(signed_at)
    if algorithm != ALGORITHM or at is None or not all(values):
        raise S3Error(code, f"a presigned URL needs valid values of {', '.join(PARAMETERS)}")
    if not re.fullmatch(r"-?[0-9]{1,6}", expires) or int(expires) > MAX_EXPIRES_S:
        raise S3Error(code, f"X-Amz-Expires must be a number of seconds up to {MAX_EXPIRES_S}")
    if not at - SKEW_S <= now < at + int(expires):
        raise S3Error("AccessDenied", f"the URL is valid for {expires} s from {signed_at} only")
    payload = request.headers.get(PAYLOAD) or request.query.get("X-Amz-Content-Sha256", UNSIGNED)
    access_key, scope = _credential(credential, signed_at, code)
    return Claim(access_key, scope, signed_at, signed_headers, signature, payload)


def _credential(text: str, signed_at: str, code: str) -> tuple[str, str]:
    """Split a credential into its access key and its scope, or raise the S3 error `code`."""
    match = _CREDENTIAL.fullmatch(text)
    if not match or not signed_at.startswith(match[2][:8]):
        raise S3Error(code, f"the credential must be KEY/{signed_at[:8]}/REGION/s3/aws4_request")
    return match[1], match[2]


@lru_cache
def _time_of(text: str) -> float | None:
    try:
        return datetime.strptime(text, _TIME).replace(tzinfo=UTC).timestamp()
    except ValueError:
        return None


def _canonical(request: Request, path: str, claim: Claim) -> str:
    query = sorted(
        (quote(name, safe=""), quote(value, safe=""))
        for name, value in request.query.items()
        if name != "X-Amz-Signature"
    )
    headers = "".join(
        f"{name}:{_trimmed(request.headers.get(name, ''))}\n"
        for name in claim.signed_headers.split(";")
    )
    parameters = "&".join(map("=".join, query))
    lines = request.method, path, parameters, headers, claim.signed_headers, claim.payload
    return "\n".join(lines)


def _trimmed(value: str) -> str:
    return _BLANKS.sub(" ", value).strip(" ")


def _mismatch(what: str) -> S3Error:
    return S3Error(
        "SignatureDoesNotMatch",
        f"the signature of {what} is wrong; check the secret key, and that no proxy changes the "
        "request or its header Host",
    )
