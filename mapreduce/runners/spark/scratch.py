"""The scratch location, which holds the output of a job for which the user has named no folder.

Each such job writes a new folder there, which is deleted with the job's result.
"""

import os
import shutil
import uuid
import weakref
from pathlib import Path

from dynamo.errors import DynamoError
from dynamo.system import finalizers
from mapreduce.data.outputs import is_remote
from mapreduce.runners.start_warnings import warn_once


def new_folder(scratch: str) -> str:
    """Return an unused path in the scratch location, which is a URL or a shared folder."""
    if not is_remote(scratch):
        scratch = str(Path(scratch.removeprefix("file://")).expanduser().absolute())
    return f"{scratch.rstrip('/')}/mapreduce-out-{uuid.uuid4().hex}"


def delete_with(result: object, folder: str) -> None:
    """Delete `folder` when `result` is garbage-collected, or else at exit."""
    weakref.finalize(result, finalizers.finalize, None, _delete, folder, os.getpid())


def _delete(folder: str, owner_pid: int) -> None:
    if os.getpid() != owner_pid:  # a forked child must not delete its parent's output
        return
    try:
        if is_remote(folder):
            from mapreduce.data import remote  # slow to import

            remote.delete_folder(folder)
        else:
            shutil.rmtree(folder)
    except FileNotFoundError:
        pass
    except (OSError, DynamoError) as error:
        warn_once(f"the temporary folder {folder} can't be deleted ({error}): delete it yourself")
