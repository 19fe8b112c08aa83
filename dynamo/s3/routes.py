"""Maps each request to its S3 call, and lists the parameters and headers that the call supports.

Any other parameter, and any other header that could change the meaning, is refused: a client must
never believe that a condition was checked, or that its file is encrypted.
"""

from collections.abc import Mapping
from functools import lru_cache
from typing import NamedTuple

from dynamo.s3 import (
    bodies,
    buckets,
    checksums,
    completion,
    conditions,
    listing,
    multipart,
    objects,
    unsupported,
    write_conditions,
)
from dynamo.s3.call import Run
from dynamo.s3.errors import not_implemented
from dynamo.s3.messages import Request
from dynamo.s3.metadata import METADATA
from dynamo.s3.signatures import PAYLOAD


class Route(NamedTuple):
    """An S3 call, with its handler and the optional parameters and headers that it supports.

    `form` identifies the call's requests. Its words are the HTTP method, the target ("/",
    "bucket" or "key"), and any URL parameters or header that must be present.
    """

    name: str
    form: str
    run: Run
    parameters: tuple[str, ...] = ()
    headers: tuple[str, ...] = ()


_SOURCE = objects.SOURCE
_LISTING = ("prefix", "delimiter", "encoding-type")
_READ = (*conditions.HEADERS, "range", "if-range")
_COPY = tuple(f"{_SOURCE}-{name}" for name in conditions.HEADERS)
_WRITE = write_conditions.HEADERS
_SUMS = tuple(checksums.BY_HEADER)
_BODY = (*_SUMS, bodies.TRAILER, bodies.DECODED_LENGTH)
_ALGORITHM = checksums.ALGORITHM
_TYPE = checksums.TYPE

ROUTES = (
    Route("ListBuckets", "GET /", buckets.list_all,
          ("prefix", "max-buckets", "continuation-token")),
    Route("CreateBucket", "PUT bucket", buckets.create, (), _BODY),
    Route("HeadBucket", "HEAD bucket", buckets.head),
    Route("DeleteBucket", "DELETE bucket", buckets.delete),
    Route("GetBucketLocation", "GET bucket location", buckets.location),
    Route("GetBucketVersioning", "GET bucket versioning", buckets.versioning),
    Route("GetBucketTagging", "GET bucket tagging", unsupported.setting("NoSuchTagSet", "tags")),
    Route("DeleteBucketTagging", "DELETE bucket tagging", unsupported.delete_tags),
    Route("GetBucketCors", "GET bucket cors",
          unsupported.setting("NoSuchCORSConfiguration", "rules for CORS")),
    Route("GetBucketLifecycleConfiguration", "GET bucket lifecycle",
          unsupported.setting("NoSuchLifecycleConfiguration", "lifecycle rules")),
    Route("GetObjectLockConfiguration", "GET bucket object-lock",
          unsupported.setting("ObjectLockConfigurationNotFoundError", "locks")),
    Route("ListMultipartUploads", "GET bucket uploads", multipart.list_uploads,
          (*_LISTING, "max-uploads", "key-marker", "upload-id-marker")),
    Route("ListObjectsV2", "GET bucket list-type", listing.list_objects_v2,
          (*_LISTING, "max-keys", "continuation-token", "start-after", "fetch-owner")),
    Route("ListObjectVersions", "GET bucket versions", listing.versions,
          (*_LISTING, "max-keys", "key-marker", "version-id-marker")),
    Route("ListObjects", "GET bucket", listing.list_objects, (*_LISTING, "max-keys", "marker")),
    Route("DeleteObjects", "POST bucket delete", objects.delete_many, (), _BODY),
    Route("CreateMultipartUpload", "POST key uploads", multipart.create, (),
          (METADATA, _ALGORITHM, _TYPE)),
    Route("UploadPartCopy", f"PUT key uploadId {_SOURCE}", multipart.copy_part, ("partNumber",),
          (*_COPY, multipart.SOURCE_RANGE)),
    Route("UploadPart", "PUT key uploadId", multipart.put_part, ("partNumber",),
          (*_BODY, _ALGORITHM)),
    Route("CompleteMultipartUpload", "POST key uploadId", completion.complete, (),
          (*_WRITE, *_SUMS, _TYPE, completion.OBJECT_SIZE)),
    Route("AbortMultipartUpload", "DELETE key uploadId", multipart.abort),
    Route("ListParts", "GET key uploadId", multipart.list_parts,
          ("max-parts", "part-number-marker")),
    Route("GetObjectTagging", "GET key tagging", unsupported.get_tags),
    Route("PutObjectTagging", "PUT key tagging", unsupported.put_tags, (), _BODY),
    Route("DeleteObjectTagging", "DELETE key tagging", unsupported.delete_tags),
    Route("ListObjectAnnotations", "GET key annotation", unsupported.list_annotations,
          ("annotation-prefix", "max-annotation-results")),
    Route("GetObjectAttributes", "GET key attributes", objects.attributes, (),
          (objects.ATTRIBUTES, "x-amz-max-parts", "x-amz-part-number-marker")),
    Route("CopyObject", f"PUT key {_SOURCE}", objects.copy, (),
          (*_WRITE, *_COPY, METADATA, objects.DIRECTIVE, _ALGORITHM)),
    Route("PutObject", "PUT key", objects.put, (), (*_WRITE, *_BODY, METADATA, _ALGORITHM)),
    Route("GetObject", "GET key", objects.get, objects.OVERRIDES, _READ),
    Route("HeadObject", "HEAD key", objects.get, objects.OVERRIDES, _READ),
    Route("DeleteObject", "DELETE key", objects.delete),
)  # fmt: skip
"""All supported S3 calls. If several match a request, the first with the longest `form` wins."""

