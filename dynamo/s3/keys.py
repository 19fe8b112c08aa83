"""Lists the keys of a bucket in S3's order, grouped by common prefix."""

from collections.abc import Iterator
from itertools import accumulate, islice
from typing import NamedTuple

from msgspec.structs import replace

from dynamo.files.catalog import parts
from dynamo.files.paths import MARKER
from dynamo.options import Listing
from dynamo.s3 import names
from dynamo.store import Store, entries_of
from dynamo.values.groups import end_of, group_of

HIDDEN_NAMES = 2
"""How many entries of a bucket's listing are not S3 keys: its marker and its uploads folder."""


class ListedKey(NamedTuple):
    """A key, or the common prefix of a group of keys."""

    name: str
    is_group: bool
    summary: bytes = b""
    """The file's encoded metadata, if the node sent it with the listing (see `entries_of`)."""


def entries(
    store: Store,
    bucket: str,
    prefix: str = "",
    delimiter: str = "",
    after: str = "",
    expected: int = 1,
) -> Iterator[ListedKey]:
    """Yield a bucket's keys and common prefixes that sort after `after`.

    `expected` is the number of entries that the caller will probably consume.

    The nodes do the grouping if the delimiter is "/". Any other delimiter may occur in the file
    name of a folder marker, which is not part of the S3 key, so this function forms those
    groups. Once a group has filled a page, the listing restarts after that group.
    """
    root = f"/{bucket}/"
    page = Listing(root + prefix, "", "/" * (delimiter == "/"), expected + HIDDEN_NAMES, "etag")
    group = group_of(after, prefix, delimiter)
    repeats = 0
    keys = _keys(store, bucket, page, end_of(group) if group else after)
    while entry := next(keys, None):
        key, summary = entry
        if not (common := group_of(key, prefix, delimiter)):
            yield ListedKey(key, False, summary)
        elif common != group:
            group = common
            repeats = 0
            yield ListedKey(group, True)
        elif (repeats := repeats + 1) == page.expected:
            keys = _keys(store, bucket, page, end_of(group))


def _keys(store: Store, bucket: str, page: Listing, after: str) -> Iterator[tuple[str, bytes]]:
    """Yield the S3 keys, and the common prefixes formed by nodes, each with its summary.

    A folder marker is yielded as the key `FOLDER/`, at that key's position in S3's order.
    """
    root = f"/{bucket}/"
    prefix = page.prefix.removeprefix(root)
    rest = _listed(store, root, replace(page, after=root + after))
    # A batch is one entry shorter than a page, because `_listed` may have dropped the uploads
    # folder from the page.
    while batch := dict(islice(rest, page.expected - 1)):
        for listed, summary in batch.items():
            name = listed.removesuffix("/") if page.delimiter else listed
            key = listed.removesuffix(MARKER) if f"/{listed}".endswith(f"/{MARKER}") else listed
            for folder in _folders_ahead(name):
                if folder > after and folder.startswith(prefix):
                    yield from _folder_entry(store, bucket, folder, batch)
            is_group = name != listed
            is_valid = not name.endswith("/") and names.path_of(bucket, name if is_group else key)
            if key > after and key.startswith(prefix) and is_valid:
                yield key, summary
            after = max(after, key)


def _folder_entry(
    store: Store, bucket: str, folder: str, batch: dict[str, bytes]
) -> Iterator[tuple[str, bytes]]:
    """Yield the key and summary of `folder` if that folder has a marker file.

    `batch` is a part of the listing that begins before the marker's position. The store is
    therefore read only if the batch also ends before that position.
    """
    marker = folder + MARKER
    path = names.path_of(bucket, folder)
    if path and (marker in batch or (next(reversed(batch)) < marker and store.get(path).values)):
        yield folder, batch.get(marker, b"")


def _folders_ahead(key: str) -> list[str]:
    """Return the parent folders of `key` whose marker files the store lists after `key`.

    S3 lists a folder before its contents, so these markers must be looked up ahead of time.

    >>> _folders_ahead("a/b/-c"), _folders_ahead("a/b/c")
    (['a/b/'], [])
    """
    starts = accumulate(len(name) + 1 for name in key.split("/")[:-1])
    return [key[:start] for start in starts if key[start:] < MARKER]


def _listed(store: Store, root: str, page: Listing) -> Iterator[tuple[str, bytes]]:
    """Yield the listed paths, relative to `root`, with their summaries. Skip multipart uploads."""
    uploads = f"{root}{parts.FOLDER}/"
    skipped = 0
    paths = entries_of(store, page)
    while entry := next(paths, None):
        if not entry[0].startswith(uploads):
            yield entry[0].removeprefix(root), entry[1]
        elif (skipped := skipped + 1) == page.expected:
            paths = entries_of(store, replace(page, after=end_of(uploads)))
