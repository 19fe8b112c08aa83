"""The command `dynamo restore`."""

import posixpath
from collections import Counter
from collections.abc import Mapping, Sequence
from contextlib import closing
from functools import partial

import click
import msgspec

from dynamo import keyfiles
from dynamo.backup import maintenance, space
from dynamo.backup.comparing import Found
from dynamo.backup.folder import Folder
from dynamo.backup.format import Backup, SavedKey, Value
from dynamo.backup.restoring import Restore, RestorePlan
from dynamo.backup.saving import SUCCESS
from dynamo.cli.common_options import json_option
from dynamo.cli.errors import CommandError
from dynamo.cli.options import config_option, open_master, open_store
from dynamo.cli.store import backup as backups
from dynamo.cli.store import restored_outputs
from dynamo.cli.store.backup import counted, warn
from dynamo.cli.store.restored_outputs import Conflict
from dynamo.cli.views import show
from dynamo.config import ClusterConfig
from dynamo.errors import NotPermitted, RequestError
from dynamo.files.catalog.folders import RULES, top_of
from dynamo.files.catalog.folders import check as check_rules
from dynamo.net.client.client import count_as_task
from dynamo.store import Store
from mapreduce.cluster import restored_jobs
from mapreduce.runners.bars import copy_bar

MAX_LISTED = 5
"""At most this many keys are named in a message."""


@click.command()
@click.argument("url")
@click.option(
    "--at",
    "number",
    metavar="NUMBER",
    type=click.IntRange(1),
    help="The backup to restore; default: the latest, if all backups are of one cluster.",
)
@click.option(
    "--prefix",
    "prefixes",
    metavar="TEXT",
    multiple=True,
    help="Only the keys and files that begin with TEXT; may be repeated.",
)
@click.option(
    "--overwrite", is_flag=True, help="Replace keys, files, jobs and outputs that differ."
)
@click.option(
    "--keep-existing",
    is_flag=True,
    help="Keep the cluster's data where it differs from the backup.",
)
@click.option("--skip-damaged", is_flag=True, help="Restore the intact parts of a damaged backup.")
@click.option("--ignore-space", is_flag=True, help="Begin even if the disks seem too small.")
@click.option("--dry-run", is_flag=True, help="Check and compare; write nothing.")
@json_option
@config_option
def restore(
    url: str,
    number: int | None,
    prefixes: tuple[str, ...],
    overwrite: bool,
    keep_existing: bool,
    skip_damaged: bool,
    ignore_space: bool,
    dry_run: bool,
    as_json: bool,
    config: ClusterConfig,
) -> None:
    """Restore a backup from URL into the running cluster.

    The cluster may have any number of nodes and any storage engine. The command first reads and
    checks the backup. By default it writes nothing if the backup is damaged or does not fit, or if
    a key has different contents in the cluster and in the backup.

    Keys that are not in the backup are kept, with one exception: when --overwrite replaces a job's
    output, it deletes that output's other part files. If the command is interrupted, run it again
    to continue.

    \b
    Examples:
      dynamo restore /mnt/backups
      dynamo restore s3://bucket/backups --at 12 --prefix /books/ --overwrite
    """
    if overwrite and keep_existing:
        raise click.UsageError("give either --overwrite or --keep-existing")
    folder = backups.open_folder(url)
    backup = folder.backup(folder.chosen(number))
    if number is None:
        _check_one_cluster(folder)
        backups.warn_of_unfinished(folder)
    warn(*backup.warnings)
    with open_store(config) as store:
        count_as_task(store)
        work = Restore(store, folder, backup, prefixes or ("",), partial(_adapted, backup))
        survey = _Survey(prefixes)
        with copy_bar("check", work.size_bytes) as progress:
            plan = work.check(survey.note, progress)
        if plan.damage and not skip_damaged:
            _answer(as_json, backup, plan, {}, "is damaged:")
            raise CommandError(
                "the backup is damaged, and nothing was written. --skip-damaged restores the rest; "
                "--at chooses another backup"
            )
        survey.compare_outputs(store, work, plan)
        survey.check(backup, plan, may_differ=overwrite or keep_existing or dry_run)
        if overwrite:
            _check_replaceable(survey.conflicts)
        needed_bytes, fits = _check_space(
            config, plan, overwrite, refuse=not (dry_run or ignore_space)
        )
        if dry_run:
            figures = {**survey.counts, "needed_bytes": needed_bytes, "fits": fits}
            state = "is damaged" if plan.damage else "is whole"
            needs = f"it needs about {show.size(needed_bytes)} on the nodes' disks"
            deletions = "" if keep_existing else _deletions(survey, "--overwrite would delete")
            _answer(as_json, backup, plan, figures, f"{state}: {survey}; {needs}{deletions}")
        else:
            counts = _write(work, plan, survey, store, config, overwrite)
            figures = {name: counts[name] for name in ("files", "keys", "same", "kept")}
            state = "restored in part" if plan.damage else "restored"
            deletions = _deletions(survey, "deleted") if overwrite else ""
            _answer(as_json, backup, plan, figures, f"{state}: {_written(counts)}{deletions}")
    if plan.damage:
        raise CommandError("the backup is damaged, so only its intact parts are restored")


