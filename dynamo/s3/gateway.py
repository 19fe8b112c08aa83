"""Authenticates an S3 request, and prepares its call with the permissions of its user."""

import time
from dataclasses import replace
from urllib.parse import urlsplit

from dynamo import addresses
from dynamo.s3 import buckets, checksums, completion, routes, signatures
from dynamo.s3.bodies import Body
from dynamo.s3.call import Call
from dynamo.s3.callers import Callers
from dynamo.s3.errors import S3Error, not_implemented
from dynamo.s3.messages import Request, header_of
from dynamo.s3.routes import Route


class Gateway:
    """Authenticates, routes and authorizes S3 requests.

    `address` is the address that clients use. With `is_local`, the gateway trusts all programs
    on its machine. It then refuses host names other than localhost, because a web page could
    point its own name at this machine (DNS rebinding).
    """

    def __init__(
        self, callers: Callers, address: str, *, is_local: bool, strict_listings: bool = True
    ) -> None:
        self._callers = callers
        self._host = addresses.host_of(address)
        self._is_local = is_local
        self._strict_listings = strict_listings

    def admit(self, signed: Request) -> tuple[Route, Call]:
        """Check a request's signature and permissions, and return its route and its `Call`.

        Raise `S3Error` if the request is refused, or `DynamoError` if the store fails.
        """
        self._check_host(signed.headers.get("host", ""))
        is_form = signed.headers.get("content-type", "").startswith("multipart/form-data")
        if signed.method == "OPTIONS" or (signed.method == "POST" and is_form and not signed.key):
            # Refuse these requests first, because they don't have the usual signature.
            raise not_implemented("CORS and uploads from HTML forms")
        claim = signatures.claim_of(signed, time.time())
        signer = signatures.Signer(claim, self._callers.secret_of(claim.access_key))
        signer.check_request(signed)
        request = _without_signature(signed)
        route = routes.route_of(request)
        caller = self._callers.caller(claim.access_key)
        if request.method not in ("GET", "HEAD") and not caller.may_write:
            name = caller.store.person
            raise S3Error("AccessDenied", f"{name} may not write: that needs the role user")
        # The checksum headers of CompleteMultipartUpload describe the whole file, so the
        # request body must not be checked against them.
        ignored = checksums.BY_HEADER if route.run is completion.complete else ()
        headers = {name: value for name, value in request.headers.items() if name not in ignored}
        body = Body(headers, claim.payload, signer)
        call = Call(request, body, caller.store, self._strict_listings, caller.buckets)
        if route.run is not buckets.list_all:
            call.check_access(request.bucket)
        return route, call

    def _check_host(self, header: str) -> None:
        try:
            host = urlsplit(f"//{header}").hostname or ""
        except ValueError:
            raise S3Error("InvalidURI", "the header Host is invalid") from None
        if host.endswith((f".{self._host}", ".localhost")):
            raise not_implemented("bucket names in the host name: use path-style URLs")
        if self._is_local and host != "localhost" and not addresses.ip_of(host):
            raise S3Error("AccessDenied", f"this cluster has no keys: use the host {self._host}")


def _without_signature(request: Request) -> Request:
    """Remove the signature from a presigned URL, and turn its `x-amz-` parameters into headers."""
    if not request.query:
        return request
    query = {name: v for name, v in request.query.items() if name not in signatures.PARAMETERS}
    moved = [name for name in query if name.lower().startswith("x-amz-")]
    headers = dict(header_of(name, query.pop(name)) for name in moved)
    return replace(request, query=query, headers={**request.headers, **headers})
