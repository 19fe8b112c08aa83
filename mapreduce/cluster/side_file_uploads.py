"""Uploads a job's side files and modules to the store, and deletes them there."""

import contextlib
import hashlib
import os

import msgspec

from dynamo import files
from dynamo.errors import DynamoError, FileMissing
from dynamo.store import Store
from mapreduce.data.held_files import open_safely
from mapreduce.data.locations import JOBS
from mapreduce.engine.plan.specs import JobSpec, SideFile

FOLDER = f"/{JOBS}"
"""The folder of all side files in the store. Each job has its own folder in it."""


def uploaded(spec: JobSpec, store: Store) -> JobSpec:
    """Upload a job's side files and modules, and return `spec` with their paths in the store.

    Each call creates a new folder, as there may be a job of the same name. If the upload fails or
    is interrupted, the uploaded files are deleted.
    """
    folder = f"{FOLDER}/{spec.name}-{os.urandom(4).hex()}"
    try:
        return msgspec.structs.replace(
            spec,
            files=tuple(_uploaded(side, f"{folder}/files", store) for side in spec.files),
            modules=tuple(_uploaded(side, f"{folder}/modules", store) for side in spec.modules),
        )
    except BaseException:
        with contextlib.suppress(DynamoError):  # A cleanup error must not hide the original one.
            for path in files.paths_under(store, folder):
                files.remove(store, path, purge=True)
        raise


def _uploaded(side: SideFile, folder: str, store: Store) -> SideFile:
    path = f"{folder}/{side.name}"
    with open_safely(side.path) as file:
        digest = hashlib.file_digest(file, "sha256").hexdigest()
        file.seek(0)
        files.write(store, path, file)
    return msgspec.structs.replace(side, path=path, digest=digest)


def remove(store: Store, spec: JobSpec) -> None:
    """Delete a job's uploaded side files from the store, ignoring missing files.

    Only paths in `FOLDER` are deleted, so a client can't make the master delete other data.
    """
    for side in spec.files + spec.modules:
        if side.path.startswith(f"{FOLDER}/"):
            with contextlib.suppress(FileMissing):
                files.remove(store, side.path, purge=True)
