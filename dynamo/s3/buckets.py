"""The S3 calls for buckets. A bucket is a top-level folder of the store."""

import re
from weakref import WeakKeyDictionary

from dynamo import files
from dynamo.files import targets
from dynamo.files.catalog import calls, folders, parts
from dynamo.files.manifest import manifests_among, of_small_file
from dynamo.s3 import documents, keys, names
from dynamo.s3.bodies import Steps
from dynamo.s3.call import Call
from dynamo.s3.documents import elements
from dynamo.s3.errors import S3Error, not_implemented
from dynamo.s3.messages import Reply
from dynamo.store import Store

REGION = "us-east-1"
"""The region that the gateway reports, which is clients' default. Signatures may use any region."""
MAX_LISTED_BUCKETS = 10_000


_known_files: WeakKeyDictionary[Store, dict[str, str]] = WeakKeyDictionary()
"""For each bucket without a marker file, the path of a file that last proved that it exists."""


def exists(store: Store, bucket: str) -> bool:
    """Return whether a bucket exists, which means that it contains a marker or any other file.

    The bucket is listed only if a get finds neither its marker nor a remembered file.
    """
    if not (marker := names.marker_of(bucket)):
        return False
    known_files = _known_files.setdefault(store, {})
    if store.get(known_files.get(bucket, marker)).values:
        return True
    known_files.pop(bucket, None)
    if path := next(store.list(f"/{bucket}/", limit=1), ""):
        known_files[bucket] = path
    return bool(path)


def has_marker(store: Store, bucket: str) -> bool:
    marker = names.marker_of(bucket)
    return bool(marker and store.get(marker).values)


def require(store: Store, bucket: str) -> None:
    if not exists(store, bucket):
        raise S3Error("NoSuchBucket", f"there is no bucket {bucket!r}; create it first")


def mark(store: Store, bucket: str) -> None:
    """Write a bucket's marker file, so that the bucket exists even when it is empty.

    Unlike `files.write`, this works even if the bucket has reached its quota.
    """
    marker = names.marker_of(bucket)
    folders.check(store, [marker], adding=False)
    targets.publish_upload(store, marker, of_small_file(b"", store.person), checked=True)
    _known_files.get(store, {}).pop(bucket, None)


def list_all(call: Call) -> Reply:
    """Handle ListBuckets. The cluster's own folders, which begin with `_`, are omitted."""
    query = call.request.query
    limit = call.request.number("max-buckets", MAX_LISTED_BUCKETS)
    top_folders = filter(files.is_folder, files.names_in(call.store, "/"))
    bucket_names = sorted(
        name
        for name in (folder[1:-1] for folder in top_folders)
        if name.startswith(query.get("prefix", "")) and name > query.get("continuation-token", "")
        if names.marker_of(name) and not name.startswith("_") and call.may_use(name)
    )
    markers = {name: names.marker_of(name) for name in bucket_names[:limit]}
    created_at = {
        path: manifest.modified_at
        for path, reading in calls.read_all(call.store, markers.values())
        for manifest in manifests_among(reading.values[:1])
    }
    buckets = [
        elements(Name=name, CreationDate=documents.timestamp(created_at.get(path, 0.0)))
        for name, path in markers.items()
    ]
    return documents.reply(
        "ListAllMyBucketsResult",
        Owner=elements(ID=call.store.person, DisplayName=call.store.person),
        Buckets=elements(Bucket=buckets),
        Prefix=query.get("prefix"),
        ContinuationToken=bucket_names[limit - 1] if 0 < limit < len(bucket_names) else None,
    )


def create(call: Call) -> Steps[Reply]:
    """Handle CreateBucket. As in S3's region us-east-1, an existing bucket is no error."""
    bucket = call.request.bucket
    if data := (yield from documents.receive(call.body)):
        settings = documents.fields(documents.parse(data, "CreateBucketConfiguration"))
        if unknown := settings.keys() - {"LocationConstraint"}:
            raise not_implemented(f"{min(unknown)} for a bucket")
    is_new = not exists(call.store, bucket)
    if is_new and not _is_valid(bucket):
        raise S3Error(
            "InvalidBucketName",
            f"{bucket!r} is not a bucket name: use 3 to 63 lowercase letters, digits, '-' and '.'",
        )
    if is_new:
        mark(call.store, bucket)
    return Reply(headers={"location": f"/{bucket}"} if _is_valid(bucket) else {})


def _is_valid(bucket: str) -> bool:
    """Return whether `bucket` follows S3's rules for bucket names."""
    has_shape = re.fullmatch(r"[a-z0-9][a-z0-9.-]{1,61}[a-z0-9]", bucket)
    return bool(has_shape) and not re.search(r"\.\.|\.-|-\.|^([0-9]+\.){3}[0-9]+$", bucket)


def head(call: Call) -> Reply:
    require(call.store, call.request.bucket)
    return Reply(headers={"x-amz-bucket-region": REGION})


def location(call: Call) -> Reply:
    require(call.store, call.request.bucket)
    return documents.reply("LocationConstraint")


def versioning(call: Call) -> Reply:
    """Handle GetBucketVersioning by answering that versioning was never enabled.

    s3fs and rclone make this call before they delete a bucket.
    """
    require(call.store, call.request.bucket)
    return documents.reply("VersioningConfiguration")


def delete(call: Call) -> Reply:
    """Handle DeleteBucket: delete an empty bucket's open multipart uploads and its marker."""
    store = call.store
    bucket = call.request.bucket
    require(store, bucket)
    if entry := next(keys.entries(store, bucket), None):
        raise S3Error("BucketNotEmpty", f"{bucket!r} still has keys, such as {entry.name!r}")
    for folder in filter(files.is_folder, files.names_in(store, f"/{bucket}/{parts.FOLDER}/")):
        parts.drop(store, folder)
    if (marker := store.get(names.marker_of(bucket))).values:
        files.remove(store, names.marker_of(bucket), marker, purge=True)
    return Reply(204)
