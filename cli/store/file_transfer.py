"""Plans the uploads of `dynamo put`, and plans and runs the downloads of `dynamo get`."""

import os
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import BinaryIO

import click

from dynamo import files, keyfiles
from dynamo.cli.views import show
from dynamo.errors import BeingPublished, FileMissing, RequestError
from dynamo.files import Manifest, Progress
from dynamo.files.downloads import Batch, Download, begin, fetch
from dynamo.files.paths import check_downloadable
from dynamo.files.publishing import Markers, marked, outputs_of
from dynamo.markers import refusal
from dynamo.store import Store
from dynamo.system import atomic, lookup
from mapreduce.data.inputs import publishing
from mapreduce.data.inputs.store import appends_in
from mapreduce.data.locations import PUBLISHING, SUCCESS, UPDATE
from mapreduce.data.outputs.appends import Appends
from mapreduce.runners.cluster.transfers import Upload, blocks_of, outlasting, transfer

# Up ----------------------------------------------------------------------------------------------


def plan_uploads(sources: Sequence[str], target: str, *, recursive: bool) -> list[Upload]:
    """Return the files that `put` will upload, after checking all of them.

    One file goes to `target` itself, or into it if `target` ends with /. The contents of one
    folder go into `target`. Several sources go into `target` under their own names.
    """
    uploads: list[Upload] = []
    inside = len(sources) > 1 or target.endswith("/")
    for source in map(Path, sources):
        folder = target.rstrip("/")
        if lookup.is_dir(source):
            if not recursive:
                raise RequestError(f"{source} is a folder; store all in it with `dynamo put -r`")
            uploads += _folder(source, f"{folder}/{source.name}" if len(sources) > 1 else folder)
        elif lookup.is_file(source):
            uploads.append(_upload(source, f"{folder}/{source.name}" if inside else target))
        else:
            raise RequestError(f"no such file or folder: {source}")
    if len(sources) > 1 or lookup.is_dir(sources[0]):
        uploads = list(_without_keys(uploads))
    _check(uploads)
    return uploads


def _without_keys(uploads: Sequence[Upload]) -> Iterator[Upload]:
    for upload in uploads:
        if keyfiles.is_key_file(upload.source):
            click.echo(f"warning: skipped {upload.source}, {keyfiles.NOT_STORED}", err=True)
        else:
            yield upload


def _folder(source: Path, target: str, above: tuple[Path, ...] = ()) -> Iterator[Upload]:
    """Yield an upload for each file below a folder, following symbolic links.

    `above` holds the resolved paths of the enclosing folders, to detect cycles.
    """
    real = source.resolve()
    if any(folder.is_relative_to(real) for folder in above):
        click.echo(f"warning: skipped {source}, a link to a folder that contains it", err=True)
        return
    for path in lookup.entries(source):
        if lookup.is_file(path):
            yield _upload(path, f"{target}/{path.name}")
        elif lookup.is_dir(path):
            yield from _folder(path, f"{target}/{path.name}", (*above, real))
        elif not lookup.lexists(path):
            continue  # it was deleted just now
        elif not lookup.exists(path):
            raise RequestError(
                f"nothing was stored: {path} is a link to {path.readlink()}, which is missing; "
                "restore its target, or remove the link"
            )
        else:
            click.echo(f"warning: skipped {path}, which is neither a file nor a folder", err=True)


def _upload(source: Path, path: str) -> Upload:
    files.check_path(path)
    status = lookup.status(source)  # the upload reports a file that has been deleted
    return Upload(source, path, status.st_size if status else 0)


def _check(uploads: Sequence[Upload]) -> None:
    sources: dict[str, Path] = {}
    for upload in uploads:
        if (other := sources.setdefault(upload.path, upload.source)) != upload.source:
            raise RequestError(f"{other} and {upload.source} would both become {upload.path}")
        if not os.access(upload.source, os.R_OK) and lookup.exists(upload.source):
            raise RequestError(f"{upload.source} can't be read: check its permissions")


# Down --------------------------------------------------------------------------------------------


def plan_downloads(store: Store, folder: str, target: Path) -> list[Download]:
    """Return a download into the local folder `target` for each file in `folder`."""
    appends = appends_in(store)
    try:
        manifests = _committed_files(store, folder, appends)
    except (BeingPublished, publishing.InCommit):
        appends.begin()
        if not appends.tables:
            raise
        manifests = publishing.between_commits(lambda: _committed_files(store, folder, appends))
    base = folder.rstrip("/")
    return [
        Download(path, manifest, target / (path[len(base) + 1 :] or Path(path).name))
        for path, manifest in manifests.items()
    ]


def _committed_files(store: Store, folder: str, appends: Appends) -> dict[str, Manifest]:
    """Return the manifests in `folder`. Raise if a commit that `appends` can't hide overlaps."""
    base = folder.rstrip("/")
    appends.begin()
    successes = {}
    for table, state in appends.tables.items():
        if f"{table}/".startswith(f"{base}/"):
            if state.success is None:  # the copy needs a `_SUCCESS`, so wait for this append
                raise BeingPublished(refusal(table))
            successes[f"{table}/{SUCCESS}"] = files.of_small_file(state.success)
    paths = [path for path in _published_paths(store, folder, appends) if path not in successes]
    if not (paths or successes):
        raise FileMissing(folder)
    check_downloadable(paths)
    parts = set() if paths == [base] else publishing.parts_among(paths)
    markers = Markers(store, (outputs_of(parts) | marked(paths, SUCCESS)) - set(appends.tables))
    markers.check()
    try:
        manifests = files.stat_many(store, paths)
        if parts or appends.tables:
            publishing.check_same(folder, paths, _published_paths(store, folder, appends))
    finally:
        markers.check_unchanged(store, ())  # a replaced output may have the same file names
    return manifests | successes


def _published_paths(store: Store, folder: str, appends: Appends) -> list[str]:
    """List the paths in `folder`. Raises `JobError` if a job is publishing its output there."""
    paths = files.paths_under(store, folder)
    base = folder.rstrip("/")
    names = appends.committed(base, [path[len(base) + 1 :] for path in paths], "**")
    publishing.check_listing(base, names)
    publishing.check_above(
        base, lambda path: not appends.is_marker(path) and bool(store.get(path).values)
    )
    tables = marked(paths, SUCCESS, PUBLISHING).union(appends.tables)
    updates = {f"{table}/{UPDATE}" for table in tables}
    kept = {name for name in names if Path(name).name != PUBLISHING}
    return [path for path in paths if path[len(base) + 1 :] in kept and path not in updates]


def download(store: Store, downloads: Sequence[Download]) -> None:
    """Download all files, with a progress bar. Each appears only when complete, `_SUCCESS` last."""
    title = f"{show.number_of(len(downloads), 'file')} down"
    for batches, is_shown in zip(begin(downloads), (True, False), strict=True):
        total = sum(file.manifest.size_bytes for batch in batches for file in batch)
        transfer(title, total, partial(_fetch, store), batches, is_shown)


def _fetch(store: Store, batch: Batch, report: Progress) -> None:
    fetch(store, batch, appearing, report, partial(outlasting, report=report))


@contextmanager
def appearing(target: Path) -> Iterator[BinaryIO]:
    """Open a file for writing that appears at `target` only if the block succeeds."""
    file = None
    try:
        with atomic.create(target) as file:
            yield file
    except OSError as error:
        if file is not None:
            raise
        raise RequestError(f"{target} can't be written: {error.strerror}") from None


def copy_to(store: Store, manifest: Manifest, target: BinaryIO) -> None:
    target.writelines(blocks_of(store, manifest))