def _check_one_cluster(folder: Folder) -> None:
    """Raise if the folder has backups of several clusters.

    After a cluster is lost, the latest backup may be of its new, empty replacement.
    """
    latest = []
    remaining = list(maintenance.readable(folder))
    while remaining:
        own, remaining = maintenance.by_cluster(remaining)
        latest.append(own[0])
    if len(latest) > 1:
        lines = [f"{folder.url} has backups of {len(latest)} clusters; choose one of their latest:"]
        for backup in latest:
            entry = backups.described(backup)
            contents = backups.counted(entry["files"], entry["keys"])
            lines.append(f"  --at {backup.number}: {show.minute(backup.began_at)}, {contents}")
        raise RequestError("\n".join(lines))


def _answer(
    as_json: bool, backup: Backup, plan: RestorePlan, figures: Mapping[str, int], text: str
) -> None:
    value: dict[str, object] = {"backup": backup.number, **figures}
    lines = [f"backup {backup.number} of {show.moment(backup.began_at)} {text}"]
    if plan.damage:
        value |= {**backups.damage_described(plan.damage), "held_back": sorted(plan.held_back)}
        lines += backups.damage_lines(plan.damage)
        lines += [
            f"  also skipped, because its job or output is damaged: {key}"
            for key in sorted(plan.held_back)
        ]
    show.answer(as_json, value, lines)


def _written(counts: Counter[str]) -> str:
    text = f"{counted(counts['files'], counts['keys'])} written"
    text += f", {counts['same']:,} there already" * bool(counts["same"])
    return text + f", {counts['kept']:,} left as the cluster has them" * bool(counts["kept"])


def _check_space(
    config: ClusterConfig, plan: RestorePlan, overwrite: bool, *, refuse: bool
) -> tuple[int, bool]:
    """Return how many bytes the restore writes across all replicas, and whether they fit.

    With `refuse`, raise if the new keys alone don't fit. Overwrites cause only a warning,
    because nodes that are short of space drop the replaced files.
    """
    cluster, asking = backups.survey(config)
    with asking:
        statuses = [status for status in asking.status().values() if not isinstance(status, str)]
    ring = cluster.ring_state.final
    volumes = space.volumes(statuses, ring.preference_lists, config.reserve_mb << 20)
    new_bytes = plan.stored_bytes[Found.NOTHING]
    all_bytes = new_bytes + plan.stored_bytes[Found.OTHER] * overwrite
    shortage = "; ".join(
        f"{show.size(disk.needed_bytes(all_bytes))} on the disk of {', '.join(disk.nodes)}, which "
        f"has {show.size(disk.available_bytes)} free above reserve_mb"
        for disk in space.too_small(volumes, all_bytes)
    )
    if refuse and space.too_small(volumes, new_bytes):
        raise CommandError(
            f"the backup does not fit, and nothing was written: it needs about {shortage}. Make "
            "room, add nodes, or restore a part with --prefix; --ignore-space tries anyway"
        )
    if shortage:
        warn(f"the backup may not fit: it needs about {shortage}")
    return all_bytes * ring.replicas, not shortage


