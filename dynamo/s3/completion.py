"""Completes a multipart upload by checking its parts and joining them into one file."""

import re
import secrets
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from itertools import pairwise
from typing import NamedTuple

from dynamo import files
from dynamo.errors import DynamoError
from dynamo.files.catalog import calls, conditional, moves, parts
from dynamo.files.catalog.conditional import Condition
from dynamo.files.manifest import Manifest, manifests_among, newest
from dynamo.s3 import checksums, documents, joining, metadata, multipart, names
from dynamo.s3.bodies import Steps
from dynamo.s3.call import Call
from dynamo.s3.errors import S3Error
from dynamo.s3.messages import Reply, whole_number
from dynamo.s3.multipart import MAX_PARTS, MIN_PART_BYTES, Upload, range_of
from dynamo.s3.write_conditions import condition_of
from dynamo.store import Reading

OBJECT_SIZE = "x-amz-mp-object-size"

_TAGS = {name: checksums.tag_of(name) for name in checksums.BY_HEADER}


class Chosen(NamedTuple):
    """A part that the client lists in its CompleteMultipartUpload request."""

    number: int
    etag: str
    checksums: Mapping[str, str]


def complete(call: Call) -> Steps[Reply]:
    request = call.request
    path = names.writable_path(request.bucket, request.key)
    chosen = _parse_parts((yield from documents.receive(call.body)))
    etag = _joined_etag(chosen)
    with condition_of(request.headers) as condition:
        file = _publish(call, path, chosen, etag, condition)
    file = file or _published_before(call, path, etag)
    return documents.reply(
        "CompleteMultipartUploadResult",
        Location=request.raw_path.decode("latin-1"),
        Bucket=request.bucket,
        Key=request.key,
        ETag=f'"{etag}"',
        **checksums.as_elements(checksums.checksum_headers(file.headers)),
    )


def _publish(
    call: Call, path: str, chosen: Sequence[Chosen], etag: str, condition: Condition | None
) -> Manifest | None:
    """Join the chosen parts, publish them as the file `path`, and return its manifest.

    If another request has already completed or aborted the upload, return None and leave
    `path` unchanged. If `condition` does not hold, raise and leave the upload open.
    """
    if not (upload := multipart.find(call)):
        return None
    files.read_target(call.store, path)
    if condition:
        conditional.check(call.store, path, condition)  # refuse before the parts are joined
    try:
        joined = _join(call, upload, chosen, etag)
    except (S3Error, DynamoError):
        if multipart.find(call):
            raise
        joined = None
    if joined:
        parts.publish(call.store, joined, path, condition)
    with suppress(DynamoError):  # the collector deletes any parts that are left behind
        parts.drop(call.store, upload.folder)
    return joined.manifest if joined else None


def _published_before(call: Call, path: str, etag: str) -> Manifest:
    """Return the file that an earlier try of this request published, or raise NoSuchUpload.

    A client repeats its request when the reply is lost.
    """
    for file in manifests_among(call.store.get(path).values[:1]):
        if file.etag == etag:
            return file
    raise multipart.missing(call)


def _join(call: Call, upload: Upload, chosen: Sequence[Chosen], etag: str) -> moves.Link:
    sources = dict(calls.read_all(call.store, (upload.path_of(part.number) for part in chosen)))
    manifests = _checked_parts(upload, chosen, sources)
    size_bytes = sum(len(range_of(part)) for part in manifests)
    declared_size = call.request.headers.get(OBJECT_SIZE, str(size_bytes))
    if whole_number(declared_size, OBJECT_SIZE) != size_bytes:
        raise S3Error("InvalidRequest", f"{OBJECT_SIZE} is wrong: it is {size_bytes}")
    with files.concatenated(call.store, _contents(call, upload, manifests, sources)) as file:
        sums = _checksums(call, upload, manifests, file)
        headers = (*metadata.stored_headers(upload.record), *sums.items())
        return parts.join(call.store, multipart.with_metadata(call, file, etag, headers), sources)


def _parse_parts(document: bytes) -> list[Chosen]:
    listed = documents.parse(document, "CompleteMultipartUpload").findall("Part")
    chosen = [
        Chosen(
            whole_number(fields.get("PartNumber", "").strip(), "PartNumber"),
            fields.get("ETag", "").strip().strip('"'),
            {name: fields[tag] for name, tag in _TAGS.items() if fields.get(tag)},
        )
        for fields in map(documents.fields, listed)
    ]
    if not chosen:
        raise documents.malformed("it names no part")
    if any(part.number >= following.number for part, following in pairwise(chosen)):
        raise S3Error("InvalidPartOrder", "the numbers of the parts must ascend")
    return chosen


