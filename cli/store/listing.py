"""`dynamo ls`: keys by prefix, as a stream or page by page."""

import itertools
import shlex
import sys
from collections.abc import Iterator
from typing import Any

import click
import msgspec

from dynamo.cli.options import config_option, open_store
from dynamo.cli.plain_options import json_option
from dynamo.cli.store.dashed_values import DashedValues
from dynamo.cli.store.request_options import request_options
from dynamo.cli.views import show
from dynamo.config import ClusterConfig
from dynamo.errors import UNDECODABLE
from dynamo.files import Manifest
from dynamo.store import Store
from mapreduce.terminal import safe_name

LISTED_AT_ONCE = 200
"""Keys whose values `ls -l` reads in one call."""

CELLS: show.Cells = {
    "size": lambda entry: show.size(entry["size_bytes"]),
    "modified": lambda entry: show.moment(entry["modified_at"]),
    "writer": lambda entry: entry["writer"],
    "key": lambda entry: entry["key"],
}


@click.command(cls=DashedValues)
@click.argument("prefix", default="/")
@click.option("-l", "--long", "long", is_flag=True, help="Show sizes, times and writers.")
@click.option("--after", default="", metavar="KEY", help="List only keys after KEY.")
@click.option("--limit", type=click.IntRange(min=1), help="List at most this many keys.")
@request_options("n", "r", "timeout_s")
@json_option
@config_option
def ls(
    prefix: str,
    long: bool,
    after: str,
    limit: int | None,
    as_json: bool,
    config: ClusterConfig,
    request: dict[str, Any],
) -> None:
    """List the keys that begin with PREFIX, in order; without PREFIX, all files.

    If there are more keys than --limit, the command for the next page is printed on stderr. With
    --json and --limit the output is an object: `entries`, and `after`, the key for the next --after
    (null on the last page).

    \b
    Examples:
      dynamo ls
      dynamo ls -l /books
      dynamo ls user: --json
      dynamo ls user: --limit 1000 --after user:ann
    """
    last = None
    with open_store(config) as store:
        keys = store.list(prefix, after=after, **request)
        if limit is not None:
            page = list(itertools.islice(keys, limit + 1))
            last = page[limit - 1] if len(page) > limit else None
            keys = iter(page[:limit])
        if as_json:
            found = list(entries(store, keys))
            show.answer(as_json, found if limit is None else {"entries": found, "after": last}, ())
            return
        if long:
            show.echo([show.table(CELLS, entries(store, keys))])
        else:
            # Programs get the exact keys; without `color` click would remove escape sequences.
            for key in map(safe_name, keys) if sys.stdout.isatty() else keys:
                click.echo(key, color=True)
    if last is not None:
        again = shlex.join(["dynamo", "ls", prefix, "--after", last, "--limit", str(limit)])
        click.echo(f"there are more: {safe_name(again)}", err=True)


def entries(store: Store, keys: Iterator[str]) -> Iterator[dict[str, Any]]:
    """Key, size and, for files, time and writer of each key; values are read in batches."""
    while batch := list(itertools.islice(keys, LISTED_AT_ONCE)):
        for key, reading in store.multi_get(batch).items():
            if reading.values:
                yield {"key": key, **_entry(key, reading.values[0])}


def _entry(key: str, value: bytes) -> dict[str, Any]:
    if key.startswith("/"):
        try:
            manifest = msgspec.msgpack.decode(value, type=Manifest)
            return {
                "size_bytes": manifest.size_bytes,
                "modified_at": manifest.modified_at,
                "writer": manifest.writer or None,
            }
        except UNDECODABLE:
            pass  # a plain value under a path
    return {"size_bytes": len(value), "modified_at": None, "writer": None}
