"""The S3 calls that get, put, copy and delete objects."""

import time
from collections.abc import Iterable
from contextlib import suppress
from functools import partial
from urllib.parse import unquote_to_bytes

import msgspec

from dynamo import files
from dynamo.errors import DynamoError
from dynamo.files.catalog import calls, moves, naming
from dynamo.files.catalog.conditional import Condition
from dynamo.files.manifest import Headers, Manifest, manifests_among
from dynamo.s3 import buckets, checksums, conditions, documents, metadata, names
from dynamo.s3.bodies import Steps
from dynamo.s3.call import Call
from dynamo.s3.documents import elements
from dynamo.s3.errors import S3Error, not_implemented, translated
from dynamo.s3.messages import SLICE_BYTES, Download, Reply, header_of
from dynamo.s3.metadata import etag_of
from dynamo.s3.write_conditions import condition_of
from dynamo.store import Store

SOURCE = "x-amz-copy-source"
DIRECTIVE = "x-amz-metadata-directive"
ATTRIBUTES = "x-amz-object-attributes"
OVERRIDES = tuple(f"response-{name}" for name in metadata.KEPT)
MAX_DELETED_KEYS = 1000


def find(store: Store, bucket: str, key: str) -> moves.Link:
    """Return the path, stored value and manifest of an object, or raise if it does not exist."""
    if path := names.path_of(bucket, key):
        reading = store.get(path)
        for manifest in manifests_among(reading.values[:1]):
            return moves.Link(path, reading, manifest)
    buckets.require(store, bucket)
    raise S3Error("NoSuchKey", f"the bucket {bucket!r} has no key {key!r}")


def get(call: Call) -> Reply:
    """Handle GetObject and HeadObject."""
    request = call.request
    file = find(call.store, request.bucket, request.key).manifest
    headers = metadata.headers_of(file)
    if not conditions.is_modified(request.headers, headers["etag"], file.modified_at):
        return Reply(304, {name: headers[name] for name in ("etag", "last-modified")})
    for name in request.query.keys() & OVERRIDES:
        headers.update([header_of(name.removeprefix("response-"), request.query[name])])
    status = 200
    start = 0
    stop = file.size_bytes
    is_same = request.headers.get("if-range") in (None, headers["etag"], headers["last-modified"])
    if "range" in request.headers and is_same:
        status = 206
        (start, stop) = conditions.range_of(request.headers["range"], file.size_bytes)
        headers["content-range"] = f"bytes {start}-{stop - 1}/{file.size_bytes}"
    elif request.headers.get(checksums.MODE, "").upper() == "ENABLED":
        headers |= checksums.as_headers(checksums.checksum_headers(file.headers))
    headers["content-length"] = str(stop - start)
    if request.method == "HEAD":
        return Reply(status, headers)
    if stop - start > SLICE_BYTES:
        return Reply(status, headers, Download(call.store, file, start, stop))
    return Reply(status, headers, b"".join(files.read_range(call.store, file, start, stop)))


def attributes(call: Call) -> Reply:
    """Handle GetObjectAttributes. ObjectParts is omitted, as files don't record their parts."""
    request = call.request
    file = find(call.store, request.bucket, request.key).manifest
    known = {
        "ETag": etag_of(file).strip('"'),
        "Checksum": elements(**checksums.as_elements(checksums.checksum_headers(file.headers)))
        or None,
        "StorageClass": "STANDARD",
        "ObjectSize": file.size_bytes,
    }
    wanted = request.headers.get(ATTRIBUTES, "").replace(",", " ").split()
    fields = {name: value for name, value in known.items() if name in wanted}
    reply = documents.reply("GetObjectAttributesResponse", **fields)
    reply.headers["last-modified"] = metadata.headers_of(file)["last-modified"]
    return reply


def put(call: Call) -> Steps[Reply]:
    request = call.request
    path = names.writable_path(request.bucket, request.key)
    headers = metadata.stored_headers(request.headers)
    buckets.require(call.store, request.bucket)
    with condition_of(request.headers) as condition:
        reply = yield from upload(call, path, headers, condition)
    reply.headers |= checksums.as_headers(call.body.checksums)
    return reply


def upload(
    call: Call, path: str, headers: Headers, condition: Condition | None = None
) -> Steps[Reply]:
    """Store the request body as the file `path`, with `headers` and the body's checksums.

    If the body is incomplete or fails verification, the chunks written so far are deleted.
    """
    request = call.request
    if "content-length" not in request.headers and "transfer-encoding" not in request.headers:
        raise S3Error("MissingContentLength", "the request lacks the header Content-Length")
    if int(request.headers.get("content-length", files.CHUNK_BYTES)) >= files.CHUNK_BYTES:
        files.read_target(call.store, path)  # refuse an unwritable path before a large upload

    def write(block: bytes) -> None:
        names.check_contents(request.key, len(block))
        writer.write(block)

    with files.Writer(call.store, keep_small=True) as writer:
        yield from call.body.receive(write, partial(writer.pause, SLICE_BYTES))
    writer.describe(call.body.md5.hexdigest(), (*headers, *call.body.checksums.items()))
    writer.publish(path, condition=condition)
    return Reply(headers={"etag": etag_of(writer.manifest), **call.body.checksums})