def _joined_etag(chosen: Sequence[Chosen]) -> str:
    """Return the file's ETag: the MD5 of the parts' MD5s, then "-" and the number of parts."""
    for part in chosen:
        if part.number > MAX_PARTS or not re.fullmatch(r"[0-9a-f]{32}", part.etag):
            raise _invalid(part)
    digests = bytes.fromhex("".join(part.etag for part in chosen))
    return f"{checksums.md5(digests).hexdigest()}-{len(chosen)}"


def _checked_parts(
    upload: Upload, chosen: Sequence[Chosen], readings: Mapping[str, Reading]
) -> list[Manifest]:
    manifests = []
    for choice in chosen:
        path = upload.path_of(choice.number)
        part = newest(path, readings[path]) if path in readings else None
        if part is None or part.etag != choice.etag:
            raise _invalid(choice)
        if any(dict(part.headers).get(name) != sent for name, sent in choice.checksums.items()):
            raise _invalid(choice)
        manifests.append(part)
    for choice, part in zip(chosen[:-1], manifests):
        if (size_bytes := len(range_of(part))) < MIN_PART_BYTES:
            raise S3Error(
                "EntityTooSmall",
                f"part {choice.number} has {size_bytes:,} bytes; all but the last need "
                f"{MIN_PART_BYTES:,}",
            )
    return manifests


def _invalid(part: Chosen) -> S3Error:
    return S3Error("InvalidPart", f"there is no part {part.number} with this ETag and checksum")


def _contents(
    call: Call, upload: Upload, manifests: Sequence[Manifest], sources: dict[str, Reading]
) -> Iterator[Manifest]:
    """Return the manifests whose concatenation is the content of the completed file.

    If a copied part uses only some of an extent, those bytes are stored again as a temporary
    file, which is added to `sources`.
    """
    store = call.store

    def store_again(piece: joining.Piece) -> Manifest:
        path = upload.path_of(10**19 + secrets.randbits(63))  # beyond all real part numbers
        with files.Writer(store) as writer:
            for block in files.read_range(store, piece.covering, *piece[2:]):
                writer.write(block)
        writer.publish(path)
        sources[path] = store.get(path)
        return writer.manifest

    spans = zip(manifests, map(range_of, manifests))
    pieces = (
        piece
        for part, span in spans
        for piece in joining.pieces_of(store, part, span.start, span.stop)
    )
    return joining.as_files(pieces, store_again)


def _checksums(
    call: Call, upload: Upload, manifests: Sequence[Manifest], file: Manifest
) -> dict[str, str]:
    """Return the checksums to store with the completed file, by header name.

    If the request contains checksums, verify and return them. Otherwise return the checksum
    that CreateMultipartUpload asked for, provided that the parts' checksums determine it.
    """
    if sent := checksums.checksum_headers(call.request.headers.items()):
        return {
            name: _verify_checksum(call, name, value, manifests, file)
            for name, value in sent.items()
        }
    name = checksums.asked_for(upload.record)
    default_kind = checksums.FULL_OBJECT if name.endswith("crc64nvme") else checksums.COMPOSITE
    kind = upload.record.get(checksums.TYPE, default_kind).upper()
    return {name: value} if (value := _from_parts(name, kind, manifests)) else {}


def _verify_checksum(
    call: Call, name: str, sent: str, manifests: Sequence[Manifest], file: Manifest
) -> str:
    """Verify a checksum that the client sent for the completed file, and return its full form.

    The client may omit the number of parts from a composite checksum. The file is read only
    if its checksum can't be computed from the parts' checksums.
    """
    composite = _from_parts(name, checksums.COMPOSITE, manifests)
    if composite and sent in (composite, composite.partition("-")[0]):
        return composite
    blocks = files.read_range(call.store, file, 0, file.size_bytes)
    whole = _from_parts(name, checksums.FULL_OBJECT, manifests) or checksums.compute(name, blocks)
    checksums.check(name, sent, whole)
    return whole


def _from_parts(name: str, kind: str, manifests: Sequence[Manifest]) -> str:
    """Compute the file's checksum from its parts' checksums, or return "" if that is impossible."""
    part_checksums = [dict(part.headers).get(name, "") for part in manifests]
    if not all(part_checksums):
        return ""
    if kind == checksums.COMPOSITE:
        return checksums.composite(name, part_checksums)
    return checksums.combined(name, part_checksums, [part.size_bytes for part in manifests])
