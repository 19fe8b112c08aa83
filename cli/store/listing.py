"""`dynamo ls`: keys by prefix, as a stream or page by page."""

import itertools
import shlex
import sys
from collections.abc import Iterator
from typing import Any

import click

from dynamo.cli.common_options import hide_s3_option, json_option
from dynamo.cli.options import config_option, open_store
from dynamo.cli.store.dashed_values import DashedValues
from dynamo.cli.store.request_options import request_options
from dynamo.cli.views import show
from dynamo.config import ClusterConfig
from dynamo.files.catalog.parts import is_of_gateway
from dynamo.files.listing import summaries
from dynamo.options import PAGE_KEYS, Listing, ReadOptions
from dynamo.store import Store, entries_of
from mapreduce.terminal import safe_name

LISTED_AT_ONCE = 200
"""The batch size in which `ls -l` reads values whose sizes the listing did not include."""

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
@hide_s3_option
@request_options("n", "r", "timeout_s")
@json_option
@config_option
def ls(
    prefix: str,
    long: bool,
    after: str,
    limit: int | None,
    hide_s3: bool,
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
      dynamo ls -l /books --hide-s3
      dynamo ls user: --json
      dynamo ls user: --limit 1000 --after user:ann
    """
    last = None
    with open_store(config) as store:
        expected = PAGE_KEYS if limit is None else limit + 1
        wanted = Listing(prefix, after, "", expected, summary="none" if long or as_json else "")
        listed = entries_of(store, wanted, ReadOptions(**request))
        if hide_s3:
            listed = (entry for entry in listed if not is_of_gateway(entry[0]))
        if limit is not None:
            page = list(itertools.islice(listed, limit + 1))
            last = page[limit - 1][0] if len(page) > limit else None
            listed = iter(page[:limit])
        if as_json:
            rows = list(entries(store, listed))
            show.answer(as_json, rows if limit is None else {"entries": rows, "after": last}, ())
            return
        first = list(itertools.islice(listed, 1))
        if not first and not after and prefix.startswith("/"):
            keys_too = "`dynamo ls ''` lists all keys, not only files"
            click.echo(f"no file begins with {safe_name(prefix)}; {keys_too}", err=True)
        listed = itertools.chain(first, listed)
        if long:
            show.echo([show.table(CELLS, entries(store, listed))])
        else:
            keys = (key for key, _ in listed)
            # Programs get the exact keys; without `color` click would remove escape sequences.
            for key in map(safe_name, keys) if sys.stdout.isatty() else keys:
                click.echo(key, color=True)
    if last is not None:
        options = ["--after", last, "--limit", str(limit), *["--hide-s3"] * hide_s3]
        again = shlex.join(["dynamo", "ls", prefix, *options])
        click.echo(f"there are more: {safe_name(again)}", err=True)


def entries(store: Store, listed: Iterator[tuple[str, bytes]]) -> Iterator[dict[str, Any]]:
    """Yield the name and size of each listed key, and for a file also its time and writer."""
    while batch := list(itertools.islice(listed, LISTED_AT_ONCE)):
        for key, summary in summaries(store, batch, "none").items():
            yield {
                "key": key,
                "size_bytes": summary.size_bytes,
                "modified_at": summary.modified_at,
                "writer": summary.writer or None,
            }
