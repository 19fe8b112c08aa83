"""Maps S3 buckets and keys to paths in the store.

    s3://BUCKET/KEY        /BUCKET/KEY
    s3://BUCKET/FOLDER/    /BUCKET/FOLDER/.s3-folder, an empty file: the marker of a folder
    s3://BUCKET            the top-level folder, whose marker lets it exist without files

Keys that form no valid path, such as `a//b`, can't be written and are never found.
"""

from dynamo.files.catalog import parts
from dynamo.files.paths import MARKER, is_path
from dynamo.s3.errors import S3Error
from dynamo.store import KEY_LIMIT_BYTES


def path_of(bucket: str, key: str) -> str:
    """Return the store path of an S3 key, or "" if the key is invalid or reserved.

    >>> [path_of("b", key) for key in ("a/b", "a/", "a//b", "../a", "a/.s3-folder")]
    ['/b/a/b', '/b/a/.s3-folder', '', '', '']
    """
    names = key.split("/")
    path = f"/{bucket}/{key}{MARKER * key.endswith('/')}"
    is_reserved = MARKER in names or names[0] == parts.FOLDER
    return path if is_path(path) and _fits(path) and not is_reserved else ""


def writable_path(bucket: str, key: str) -> str:
    if path := path_of(bucket, key):
        return path
    if not _fits(f"/{bucket}/{key}{MARKER * key.endswith('/')}"):
        raise S3Error("KeyTooLongError", f"/BUCKET/KEY is limited to {KEY_LIMIT_BYTES:,} bytes")
    raise S3Error(
        "InvalidArgument",
        f"{key!r} can't name a file in the store: no part between slashes may be empty, '.', '..' "
        f"or {MARKER!r}, and the first may not be {parts.FOLDER!r}",
    )


def marker_of(bucket: str) -> str:
    """Return the path of a bucket's marker file, or "" if `bucket` can't be a folder name."""
    path = f"/{bucket}/{MARKER}"
    return path if is_path(path) and _fits(path) else ""


def check_contents(key: str, size_bytes: int) -> None:
    if key.endswith("/") and size_bytes:
        raise S3Error("InvalidArgument", f"{key!r} ends with a slash, so it must be empty")


def _fits(path: str) -> bool:
    return len(path.encode()) <= KEY_LIMIT_BYTES
