"""The command `dynamo backup`."""

from collections.abc import Callable, Sequence
from typing import Any

import click

from dynamo.backup import maintenance, quorum, saving
from dynamo.backup.folder import LOCKS, Damaged, Folder
from dynamo.backup.format import Backup
from dynamo.backup.inspection import Damage
from dynamo.backup.lock import locked
from dynamo.cli.common_options import json_option
from dynamo.cli.errors import CommandError
from dynamo.cli.options import load_config, open_store, unread_config_option
from dynamo.cli.views import show
from dynamo.config import ClusterConfig
from dynamo.errors import RequestError
from dynamo.net.client import Client, admin
from dynamo.store import Store
from dynamo.values.cluster import ClusterState
from mapreduce.data import remote
from mapreduce.runners.bars import copy_bar
from mapreduce.terminal import safe_text

MAX_LISTED = 100
"""The maximum number of damaged files, and of lost entries, listed without --json."""
CELLS: show.Cells = {
    "backup": lambda entry: entry["backup"],
    "began": lambda entry: show.moment(entry["began_at"]),
    "cluster": lambda entry: f"{entry['cluster']} ({entry['cluster_id']})",
    "files": lambda entry: f"{entry['files']:,}",
    "other keys": lambda entry: f"{entry['keys']:,}",
    "size": lambda entry: show.size(entry["size_bytes"]),
    "warnings": lambda entry: "; ".join(entry["warnings"]),
}


@click.command()
@click.argument("url")
@click.option(
    "--keep",
    metavar="N",
    type=click.IntRange(1),
    help="Afterwards, drop all but the N latest backups of this cluster. The last backup with a "
    "complete copy of a job's output is always kept.",
)
@click.option(
    "--repair",
    is_flag=True,
    help="Verify the data that is shared with earlier backups, and rewrite it if damaged.",
)
@click.option("--list", "lists", is_flag=True, help="Only list the backups at URL.")
@click.option("--verify", is_flag=True, help="Only read all backups at URL, and report damage.")
@click.option(
    "--drop",
    metavar="NUMBER",
    type=click.IntRange(1),
    multiple=True,
    help="Only delete this backup.",
)
@json_option
@unread_config_option
@click.pass_context
def backup(
    ctx: click.Context,
    url: str,
    keep: int | None,
    repair: bool,
    lists: bool,
    verify: bool,
    drop: tuple[int, ...],
    as_json: bool,
    config: str,
) -> None:
    """Back up all keys, files and jobs to URL, a folder or an fsspec URL, while the cluster runs.

    A backup contains every write that was acknowledged before it began. Backups are incremental:
    only the data that earlier backups at URL lack is copied. If the command is interrupted, run it
    again to continue.

    --list, --verify and --drop take no backup, and need no cluster.

    \b
    Examples:
      dynamo backup /mnt/backups --keep 7
      dynamo backup s3://bucket/backups
      dynamo backup /mnt/backups --verify
    """
    if sum(map(bool, (keep, lists, verify, drop))) > 1:
        raise click.UsageError("give only one of --keep, --list, --verify and --drop")
    if repair and (lists or verify or drop):
        raise click.UsageError(
            "--repair makes a new backup, so it can't be combined with --list, --verify or --drop"
        )
    folder = open_folder(url)
    if lists:
        _list(folder, as_json)
    elif verify:
        _verify(folder, as_json)
    elif drop:
        numbers = [folder.chosen(number) for number in drop]
        with locked(folder) as confirm_lock:
            maintenance.drop(folder, numbers, confirm_lock)
        show.answer(as_json, {"dropped": numbers}, _dropped(numbers))
    else:
        _back_up(folder, load_config(ctx, config), keep, repair, as_json)


def open_folder(url: str) -> Folder:
    if not url or url.startswith("dynamo:///"):
        raise RequestError(f"{url!r} is not a place for backups: name a folder outside the cluster")
    with remote.job_errors(url, "opened", "the folder of backups "):
        fs, root = remote.opened(url, refresh=True)
    if remote.is_local(fs):
        return Folder(url, fs, root, "local")
    return Folder(url, fs, root, "bucket" if remote.has_buckets(fs) else "other")


def described(backup: Backup) -> dict[str, Any]:
    files = sum(segment.files for segment in backup.segments)
    return {
        "backup": backup.number,
        "began_at": backup.began_at,
        "ended_at": backup.ended_at,
        "cluster": backup.cluster,
        "cluster_id": backup.cluster_id,
        "files": files - len(backup.left_out),
        "keys": sum(segment.keys for segment in backup.segments) - files,
        "size_bytes": sum(segment.size_bytes for segment in backup.segments),
        "incomplete": list(backup.incomplete),
        "warnings": list(backup.warnings),
    }


def counted(files: int, keys: int) -> str:
    return f"{show.number_of(files, 'file')} and {show.number_of(keys, 'other key')}"


def warn(*texts: str) -> None:
    for text in texts:
        click.echo(f"warning: {safe_text(text)}", err=True)


def warn_of_unfinished(folder: Folder) -> None:
    if folder.names(LOCKS):
        warn(f"a later backup at {folder.url} is unfinished, and is ignored")


def _warn_of_earlier_cluster(folder: Folder) -> None:
    """Warn if earlier backups come from a different cluster than the latest backup.

    After a cluster is lost, the latest backup may be of its new, empty replacement.
    """
    _, others = maintenance.by_cluster(maintenance.readable(folder))
    if others:
        remedy = f"`dynamo restore --at {others[0].number}` restores the last of them"
        warn(f"{_other_cluster_warning(others)}; {remedy}")


