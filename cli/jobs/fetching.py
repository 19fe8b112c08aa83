"""`submit --fetch`: downloads the output of a run into a local folder."""

import tempfile
from pathlib import Path

import click

from dynamo.cli.store import file_transfer
from dynamo.cli.views import show
from dynamo.errors import RequestError
from dynamo.files.downloads import Download
from dynamo.system import lookup, shutdown
from mapreduce.data.locations import KEYS, SUCCESS, is_url
from mapreduce.data.outputs import open_output, snapshots
from mapreduce.data.outputs.file_list import FILES
from mapreduce.data.outputs.folder import FolderOutput
from mapreduce.engine.runs import named_files
from mapreduce.features.report.record import JobRecord, of_reply
from mapreduce.runners.cluster import output_changes, polling
from mapreduce.runners.cluster.connections import Connections


def check(output: str, target: Path, replace: bool) -> None:
    """Check that the output can be downloaded into a new folder, or can replace an older output."""
    if is_url(output):
        raise RequestError(
            f"--fetch downloads from the store, but the output is at {output}: leave out --fetch"
        )
    if output.startswith(KEYS):
        raise RequestError(
            f"--fetch downloads files, but the output is {output}: leave out --fetch"
        )
    if not _replaces_download(target, replace):
        FolderOutput(target).check_absent()


def fetch(cluster: Connections, record: JobRecord, target: Path, replace: bool) -> None:
    """Download the output of the run that `record` describes, or fail if it has been replaced."""
    target.mkdir(parents=True, exist_ok=True)
    local = FolderOutput(target)
    # Download into a temporary folder, so that a failed download leaves an older output intact.
    with tempfile.TemporaryDirectory(prefix="_", dir=target) as new:
        downloads = _plan(cluster, record, Path(new))
        file_transfer.download(cluster.store, downloads)
        names = [str(download.target.relative_to(new)) for download in downloads]
        with local.locked(), shutdown.held_back():
            is_in_use = local.made() or any(lookup.lexists(target / name) for name in names)
            if is_in_use and not _replaces_download(target, replace):
                raise RequestError(
                    f"job {record.name} has succeeded, but other files have appeared in {target}, "
                    f"which are kept: `dynamo get -r {record.output} -o DIR` fetches the output"
                )
            if FILES in names:
                named_files.check_folder(local, names)
            local.mark()
            local.remove_files()
            for name in sorted(names, key=lambda name: (name == SUCCESS, name != FILES)):
                (target / name).parent.mkdir(parents=True, exist_ok=True)
                Path(new, name).replace(target / name)
            local.unmark()
    click.echo(f"downloaded {show.number_of(len(downloads), 'file')} into {target}", err=True)


def _replaces_download(target: Path, replace: bool) -> bool:
    return replace and lookup.is_file(target / SUCCESS)


def _plan(cluster: Connections, record: JobRecord, target: Path) -> list[Download]:
    def look(success: snapshots.Success) -> list[Download]:
        downloads = file_transfer.plan_downloads(cluster.store, record.output, target)
        sizes = {str(d.target.relative_to(target)): d.manifest.size_bytes for d in downloads}
        # Other jobs may append to a table, which is then downloaded with their files.
        change = "" if record.updates_table else output_changes.later_writer(record, success)
        if change := change or output_changes.missing_files(record, sizes):
            raise polling.RunReplaced(f"nothing was fetched: {change}")
        return downloads

    downloads = snapshots.committed(open_output("store", record.output, cluster.store), look)
    # A `_SUCCESS` may name only the job, which could have been removed and created again.
    polling.check_run(of_reply(cluster.master.job_status(record.name)), record.run)
    return downloads
