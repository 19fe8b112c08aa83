"""Keeps access keys out of the files that are uploaded with a job."""

import zipfile
from collections.abc import Iterable
from pathlib import Path

from dynamo import keyfiles
from mapreduce.engine.plan.specs import JobSpec
from mapreduce.errors import JobError


def check(sent: Iterable[Path | zipfile.Path]) -> None:
    """Raise `JobError` if one of the files is an access key."""
    for file in filter(keyfiles.is_key_file, sent):
        name = file.at if isinstance(file, zipfile.Path) else str(file)
        raise JobError(
            f"the job would upload {name!r}, {keyfiles.NOT_STORED}: move that file out of the "
            "job's inputs, side files and packages. If tasks need it, pass its contents with env="
        )


def check_side_files(spec: JobSpec) -> None:
    """Check a job's side files, and the members of its zipped modules."""
    check(Path(side.path) for side in spec.files)
    for module in spec.modules:
        with zipfile.ZipFile(module.path) as archive:
            check(zipfile.Path(archive, name) for name in archive.namelist() if name[-1] != "/")
