"""A simulated notebook that runs consecutive actions, with its own modules and libraries."""

import os
import sys
import textwrap
from pathlib import Path
from typing import Any

import pytest

from mapreduce import Job
from mapreduce.runners.local import runner as local


class Notebook:
    """A notebook whose cells run as `__main__` in the folder `home`.

    Modules in the folder `site` are treated as installed packages.
    """

    def __init__(self, folder: Path, patch: pytest.MonkeyPatch) -> None:
        self.home, self.site = folder / "home", folder / "site-packages"
        self.patch = patch
        self._outputs = folder / "outputs"
        self._runs = 0
        self.names: dict[str, Any] = {"__name__": "__main__"}
        for one in (self.home, self.site):
            (one / "__pycache__").mkdir(parents=True)
            patch.syspath_prepend(one)
        patch.chdir(self.home)
        self.cell("import os, sys; from mapreduce import context, per_process")

    def cell(self, text: str) -> None:
        exec(textwrap.dedent(text), self.names)

    def write(self, path: Path, text: str) -> None:
        """Write a file, preserving its timestamps if it already exists."""
        before = path.stat() if path.exists() else None
        path.write_text(textwrap.dedent(text))
        # Delete the bytecode, because Python misses edits that keep a file's size and timestamp.
        for compiled in path.parent.glob(f"__pycache__/{path.stem}.*"):
            compiled.unlink()
        if before:
            os.utime(path, ns=(before.st_atime_ns, before.st_mtime_ns))

    def install(self, name: str, text: str) -> None:
        """Install a library by replacing its file with a new file, as pip does."""
        (file := self.site / f"{name}.py").unlink(missing_ok=True)
        self.write(file, text)

    def run(self, expression: str, *, is_warm: bool = True, **options: Any) -> tuple[int, Any]:
        """Evaluate `expression` in a one-task job, and return the process id and the value.

        If `is_warm` is false, the job does not reuse a process that holds kept results.
        """
        self.cell(f"def mapper(key, value): yield os.getpid(), ({expression})")
        self._runs += 1
        job = Job("cell", mapper=self.names["mapper"], max_attempts=1, **options)
        output = str(self._outputs / str(self._runs))
        spec, code = job._pickled("range:1", output=output, as_objects=True, same_machine=True)
        program = job._program(job._inputs(["range:1"])) if is_warm else None
        ((process, value),) = local.run(spec, code, processes=1, program=program)
        return process, value

    def close(self) -> None:
        for name, module in list(sys.modules.items()):
            if str(getattr(module, "__file__", "")).startswith(str(self.home.parent)):
                del sys.modules[name]
