"""The keys of a bucket, in the order and in the groups of S3's listings."""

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
"""A bucket has its marker and its folder of uploads beside its keys."""


class ListedKey(NamedTuple):
    """A key, or the common prefix of a group of keys."""

    name: str
    is_group: bool
    summary: bytes = b""
    """As in `entries_of`."""


def entries(
    store: Store,
    bucket: str,
    prefix: str = "",
    delimiter: str = "",
    after: str = "",
    expected: int = 1,
) -> Iterator[ListedKey]:
    """The entries that sort after `after`. The caller will probably take `expected` of them.

    Nodes group by slashes. Other delimiters may be in the names of markers, which are not part of
    the keys. So their groups are formed here, and skipped once they have filled a page.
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
    """Keys and the nodes' groups, with their summaries."""
    root = f"/{bucket}/"
    prefix = page.prefix.removeprefix(root)
    rest = _listed(store, root, replace(page, after=root + after))
    while batch := dict(islice(rest, page.expected - 1)):  # the uploads may have been in the page
        for listed, summary in batch.items():
            name = listed.removesuffix("/") if page.delimiter else listed
            key = listed.removesuffix(MARKER) if f"/{listed}".endswith(f"/{MARKER}") else listed
            for folder in _folders_ahead(name):
                if folder > after and folder.startswith(prefix):
                    yield from _marked(store, bucket, folder, batch)
            is_group = name != listed
            is_valid = not name.endswith("/") and names.path_of(bucket, name if is_group else key)
            if key > after and key.startswith(prefix) and is_valid:
                yield key, summary
            after = max(after, key)


def _marked(
    store: Store, bucket: str, folder: str, batch: dict[str, bytes]
) -> Iterator[tuple[str, bytes]]:
    """The key of a folder, if it has a marker. `batch` is a part of the listing that begins before
    that marker, so the store is asked only if it also ends before it."""
    marker = folder + MARKER
    path = names.path_of(bucket, folder)
    if path and (marker in batch or (next(reversed(batch)) < marker and store.get(path).values)):
        yield folder, batch.get(marker, b"")


def _folders_ahead(key: str) -> list[str]:
    """The folders of `key` whose markers the store lists after it, and S3 before it.

    >>> _folders_ahead("a/b/-c"), _folders_ahead("a/b/c")
    (['a/b/'], [])
    """
    starts = accumulate(len(name) + 1 for name in key.split("/")[:-1])
    return [key[:start] for start in starts if key[start:] < MARKER]


def _listed(store: Store, root: str, page: Listing) -> Iterator[tuple[str, bytes]]:
    """What follows `root` in the paths, without the parts of uploads."""
    uploads = f"{root}{parts.FOLDER}/"
    skipped = 0
    paths = entries_of(store, page)
    while entry := next(paths, None):
        if not entry[0].startswith(uploads):
            yield entry[0].removeprefix(root), entry[1]
        elif (skipped := skipped + 1) == page.expected:
            paths = entries_of(store, replace(page, after=end_of(uploads)))
