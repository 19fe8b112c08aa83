"""The S3 calls for multipart uploads. All their state is stored as files (see `catalog.parts`).

An upload's *record* is an empty file whose headers hold the key, the headers and the checksum
type of the future file. Each part is a file with its checksums as headers. A copied part
refers to whole extents of its source, and a header gives its byte range within those extents.
The module `completion` joins the parts.
"""

import re
from collections.abc import Iterator, Mapping
from functools import partial
from itertools import islice
from typing import NamedTuple

import msgspec

from dynamo import files
from dynamo.files.catalog import moves, parts
from dynamo.files.manifest import Headers, Manifest, manifests_among
from dynamo.s3 import buckets, checksums, documents, joining, metadata, names, objects
from dynamo.s3.bodies import Steps
from dynamo.s3.call import Call
from dynamo.s3.documents import elements
from dynamo.s3.errors import S3Error
from dynamo.s3.listing import PAGE_KEYS, encoder, manifests_at
from dynamo.s3.messages import Reply
from dynamo.s3.metadata import etag_of
from dynamo.values import groups

MAX_PARTS = 10_000
MIN_PART_BYTES = 5 << 20
SOURCE_RANGE = f"{objects.SOURCE}-range"
CHECKSUM = (checksums.ALGORITHM, checksums.TYPE)
KEY = ":key"
RANGE = ":range"
"""`KEY` and `RANGE` are internal manifest headers. No HTTP header name contains a colon."""


class Upload(NamedTuple):
    """An open multipart upload, whose record and parts are files in `folder`."""

    folder: str
    record: Mapping[str, str]
    """The upload's key, metadata and checksum settings, from the headers of its record file."""

    def path_of(self, number: int) -> str:
        return f"{self.folder}{number:05d}"


def create(call: Call) -> Reply:
    request = call.request
    store = call.store
    path = names.writable_path(request.bucket, request.key)
    names.check_contents(request.key, MIN_PART_BYTES)
    wanted = {name: request.headers[name] for name in CHECKSUM if name in request.headers}
    checksums.asked_for(wanted)  # raises if the algorithm is not supported
    headers = ((KEY, request.key), *metadata.stored_headers(request.headers), *wanted.items())
    buckets.require(store, request.bucket)
    files.read_target(store, path)
    upload_id = parts.new_id()
    with files.Writer(store) as writer:
        pass
    writer.describe("", headers)
    writer.publish(f"{_folder_of(request.bucket, upload_id)}{parts.RECORD}")
    reply = documents.reply(
        "InitiateMultipartUploadResult", Bucket=request.bucket, Key=request.key, UploadId=upload_id
    )
    reply.headers |= wanted
    return reply


def put_part(call: Call) -> Steps[Reply]:
    upload = require(call)
    reply = yield from objects.upload(call, upload.path_of(_number(call)), ())
    _confirm(call, upload)
    return reply


def copy_part(call: Call) -> Reply:
    """Handle UploadPartCopy by referring to the source's chunks.

    No data is read, so the ETag of a range is derived from the source's ETag, and is not the
    MD5 of the bytes.
    """
    upload = require(call)
    path = upload.path_of(_number(call))
    source = objects.source_of(call)
    start, stop = _source_range(call.request.headers.get(SOURCE_RANGE), source.manifest.size_bytes)
    etag = etag_of(source.manifest).strip('"')
    if stop - start < source.manifest.size_bytes or "-" in etag:
        etag = checksums.md5(f"{etag} {start} {stop}".encode()).hexdigest()
    files.read_target(call.store, path)
    pieces = partial(joining.pieces_of, call.store, source.manifest, start, stop)
    first = next((piece.start for piece in pieces()), 0)
    with files.concatenated(call.store, (piece.covering for piece in pieces())) as file:
        part = with_metadata(call, file, etag, ((RANGE, f"{first} {first + stop - start}"),))
        moves.join(call.store, path, part, {source.source: source.reading})
    _confirm(call, upload)
    modified_at = documents.timestamp(part.modified_at)
    return documents.reply("CopyPartResult", ETag=etag_of(part), LastModified=modified_at)


def abort(call: Call) -> Reply:
    parts.drop(call.store, require(call).folder)
    return Reply(204)


def list_parts(call: Call) -> Reply:
    request = call.request
    upload = require(call)
    after = min(request.number("part-number-marker", 0), MAX_PARTS)
    limit = min(request.number("max-parts", PAGE_KEYS), PAGE_KEYS)
    listed = call.store.list(upload.folder, after=upload.path_of(after))
    paths = list(islice((path for path in listed if re.search(r"/[0-9]{5}$", path)), limit + 1))
    part_elements = [
        elements(
            PartNumber=int(path[-5:]),
            LastModified=documents.timestamp(part.modified_at),
            ETag=etag_of(part),
            Size=len(range_of(part)),
            **{
                checksums.tag_of(name): value
                for name, value in checksums.checksum_headers(part.headers).items()
            },
        )
        for path, part in manifests_at(call.store, paths[:limit])
    ]
    return documents.reply(
        "ListPartsResult",
        Bucket=request.bucket,
        Key=request.key,
        UploadId=request.query["uploadId"],
        StorageClass="STANDARD",
        PartNumberMarker=after,
        NextPartNumberMarker=int(paths[:limit][-1][-5:]) if paths[:limit] else after,
        MaxParts=limit,
        IsTruncated=0 < limit < len(paths),
        ChecksumAlgorithm=upload.record.get(checksums.ALGORITHM),
        ChecksumType=upload.record.get(checksums.TYPE),
        Part=part_elements,
    )


