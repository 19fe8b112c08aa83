"""Keeps access keys out of the files that are uploaded with a job."""

import contextlib
import zipfile
from collections.abc import Iterable, Iterator
from pathlib import Path

from dynamo import keyfiles
from dynamo.system import lookup
from mapreduce.data.held_files import open_safely
from mapreduce.errors import JobError


def check(sent: Iterable[Path]) -> None:
    """Raise `JobError` if one of the files is an access key, or a zip file that contains a key."""
    for name in (name for file in sent for name in _keys_in(file)):
        raise JobError(
            f"the job would upload {name!r}, {keyfiles.NOT_STORED}: move that file out of the "
            "job's inputs, side files and packages. If tasks need it, pass its contents with env="
        )


def _keys_in(file: Path) -> Iterator[str]:
    if not lookup.is_file(file):  # A pipe can be read only once.
        return
    # Most files are no zip files. A corrupt or encrypted one raises errors of many classes.
    with contextlib.suppress(Exception), open_safely(file) as contents:
        if keyfiles.is_key(contents):
            yield str(file)
        with zipfile.ZipFile(contents) as archive:
            for name in archive.namelist():
                with archive.open(name) as member:
                    if keyfiles.is_key(member):
                        yield f"{file.name}/{name}"
