"""Keeps access keys out of the files that are uploaded with a job."""

import contextlib
import zipfile
from collections.abc import Iterable, Iterator
from pathlib import Path

from dynamo import keyfiles
from mapreduce.errors import JobError


def check(sent: Iterable[Path]) -> None:
    """Raise `JobError` if one of the files is an access key, or a zip file that contains a key."""
    for name in (name for file in sent for name in _keys_in(file)):
        raise JobError(
            f"the job would upload {name!r}, {keyfiles.NOT_STORED}: move that file out of the "
            "job's inputs, side files and packages. If tasks need it, pass its contents with env="
        )


def _keys_in(file: Path) -> Iterator[str]:
    if keyfiles.is_key_file(file):
        yield str(file)
    # Most files are no zip files. A corrupt or encrypted one raises errors of many classes.
    with contextlib.suppress(Exception), zipfile.ZipFile(file) as archive:
        for name in archive.namelist():
            if keyfiles.is_key_file(zipfile.Path(archive, name)):
                yield f"{file.name}/{name}"
