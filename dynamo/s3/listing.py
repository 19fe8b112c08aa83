"""The S3 calls that list a bucket. Nodes send each file's metadata along with the listing."""

import base64
from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import cache, partial
from itertools import islice
from typing import cast
from urllib.parse import quote

from dynamo.errors import BeingPublished
from dynamo.files import publishing
from dynamo.files.listing import summaries
from dynamo.files.manifest import Manifest, manifests_among
from dynamo.files.paths import MARKER
from dynamo.markers import PUBLISHING
from dynamo.s3 import buckets, documents, keys
from dynamo.s3.call import Call
from dynamo.s3.documents import Xml, elements, escaped
from dynamo.s3.errors import S3Error
from dynamo.s3.messages import Reply, Request
from dynamo.store import Store

PAGE_KEYS = 1000
BATCH_FILES = 250
"""The number of manifests that `manifests_at` reads into memory at once."""


def list_objects(call: Call) -> Reply:
    encode = encoder(call.request)
    after = call.request.query.get("marker", "")
    page, _, last = _page(call, after, with_owners=True)
    next_marker = encode(last) if last and call.request.query.get("delimiter") else None
    return documents.reply("ListBucketResult", Marker=encode(after), NextMarker=next_marker, **page)


def list_objects_v2(call: Call) -> Reply:
    query = call.request.query
    encode = encoder(call.request)
    if query["list-type"] != "2":
        raise S3Error("InvalidArgument", "list-type must be 2")
    token = query.get("continuation-token")
    start = query.get("start-after")
    after = _key_in(token) if token else start or ""
    page, count, last = _page(call, after, with_owners=query.get("fetch-owner") == "true")
    return documents.reply(
        "ListBucketResult",
        KeyCount=count,
        StartAfter=start and encode(start),
        ContinuationToken=token,
        NextContinuationToken=base64.urlsafe_b64encode(last.encode()).decode() if last else None,
        **page,
    )


def versions(call: Call) -> Reply:
    """Handle ListObjectVersions. Files are not versioned, so each has the one version `null`."""
    query = call.request.query
    encode = encoder(call.request)
    after = query.get("key-marker", "")
    version = query.get("version-id-marker", "")
    if version not in ("", "null"):
        raise S3Error("InvalidArgument", "version-id-marker must be null")
    page, _, last = _page(call, after, with_owners=True)
    latest = elements(VersionId="null", IsLatest=True)
    return documents.reply(
        "ListVersionsResult",
        KeyMarker=encode(after),
        VersionIdMarker=version,
        NextKeyMarker=encode(last) or None,
        NextVersionIdMarker="null" if last else None,
        Version=[Xml(entry + latest) for entry in cast(list[Xml], page.pop("Contents"))],
        **page | {"Prefix": encode(query.get("prefix", ""))},
    )


def encoder(request: Request) -> Callable[[str], str]:
    """Return the function that encodes keys in the reply to a listing request.

    Clients can ask for URL encoding, because XML can't represent all characters.
    """
    if (encoding := request.query.get("encoding-type")) not in (None, "url"):
        raise S3Error("InvalidArgument", "encoding-type must be url")
    return partial(quote, safe="/") if encoding else str


def manifests_at(store: Store, paths: Iterable[str]) -> Iterator[tuple[str, Manifest]]:
    """Yield each path with its manifest, skipping paths without a file, such as deleted ones."""
    rest = iter(paths)
    while batch := list(islice(rest, BATCH_FILES)):
        for path, reading in store.multi_get(batch).items():
            yield from ((path, manifest) for manifest in manifests_among(reading.values[:1]))


