"""Creates sandboxed executors that can access a folder-backed store."""

import shutil
import subprocess
from pathlib import Path

import pytest

from mapreduce.engine.processes import sandbox
from mapreduce.engine.processes.worker_limits import BindMount, WorkerLimits
from tests.mapreduce.bench import Bench


def why_no_sandbox() -> str:
    """Return why sandboxes are unavailable, or "" if they work.

    The probe runs `true` instead of Python, because every pytest process calls it during
    collection.
    """
    if shutil.which(sandbox.BWRAP) is None:
        return "bubblewrap is not installed"
    plain = ["--unshare-all", "--unshare-user", "--disable-userns", "--ro-bind", "/", "/", "true"]
    tried = subprocess.run([sandbox.BWRAP, *plain], capture_output=True, text=True, check=False)
    return f"bubblewrap does not work here: {tried.stderr.strip()}" if tried.returncode else ""


needs_bwrap = pytest.mark.skipif(bool(why := why_no_sandbox()), reason=why)


def box(folder: Path, **limits: float) -> Bench:
    """Return a `Bench` whose only slot runs tasks in a sandbox."""
    store = str(folder / "store")
    Path(store).mkdir()  # must exist first, because the executor starts a sandbox immediately
    allowance = WorkerLimits(
        worker="w1", sandbox="bwrap", binds=(BindMount(store, store, writable=True),), **limits
    )
    return Bench(folder, allowance=allowance)
