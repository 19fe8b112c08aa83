"""A program that runs one action after the other, with modules and a library of its own."""

import os
import sys
import textwrap
from pathlib import Path
from typing import Any

import pytest

from mapreduce import Job
from mapreduce.runners.local import runner as local


class Notebook:
    """Its cells run as `__main__`, in the folder `home`. What is in `site` counts as installed."""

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
        """A file that exists keeps its time."""
        before = path.stat() if path.exists() else None
        path.write_text(textwrap.dedent(text))
        # Python itself would overlook an edit that keeps the size and the second.
        for compiled in path.parent.glob(f"__pycache__/{path.stem}.*"):
            compiled.unlink()
        if before:
            os.utime(path, ns=(before.st_atime_ns, before.st_mtime_ns))

    def install(self, name: str, text: str) -> None:
        """Put a new file in the place of a library, as pip does."""
        (file := self.site / f"{name}.py").unlink(missing_ok=True)
        self.write(file, text)

    def run(self, expression: str, *, is_warm: bool = True, **options: Any) -> tuple[int, Any]:
        """The process of a job with one task, and the value of the expression there. Without
        `is_warm` it gets no process with kept results."""
        self.cell(f"def mapper(key, value): yield os.getpid(), ({expression})")
        self._runs += 1
        job = Job("cell", mapper=self.names["mapper"], max_attempts=1, **options)
        output = str(self._outputs / str(self._runs))
        spec, code = job.pickled("range:1", output=output, as_objects=True, same_machine=True)
        program = job._program(job._inputs(["range:1"])) if is_warm else None
        ((process, value),) = local.run(spec, code, processes=1, program=program)
        return process, value

    def close(self) -> None:
        for name, module in list(sys.modules.items()):
            if str(getattr(module, "__file__", "")).startswith(str(self.home.parent)):
                del sys.modules[name]