def _page(call: Call, after: str, with_owners: bool) -> tuple[dict[str, object], int, str]:
    """List one page of a bucket.

    Returns:
        The XML fields that all listing calls share, the number of entries, and the name of the
        last entry if more pages follow (otherwise "").
    """
    request = call.request
    store = call.store
    encode = encoder(call.request)
    prefix = request.query.get("prefix", "")
    delimiter = request.query.get("delimiter", "")
    max_keys = request.number("max-keys", PAGE_KEYS)
    limit = min(max_keys, PAGE_KEYS)
    entries = _entries(call, prefix, delimiter, after, limit + 1)
    if not entries:
        buckets.require(store, request.bucket)
    page = entries[:limit]
    last = entries[limit - 1].name if 0 < limit < len(entries) else ""
    contents = _contents(call, [entry for entry in page if not entry.is_group], with_owners)
    groups = [elements(Prefix=encode(entry.name)) for entry in page if entry.is_group]
    # Clients of ListObjects (version 1) don't URL-decode the prefix, so it is sent unencoded
    # unless XML can't represent it.
    is_raw = "list-type" not in request.query and documents.can_hold(prefix)
    fields: dict[str, object] = {
        "Name": request.bucket,
        "Prefix": prefix if is_raw else encode(prefix),
        "Delimiter": encode(delimiter) or None,
        "MaxKeys": max_keys,
        "EncodingType": request.query.get("encoding-type"),
        "IsTruncated": bool(last),
        "Contents": contents,
        "CommonPrefixes": groups,
    }
    return fields, len(contents) + len(groups), last


def _entries(
    call: Call, prefix: str, delimiter: str, after: str, count: int
) -> list[keys.ListedKey]:
    """Return up to `count` entries, waiting briefly for any job that is publishing output there."""
    store = call.store
    bucket = call.request.bucket
    root = f"/{bucket}/"

    def list_once() -> list[keys.ListedKey]:
        return list(
            islice(keys.entries(store, bucket, prefix, delimiter, after, expected=count), count)
        )

    def paths_in(entries: list[keys.ListedKey]) -> list[str]:
        return [root + entry.name for entry in entries]

    # `outside` holds the job output folders whose `_PUBLISHING` marker needs a separate read.
    # The first page of a whole folder needs none, because it would list that marker itself.
    outside = publishing.outputs_of([root + prefix, root + (after or prefix)])
    if not after and (root + prefix).endswith("/"):
        outside.discard((root + prefix).removesuffix("/"))
    try:
        return publishing.listed(
            store,
            list_once,
            paths_in,
            outside,
            is_strict=call.strict_listings,
            spares_s3_clients=True,
        )
    except BeingPublished as error:  # an S3 client must list a folder in order to delete it
        remedy = f"To delete the folder, first delete the object {PUBLISHING} in it"
        raise BeingPublished(f"{error}. {remedy}") from None


def _contents(call: Call, listed: Sequence[keys.ListedKey], with_owners: bool) -> list[Xml]:
    """Return the XML that describes each listed file, skipping keys without a file."""
    # The XML is formatted by hand, because `elements` would take most of a listing's time.
    root = f"/{call.request.bucket}/"
    encode = encoder(call.request)
    key_at = {root + key.name + MARKER * key.name.endswith("/"): key for key in listed}
    file_summaries = summaries(
        call.store, ((path, key.summary) for path, key in key_at.items()), "etag"
    )
    time_of = cache(documents.timestamp)
    owner_of = cache(lambda name: elements(Owner=elements(ID=name, DisplayName=name)))
    return [
        Xml(
            f"<Key>{escaped(encode(key_at[path].name))}</Key>"
            f"<LastModified>{time_of(file.modified_at // 1)}</LastModified>"
            f'<ETag>"{escaped(file.tag)}"</ETag><Size>{file.size_bytes}</Size>'
            f"{owner_of(file.writer) if with_owners else ''}<StorageClass>STANDARD</StorageClass>"
        )
        for path, file in file_summaries.items()
        if file.modified_at is not None
    ]


def _key_in(token: str) -> str:
    try:
        return base64.b64decode(token, b"-_", validate=True).decode()
    except ValueError:
        raise S3Error("InvalidArgument", "the continuation token is not from a listing") from None
