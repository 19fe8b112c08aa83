"""The command `dynamo check`."""

from collections.abc import Collection, Mapping
from functools import partial

import click

from dynamo.cli.common_options import json_option
from dynamo.cli.errors import CommandError
from dynamo.cli.options import config_option, open_store
from dynamo.cli.store.file_counter import counting
from dynamo.cli.views import show
from dynamo.config import ClusterConfig
from dynamo.errors import DynamoError
from dynamo.files.catalog import damage, keys, scan
from dynamo.files.catalog.damage import Problem, Problems
from dynamo.store import Store
from mapreduce.runners.bars import copy_bar

MAX_LISTED = 100
"""The maximum number of damaged files, and of corrupt keys, listed without --json."""
KINDS = {
    "of_files": "of files",
    "of_deleted_files": "of deleted files, still kept",
    "in_progress": "of uploads and jobs that have not ended",
    "of_cache": "of finished work that is kept for reuse",
    "unnamed": "unnamed, to be collected",
    "missing": "missing",
    "corrupt": "corrupt",
}

Damaged = dict[str, Problems]
"""The missing or corrupt chunks of each damaged file, by path."""


@click.command()
@click.option("--read", is_flag=True, help="Also read all files, and verify their checksums.")
@json_option
@config_option
def check(read: bool, as_json: bool, config: ClusterConfig) -> None:
    """Report files with missing or corrupt chunks, and unused chunks. Changes nothing.

    Without --read it reports only the corruption that nodes have noticed since they started. Large
    files are stored in chunks. Chunks that belong to no file are listed as "unnamed"; they are
    harmless, and are deleted automatically. All nodes must be up. The exit code is 1 if a file or a
    key can't be read.

    \b
    Examples:
      dynamo check
      dynamo check --read
    """
    with open_store(config) as store:
        try:
            with counting("checked") as counter:
                findings = scan.Scan(store, counter.relative_update, is_report=True).run()
        except DynamoError as error:
            _blame_corruption(store, error, as_json)
            raise
        damaged = _read_files(store) if read else {}
        corrupt = damage.unreadable(store, store._corrupt_keys())
        missing = scan.damaged(store, findings.incomplete)
        for path, problems in _files_with(store, corrupt).items():
            damaged.setdefault(path, {}).update(problems)
    for path, chunk_keys in missing.items():
        damaged.setdefault(path, {}).update(dict.fromkeys(chunk_keys, Problem.MISSING))
    chunks = _count_chunks(findings, damaged)
    counts = show.Table(("chunks", "kind"), [(f"{chunks[kind]:,}", KINDS[kind]) for kind in KINDS])
    value = {"files": findings.files, "chunks": chunks, **_described(damaged, corrupt)}
    show.answer(as_json, value, [str(counter), counts, *_view(damaged, corrupt)])
    if faults := _faults(damaged, [key for key in corrupt if not keys.upload_of(key)]):
        raise CommandError(faults)


def _read_files(store: Store) -> Damaged:
    with copy_bar("read") as progress:
        return damage.in_all_files(store, partial(damage.by_reading, store, progress=progress))


def _files_with(store: Store, corrupt: Collection[str]) -> Damaged:
    if not any(map(keys.upload_of, corrupt)):
        return {}
    return damage.in_all_files(store, partial(damage.among_keys, store, corrupt))


def _blame_corruption(store: Store, error: DynamoError, as_json: bool) -> None:
    """After a failed scan, report any corrupt keys and their files, and raise if there are any.

    A small value without an intact copy makes every listing that includes it fail.
    """
    try:
        corrupt = damage.unreadable(store, store._corrupt_keys())
    except DynamoError:  # the caller reports the original error
        return
    if not corrupt:
        return
    try:
        damaged = _files_with(store, corrupt)
    except DynamoError:  # a manifest is corrupt, so the files can't be listed
        damaged = {}
    show.answer(as_json, _described(damaged, corrupt), _view(damaged, corrupt))
    raise CommandError(f"{_faults(damaged, corrupt)}. The rest was not checked: {error}")


def _count_chunks(findings: scan.Findings, damaged: Damaged) -> dict[str, int]:
    uploads = {
        "of_files": findings.of_files,
        "of_deleted_files": findings.of_deleted - findings.of_files,
        "in_progress": findings.in_progress - findings.of_files - findings.of_deleted,
        "of_cache": findings.of_cache,
        "unnamed": findings.unnamed,
    }
    counts = {
        kind: sum(len(findings.chunks.get(upload, ())) for upload in uploads[kind])
        for kind in uploads
    }
    problems = {key: problem for file in damaged.values() for key, problem in file.items()}
    counts["missing"], counts["corrupt"] = _missing_and_corrupt(problems)
    return counts


def _missing_and_corrupt(problems: Mapping[str, Problem]) -> tuple[int, int]:
    missing = list(problems.values()).count(Problem.MISSING)
    return missing, len(problems) - missing


def _described(damaged: Damaged, corrupt: Collection[str]) -> dict[str, object]:
    by_path = {path: sorted(damaged[path]) for path in sorted(damaged)}
    return {"damaged": by_path, "corrupt_keys": sorted(corrupt)}


def _view(damaged: Damaged, corrupt: Collection[str]) -> show.View:
    if damaged:
        rows = [
            (*_missing_and_corrupt(damaged[path]), path) for path in sorted(damaged)[:MAX_LISTED]
        ]
        yield from ("", show.Table(("missing", "corrupt", "file"), rows))
    if corrupt:
        named = [(key,) for key in sorted(corrupt)[:MAX_LISTED]]
        yield from ("", show.Table(("key without an intact copy",), named))


def _faults(damaged: Damaged, corrupt: Collection[str]) -> str:
    """Return an error message with remedies for unreadable files and keys, or "" if none."""
    of_files = (
        f"chunks are missing or corrupt in {show.number_of(len(damaged), 'file')}: write them "
        "again, restore them from a backup, or delete them"
    )
    of_keys = (
        f"no intact copy is left of {show.number_of(len(corrupt), 'key')}: `dynamo give-up KEY` "
        "drops each"
    )
    return "; ".join([of_files] * bool(damaged) + [of_keys] * bool(corrupt))