class _Listed(NamedTuple):
    """An entry in a list of uploads. If `upload_id` is empty, `key` is a common prefix."""

    key: str
    upload_id: str = ""
    began_at: float = 0.0
    person: str = ""


def list_uploads(call: Call) -> Reply:
    request = call.request
    query = call.request.query
    encode = encoder(call.request)
    buckets.require(call.store, request.bucket)
    key = query.get("key-marker", "")
    upload_id = query.get("upload-id-marker", "")
    after = key, upload_id or groups.LAST
    entries = sorted({entry for entry in _uploads(call) if entry[:2] > after})
    limit = min(request.number("max-uploads", PAGE_KEYS), PAGE_KEYS)
    page = entries[:limit]
    uploads = [
        elements(
            Key=encode(entry.key),
            UploadId=entry.upload_id,
            Initiator=elements(ID=entry.person, DisplayName=entry.person),
            Owner=elements(ID=entry.person, DisplayName=entry.person),
            StorageClass="STANDARD",
            Initiated=documents.timestamp(entry.began_at),
        )
        for entry in page
        if entry.upload_id
    ]
    return documents.reply(
        "ListMultipartUploadsResult",
        Bucket=request.bucket,
        KeyMarker=encode(key),
        UploadIdMarker=upload_id,
        NextKeyMarker=encode(page[-1].key) if page else None,
        NextUploadIdMarker=page[-1].upload_id if page else None,
        Prefix=encode(query.get("prefix", "")),
        Delimiter=encode(query.get("delimiter", "")) or None,
        EncodingType=query.get("encoding-type"),
        MaxUploads=limit,
        IsTruncated=0 < limit < len(entries),
        Upload=uploads,
        CommonPrefixes=[
            elements(Prefix=encode(entry.key)) for entry in page if not entry.upload_id
        ],
    )


def _uploads(call: Call) -> Iterator[_Listed]:
    prefix, delimiter = (call.request.query.get(name, "") for name in ("prefix", "delimiter"))
    folders = files.names_in(call.store, f"/{call.request.bucket}/{parts.FOLDER}/")
    records = filter(parts.folder_of, (folder + parts.RECORD for folder in folders))
    for path, record in manifests_at(call.store, records):
        key = dict(record.headers).get(KEY, "")
        if group := groups.group_of(key, prefix, delimiter):
            yield _Listed(group)
        elif key.startswith(prefix):
            yield _Listed(key, path.split("/")[-2], record.modified_at, record.writer)


def _folder_of(bucket: str, upload_id: str) -> str:
    return f"/{bucket}/{parts.FOLDER}/{upload_id}/"


def find(call: Call) -> Upload | None:
    """Return the open upload that the request names, or None if there is none for its key."""
    request = call.request
    folder = _folder_of(request.bucket, request.query["uploadId"])
    if names.marker_of(request.bucket) and parts.folder_of(folder + parts.RECORD):
        for record in manifests_among(call.store.get(folder + parts.RECORD).values[:1]):
            if record.headers[:1] == ((KEY, request.key),):
                return Upload(folder, dict(record.headers))
    return None


def require(call: Call) -> Upload:
    if upload := find(call):
        return upload
    raise missing(call)


def missing(call: Call) -> S3Error:
    """Return a NoSuchUpload error, or raise NoSuchBucket if the bucket is missing too."""
    buckets.require(call.store, call.request.bucket)
    return S3Error(
        "NoSuchUpload",
        f"{call.request.key!r} has no such upload: it was completed, aborted, or idle for a day",
    )


def _confirm(call: Call, upload: Upload) -> None:
    """Check that the upload is still open after a part was written.

    If it is not, delete its parts and raise, because the request that completed or aborted the
    upload may have missed the new part.
    """
    if not find(call):
        parts.drop(call.store, upload.folder)
        raise missing(call)


def _number(call: Call) -> int:
    if not 1 <= (number := call.request.number("partNumber", 0)) <= MAX_PARTS:
        raise S3Error("InvalidArgument", f"partNumber must be from 1 to {MAX_PARTS:,}")
    return number


def _source_range(text: str | None, size_bytes: int) -> tuple[int, int]:
    if text is None:
        return 0, size_bytes
    match = re.fullmatch(r"bytes=([0-9]{1,19})-([0-9]{1,19})", text)
    if not match or int(match[1]) > int(match[2]):
        raise S3Error("InvalidArgument", f"{SOURCE_RANGE} must be bytes=FIRST-LAST")
    if int(match[2]) >= size_bytes:
        raise S3Error("InvalidRange", f"{text!r} is not a range of a file of {size_bytes:,} bytes")
    return int(match[1]), int(match[2]) + 1


def range_of(part: Manifest) -> range:
    """Return the byte range of the manifest that belongs to the part: all, unless it is a copy."""
    return range(*map(int, dict(part.headers).get(RANGE, f"0 {part.size_bytes}").split()))


def with_metadata(call: Call, file: Manifest, etag: str, headers: Headers) -> Manifest:
    """Return a copy of a manifest with this ETag and these headers, and the caller as writer."""
    return msgspec.structs.replace(file, writer=call.store.person, etag=etag, headers=headers)
