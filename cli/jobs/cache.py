"""The command `mapreduce cache`: lists and clears the finished work that is kept for reuse."""

import fnmatch
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

import click
from click.core import ParameterSource

from dynamo import keyfiles
from dynamo.cli.common_options import json_option
from dynamo.cli.options import load_config, open_master, unread_config_option
from dynamo.cli.views import show
from dynamo.errors import RequestError, Unreachable
from dynamo.system import lookup
from mapreduce.cluster.connection import Connection
from mapreduce.features.reuse.local.cache_folder import CacheFolder

Listing = dict[str, Any]
"""A cache's size and age limits, and under "jobs" each job's entry count, size and last use."""

_COLUMNS: show.Cells = {
    "job": lambda usage: usage["job"],
    "entries": lambda usage: f"{usage['entries']:,}",
    "size": lambda usage: show.size(usage["size_bytes"]),
    "last used": lambda usage: "in use" if usage.get("in_use") else show.minute(usage["used_at"]),
}


@click.command()
@click.argument(
    "action", type=click.Choice(["list", "clear"]), default="list", metavar="[list|clear]"
)
@click.argument("patterns", nargs=-1, metavar="[JOB...]")
@click.option("--local", is_flag=True, help="Only the cache of runs on this machine.")
@click.option("--cluster", is_flag=True, help="Only the cache of the cluster.")
@click.option("--all-users", is_flag=True,
              help="Clear other users' entries too; for administrators.")  # fmt: skip
@json_option
@unread_config_option
@click.pass_context
def cache(
    ctx: click.Context,
    action: str,
    patterns: tuple[str, ...],
    local: bool,
    cluster: bool,
    all_users: bool,
    as_json: bool,
    config: str,
) -> None:
    """List or clear the finished work that is kept for --reuse.

    This covers the cache on this machine, and the cluster's cache if there is a cluster.ini or a
    key file with addresses.

    JOB is the name of the job that saved the work, or a pattern such as 'wc-*'; the default is all
    jobs. `clear` removes only your own entries, and does not affect running jobs or any output.

    \b
    Examples:
      mapreduce cache
      mapreduce cache list 'wc-*' --json
      mapreduce cache clear wordcount
      mapreduce cache clear --local
    """
    if all_users and (action != "clear" or (local and not cluster)):
        raise RequestError("--all-users is for `mapreduce cache clear` on a cluster")
    is_named = ctx.get_parameter_source("config") is not ParameterSource.DEFAULT
    wants_cluster = cluster or all_users or (not local and (is_named or _has_cluster(config)))
    master = open_master(load_config(ctx, config)) if wants_cluster else None
    folder = CacheFolder.default() if local or not cluster else None
    if action == "clear":
        cleared = _clear(folder, master, patterns or ("*",), all_users)
        show.answer(as_json, cleared, map(_cleared_line, cleared, cleared.values()))
    else:
        listings = _list(folder, master, patterns or ("*",), needs_master=cluster)
        show.answer(as_json, listings, _listed(listings))


def _list(
    folder: CacheFolder | None,
    master: Connection | None,
    patterns: Sequence[str],
    needs_master: bool,
) -> dict[str, Listing]:
    listings = {"local": _local_listing(folder)} if folder else {}
    try:
        listings |= {"cluster": master.cache_usage()} if master else {}
    except Unreachable as error:
        if needs_master:
            raise
        click.echo(f"the cluster's cache is not listed: {error}", err=True)
    for listing in listings.values():
        listing["size_bytes"] = sum(usage["size_bytes"] for usage in listing["jobs"])
        listing["jobs"] = [usage for usage in listing["jobs"] if _matches(usage["job"], patterns)]
    return listings


def _local_listing(folder: CacheFolder) -> Listing:
    return {
        "path": str(folder.path),
        "limit_bytes": folder.limits.size_bytes,
        "limit_age_s": folder.limits.age_s,
        "jobs": [usage._asdict() for usage in folder.usage()],
    }


def _listed(listings: Mapping[str, Listing]) -> Iterator[str | show.Table]:
    for number, (place, listing) in enumerate(listings.items()):
        if number:
            yield ""
        where = f" in {listing['path']}" if "path" in listing else ""
        days = f"{listing['limit_age_s'] / (24 * 3600):g}"
        yield (
            f"{place} cache{where}: {show.size(listing['size_bytes'])} of "
            f"{show.size(listing['limit_bytes'])}, kept for {days} days after the last use"
        )
        has_owners = any(usage.get("owner") for usage in listing["jobs"])
        owner: show.Cells = {"owner": lambda usage: usage["owner"] or "-"} if has_owners else {}
        if listing["jobs"]:
            yield show.table({**_COLUMNS, **owner}, listing["jobs"])


def _has_cluster(path: str) -> bool:
    return lookup.is_visible(path) or bool((key := keyfiles.chosen()) and key.addresses)


def _clear(
    folder: CacheFolder | None, master: Connection | None, patterns: Sequence[str], all_users: bool
) -> dict[str, dict[str, int]]:
    """Clear matching entries from both caches, and return what was removed from each."""
    # The cluster comes first, so that nothing has changed if it refuses.
    cleared = {}
    if master:
        try:
            cleared["cluster"] = master.clear_cache(patterns, all_users)
        except Unreachable as error:
            raise Unreachable(f"{error}; --local clears only the cache on this machine") from None
    if folder:
        chosen = [usage for usage in folder.usage() if _matches(usage.job, patterns)]
        size_bytes = sum(folder.clear(usage.job) for usage in chosen)
        entries = sum(usage.entries for usage in chosen)
        cleared["local"] = {"entries": entries, "size_bytes": size_bytes, "in_use": 0}
    return cleared


def _cleared_line(place: str, cleared: Mapping[str, int]) -> str:
    """Describe what was removed from one cache.

    >>> _cleared_line("cluster", {"entries": 1, "size_bytes": 812, "in_use": 2})
    'cluster cache: removed 1 entry, 812 B; 2 stay, as running jobs use them'
    """
    entries = show.number_of(cleared["entries"], "entry", "entries")
    stay = f"; {cleared['in_use']:,} stay, as running jobs use them" if cleared["in_use"] else ""
    return f"{place} cache: removed {entries}, {show.size(cleared['size_bytes'])}{stay}"


def _matches(job: str, patterns: Sequence[str]) -> bool:
    return any(fnmatch.fnmatchcase(job, pattern) for pattern in patterns)
