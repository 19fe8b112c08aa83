"""Lets the process pools of user code find the job's functions.

A pool pickles functions by name, and a spawned process imports their module. But a job's code has
no file where its tasks run. So a small module on `sys.path` loads it. For the code of a program,
this module is also the file of `__main__`, which `multiprocessing` runs in each new process.
"""

import contextlib
import gc
import shutil
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path
from types import ModuleType
from typing import Any

import msgspec

from mapreduce.engine.plan.specs import JobSpec
from mapreduce.engine.usercode.settings import sending
from mapreduce.engine.usercode.shipping import loading

_LOADER = f"""import {__name__}
_load = lambda: {__name__}.load_beside(__file__)
{{}}
globals().update(_loaded)
"""
_JOB_FILE = "job.msgpack"


@contextlib.contextmanager
def code_importable(
    spec: JobSpec, code: bytes, run: str, scratch: Path, load: str = "_loaded = _load()"
) -> Iterator[None]:
    """Make a job's code importable for new processes. Load it inside the `with` block.

    `load` is the Python source with which those processes load the code.
    """
    with contextlib.ExitStack() as stack:
        temporary = tempfile.TemporaryDirectory(dir=scratch, ignore_cleanup_errors=True)
        folder = stack.enter_context(temporary)
        Path(folder, _JOB_FILE).write_bytes(msgspec.msgpack.encode((spec, code, run)))
        loader = Path(folder, f"{loading.MODULE}.py")
        loader.write_text(_LOADER.format(load))
        sys.path.append(folder)
        stack.callback(sys.path_importer_cache.pop, folder, None)
        # Look up `sys.path` only at exit, because nltk replaces the list with a copy.
        stack.callback(lambda: sys.path.remove(folder))
        if spec.code.kind == "pickle":
            stack.callback(sys.modules.update, __main__=sys.modules["__main__"])
            main = sys.modules["__main__"] = ModuleType("__main__")
            main.__file__ = str(loader)
        yield


def load_beside(loader: str) -> dict[str, Any]:
    """Load the job's code in a pool's child process, and return the globals of its `__main__`."""
    data = Path(loader).with_name(_JOB_FILE).read_bytes()
    program = loading.load(*msgspec.msgpack.decode(data, type=tuple[JobSpec, bytes, str]))
    sending.apply(program.settings, contextlib.ExitStack())  # This process runs no other job.
    names = vars(sys.modules["__main__"])
    return {name: value for name, value in names.items() if not name.endswith("__")}


def may_have_servers() -> bool:
    """Return whether `multiprocessing` may have started its resource tracker or fork server.

    `multiprocessing` does not recover cleanly if these helper processes are killed.
    """
    return "multiprocessing.resource_tracker" in sys.modules


def remove_leftovers() -> None:
    """Delete what `multiprocessing` would delete at a normal exit, before the process is killed."""
    from multiprocessing.util import get_temp_dir

    gc.collect()  # unlinks the semaphores of closed pools
    with contextlib.suppress(OSError):
        shutil.rmtree(get_temp_dir())