def _other_cluster_warning(backups: Sequence[Backup]) -> str:
    numbers = ", ".join(str(backup.number) for backup in reversed(backups))
    return (
        "the latest backup comes from a different cluster, or different disks, than these "
        f"backups: {numbers}"
    )


def damage_described(damage: Damage) -> dict[str, Any]:
    ranges = sorted((span.first, span.last, span.keys) for span in damage.segments)
    return {
        "damaged": damage.objects,
        "lost_files": sorted(damage.files),
        "lost_ranges": [dict(zip(("first", "last", "keys"), span)) for span in ranges],
    }


def damage_lines(damage: Damage) -> list[str]:
    """Return lines that list a backup's damaged files and the data lost with them."""
    report = damage_described(damage)
    ranges = [
        f"{show.number_of(span['keys'], 'key or file', 'keys and files')} from {span['first']!r} "
        f"to {span['last']!r}"
        for span in report["lost_ranges"]
    ]
    return [
        *_first([f"  {name} {problem}" for name, problem in damage.objects.items()]),
        *_first([f"  lost: {what}" for what in (*ranges, *report["lost_files"])]),
    ]


def _first(lines: list[str]) -> list[str]:
    rest = f"  and {len(lines) - MAX_LISTED:,} more, which --json lists"
    return lines[:MAX_LISTED] + [rest] * (len(lines) > MAX_LISTED)


def survey(config: ClusterConfig) -> tuple[ClusterState, Client]:
    """Return the cluster's state and a client for all its members, which the caller closes."""
    report = admin.survey(config.node_addresses, cluster_name=config.required_name)
    members = [member.address for member in report.cluster.members.values()]
    return report.cluster, Client(members, cluster=config.required_name)


def _back_up(
    folder: Folder, config: ClusterConfig, keep: int | None, repair: bool, as_json: bool
) -> None:
    latest = next(maintenance.readable(folder), None)
    if latest and latest.cluster != config.name:
        raise RequestError(
            f"{folder.url} has backups of the cluster {latest.cluster!r}, and this is "
            f"{config.name!r}; give each cluster a folder of its own"
        )
    with open_store(config) as store:
        source = _source(store, config)
        folder.create()
        with locked(folder) as confirm_lock:
            with copy_bar("backup") as progress:
                saved, written_bytes = saving.save(
                    source, folder, confirm_lock, progress, repair=repair
                )
            old = _surplus(folder, keep) if keep else []
            failure = _try_to_drop(folder, old, saved.number, confirm_lock) if old else ""
    warn(*saved.warnings)
    report = {**described(saved), "written_bytes": written_bytes, "dropped": [] if failure else old}
    line = (
        f"backup {saved.number} at {folder.url}: {counted(report['files'], report['keys'])}, "
        f"{show.size(report['size_bytes'])}; {show.size(written_bytes)} written"
    )
    show.answer(as_json, report, [line, *_dropped(report["dropped"])])
    if failure:
        raise CommandError(f"no backup was dropped, because {failure}")


def _surplus(folder: Folder, keep: int) -> list[int]:
    own, others = maintenance.by_cluster(maintenance.readable(folder))
    if others:
        warn(f"{_other_cluster_warning(others)}: --keep leaves them, --drop NUMBER drops one")
    surplus = maintenance.surplus(own, keep)
    needed = maintenance.last_whole(folder, own)
    for path, number in needed.items():
        if number in surplus:
            warn(
                f"backup {number} is not dropped: it is the last backup with a complete copy of "
                f"{path}"
            )
    return [number for number in surplus if number not in needed.values()]


def _try_to_drop(
    folder: Folder, numbers: list[int], latest: int, confirm_lock: Callable[[], None]
) -> str:
    """Drop the backups `numbers`. Return "" on success, or else the reason for the failure."""
    try:
        if not maintenance.is_safe_to_drop(folder, numbers, latest):
            return (
                f"backup {latest} shares damaged files with an earlier one; `dynamo backup "
                f"{folder.url} --repair` writes them again"
            )
        maintenance.drop(folder, numbers, confirm_lock)
    except Damaged as damaged:
        return str(damaged)
    return ""


def _source(store: Store, config: ClusterConfig) -> saving.Source:
    cluster, asking = survey(config)
    with asking:
        settled = quorum.settle(asking.status)
    state = cluster.ring_state
    return saving.Source(store, config.name, state.cluster_id, settled, state.reading.replicas)


def _dropped(numbers: Sequence[int]) -> list[str]:
    return [f"backup {number} dropped" for number in sorted(numbers)]


def _list(folder: Folder, as_json: bool) -> None:
    folder.chosen()
    warn_of_unfinished(folder)
    _warn_of_earlier_cluster(folder)
    entries = [described(backup) for backup in maintenance.readable(folder)][::-1]
    damaged = set(folder.numbers()) - {entry["backup"] for entry in entries}
    warn(*(f"backup {number} is damaged" for number in sorted(damaged)))
    show.answer(as_json, entries, [show.table(CELLS, entries)])


def _verify(folder: Folder, as_json: bool) -> None:
    folder.chosen()
    warn_of_unfinished(folder)
    with copy_bar("verify") as progress:
        damage = maintenance.verify(folder, folder.numbers(), progress)
    lines = []
    for number, faults in damage.items():
        lines += [f"backup {number} is {'damaged:' if faults else 'whole'}", *damage_lines(faults)]
    show.answer(as_json, [{"backup": n, **damage_described(damage[n])} for n in damage], lines)
    if damaged := [number for number, faults in damage.items() if faults]:
        raise CommandError(
            f"{len(damaged)} of {show.number_of(len(damage), 'backup')} damaged. `dynamo backup "
            f"{folder.url} --repair` writes again what the cluster still has; `dynamo restore "
            "--skip-damaged` restores what is intact"
        )
