"""Browses the keys of a store: folders of files, keys with a prefix, and one key."""

import itertools
from collections.abc import Iterable, Iterator, Sequence
from typing import Any, NamedTuple
from urllib.parse import urlencode

from dynamo import files
from dynamo.cli.store import listing
from dynamo.cli.store import ring as ring_commands
from dynamo.cli.ui.preview import Preview, preview, wanted_bytes
from dynamo.config import ClusterConfig
from dynamo.errors import CorruptData, DynamoError, FileMissing
from dynamo.options import Listing
from dynamo.own_keys import NOT_BROWSED
from dynamo.store import Store, entries_of

PAGE_ENTRIES = 100
MAX_CURSORS = 10
"""How many pages' cursors a link contains. The limit keeps the links short enough for proxies."""


class FolderItem(NamedTuple):
    """An entry of a listing: a key, or a folder if the name ends with "/"."""

    key: str
    name: str
    size_bytes: int | None
    modified_at: float | None
    writer: str | None = None


class Page(NamedTuple):
    """One page of a listing. `next_after` is the cursor for the next page, or "" at the end."""

    entries: Sequence[FolderItem]
    next_after: str


class Value(NamedTuple):
    """One sibling of a key, with its preview. `modified_at` is None unless it is a file."""

    size_bytes: int
    modified_at: float | None
    preview: Preview
    writer: str = ""


class Item(NamedTuple):
    """The data for a key's page. `explained` is the report of `dynamo explain`."""

    key: str
    values: Sequence[Value]
    explained: dict[str, Any]
    error: str


def page(store: Store, prefix: str, after: str = "") -> Page:
    """List one page of the keys that start with `prefix`, grouping files into folders.

    An empty prefix lists the users' plain keys.
    """
    wanted = Listing(prefix, after, "/" * prefix.startswith("/"), PAGE_ENTRIES + 1, "none")
    stream = entries_of(store, wanted) if prefix else ((key, b"") for key in own_keys(store, after))
    listed = list(itertools.islice(stream, PAGE_ENTRIES + 1))
    shown = [name for name, _ in listed[:PAGE_ENTRIES]]
    keys = (pair for pair in listed[:PAGE_ENTRIES] if not files.is_folder(pair[0]))
    described = {entry["key"]: entry for entry in listing.entries(store, keys)}
    entries = []
    for name in shown:
        entry = described.get(name, {})
        short = name.removeprefix(prefix[: prefix.rfind("/") + 1]) or name
        entries.append(
            FolderItem(name, short, *map(entry.get, ("size_bytes", "modified_at", "writer")))
        )
    has_more = len(listed) > PAGE_ENTRIES
    return Page(entries, shown[-1] if has_more else "")


def page_links(prefix: str, cursors: Sequence[str], next_after: str) -> dict[str, str]:
    """Return the query strings of a listing's first, previous and next page, by their labels.

    The store can't list keys backwards, so `cursors` contains the cursors of the previous pages,
    followed by the cursor of this page.

    >>> page_links("u", ["", "u1"], "u2")["Next page"]
    'at=u&after=&after=u1&after=u2'
    """
    pages: dict[str, Sequence[str]] = {}
    if cursors[-1]:
        pages["First page"] = []
    if cursors[:-1]:
        pages["Previous page"] = cursors[:-1]
    if next_after:
        pages["Next page"] = [*cursors, next_after][-MAX_CURSORS:]
    return {
        label: urlencode({"at": prefix, "after": after}, doseq=True)
        for label, after in pages.items()
    }


def own_keys(store: Store, after: str = "") -> Iterator[str]:
    """Yield the users' plain keys, jumping over the key ranges of files and internal data.

    >>> from dynamo.store import MemoryStore
    >>> store = MemoryStore()
    >>> _ = store.multi_put(dict.fromkeys(["/a", "colour", "file:1", "file:2", "user:1"], b""))
    >>> list(own_keys(store)), list(own_keys(store, after="colour"))
    (['colour', 'user:1'], ['user:1'])
    """
    skipped = True
    while skipped:
        skipped = False
        for key in store.list("", after=after):
            if hidden_prefix := next((p for p in NOT_BROWSED if key.startswith(p)), ""):
                after = f"{hidden_prefix}{chr(0x10FFFF)}"
                skipped = True
                break
            yield key


def contents(store: Store, key: str, sibling: int = 0) -> tuple[int, Iterable[bytes]]:
    """Return the size and the data blocks of a file or plain value. Sibling 0 is the newest.

    Raises `FileMissing` if the key has no such value.
    """
    reading = store.get(key)
    if not 0 <= sibling < len(reading.values):
        raise FileMissing(key)
    try:
        manifest = files.manifests_in(key, reading)[sibling]
    except CorruptData:  # the value is not a manifest, so the key is not a file
        return len(reading.values[sibling]), [reading.values[sibling]]
    return manifest.size_bytes, files.read_range(store, manifest, 0, manifest.size_bytes)


def folders_above(prefix: str) -> list[tuple[str, str]]:
    """Return breadcrumbs for a path: each enclosing folder and its label, from the root down.

    >>> folders_above("/out/wc/part-00000")
    [('/', 'files'), ('/out/', 'out'), ('/out/wc/', 'wc')]
    >>> folders_above("user:")
    []
    """
    if not prefix.startswith("/"):
        return []
    names = prefix.split("/")[1:-1]
    paths = [f"/{'/'.join(names[: count + 1])}/" for count in range(len(names))]
    return [("/", "files"), *zip(paths, names)]


def item(store: Store, config: ClusterConfig, key: str) -> Item:
    """Return a key's siblings and a report on its replicas."""
    # Inspect the replicas first, because read repair would hide their differences.
    explained, _ = ring_commands.explain_key(config, key)
    try:
        return Item(key, _values(store, key), explained, "")
    except DynamoError as error:
        return Item(key, [], explained, str(error))


def _values(store: Store, key: str) -> list[Value]:
    reading = store.get(key)
    if key.startswith("/"):
        try:
            manifests = files.manifests_in(key, reading)
        except CorruptData:  # the key looks like a path, but holds a plain value
            pass
        else:
            return [_file(store, key, manifest) for manifest in manifests]
    return [_plain(key, value) for value in reading.values]


def _plain(key: str, value: bytes) -> Value:
    size_bytes = len(value)
    content = value[: wanted_bytes(key, size_bytes)]
    return Value(size_bytes, None, preview(key, content, size_bytes))


def _file(store: Store, path: str, manifest: files.Manifest) -> Value:
    shown = file_preview(store, path, manifest)
    return Value(manifest.size_bytes, manifest.modified_at, shown, manifest.writer)


def file_preview(store: Store, path: str, manifest: files.Manifest) -> Preview:
    blocks = files.read_range(store, manifest, 0, wanted_bytes(path, manifest.size_bytes))
    return preview(path, b"".join(blocks), manifest.size_bytes)