MEANINGFUL = ("x-amz-", "if-", "range", "content-range")
"""The name prefixes of headers that can change the meaning of a request."""
HARMLESS = (
    PAYLOAD,
    "x-amz-api-version",
    checksums.MODE,
    "x-amz-date",
    "x-amz-optional-object-attributes",
    "x-amz-sdk-checksum-algorithm",
    "x-amz-te",
    "x-amz-user-agent",
)
"""Headers that all calls accept, as they only describe the request or ask for optional output."""
DEFAULTS: Mapping[str, tuple[str, ...]] = {
    "x-amz-acl": ("private", "bucket-owner-full-control"),
    "x-amz-bucket-namespace": ("global",),
    "x-amz-bucket-object-lock-enabled": ("false",),
    "x-amz-bypass-governance-retention": ("true", "false"),
    "x-amz-object-annotation-directive": ("copy", "exclude"),
    "x-amz-object-lock-legal-hold": ("off",),
    "x-amz-object-ownership": ("bucketownerenforced",),
    "x-amz-request-payer": ("requester",),
    "x-amz-server-side-encryption-bucket-key-enabled": ("false",),
    "x-amz-storage-class": ("standard",),
    "x-amz-tagging": ("",),
    "x-amz-tagging-directive": ("copy", "replace"),
}
"""Unsupported headers, with the values that are accepted because they change nothing."""


def route_of(request: Request) -> Route:
    if request.key:
        target = "key"
    elif request.bucket:
        target = "bucket"
    else:
        target = "/"
    present = {*request.query, *(request.headers.keys() & {_SOURCE})}
    for route, needed in _routes_for(request.method, target):
        if present.issuperset(needed):
            _check_understood(request, route, needed)
            return route
    raise not_implemented(f"this {request.method} request")


@lru_cache
def _routes_for(method: str, target: str) -> list[tuple[Route, list[str]]]:
    """Return the matching routes, most specific first, with the parameters that each requires."""
    forms = sorted(
        ((route, route.form.split()) for route in ROUTES), key=lambda pair: -len(pair[1])
    )
    return [(route, form[2:]) for route, form in forms if form[:2] == [method, target]]


def _check_understood(request: Request, route: Route, needed: list[str]) -> None:
    unknown = request.query.keys() - {*route.parameters, *needed, "x-id"}
    if request.key and request.query.get("versionId") == "null":  # every file's only version
        unknown.remove("versionId")
    if unknown:
        raise not_implemented(f"the parameter {min(unknown)!r} in a {request.method} request")
    for name, value in request.headers.items():
        if not name.startswith(MEANINGFUL) or name in HARMLESS:
            continue
        kind = METADATA if name.startswith(METADATA) else name
        if kind not in (*route.headers, *needed) and value.lower() not in DEFAULTS.get(name, ()):
            raise not_implemented(f"the header {name} in {route.name}")
