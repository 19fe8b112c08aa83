"""Installs a job's requirements for sandboxed tasks.

Installing runs the packages' code. So the installer has its own sandbox, with the limits of a
task and no access to the cache, and writes to its scratch folder. Afterwards the worker
renames that folder into the cache, and mounts it read-only for tasks.
"""

import contextlib
from collections.abc import Callable
from pathlib import Path

from mapreduce.engine.plan.specs import JobSpec
from mapreduce.engine.processes import process_tree
from mapreduce.executor.slots import Slot
from mapreduce.features.environments import installations
from mapreduce.features.environments.installations import Installation


def provide(
    slot: Slot, spec: JobSpec, install: Callable[[], str], waiting: Callable[[], None]
) -> str:
    """Mount the job's libraries in the slot's future processes. Returns an error, or "".

    If they are not in the cache, `install` runs the installer in the slot, and returns its error.
    `waiting` is called while another slot or worker does that.
    """
    try:
        with contextlib.ExitStack() as unused:
            installation = Installation(installations.key_of(spec, is_sandboxed=True))
            unused.callback(installation.close)
            with installation.turn_to_build(waiting) as turn:
                if turn is not None and (error := _build(slot, installation, install)):
                    return f"the job's requirements were not installed: {error}"
            slot.renew(libraries=installation)
            unused.pop_all()
    except OSError as error:
        return installations.cache_error(error)
    return ""


def _build(slot: Slot, installation: Installation, install: Callable[[], str]) -> str:
    # Build inside the cache folder, because a rename can't cross file systems.
    slot.renew(scratch_root=str(installation.folder.parent))
    try:
        if error := install():
            return error
        assert slot.process is not None
        slot.process.kill_and_wait()
        limits = slot.process.allowance
        # Check the size again, because the installer may have finished between two periodic
        # measurements, and its files are about to become permanent.
        size = process_tree.disk_bytes(slot.process.scratch, []) if limits.disk_mb else 0
        if size > limits.task_disk_bytes:
            return limits.exceeded("disk_mb", size)
        Path(slot.process.scratch).rename(installation.folder)
        return ""
    finally:
        slot.renew()