class _Survey:
    """How the keys of a backup compare with those of the cluster."""

    def __init__(self, prefixes: tuple[str, ...]) -> None:
        self._found: Counter[Found] = Counter()
        self._differing: list[str] = []
        self._unmatched = set(prefixes)
        self._writes_jobs = False
        self._writes_rules = False
        self.folders: set[str] = set()
        """The top-level folders in which the backup and the cluster differ."""
        self.jobs: dict[str, Found] = {}
        self.conflicts: list[Conflict] = []
        self._changed_folders: set[str] = set()
        self._saved_outputs: set[str] = set()

    def note(self, key: str, found: Found) -> None:
        self._found[found] += 1
        if self._unmatched:
            self._unmatched = {p for p in self._unmatched if not key.startswith(p)}
        if found is Found.OTHER and len(self._differing) < MAX_LISTED:
            self._differing.append(key)
        if key.startswith("/") and key.endswith(SUCCESS) and key != SUCCESS:
            self._saved_outputs.add(posixpath.dirname(key))
        self._writes_rules |= key == RULES and found is not Found.SAME
        if key.startswith("/") and found is not Found.SAME:
            self.folders.add(top_of(key))
            self._changed_folders.add(posixpath.dirname(key))
        if name := restored_jobs.job_of(key):
            self._writes_jobs |= found is not Found.SAME
            if restored_jobs.is_record(key):
                self.jobs[name] = found

    def compare_outputs(self, store: Store, work: Restore, plan: RestorePlan) -> None:
        """Find the conflicting job outputs, after all keys have been noted."""
        self.conflicts = restored_outputs.conflicts(
            store, work, plan, self._changed_folders, self._saved_outputs
        )
        for conflict in self.conflicts:
            # If the two runs' parts have different names, no key has been counted as differing.
            if Found.OTHER not in conflict.incoming.values() and not conflict.is_damaged:
                self._found[Found.NOTHING] -= len(conflict.incoming)
                self._found[Found.OTHER] += len(conflict.incoming)
                self._differing = [*self._differing, *sorted(conflict.incoming)][:MAX_LISTED]

    @property
    def counts(self) -> dict[str, int]:
        names = {"new": Found.NOTHING, "same": Found.SAME, "differing": Found.OTHER}
        return {name: self._found[found] for name, found in names.items()}

    def __str__(self) -> str:
        counts = self.counts
        text = (
            f"{counts['new']:,} of its keys and files are not in the cluster, {counts['same']:,} "
            f"are the same there, {counts['differing']:,} differ"
        )
        more = ", ..." * (counts["differing"] > MAX_LISTED)
        return text + f" ({', '.join(map(repr, self._differing))}{more})" * bool(self._differing)

    def check(self, backup: Backup, plan: RestorePlan, *, may_differ: bool) -> None:
        """Raise `RequestError` if the restore must not begin."""
        if self._unmatched and not plan.damage:  # a damaged backup may have lost the matching keys
            raise RequestError(
                f"backup {backup.number} has no key that begins with {min(self._unmatched)!r}; "
                "nothing was written"
            )
        if self._differing and not may_differ:
            raise RequestError(
                f"backup {backup.number} was not restored: {self}. Choose --overwrite or "
                "--keep-existing"
            )
        key = keyfiles.chosen()
        if self._writes_jobs and key and key.role is not keyfiles.Role.SERVER:
            raise NotPermitted(
                "only the servers' key can restore jobs, so nothing was written; use "
                "keys/server.key, or choose other keys with --prefix"
            )
        if self._writes_rules and key and not key.role.includes(keyfiles.Role.ADMIN):
            raise NotPermitted(
                "only an administrator can restore the rules of folders, so nothing was written; "
                "choose other keys with --prefix"
            )


def _deletions(survey: _Survey, verb: str) -> str:
    """Return the summary's clause on the files that --overwrite deletes, or "" for no files."""
    paths = sorted(path for c in survey.conflicts if not c.is_damaged for path in c.dropped)
    if not paths:
        return ""
    names = ", ".join(map(repr, paths[:MAX_LISTED])) + ", ..." * (len(paths) > MAX_LISTED)
    return f"; {verb} {show.number_of(len(paths), 'output file')} that the backup lacks ({names})"


def _check_replaceable(conflicts: Sequence[Conflict]) -> None:
    """Raise if --overwrite would replace only some of the parts that belong together."""
    for conflict in conflicts:
        if conflict.unselected and not conflict.is_damaged:
            raise RequestError(
                f"nothing was written, because {min(conflict.unselected)!r} may be from another "
                "run than the files to restore, and --prefix excludes it. Restore the whole output "
                f"with --prefix {conflict.folder}/, or move that file away first"
            )


def _write(
    work: Restore,
    plan: RestorePlan,
    survey: _Survey,
    store: Store,
    config: ClusterConfig,
    overwrite: bool,
) -> Counter[str]:
    """Write the backup into the cluster, and return counts of what was written and skipped.

    A job or an output that differs is replaced or kept as a whole, so that runs don't mix.
    """
    check_rules(store, sorted(survey.folders), adding=False)
    other_jobs = {name for name, found in survey.jobs.items() if found is Found.OTHER}
    if overwrite and other_jobs and config.masters:
        removable = restored_jobs.removable(store, other_jobs)
        with closing(open_master(config)) as master:
            restored_jobs.remove(master, removable)
    skipped: set[str] = set()
    replaced = []
    for conflict in survey.conflicts:
        if overwrite and not conflict.is_damaged:
            _remove_output(store, conflict)
            replaced.append(conflict)
        else:
            skipped.update(conflict.incoming)

    def is_wanted(key: str, found: Found) -> bool:
        is_new = found is Found.NOTHING and restored_jobs.job_of(key) not in other_jobs
        return key not in skipped and (overwrite or is_new)

    with copy_bar("restore", work.size_bytes) as progress:
        counts = work.write(plan, is_wanted, progress, extend_lifetimes=overwrite)
    for conflict in replaced:
        restored_outputs.finish(store, conflict)
    if survey.jobs and config.masters:
        with closing(open_master(config)) as master:
            restored_jobs.announce(master, survey.jobs)
    return counts


def _remove_output(store: Store, conflict: Conflict) -> None:
    restored_outputs.remove_outdated(store, conflict)
    if conflict.foreign:
        warn(
            f"{conflict.folder} keeps {show.number_of(len(conflict.foreign), 'file')} that the "
            f"backup lacks, such as {min(conflict.foreign)!r}, because --overwrite deletes only a "
            "job's part files"
        )


def _adapted(backup: Backup, entry: SavedKey) -> SavedKey:
    if restored_jobs.is_record(entry.key):
        values = (value.data for value in entry.values)
        if record := restored_jobs.restored_record(values, backup.began_at):
            return msgspec.structs.replace(entry, values=(Value(record),))
    return entry
