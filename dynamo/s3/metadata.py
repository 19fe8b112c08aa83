"""The S3 metadata of a file: its ETag, and the HTTP headers that are stored with it."""

from collections.abc import Mapping
from email.utils import formatdate

from dynamo.files.manifest import Headers, Manifest
from dynamo.s3.errors import S3Error

KEPT = (
    "cache-control",
    "content-disposition",
    "content-encoding",
    "content-language",
    "content-type",
    "expires",
)
METADATA = "x-amz-meta-"
METADATA_LIMIT_BYTES = 2048
DEFAULT_TYPE = "binary/octet-stream"


def etag_of(manifest: Manifest) -> str:
    """Return the file's ETag in double quotes, as HTTP requires."""
    return f'"{manifest._entity_tag}"'


def stored_headers(headers: Mapping[str, str]) -> Headers:
    """Return the request headers to store with a file: those in `KEPT`, and user metadata."""
    metadata = {name: value for name, value in headers.items() if name.startswith(METADATA)}
    size_bytes = sum(len(name) - len(METADATA) + len(value) for name, value in metadata.items())
    if size_bytes > METADATA_LIMIT_BYTES:
        raise S3Error(
            "MetadataTooLarge",
            f"the metadata has {size_bytes:,} bytes; the limit is {METADATA_LIMIT_BYTES:,}",
        )
    standard = {name: headers.get(name, "") for name in KEPT}
    codings = standard["content-encoding"].split(",")
    standard["content-encoding"] = ",".join(
        c for c in codings if c.strip() != "aws-chunked"
    ).strip()
    return (*(pair for pair in standard.items() if pair[1]), *sorted(metadata.items()))


def headers_of(manifest: Manifest) -> dict[str, str]:
    """Return the headers that describe a file in a reply.

    The stored headers are filtered, because any user can write a manifest with any headers.
    """
    return {
        "content-type": DEFAULT_TYPE,
        **{name: value for name, value in manifest.headers if name.startswith((*KEPT, METADATA))},
        "etag": etag_of(manifest),
        "last-modified": formatdate(int(manifest.modified_at), usegmt=True),
        "accept-ranges": "bytes",
    }
