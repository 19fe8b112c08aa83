"""Workarounds for the ways in which object stores, such as S3, differ from file systems.

An object in Google Cloud Storage or Azure that has `Content-Encoding: gzip` is not divided among
tasks. One task reads the whole object into memory.

s3fs's option `fixed_upload_size` uploads a file in parts of equal size, which limits the file to
78 GiB.
"""

import contextlib
import gzip
import time
from typing import Any

from fsspec.asyn import sync

from mapreduce.data.codecs import codec_of

_PROTOCOLS = {"s3", "gs", "gcs", "abfs", "az", "oss"}
_GZIP_MAGIC = b"\x1f\x8b"
_POLL_S = 0.5
_COPY_PARTS = 10_000
"""S3's limit on the number of parts in a multipart copy."""
_COPY_PART_BYTES = 50 << 20
"""The default part size of s3fs for a multipart copy."""


def protocols_of(fs: Any) -> set[str]:
    return {fs.protocol} if isinstance(fs.protocol, str) else set(fs.protocol)


def has_buckets(fs: Any) -> bool:
    """Return whether `fs` is an object store, which has buckets but no folders or renames.

    Don't call `makedirs` on one: if the bucket's name is mistyped, that creates a bucket.
    """
    return bool(_PROTOCOLS & protocols_of(fs))


def is_s3(fs: Any) -> bool:
    return "s3" in protocols_of(fs)


def is_encoded(info: dict[str, Any]) -> bool:
    """Return whether a Google or Azure object is stored with `Content-Encoding: gzip`.

    Such an object can't be read in ranges, because it reports its compressed size while the
    libraries return decompressed bytes.
    """
    settings = info.get("content_settings") or {}
    return "gzip" in (info.get("contentEncoding"), settings.get("content_encoding"))


def read_encoded(fs: Any, path: str) -> bytes:
    """Read a whole gzip-encoded object; the result is compressed only for a .gz or .tgz name."""
    content = bytes(fs.cat_file(path))
    is_compressed = content.startswith(_GZIP_MAGIC)
    if codec_of(path) == "gzip" or path.endswith(".tgz"):
        return content if is_compressed else gzip.compress(content, compresslevel=0)
    return gzip.decompress(content) if is_compressed else content


def move(fs: Any, path: str, to: str) -> None:
    """Copy an object, and delete the original once the copy is complete.

    fsspec's `mv` is not used because it makes more requests and ignores a failed delete.
    """
    size_bytes = fs.size(path) if is_s3(fs) else 0
    if size_bytes > _COPY_PARTS * _COPY_PART_BYTES:
        fs.cp_file(path, to, block=-(-size_bytes // _COPY_PARTS))
    else:
        fs.cp_file(path, to)
    if "abfs" in protocols_of(fs):
        _await_copy(fs, to)
    fs.rm_file(path)


def delete_files(fs: Any, path: str) -> None:
    """Delete a folder and its files, one by one if an object store refuses a bulk delete.

    s3fs ignores the objects that a bulk delete has refused, so the folder is listed again.
    """
    with contextlib.suppress(OSError if has_buckets(fs) else FileNotFoundError):
        fs.rm(path, recursive=True)
    fs.invalidate_cache()
    for left in fs.find(path) if has_buckets(fs) else ():
        fs.rm_file(left)


def _await_copy(fs: Any, path: str) -> None:
    """Wait for Azure to finish a background copy, which adlfs does not do."""
    container, name, _ = fs.split_path(path)
    blob = fs.service_client.get_blob_client(container, name)
    while (copy := sync(fs.loop, blob.get_blob_properties).copy).status == "pending":
        time.sleep(_POLL_S)
    if copy.status in ("failed", "aborted"):
        raise OSError(f"the copy to {path!r} has {copy.status}: {copy.status_description}")