def copy(call: Call) -> Reply:
    request = call.request
    store = call.store
    path = names.writable_path(request.bucket, request.key)
    directive = request.headers.get(DIRECTIVE, "COPY")
    if directive not in ("COPY", "REPLACE"):
        raise S3Error("InvalidArgument", f"{DIRECTIVE} must be COPY or REPLACE")
    buckets.require(store, request.bucket)
    source = source_of(call)
    if source.source == path and directive == "COPY":
        raise S3Error("InvalidRequest", f"a copy of a key to itself needs {DIRECTIVE}: REPLACE")
    names.check_contents(request.key, source.manifest.size_bytes)
    stored_headers = metadata.stored_headers(
        request.headers if directive == "REPLACE" else dict(source.manifest.headers)
    )
    files.read_target(store, path)
    sums = _checksums_of_copy(call, source.manifest)
    headers = (*stored_headers, *sums.items())
    new = msgspec.structs.replace(
        source.manifest, modified_at=time.time(), writer=call.store.person, headers=headers
    )
    with condition_of(request.headers) as condition:
        moves.link(store, {path: source._replace(manifest=new)}, condition=condition)
    modified_at = documents.timestamp(new.modified_at)
    return documents.reply(
        "CopyObjectResult",
        ETag=etag_of(new),
        LastModified=modified_at,
        **checksums.as_elements(sums),
    )


def _checksums_of_copy(call: Call, source: Manifest) -> dict[str, str]:
    """Return the checksums to store with a copy, which are normally those of the source.

    If the request asks for another algorithm, read the source to compute that checksum.
    """
    kept = checksums.checksum_headers(source.headers)
    wanted = checksums.asked_for(call.request.headers)
    if not wanted or wanted in kept:
        return kept
    blocks = files.read_range(call.store, source, 0, source.size_bytes)
    return {wanted: checksums.compute(wanted, blocks)}


def source_of(call: Call) -> moves.Link:
    """Return the source file of a copy request, after checking access and the copy's conditions."""
    headers = call.request.headers
    named, _, version = headers[SOURCE].partition("?")
    if version not in ("", "versionId=null"):
        raise not_implemented("versions")
    try:
        text = unquote_to_bytes(named.encode("latin-1")).decode()
    except UnicodeError:
        text = ""
    bucket, _, key = text.removeprefix("/").partition("/")
    if not key:
        raise S3Error("InvalidArgument", f"{SOURCE} must be BUCKET/KEY, in URL encoding")
    call.check_access(bucket)
    source = find(call.store, bucket, key)
    wanted = {name: headers.get(f"{SOURCE}-{name}", "") for name in conditions.HEADERS}
    if not conditions.is_modified(wanted, etag_of(source.manifest), source.manifest.modified_at):
        raise conditions.failed("the source is not modified")
    return source


def delete(call: Call) -> Reply:
    for error in _remove(call, [call.request.key]).values():
        raise error
    return Reply(204)


def delete_many(call: Call) -> Steps[Reply]:
    document = documents.parse((yield from documents.receive(call.body)), "Delete")
    objects = [documents.fields(item) for item in document.findall("Object")]
    if not 0 < len(objects) <= MAX_DELETED_KEYS or not all(item.get("Key") for item in objects):
        raise documents.malformed(
            f"it must have 1 to {MAX_DELETED_KEYS:,} objects, each with a key"
        )
    for item in objects:
        if item.keys() - {"Key", "VersionId"} or item.get("VersionId", "null") != "null":
            raise not_implemented("deletes with versions or conditions")
    versions = {item["Key"]: item.get("VersionId") for item in objects}
    failed = _remove(call, versions)
    deleted = [key for key in versions if key not in failed]
    is_quiet = document.findtext("Quiet", "").strip().lower() == "true"
    return documents.reply(
        "DeleteResult",
        Deleted=[elements(Key=key, VersionId=versions[key]) for key in deleted if not is_quiet],
        Error=[
            elements(Key=key, Code=error.code, Message=str(error)) for key, error in failed.items()
        ],
    )


def _remove(call: Call, keys: Iterable[str]) -> dict[str, S3Error]:
    """Delete objects, and return the errors by key. `dynamo undelete` can restore the files."""
    store = call.store
    bucket = call.request.bucket
    has_marker = buckets.has_marker(store, bucket)
    if not has_marker:
        buckets.require(store, bucket)
    key_at = {path: key for key in keys if (path := names.path_of(bucket, key))}
    readings = {
        path: reading
        for path, reading in calls.read_all(store, key_at)
        if manifests_among(reading.values)
    }
    if readings and not has_marker:
        # Write the bucket's marker first, or the bucket would vanish with its last file.
        # A failed write is ignored because deletes must work when the disks are full.
        with suppress(DynamoError):
            buckets.mark(store, bucket)
    _, failed = naming.remove(store, readings)
    return {key_at[path]: translated(error) for path, error in failed.items()}
